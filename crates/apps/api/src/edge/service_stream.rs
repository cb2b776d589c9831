//! The server streams of services, which run on the node that receives the call.
//!
//! They count toward the node's stream limit, and end with `NODE_DRAINING` when it drains. The gate
//! ends them when their credential becomes invalid.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use ports::Caller;
use ports::requests::errors::{for_customer, node_draining, status};
use ports::requests::methods::StreamHandler;
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tonic::Status;

use super::Edge;
use super::stream::Responses;

/// Starts the stream with this path. `payload` is the encoded request.
///
/// # Errors
///
/// Returns the handler's refusal, or fails if the node is draining or has reached its stream limit.
pub(crate) fn start(
    edge: &Edge,
    path: &str,
    handler: &StreamHandler,
    payload: Bytes,
    caller: Caller,
) -> Result<Responses<Bytes>, Status> {
    let node = edge.cluster().node_name();
    if edge.cluster().draining() {
        return Err(status(node_draining(&node)));
    }
    let permit = edge.streams().admit(&node).map_err(status)?;
    let role = caller.principal.as_ref().map(|principal| principal.role());
    let to_status = move |refused: Refusal| match role {
        Some(Role::Customer) => status(for_customer(refused)),
        _ => status(refused),
    };
    let mut call = ForwardCall {
        method: path.to_owned(),
        read_only: true,
        payload,
        principal: caller.principal.map(Box::new),
        client_address: caller.address.map(|ip| ip.to_string()).unwrap_or_default(),
        site: edge.cluster().site(),
        ..ForwardCall::default()
    };
    let audited = edge.audit().begin(&mut call, edge.request_types()).map_err(to_status)?;
    let started = handler(&call);
    if let Some(audited) = audited {
        audited.finish_stream(started.as_ref().err());
    }
    let responses = started.map_err(to_status)?;
    let responses = stream::unfold(Some((responses, permit)), move |open| {
        let node = node.clone();
        async move {
            let (mut responses, permit) = open?;
            let result = tokio::select! {
                biased;
                () = permit.signal.draining() => Err(node_draining(&node)),
                next = responses.next() => next?,
            };
            let open = result.is_ok().then_some((responses, permit));
            Some((result.map_err(to_status), open))
        }
    });
    Ok(Box::pin(responses))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;
    use std::time::Duration;

    use tonic_types::StatusExt as _;

    use super::*;
    use crate::edge::fake;

    /// Starts a stream that repeats its request once, and then stays open.
    fn start_echo(edge: &Edge) -> Result<Responses<Bytes>, Status> {
        let handler: StreamHandler = Arc::new(|call: &ForwardCall| {
            Ok(stream::iter([Ok(call.payload.clone())]).chain(stream::pending()).boxed())
        });
        start(edge, "/test.Service/Watch", &handler, Bytes::from("hello"), Caller::default())
    }

    fn reason(status: &Status) -> String {
        status.get_details_error_info().unwrap().reason
    }

    #[tokio::test(start_paused = true)]
    async fn stream_holds_a_slot_until_a_drain_ends_it() {
        let (edge, _fake) = fake::edge();
        let mut responses = start_echo(&edge).unwrap();
        assert_eq!(responses.next().await.unwrap().unwrap(), "hello");
        assert_eq!(edge.streams().count(), 1);

        edge.streams().drain(Duration::ZERO).await;
        assert_eq!(reason(&responses.next().await.unwrap().unwrap_err()), "NODE_DRAINING");
        assert!(responses.next().await.is_none());
        assert_eq!(edge.streams().count(), 0);
    }

    #[tokio::test]
    async fn draining_node_refuses_a_stream() {
        let (edge, deps) = fake::edge();
        deps.draining.store(true, Ordering::Relaxed);
        let refused = start_echo(&edge).map(drop).unwrap_err();
        assert_eq!(reason(&refused), "NODE_DRAINING");
    }
}
