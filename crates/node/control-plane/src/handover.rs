//! Decides how long the removal of a leaving node waits for its data outside Raft.
//!
//! Invariant: only a leader that has itself waited for [`PATIENCE`] gives up on a node's data, so a
//! change of the leader can only extend the wait for an only copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use types::ids::NodeId;

/// How long a leaving node that has data to hand over may be unreachable before it is removed.
const PATIENCE: Duration = Duration::from_secs(600);

/// The state of a leaving node's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// The node says that the others have enough copies, and that its sends have ended.
    Done,
    /// The node is still copying or sending.
    InProgress,
    /// The node is unreachable, and may have the only copy of something.
    Stranded,
    /// The node is unreachable, but all that it has is on a reachable node too.
    Dispensable,
}

#[derive(Clone, Copy)]
struct Wait {
    since: Instant,
    /// True if the node itself has said that it is not done.
    has_answered: bool,
}

/// The leaving nodes that the current leader has waited for.
#[derive(Default)]
pub(crate) struct Handovers(BTreeMap<NodeId, Wait>);

impl Handovers {
    /// Takes the state of every leaving node, and returns those that must not be removed yet.
    pub(crate) fn update(
        &mut self,
        nodes: &[(NodeId, Handover)],
        now: Instant,
    ) -> BTreeSet<NodeId> {
        let waits = nodes.iter().filter_map(|(id, handover)| {
            let earlier = self.0.get(id).copied();
            let wait = match handover {
                Handover::Done => return None,
                Handover::InProgress => Wait { since: now, has_answered: true },
                Handover::Stranded => earlier.unwrap_or(Wait { since: now, has_answered: false }),
                // A node that is restarting knows better than the records what it has.
                Handover::Dispensable => earlier.filter(|wait| wait.has_answered)?,
            };
            Some((*id, wait))
        });
        self.0 = waits.collect();
        self.0.iter().filter(|(_, wait)| now - wait.since < PATIENCE).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(leader: &mut Handovers, handover: Handover, now: Instant) -> bool {
        !leader.update(&[(NodeId(1), handover)], now).is_empty()
    }

    #[test]
    fn leader_that_never_heard_from_the_only_holder_waits_the_whole_time() {
        let mut leader = Handovers::default();
        let start = Instant::now();
        assert!(waits(&mut leader, Handover::Stranded, start));
        assert!(waits(&mut leader, Handover::Stranded, start + PATIENCE / 2));
        assert!(!waits(&mut leader, Handover::Stranded, start + PATIENCE));
        assert!(!waits(&mut leader, Handover::Stranded, start + PATIENCE * 2));
    }

    #[test]
    fn dead_node_with_copies_elsewhere_is_not_awaited_but_a_restarting_one_is() {
        let mut leader = Handovers::default();
        let now = Instant::now();
        assert!(waits(&mut leader, Handover::Stranded, now));
        assert!(!waits(&mut leader, Handover::Dispensable, now));
        assert!(waits(&mut leader, Handover::InProgress, now));
        assert!(waits(&mut leader, Handover::Dispensable, now));
        assert!(!waits(&mut leader, Handover::Done, now));
    }
}
