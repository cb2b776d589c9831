//! Refusals from a cluster that has lost its quorum, on a surviving leader and on a surviving
//! follower.

use proto_api::v1::{
    ErrorReason as R, GetTranscriptRequest, GetTranscriptResponse, SendRequest, SendResponse,
};
use server::dev::DevCluster;
use tonic::{Response, Status};

use super::{ObservedReasons, formed};
use crate::engine::conversations::addresses_leader_last;
use crate::stubs::Stubs;

/// A cluster with open conversations in which only one node, the leader or a follower, is still
/// running.
struct LoneSurvivor {
    dev: DevCluster,
    at: usize,
    node: Stubs,
    id: String,
    /// The ID of a conversation whose queue lets a cut-off site keep customer messages on disk until
    /// the site reaches the leader again.
    spooling_id: String,
}

pub(super) async fn trigger_reasons() -> ObservedReasons {
    let mut observed = ObservedReasons::default();
    let mut leader = lone_survivor(66, 0).await;
    // The node still believes that it is the leader, so the first write is appended to its log and
    // may yet commit.
    observed.expect_refusal(R::OutcomeUnknown, leader.send().await);
    observed.expect_refusal(R::QuorumLost, leader.send().await);
    observed.expect_refusal(R::QuorumLost, leader.read().await);
    leader.end().await;
    let mut follower = lone_survivor(69, 1).await;
    // Read first, because a read is retried when its connection breaks. A write on a connection
    // that still looked healthy would have an unknown outcome.
    observed.expect_refusal(R::NotLeader, follower.read().await);
    observed.expect_refusal(R::NotLeader, follower.send().await);
    follower.id = follower.spooling_id.clone();
    let metadata = observed.expect_refusal(R::Spooled, follower.send().await);
    assert_eq!(metadata["site"], follower.site());
    follower.end().await;
    observed
}

async fn lone_survivor(seed: u64, after_leader: usize) -> LoneSurvivor {
    let (env, dev) = formed(seed).await;
    let (_, leader) = addresses_leader_last(&dev).await;
    let at = (leader + after_leader) % 3;
    let mut node = Stubs::at(&env, &dev.nodes()[at]).await;
    let id = node.open_conversation("ann").await;
    let spooling_id = node.open_in_queue("ben", "strict").await;
    for other in [(at + 1) % 3, (at + 2) % 3] {
        dev.nodes()[other].kill().await;
    }
    LoneSurvivor { dev, at, node, id, spooling_id }
}

impl LoneSurvivor {
    async fn send(&mut self) -> Result<Response<SendResponse>, Status> {
        let request = SendRequest {
            conversation_id: self.id.clone(),
            request_id: self.node.id(),
            text: "is anyone there?".to_owned(),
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
