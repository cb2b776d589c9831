//! Turns tonic's errors for oversized or undecodable requests into refusals with a stable reason.
//!
//! Requests that decode but have invalid fields are handled in `validate`, and stream messages in
//! `edge`.

use std::task::{Context, Poll};

use futures::TryFutureExt;
use futures::future::MapOk;
use requests::errors::{message_malformed, request_too_large, status};
use requests::limits;
use tonic::codegen::http::{HeaderMap, Request, Response};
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

impl<S, A, B> Service<Request<A>> for DecodeErrors<S>
where
    S: Service<Request<A>, Response = Response<B>>,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = MapOk<S::Future, fn(Response<B>) -> Response<B>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let limit = super::rpcs::receive_limit(request.uri().path());
        let answer = if limit == limits::RECEIVE_CLUSTER_BYTES_MAX {
            map_cluster_response
        } else {
            map_default_response
        };
        self.inner.call(request).map_ok(answer)
    }
}

fn map_cluster_response<B>(mut response: Response<B>) -> Response<B> {
    add_reason(response.headers_mut(), limits::RECEIVE_CLUSTER_BYTES_MAX);
    response
}

fn map_default_response<B>(mut response: Response<B>) -> Response<B> {
    add_reason(response.headers_mut(), limits::RECEIVE_BYTES_MAX);
    response
}

/// Adds one of the API's error reasons to a gRPC status that tonic generated without details.
///
/// A failed call has its status in the response headers. tonic itself uses `OUT_OF_RANGE` and
/// `INTERNAL` there only for problems with the request's size, framing or encoding.
fn add_reason(headers: &mut HeaderMap, limit: usize) {
    if headers.contains_key(DETAILS) {
        return;
    }
    let Some(cause) = Status::from_header_map(headers) else {
        return;
    };
    let typed = match cause.code() {
        Code::OutOfRange => request_too_large(&cause, limit),
        // If left as `INTERNAL`, a client error would be counted and traced as a server error.
        Code::Internal => message_malformed(),
        _ => return,
    };
    if let Err(error) = status(typed).add_header(headers) {
        tracing::error!(%error, "failed to encode a refusal into response headers");
    }
}
