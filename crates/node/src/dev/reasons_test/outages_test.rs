//! Refusals from a cluster that has lost its quorum, on a surviving leader and on a surviving
//! follower.

use pb::api::v1::{
    ErrorReason as R, GetTranscriptRequest, GetTranscriptResponse, SendRequest, SendResponse,
};
use tonic::{Response, Status};

use super::{Heard, formed};
use crate::dev::Dev;
use crate::dev::stubs_test::Stubs;
use crate::dev::talk_test::by_role;

/// A cluster with open conversations in which only one node, the leader or a follower, is still
/// running.
struct Left {
    dev: Dev,
    at: usize,
    node: Stubs,
    id: String,
    /// A conversation in a queue that spools messages at an isolated site.
    stored: String,
}

pub(super) async fn play() -> Heard {
    let mut heard = Heard::default();
    let mut leader = left(66, 0).await;
    // The node still believes that it is the leader, so the first write is appended to its log and
    // may yet commit.
    heard.call(R::OutcomeUnknown, leader.send().await);
    heard.call(R::QuorumLost, leader.send().await);
    heard.call(R::QuorumLost, leader.read().await);
    leader.end().await;
    let mut follower = left(69, 1).await;
    // Read first, because a read is retried when its connection breaks. A write on a connection
    // that still looked healthy would have an unknown outcome.
    heard.call(R::NotLeader, follower.read().await);
    heard.call(R::NotLeader, follower.send().await);
    follower.id = follower.stored.clone();
    let told = heard.call(R::StoredHere, follower.send().await);
    assert_eq!(told["site"], follower.site());
    follower.end().await;
    heard
}

async fn left(seed: u64, after_leader: usize) -> Left {
    let (env, dev) = formed(seed).await;
    let (_, leader) = by_role(&dev).await;
    let at = (leader + after_leader) % 3;
    let mut node = Stubs::at(&env, &dev.nodes()[at]).await;
    let id = node.opened("ann").await;
    let stored = node.opened_in("ben", "strict").await;
    for other in [(at + 1) % 3, (at + 2) % 3] {
        dev.nodes()[other].kill().await;
    }
    Left {
        dev,
        at,
        node,
        id,
        stored,
    }
}

impl Left {
    async fn send(&mut self) -> Result<Response<SendResponse>, Status> {
        let request = SendRequest {
            conversation_id: self.id.clone(),
            request_id: self.node.id(),
            text: "is anybody there?".to_owned(),
            ..SendRequest::default()
        };
        self.node.customers.send(request).await
    }

    async fn read(&mut self) -> Result<Response<GetTranscriptResponse>, Status> {
        let request = GetTranscriptRequest {
            conversation_id: self.id.clone(),
            ..GetTranscriptRequest::default()
        };
        self.node.customers.get_transcript(request).await
    }

    fn site(&self) -> &str {
        &self.dev.nodes()[self.at].identity().site
    }

    async fn end(self) {
        self.dev.nodes()[self.at].kill().await;
    }
}
