//! Decides how long the removal of a leaving node waits for its data outside Raft.
//!
//! Invariant: no timer gives up an only copy. An operator must accept its loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use records::{Key, Record, Records, Txn};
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

/// Returns the key of the empty record which says that an operator has given up a node's only copies.
///
/// A field of the removal's command would need a finalized upgrade, which a lost node prevents.
fn accepted_loss(node: NodeId) -> Key {
    Key::new("accepted_loss", &node.0.to_string())
}

/// Returns the transaction that gives up a leaving node's only copies, even while the store is full.
pub(crate) fn accept_loss(node: NodeId) -> Txn {
    let puts = vec![Record::new(accepted_loss(node), Vec::new())];
    Txn { puts, quota_bytes: u64::MAX, uses_reserve: true, ..Txn::default() }
}

/// When each leaving node last told the current leader that it is not done.
#[derive(Default)]
pub(crate) struct Handovers(BTreeMap<NodeId, Instant>);

impl Handovers {
    /// Takes the state of every leaving node, and returns those that must not be removed yet.
    pub(crate) fn update(
        &mut self,
        nodes: &[(NodeId, Handover)],
        control: &Records,
        now: Instant,
    ) -> BTreeSet<NodeId> {
        self.0.retain(|_, answered| now - *answered < RESTART_PATIENCE);

        let mut awaited = BTreeSet::new();
        for &(id, handover) in nodes {
            let is_given_up = control.get(&accepted_loss(id)).is_some();
            let must_wait = match handover {
                Handover::Done => {
                    self.0.remove(&id);
                    false
                }
                Handover::InProgress => {
                    self.0.insert(id, now);
                    true
                }
                Handover::Stranded => !is_given_up,
                // A node that is restarting knows better than the records what it has.
                Handover::Dispensable => self.0.contains_key(&id) && !is_given_up,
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
        !leader.update(&[(NodeId(1), handover)], &Records::default(), now).is_empty()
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
        let mut accepted = Records::default();
        accepted.apply(&accept_loss(NodeId(1)), records::Time::default()).unwrap();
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
