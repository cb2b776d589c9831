//! The gRPC service that other nodes call to forward requests, query this node and join the
//! cluster.
//!
//! The first frame of a connection must identify the sender and the intended receiver. A forwarded
//! call is handled locally, refused, or relayed to the node that it names.
//!
//! See the parent module for leader discovery and `session` for streams. The leader handlers in
//! `api` and `control-plane` execute the calls.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use api::FloorDetail;
use domain::control::ControlParts;
use domain::ids::NodeId;
use pb::api::v1::Refusal;
use pb::raft::v1::{
    ForwardCall, ForwardHello, ForwardRequest, ForwardResponse, ForwardWindow, JoinRequest,
    JoinResponse, WatchDrillRequest, WatchDrillResponse, forward_answer, forward_call,
    forward_request, forward_response,
};
use ports::{Door, Hands};
use rpc::raft::v1::forward_service_server::{ForwardService, ForwardServiceServer};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::credit::WINDOW;
use super::link::FRAME_BYTES_MAX;
use super::presence::{Place, Presence};
use super::session::Session;
use super::{Doors, late, millis};
use crate::control::StateWatch;
use crate::refuse;
use crate::status::OwnAccount;

/// Capacity of a connection's send queue, in frames. When it is full, each stream waits within its
/// own bound.
const OUT_FRAMES_MAX: usize = 4_096;
/// Timeout for receiving the handshake frame.
const HELLO_WAIT: Duration = Duration::from_secs(5);
/// How long a join request waits for the control group.
const JOIN_DEADLINE: Duration = Duration::from_secs(10);

/// Server implementation of the node-to-node `ForwardService`.
#[derive(Clone)]
pub(crate) struct Forwards {
    pub(crate) doors: Doors,
    pub(crate) presence: Presence,
    pub(crate) control: StateWatch,
    pub(crate) account: Arc<dyn OwnAccount>,
    pub(crate) hands: Arc<dyn Hands>,
}

impl Forwards {
    /// Returns the gRPC service to mount on the peer listener.
    pub(crate) fn service(self) -> ForwardServiceServer<Self> {
        ForwardServiceServer::new(self)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX)
    }

    /// Validates the handshake. Returns the calling edge and its receive window for each stream.
    fn greet(&self, first: Option<ForwardRequest>) -> Result<(Place, ForwardWindow), Status> {
        let Some(forward_request::Frame::Hello(hello)) = first.and_then(|request| request.frame)
        else {
            return Err(Status::failed_precondition("the first frame must be a hello frame"));
        };
        let us = &self.doors.shared.speaker;
        if hello.cluster_id != us.cluster_id {
            let message = format!(
                "node {} belongs to cluster {}, not to cluster {}",
                us.node_id, us.cluster_id, hello.cluster_id
            );
            return Err(Status::failed_precondition(message));
        }
        if hello.to_node != us.node_id {
            let message = format!("this is node {}, not node {}", us.node_id, hello.to_node);
            return Err(Status::failed_precondition(message));
        }
        let parts = self.control.latest();
        let node_id = NodeId(hello.from_node);
        match parts.nodes.get(&node_id) {
            Some(node) if node.removed_wall_ms.is_none() => {
                let place = Place {
                    node: node_id,
                    site: node.site.clone(),
                };
                let window = hello.window.ok_or_else(|| {
                    Status::failed_precondition("the hello frame has no flow-control window")
                })?;
                Ok((place, window))
            }
            Some(_) => Err(Status::failed_precondition(format!(
                "node {node_id} was removed from the cluster: stop it and rejoin with an empty data directory"
            ))),
            None => Err(Status::failed_precondition(format!(
                "node {node_id} is not a known cluster member: if it has just joined, retry in a \
                 moment; otherwise join with an empty data directory"
            ))),
        }
    }

    fn hello(&self) -> ForwardResponse {
        let us = &self.doors.shared.speaker;
        let hello = ForwardHello {
            cluster_id: us.cluster_id.clone(),
            from_node: us.node_id,
            to_node: 0,
            window: Some(WINDOW),
        };
        ForwardResponse {
            call: 0,
            frame: Some(forward_response::Frame::Hello(hello)),
        }
    }
}

#[async_trait::async_trait]
impl ForwardService for Forwards {
    type ForwardStream =
        Pin<Box<dyn futures::Stream<Item = Result<ForwardResponse, Status>> + Send>>;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let mut incoming = request.into_inner();
        let first = timeout(HELLO_WAIT, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for the hello frame"))??;
        let (edge, window) = self.greet(first)?;
        let (out, frames) = mpsc::channel(OUT_FRAMES_MAX);
        // The queue is empty, so this cannot fail.
        let _ = out.try_send(self.hello());
        let session = Session::new(self, &edge, window, out);
        let (control, edge) = (self.control.clone(), edge.node);
        let lane = self.doors.shared.env.edge.clone();
        let stop = self.doors.shared.stop.clone();
        lane.spawn("forward session", async move {
            tokio::select! {
                biased;
                () = stop.stopped() => {}
                () = removed(control, edge) => {}
                () = session.take(incoming) => {}
                () = session.tell() => {}
            }
            session.end();
        })
        .detach();
        let frames = futures::StreamExt::map(ReceiverStream::new(frames), Ok);
        Ok(Response::new(Box::pin(frames)))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let ours = &self.doors.shared.speaker.cluster_id;
        let theirs = &request.get_ref().cluster_id;
        if !theirs.is_empty() && theirs != ours {
            // Any node checks this, not only the leader, so that a data directory from another
            // cluster is reported immediately.
            let refusal = crate::control::wrong_cluster(ours, theirs);
            return Err(crate::join::status(&refusal));
        }
        let call = ForwardCall {
            group: 0,
            deadline_ms: millis(JOIN_DEADLINE),
            request: Some(forward_call::Request::Join(request.into_inner())),
            ..ForwardCall::default()
        };
        match self.doors.call(call).await {
            Ok(forward_answer::Response::Join(joined)) => Ok(Response::new(joined)),
            Ok(_) => Err(Status::internal(
                "unexpected response type from the control group",
            )),
            Err(refusal) => Err(crate::join::status(&refusal)),
        }
    }

    async fn watch_drill(
        &self,
        request: Request<WatchDrillRequest>,
    ) -> Result<Response<WatchDrillResponse>, Status> {
        let drill = request.into_inner();
        let ours = &self.doors.shared.speaker.cluster_id;
        if drill.cluster_id != *ours {
            let refusal = crate::control::wrong_cluster(ours, &drill.cluster_id);
            return Err(crate::join::status(&refusal));
        }
        let ran = Duration::from_millis(drill.ran_ms);
        let told = self.account.watch_drill(&drill.site, ran);
        let told = told.ok_or_else(|| Status::unavailable("this node's log is not accepting writes"))?;
        Ok(Response::new(told))
    }
}

/// Returns true if the request is an admin request for this node itself, not for a group that it
/// may lead.
fn is_of_node(request: &forward_call::Request) -> bool {
    use forward_call::Request;
    matches!(
        request,
        Request::GetLogLevel(_)
            | Request::SetLogLevel(_)
            | Request::ReloadConfig(_)
            | Request::GetNodeReport(_)
            | Request::ListStoredMessages(_)
            | Request::DropStoredMessage(_)
            | Request::Withdraw(_)
    )
}

/// Returns true if the request is for this node's archive of a cell.
fn is_of_archive(request: &forward_call::Request) -> bool {
    use forward_call::Request;
    matches!(
        request,
        Request::ArchiveHolds(_)
            | Request::ArchiveGet(_)
            | Request::ArchiveHeld(_)
            | Request::ArchiveFind(_)
            | Request::ArchiveReport(_)
            | Request::ArchiveHashes(_)
            | Request::ArchiveCopy(_)
    )
}

/// Returns true if handling the call waits for the local disk, which can take arbitrarily long.
pub(super) fn waits_for_disk(call: &ForwardCall) -> bool {
    let request = call.request.as_ref().filter(|_| call.onward_to == 0);
    request.is_some_and(|request| {
        is_of_archive(request) || matches!(request, forward_call::Request::Spool(_))
    })
}

/// Resolves when `node` is removed from the cluster.
async fn removed(mut control: StateWatch, node: NodeId) {
    let removed = |parts: &ControlParts| {
        let known = parts.nodes.get(&node);
        known.is_some_and(|node| node.removed_wall_ms.is_some())
    };
    if control.wait_for(removed).await.is_err() {
        std::future::pending::<()>().await;
    }
}

impl Forwards {
    /// Handles a unary call received from `edge`.
    pub(super) async fn answer(
        &self,
        edge: NodeId,
        call: ForwardCall,
    ) -> Result<forward_answer::Response, Refusal> {
        match &call.request {
            _ if call.onward_to != 0 => return self.doors.pass_call(call).await,
            Some(forward_call::Request::NodeStatus(_)) => {
                return Ok(forward_answer::Response::NodeStatus(self.account.account()));
            }
            Some(forward_call::Request::FloorView(asked)) => {
                let detail = FloorDetail::of(asked.agents);
                let floor = self.account.floor(call.group, detail);
                let floor = floor.ok_or_else(|| refuse::not_leader(None))?;
                return Ok(forward_answer::Response::FloorView(floor));
            }
            Some(request) if is_of_archive(request) => {
                let archive = self.account.archive(call.group);
                let archive = archive.ok_or_else(|| refuse::not_leader(None))?;
                let answer = crate::archive::answer(&archive, request).await;
                return answer.ok_or_else(refuse::no_answer);
            }
            Some(forward_call::Request::CellMark(asked)) => {
                let mark = self.account.cell_mark(call.group, asked.index);
                let mark = mark.ok_or_else(|| refuse::not_leader(None))?;
                return Ok(forward_answer::Response::CellMark(mark));
            }
            Some(forward_call::Request::Prove(ask)) => {
                let proof = self.account.prove(call.group, ask.clone());
                let proof = proof.ok_or_else(|| refuse::not_leader(None))?;
                return Ok(forward_answer::Response::Prove(proof));
            }
            Some(forward_call::Request::SkipWord(word)) => {
                let logged = self.account.skip(call.group, word.clone()).await?;
                return Ok(forward_answer::Response::SkipWord(logged));
            }
            Some(forward_call::Request::Spool(kept)) => {
                return self.account.keep_copy(kept.clone()).await;
            }
            Some(request) if is_of_node(request) => {
                return self.hands.act("", request.clone()).await;
            }
            _ => {}
        }
        let wait = Duration::from_millis(call.deadline_ms);
        let late = late(&call);
        let answering = timeout(wait, self.doors.call_here(edge, call));
        answering.await.unwrap_or(Err(late))
    }
}
