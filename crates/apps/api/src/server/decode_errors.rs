//! Turns tonic's errors for oversized or undecodable requests into refusals with a stable reason.
//!
//! Requests that decode but have invalid fields are handled in `validate`, and stream messages in
//! `edge`. tonic reports a request that its client canceled like one without a message, so this layer
//! watches the body to tell them apart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use http_body_util::BodyExt as _;
use ports::requests::errors::{message_malformed, request_too_large, status};
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::service::AxumBody;
use tonic::{Code, Status};
use tower::{Layer, Service};

/// The header in which tonic sends status details. A response that has it already carries one of
/// the API's error reasons.
const DETAILS: &str = "grpc-status-details-bin";

/// A layer that applies `DecodeErrors` to the API services.
#[derive(Debug, Clone, Copy)]
pub(super) struct DecodeErrorsLayer;

impl<S> Layer<S> for DecodeErrorsLayer {
    type Service = DecodeErrors<S>;

    fn layer(&self, inner: S) -> DecodeErrors<S> {
        DecodeErrors { inner }
    }
}

/// A service that replaces tonic's decoding errors with the API's typed refusals.
#[derive(Debug, Clone)]
pub(super) struct DecodeErrors<S> {
    inner: S,
}

impl<S> Service<Request<AxumBody>> for DecodeErrors<S>
where
    S: Service<Request<AxumBody>, Response = Response<AxumBody>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<AxumBody>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<AxumBody>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<AxumBody>) -> Self::Future {
        let limit = super::rpcs::receive_limit(request.uri().path());
        let is_canceled = Arc::new(AtomicBool::new(false));
        let request = request.map(|body| note_cancellation(body, is_canceled.clone()));
        let explain = move |mut response: Response<AxumBody>| {
            add_reason(response.headers_mut(), limit, is_canceled.load(Ordering::Relaxed));
            response
        };
        self.inner.call(request).map_ok(explain).boxed()
    }
}

/// Returns a body that sets `is_canceled` if the client cancels the call before the body has ended.
fn note_cancellation(body: AxumBody, is_canceled: Arc<AtomicBool>) -> AxumBody {
    AxumBody::new(body.map_err(move |error| {
        let failed = Status::from_error(error.into());
        is_canceled.store(failed.code() == Code::Cancelled, Ordering::Relaxed);
        failed
    }))
}

/// Adds one of the API's error reasons to a gRPC status that tonic generated without details.
///
/// A failed call has its status in the response headers. tonic itself uses `OUT_OF_RANGE` and
/// `INTERNAL` there only for problems with the request's size, framing or encoding.
fn add_reason(headers: &mut HeaderMap, limit: usize, is_canceled: bool) {
    if headers.contains_key(DETAILS) {
        return;
    }
    let Some(cause) = Status::from_header_map(headers) else {
        return;
    };
    let typed = match cause.code() {
        Code::OutOfRange => status(request_too_large(&cause, limit)),
        Code::Internal if is_canceled => Status::cancelled("the client canceled the call"),
        // If left as `INTERNAL`, a client error would be counted and traced as a server error.
        Code::Internal => status(message_malformed()),
        _ => return,
    };
    if let Err(error) = typed.add_header(headers) {
        tracing::error!(%error, "failed to encode a refusal into response headers");
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::stream;
    use tonic::service::Routes;
    use tower::ServiceExt as _;

    use super::*;

    /// Returns the status code of a health check with this body.
    async fn code_for(body: AxumBody) -> Code {
        let (_, health) = tonic_health::server::health_reporter();
        let service = DecodeErrorsLayer.layer(Routes::new(health).into_axum_router());
        let request = Request::post("/grpc.health.v1.Health/Check").body(body).unwrap();
        let response = service.oneshot(request).await.unwrap();
        Status::from_header_map(response.headers()).unwrap().code()
    }

    #[tokio::test]
    async fn canceled_request_is_not_malformed_but_an_empty_one_is() {
        let reset = stream::iter([Err::<Bytes, _>(Status::cancelled("reset"))]);
        assert_eq!(code_for(AxumBody::from_stream(reset)).await, Code::Cancelled);
        assert_eq!(code_for(AxumBody::empty()).await, Code::InvalidArgument);
    }
}
