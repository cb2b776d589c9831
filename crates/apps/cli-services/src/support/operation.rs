//! The calls of commands that start a long operation and wait for it.
//!
//! An ordinary call has time for only one slow attempt. These calls keep trying, because the
//! operation continues in the cluster whether or not a response arrives.

use std::time::Duration;

use client::{CallError, CallErrorKind, REQUEST_ID, RETRY_FOR_MAX};
use proto_api::rpc::Rpc;
use proto_api::v1::ErrorReason;

use crate::support::connection::CliConnection;

impl CliConnection {
    /// Starts an operation. If the outcome is unknown, or the cluster expects a node to answer soon,
    /// repeats the request for up to `wait`. A cluster that is unreachable or refuses is reported as
    /// soon as for any other call.
    pub async fn start_operation<R: Rpc>(
        &self,
        mut request: R,
        wait: Duration,
    ) -> Result<R::Response, CallError> {
        let unknown = match self.client.call(request.clone()).await {
            Err(error) if error.kind == CallErrorKind::OutcomeUnknown => error,
            Err(error) if error.reason == ErrorReason::NodeUnreachable && error.is_retryable() => {
                return self.client.call_within(request, wait).await;
            }
            known => return known,
        };
        let (Some(id), Some(used)) = (request.request_id_mut(), unknown.metadata.get(REQUEST_ID))
        else {
            return Err(unknown);
        };
        id.clone_from(used);
        match self.client.call_within(request, wait).await {
            // The first request may still take effect.
            Err(error) if error.kind != CallErrorKind::Refused => Err(unknown),
            known => known,
        }
    }

    /// Reads the progress of an operation, and retries transient failures for up to two minutes.
    pub async fn poll_operation<R: Rpc>(&self, request: R) -> Result<R::Response, CallError> {
        self.client.call_within(request, RETRY_FOR_MAX).await
    }
}
