//! Decides how long the removal of a leaving node waits for its data outside Raft.
//!
//! Invariant: no timer gives up an only copy. An operator must accept its loss. Only the leader that
//! received that request knows of it, so a change of the leader can only extend the wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use types::ids::NodeId;

/// How long a node that has stopped in the middle of its handover is awaited, if all of its files have
/// other copies.
const RESTART_PATIENCE: Duration = Duration::from_secs(600);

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

/// The leaving nodes whose only copies an operator has given up. Clones share them.
#[derive(Clone, Default)]
pub struct AcceptedLosses(Arc<Mutex<BTreeSet<NodeId>>>);

impl AcceptedLosses {
    pub(crate) fn add(&self, node: NodeId) {
        self.0.lock().insert(node);
    }

    fn contains(&self, node: NodeId) -> bool {
        self.0.lock().contains(&node)
    }
}

/// When each leaving node last told the current leader that it is not done.
#[derive(Default)]
pub(crate) struct Handovers(BTreeMap<NodeId, Instant>);

impl Handovers {
    /// Takes the state of every leaving node, and returns those that must not be removed yet.
    pub(crate) fn update(
        &mut self,
        nodes: &[(NodeId, Handover)],
        accepted_losses: &AcceptedLosses,
        now: Instant,
    ) -> BTreeSet<NodeId> {
        self.0.retain(|_, answered| now - *answered < RESTART_PATIENCE);

        let mut awaited = BTreeSet::new();
        for &(id, handover) in nodes {
            let must_wait = match handover {
                Handover::Done => {
                    self.0.remove(&id);
                    false
                }
                Handover::InProgress => {
                    self.0.insert(id, now);
                    true
                }
                Handover::Stranded => !accepted_losses.contains(id),
                // A node that is restarting knows better than the records what it has.
                Handover::Dispensable => self.0.contains_key(&id) && !accepted_losses.contains(id),
            };
            awaited.extend(must_wait.then_some(id));
        }
        awaited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(leader: &mut Handovers, handover: Handover, now: Instant) -> bool {
        !leader.update(&[(NodeId(1), handover)], &AcceptedLosses::default(), now).is_empty()
    }

    #[test]
    fn only_holder_is_awaited_however_long_it_is_unreachable() {
        let mut leader = Handovers::default();
        let start = Instant::now();
        assert!(waits(&mut leader, Handover::Stranded, start));
        assert!(waits(&mut leader, Handover::Stranded, start + RESTART_PATIENCE * 1_000));
    }

    #[test]
    fn accepted_loss_gives_up_only_that_node_and_only_while_it_is_unreachable() {
        let accepted = AcceptedLosses::default();
        accepted.add(NodeId(1));
        let awaited = |handover| {
            let nodes = [(NodeId(1), handover), (NodeId(2), handover)];
            Vec::from_iter(Handovers::default().update(&nodes, &accepted, Instant::now()))
        };
        assert_eq!(awaited(Handover::Stranded), [NodeId(2)]);
        assert_eq!(awaited(Handover::InProgress), [NodeId(1), NodeId(2)]);
    }

    #[test]
    fn dead_node_with_copies_elsewhere_is_not_awaited_but_a_restarting_one_is() {
        let mut leader = Handovers::default();
        let now = Instant::now();
        assert!(waits(&mut leader, Handover::Stranded, now));
        assert!(!waits(&mut leader, Handover::Dispensable, now));
        assert!(waits(&mut leader, Handover::InProgress, now));
        assert!(waits(&mut leader, Handover::Dispensable, now));
        assert!(!waits(&mut leader, Handover::Dispensable, now + RESTART_PATIENCE));
        assert!(!waits(&mut leader, Handover::Done, now + RESTART_PATIENCE));
    }
}
