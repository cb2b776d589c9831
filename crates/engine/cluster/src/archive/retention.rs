//! The retention period of transcripts, which is that of tickets. See [`ports::requests::shared_records::retention`].

use ports::LeaderClient;
use ports::requests::CONTROL_GROUP;
use ports::requests::shared_records::retention::{DataClass, Retention};
use proto_api::rpc::decode_response;
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use super::NodeArchive;
use super::peer_rpc::PEER_CALL_TIMEOUT;

impl NodeArchive {
    /// Returns the period in days according to the local replica, or `None` for forever. It may be
    /// stale, so it never justifies a deletion.
    pub(super) fn local_retention_days(&self) -> Option<u32> {
        Retention::from_replica(&self.control.records()).days(DataClass::Tickets)
    }

    /// Returns the period in days according to the control group's leader. Returns `None` for
    /// forever, if the leader does not answer, or if the date is in doubt.
    pub(super) async fn confirmed_retention_days(&self) -> Option<u32> {
        let request = codec::records::query_to_wire(Retention::query(), None);
        let call = ForwardCall { group: CONTROL_GROUP, ..ForwardCall::new(&request) };
        let answer = timeout(PEER_CALL_TIMEOUT, LeaderClient::call(&self.forwarder, call)).await;
        let result = codec::records::query_result(decode_response(answer.ok()?).ok()?).ok()?;
        let days = Retention::from_result(&result).days(DataClass::Tickets);
        days.filter(|_| self.env.clock.may_delete())
    }
}
