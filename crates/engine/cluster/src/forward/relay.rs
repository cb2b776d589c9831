//! Relays calls and streams for a node of release 0.3.0, which cannot request a splice.
//!
//! Only a rolling upgrade from that release needs this. A request is relayed at most once, and it is
//! refused only if it was definitely not executed.

use std::sync::Arc;

use ports::requests::errors;
use ports::{CallResult, OpenedStream};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{ForwardCall, ForwardStreamRequest};
use tokio::time::{Instant, timeout, timeout_at};

use super::conn::ForwardConn;
use super::{Forwarder, OPEN_DEADLINE, as_answer, call_timeout};

impl Forwarder {
    /// Relays a call for an edge that cannot reach the target node directly.
    pub(super) async fn relay_call(&self, mut call: ForwardCall) -> CallResult {
        let conn = self.take_relay_target(&mut call.relay_to)?;
        let (deadline, reads) = (Instant::now() + call_timeout(&call), call.read_only);
        as_answer(timeout_at(deadline, conn.call(call)).await, reads)
    }

    /// Relays a stream for an edge that cannot reach the target node directly.
    pub(super) async fn relay_stream(
        &self,
        mut first: ForwardStreamRequest,
    ) -> Result<OpenedStream, Refusal> {
        let conn = self.take_relay_target(&mut first.relay_to)?;
        let opened = timeout(OPEN_DEADLINE, conn.open(first)).await;
        let opened = opened.unwrap_or_else(|_| Err(errors::not_leader(None)));
        Ok(opened?.into_opened())
    }

    /// Returns the connection to the target node and clears `onward_to`, so that the request is not
    /// relayed again.
    fn take_relay_target(&self, onward_to: &mut u64) -> Result<Arc<ForwardConn>, Refusal> {
        let conn = self.open_conn(std::mem::take(onward_to));
        conn.ok_or_else(|| errors::not_leader(None))
    }
}
