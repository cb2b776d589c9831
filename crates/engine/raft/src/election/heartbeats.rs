//! Sends a leader's heartbeats at the interval of the timing profile.
//!
//! openraft's own heartbeats are off, for two reasons. Its interval is also the time that it waits
//! for an answer, so a short interval discards late answers. And it falls silent as soon as its lease
//! has expired, even if the cause was that the leader itself did not run.

use openraft::async_runtime::watch::WatchReceiver;

use crate::election::profile::Profile;
use crate::group::is_sole_voter;
use crate::host::Host;
use crate::transport::serve::RaftInstance;

/// Requests heartbeats while the replica is the leader. Runs until openraft stops.
pub(crate) async fn run(raft: RaftInstance, host: Host) {
    let mut server = raft.server_metrics();
    let mut last_ack = None;
    let mut unanswered_rounds = 0_u32;
    loop {
        if !server.borrow_watched().state.is_leader() {
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        let profile = host.profile();
        let (ack, is_alone) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let ack = (metrics.current_term, metrics.last_quorum_acked);
            (Some(ack), is_sole_voter(&metrics))
        };
        unanswered_rounds =
            if is_alone || ack != last_ack { 0 } else { unanswered_rounds.wrapping_add(1) };
        last_ack = ack;
        if !is_silent(profile, unanswered_rounds) && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let interval = profile.heartbeat();
        host.tick_schedule.next_multiple_of(interval).await;
    }
}

/// Returns true if a leader that no quorum has answered for `rounds` heartbeat intervals sends none.
///
/// The followers may hear a leader that cannot hear them. After one lease, the leader is therefore
/// silent for two, so that they can elect another. It then tries again for as long, and so on. Rounds
/// are counted instead of time, so that a pause of the leader counts as one.
fn is_silent(profile: Profile, rounds: u32) -> bool {
    let leases = (profile.heartbeat() * rounds).as_millis() / profile.election_max().as_millis();
    matches!(leases % 4, 1 | 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_leader_alternates_between_silence_and_heartbeats() {
        // A lease is eight rounds.
        let silent = [0, 7, 8, 23, 24, 39, 40].map(|rounds| is_silent(Profile::Lan, rounds));
        assert_eq!(silent, [false, false, true, true, false, false, true]);
    }
}
