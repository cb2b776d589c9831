//! Server streams that have no cursor, such as those of the inbox and of real-time statistics.
//!
//! After a failure, the same request opens a new stream at another endpoint. Responses from the
//! meantime are not replayed, so the first response of such a stream lets the caller start over.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use prost::bytes::Bytes;
use proto_api::rpc::{HEARTBEAT_INTERVAL, StreamRpc, encode};
use tokio::time::{Instant, sleep, timeout};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Status, Streaming};

use crate::backoff::Backoff;
use crate::call::{ClientCore, ready_stub};
use crate::endpoints::pool::{ConnectionLease, EndpointPreference};
use crate::error::{CallError, CallErrorKind};

/// The responses of a streaming RPC, from [`Client::stream`](crate::Client::stream). Dropping it
/// closes the stream.
pub struct ServerStream<R> {
    encoded: EncodedStream,
    rpc: PhantomData<R>,
}

impl<R: StreamRpc> ServerStream<R> {
    pub(crate) fn new(core: Arc<ClientCore>, request: R) -> Self {
        Self { encoded: EncodedStream::new(core, R::PATH, encode(&request)), rpc: PhantomData }
    }

    /// Waits for the next response, failing over between endpoints as needed. Returns an error if it
    /// is not retryable or all endpoints have been down for too long.
    pub async fn next(&mut self) -> Result<R::Response, CallError> {
        self.encoded.next_with(|_, response| Ok((decode(response)?, HEARTBEAT_INTERVAL))).await
    }
}

/// A [`ServerStream`] of encoded responses, from
/// [`Client::stream_encoded`](crate::Client::stream_encoded).
pub struct EncodedStream {
    core: Arc<ClientCore>,
    path: &'static str,
    pub(crate) request: Bytes,
    stream: Option<(ConnectionLease, Streaming<Bytes>)>,
    /// The maximum time until the next response. Zero for the first one, which is immediate.
    next_within: Duration,
    backoff: Backoff,
    preference: EndpointPreference,
    down_since: Option<Instant>,
}

impl EncodedStream {
    pub(crate) fn new(core: Arc<ClientCore>, path: &'static str, request: Bytes) -> Self {
        Self {
            backoff: Backoff::new(&core.options),
            core,
            path,
            request,
            stream: None,
            next_within: Duration::ZERO,
            preference: EndpointPreference::default(),
            down_since: None,
        }
    }

    /// Waits for the next response, failing over between endpoints as needed. Returns an error if it
    /// is not retryable or all endpoints have been down for too long.
    pub async fn next(&mut self) -> Result<Bytes, CallError> {
        self.next_with(|_, response| Ok((response, HEARTBEAT_INTERVAL))).await
    }

    /// Like [`Self::next`], but `read` turns a response into a value and the maximum time until the
    /// next response. If it fails, the stream counts as broken.
    pub(crate) async fn next_with<T>(
        &mut self,
        read: impl Fn(&ClientCore, Bytes) -> Result<(T, Duration), CallError>,
    ) -> Result<T, CallError> {
        loop {
            let received = self.receive().await;
            let error = match received.and_then(|response| read(&self.core, response)) {
                Ok((value, next_within)) => {
                    self.next_within = next_within;
                    self.backoff.reset();
                    self.preference = EndpointPreference::default();
                    self.down_since = None;
                    return Ok(value);
                }
                Err(error) => error,
            };
            let down_since = *self.down_since.get_or_insert_with(Instant::now);
            if let Some((lease, _)) = self.stream.take() {
                self.record_failure(lease, &error);
            }
            if !error.is_retryable() || down_since.elapsed() >= self.core.options.retry_for {
                return Err(error);
            }
            sleep(self.backoff.next(&self.core.deps, error.retry_after)).await;
        }
    }

    async fn receive(&mut self) -> Result<Bytes, CallError> {
        let (_, stream) = match &mut self.stream {
            Some(open) => open,
            None => {
                let opened = self.open().await?;
                self.next_within = Duration::ZERO;
                self.stream.insert(opened)
            }
        };
        // Allow one attempt timeout on top for network delay.
        let time_limit = self.next_within + self.core.options.attempt_timeout;
        match timeout(time_limit, stream.message()).await {
            Ok(Ok(Some(response))) => Ok(response),
            Ok(Err(status)) => Err(CallError::from_status(&status)),
            Ok(Ok(None)) | Err(_) => Err(stalled()),
        }
    }

    async fn open(&mut self) -> Result<(ConnectionLease, Streaming<Bytes>), CallError> {
        let lease = self.core.pool.pick(&self.preference);
        let channel = lease.channel.clone();
        let request = self.core.request(self.request.clone());
        let path = PathAndQuery::from_static(self.path);
        let opening = async move {
            let mut stub = ready_stub(channel).await?;
            stub.server_streaming(request, path, grpc::codec::RawBytes).await
        };
        let error = match timeout(self.core.options.attempt_timeout, opening).await {
            Ok(Ok(response)) => return Ok((lease, response.into_inner())),
            Ok(Err(status)) => CallError::from_status(&status),
            Err(_) => {
                CallError::local(CallErrorKind::OutcomeUnknown, "the endpoint did not respond")
            }
        };
        self.record_failure(lease, &error);
        Err(error)
    }

    fn record_failure(&mut self, lease: ConnectionLease, error: &CallError) {
        if error.is_endpoint_failure() {
            self.core.pool.mark_failed(&lease);
        }
        self.preference.record_failure(error, lease.address);
    }
}

pub(crate) fn decode<M: Message + Default>(response: Bytes) -> Result<M, CallError> {
    M::decode(response)
        .map_err(|error| CallError::from_status(&Status::internal(error.to_string())))
}

/// Returns the error for a stream that has ended or fallen silent without a reason.
fn stalled() -> CallError {
    CallError::local(CallErrorKind::OutcomeUnknown, "the stream stopped delivering updates")
}
