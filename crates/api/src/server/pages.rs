//! CORS: controls which browser origins may call the API.
//!
//! A request with an `Origin` header reaches a service only if the origin is allowed. Requests
//! without that header, which includes all non-browser clients, are unaffected. There is no
//! authentication yet, so an allowed origin can do anything that any other client can.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::{self, Either, Ready};
use tonic::codegen::http::header::{HeaderName, HeaderValue, ORIGIN};
use tonic::codegen::http::{Method, Request, Response, StatusCode};
use tower::{Layer, Service};
use tower_http::cors::{self, AllowHeaders, AllowOrigin, Cors, CorsLayer};

use crate::browsers::marked;

/// The response headers that carry the gRPC status. Browsers hide them from scripts unless they are
/// explicitly exposed.
const ANSWERS: [HeaderName; 3] = [
    HeaderName::from_static("grpc-status"),
    HeaderName::from_static("grpc-message"),
    HeaderName::from_static("grpc-status-details-bin"),
];
/// How long a browser may cache a preflight response. This is the maximum that Chromium allows.
const ASKED_EVERY: Duration = Duration::from_secs(7_200);
/// The response body for a request from an origin that is not allowed.
const NOT_LISTED: &str = "this origin is not allowed; add it to cors.allowed_origins in the node configuration\n";

/// A layer that applies CORS for allowed origins and rejects all other origins.
#[derive(Clone)]
pub(super) struct PagesLayer {
    listed: Arc<[HeaderValue]>,
    cors: CorsLayer,
}

impl PagesLayer {
    /// Creates the layer. `origins` must be in the form that browsers send. Entries that are not
    /// valid header values can never match and are ignored.
    pub(super) fn new(origins: &[String]) -> Self {
        let listed = origins.iter().map(|origin| HeaderValue::from_str(origin));
        let listed: Arc<[HeaderValue]> = listed.filter_map(Result::ok).collect();
        let cors = CorsLayer::new()
            .allow_origin(AllowOrigin::list(listed.to_vec()))
            .allow_methods([Method::POST])
            .allow_headers(AllowHeaders::mirror_request())
            .allow_private_network(true)
            .expose_headers(ANSWERS)
            .max_age(ASKED_EVERY);
        Self { listed, cors }
    }
}

impl<S: Clone> Layer<S> for PagesLayer {
    type Service = Pages<S>;

    fn layer(&self, inner: S) -> Pages<S> {
        Pages {
            listed: self.listed.clone(),
            of_pages: self.cors.layer(inner.clone()),
            of_others: inner,
        }
    }
}

/// A service that enforces the list of allowed origins.
#[derive(Clone)]
pub(super) struct Pages<S> {
    listed: Arc<[HeaderValue]>,
    of_pages: Cors<S>,
    of_others: S,
}

/// The response future for a browser request: either the service's response or an immediate
/// rejection.
type ToPage<F, A> = Either<cors::ResponseFuture<F>, Ready<A>>;

impl<S, A, B> Service<Request<A>> for Pages<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    B: Default + From<&'static str>,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = Either<S::Future, ToPage<S::Future, Result<Response<B>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        ready!(self.of_pages.poll_ready(context))?;
        self.of_others.poll_ready(context)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let request = marked(request);
        let Some(origin) = request.headers().get(ORIGIN) else {
            return Either::Left(self.of_others.call(request));
        };
        if self.listed.contains(origin) {
            return Either::Right(Either::Left(self.of_pages.call(request)));
        }
        tracing::debug!(?origin, "rejected a request from an origin that is not in cors.allowed_origins");
        let mut refused = Response::new(B::from(NOT_LISTED));
        *refused.status_mut() = StatusCode::FORBIDDEN;
        Either::Right(Either::Right(future::ready(Ok(refused))))
    }
}
