//! Keeps gRPC-Web streams open after the request body ends.
//!
//! A browser cannot stream requests: it sends the whole body first. This module treats the end of a
//! gRPC-Web body as an idle client rather than a half-close, so the stream lasts until the page
//! disconnects. The page sends any further requests as unary calls. The gRPC-Web protocol itself is
//! handled by `tonic_web`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use tonic::codegen::http::Request as HttpRequest;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::{Request, Status, Streaming};

/// The prefix of all gRPC-Web content types.
const GRPC_WEB: &str = "application/grpc-web";

/// Request extension that marks a gRPC-Web or Connect request, whose body may be complete before it is
/// sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HalfDuplex;

/// Tags a request if its content type is gRPC-Web. Must run before the translation to gRPC, after
/// which browser requests look like any other.
pub(crate) fn tag_grpc_web<B>(mut request: HttpRequest<B>) -> HttpRequest<B> {
    let kind = request.headers().get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(GRPC_WEB.as_bytes())) {
        request.extensions_mut().insert(HalfDuplex);
    }
    request
}

/// The messages that a client sends on a stream. For a gRPC-Web client, the stream stays pending
/// instead of ending.
pub(crate) struct InboundStream<I> {
    inbound: I,
    /// True for a gRPC-Web client, where the end of the request body does not end the stream.
    is_grpc_web: bool,
    /// True once the gRPC-Web request body has been read to its end.
    is_exhausted: bool,
}

/// Returns the inbound message stream of a streaming request.
pub(crate) fn inbound_stream<T>(request: Request<Streaming<T>>) -> InboundStream<Streaming<T>> {
    InboundStream {
        is_grpc_web: request.extensions().get::<HalfDuplex>().is_some(),
        inbound: request.into_inner(),
        is_exhausted: false,
    }
}

impl<T, I: Stream<Item = Result<T, Status>> + Unpin> Stream for InboundStream<I> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // No waker is registered. The stream is dropped when the response ends.
        if self.is_exhausted {
            return Poll::Pending;
        }
        let message = ready!(self.inbound.poll_next_unpin(context));
        if message.is_none() && self.is_grpc_web {
            self.is_exhausted = true;
            return Poll::Pending;
        }
        Poll::Ready(message)
    }
}

#[cfg(test)]
mod grpc_web_test;
