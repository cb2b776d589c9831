//! Proposes commands to the control group on its leader.
//!
//! Every entry is stamped with control time (see the `clock` module), and is proposed only if every
//! node that is not being decommissioned can decode it. The commands come from the `handler` and
//! `reconcile` modules.
//!
//! Invariant: what a call decides without a barrier commits only in the term in which it read. Any
//! other result or effect first takes a barrier in that term.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cell::requests::record_calls::Attachment;
use cluster::control_state::ControlStateWatch;
use platform::Env;
use ports::requests::errors::{RefusalExt as _, not_leader, refusal};
use ports::{Group, ProposeError, ReadError};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use topology::reply::{ControlOutcome, ControlReply};
use topology::version::UpgradeRequired;
use topology::{ControlCommand, ControlEntry, ControlRefusal, ControlState};
use types::ids::CellTime;

use super::encoding;

/// Proposes control commands while this node is the leader. Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    group: Arc<dyn Group<ControlReply>>,
    state: ControlStateWatch,
    pub(crate) env: Env,
    /// The transaction of the call that is being handled.
    attachment: Attachment,
    /// True if that call's caller knows that this replica is recent enough.
    is_replica_read: bool,
    /// The term in which that call has read the state without a barrier, or 0.
    unconfirmed_term: Arc<AtomicU64>,
}

/// The reason a control command failed: it was refused, a node is too old for it, or Raft could not
/// commit it.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The state machine refused the command.
    #[error(transparent)]
    Refused(#[from] ControlRefusal),
    /// A node runs a release that cannot apply the command.
    #[error(transparent)]
    Outdated(#[from] UpgradeRequired),
    /// Raft did not commit the command, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl Proposer {
    /// Creates a proposer for `group`, whose applied state is published through `state`.
    pub fn new(group: Arc<dyn Group<ControlReply>>, state: ControlStateWatch, env: Env) -> Self {
        Self {
            group,
            state,
            env,
            attachment: Attachment::default(),
            is_replica_read: false,
            unconfirmed_term: Arc::default(),
        }
    }

    /// Returns the proposer of a call. Its first command carries the call's transaction.
    pub(crate) fn for_call(&self, call: &ForwardCall) -> Result<Self, Refusal> {
        Ok(Self {
            attachment: Attachment::of(call)?,
            is_replica_read: call.is_replica_read,
            unconfirmed_term: Arc::default(),
            ..self.clone()
        })
    }

    /// Makes the state recent enough for the call to read it.
    pub(crate) async fn read_barrier(&self) -> Result<(), Refusal> {
        if self.is_replica_read {
            return Ok(());
        }
        match self.group.linearize().await {
            Ok(_) => Ok(()),
            Err(ReadError::NotLeader { leader }) => Err(not_leader(leader)),
            Err(ReadError::QuorumLost) => {
                Err(refusal(ErrorReason::QuorumLost, "the control group cannot reach a quorum")
                    .retry(1_000))
            }
            Err(ReadError::Stopped { .. }) => Err(not_leader(None)),
        }
    }

    /// Returns the state on which the call bases its command. The commit of that command confirms the
    /// read, so a leader that serves needs no barrier.
    pub(crate) async fn state_for_command(&self) -> Result<Arc<ControlState>, Refusal> {
        let leadership = *self.group.leadership().borrow();
        if !leadership.is_self {
            self.read_barrier().await?;
        } else if self.unconfirmed_term.load(Ordering::Relaxed) == 0 {
            self.unconfirmed_term.store(leadership.term, Ordering::Relaxed);
        }
        Ok(self.state.latest())
    }

    /// Confirms a [`Self::state_for_command`] that no command has followed.
    pub(crate) async fn confirm_reads(&self) -> Result<(), Refusal> {
        let term = self.unconfirmed_term.swap(0, Ordering::Relaxed);
        if term == 0 {
            return Ok(());
        }
        self.read_barrier().await?;
        let leadership = *self.group.leadership().borrow();
        if leadership.term == term { Ok(()) } else { Err(not_leader(leadership.leader)) }
    }

    pub(crate) fn group(&self) -> &Arc<dyn Group<ControlReply>> {
        &self.group
    }

    pub(crate) fn state(&self) -> &ControlStateWatch {
        &self.state
    }

    /// Returns the wall clock time in Unix milliseconds, for display only.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.env.clock.now_ms()
    }

    /// Returns the pool for CPU-bound work.
    pub(crate) fn compute(&self) -> &platform::Compute {
        &self.env.compute
    }

    /// Returns the current time of the logical clock that timestamps control group entries. Valid
    /// only on the leader.
    pub fn now(&self) -> CellTime {
        self.state.stamp(self.group.leadership().borrow().term)
    }

    /// Proposes a command in the current term and returns the state machine's reply.
    pub async fn propose(&self, command: ControlCommand) -> Result<ControlOutcome, ControlError> {
        let leadership = *self.group.leadership().borrow();
        if !leadership.is_self {
            return Err(ProposeError::NotLeader { leader: leadership.leader }.into());
        }
        let command = match self.attachment.take() {
            None => command,
            Some(txn) => ControlCommand::WithTxn(Box::new(command), txn),
        };
        self.state.latest().check_version(&command)?;
        let uses_reserve = matches!(&command, ControlCommand::Txn(txn) if txn.uses_reserve);
        let entry = ControlEntry {
            at: self.state.stamp(leadership.term),
            wall_ms: self.env.clock.now_ms(),
            command,
        };
        let payload = encoding::encode_entry(&entry);

        let term = match self.unconfirmed_term.swap(0, Ordering::Relaxed) {
            0 => leadership.term,
            term_of_read => term_of_read,
        };
        let committed = if uses_reserve {
            self.group.propose_in_reserve(term, payload).await?
        } else {
            self.group.propose(term, payload).await?
        };
        Ok(committed.reply?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use parking_lot::Mutex;
    use platform::{TimerClock, memory};
    use ports::{Committed, GroupStatus, Leadership, TransferLeadershipError};
    use tokio::sync::watch;
    use topology::command::TimingProfile;

    use super::*;

    /// A group that this node leads. It notes what it is asked, and commits nothing.
    struct LedGroup {
        leadership: watch::Sender<Leadership>,
        requests: Mutex<Vec<String>>,
    }

    impl LedGroup {
        fn win_another_election(&self) {
            self.leadership.send_modify(|leadership| leadership.term += 2);
        }
    }

    #[dyn_async::dyn_async]
    impl Group<ControlReply> for LedGroup {
        async fn propose(
            &self,
            term: u64,
            _payload: Bytes,
        ) -> Result<Committed<ControlReply>, ProposeError> {
            self.requests.lock().push(format!("entry in term {term}"));
            Err(ProposeError::Busy)
        }

        async fn linearize(&self) -> Result<u64, ReadError> {
            self.requests.lock().push("barrier".to_owned());
            Ok(0)
        }

        fn leadership(&self) -> watch::Receiver<Leadership> {
            self.leadership.subscribe()
        }

        fn applied(&self) -> watch::Receiver<u64> {
            watch::channel(0).1
        }

        fn chain(&self, _index: u64) -> Option<[u8; 16]> {
            None
        }

        fn status(&self) -> GroupStatus {
            GroupStatus::default()
        }

        fn leader_lease(&self) -> Duration {
            Duration::ZERO
        }

        async fn transfer_leadership(&self) -> Result<(), TransferLeadershipError> {
            Err(TransferLeadershipError::NoTarget)
        }
    }

    /// Returns the proposer of a call that has read the state in term 1.
    async fn after_read() -> (Arc<LedGroup>, Proposer) {
        let leadership = watch::Sender::new(Leadership { term: 1, leader: Some(1), is_self: true });
        let group = Arc::new(LedGroup { leadership, requests: Mutex::default() });
        let (_, state, _) = cluster::control_state::control_machine(TimerClock::default());
        let proposer = Proposer::new(group.clone(), state, memory::env(1));
        proposer.state_for_command().await.unwrap();
        (group, proposer)
    }

    #[tokio::test]
    async fn command_is_proposed_in_the_term_of_its_read_without_a_barrier() {
        let (group, proposer) = after_read().await;
        group.win_another_election();
        proposer.propose(ControlCommand::SetProfile(TimingProfile::Lan)).await.unwrap_err();
        proposer.confirm_reads().await.unwrap();
        assert_eq!(*group.requests.lock(), ["entry in term 1"]);
    }

    #[tokio::test]
    async fn read_without_a_command_needs_a_barrier_in_its_term() {
        let (group, proposer) = after_read().await;
        proposer.confirm_reads().await.unwrap();
        assert_eq!(*group.requests.lock(), ["barrier"]);

        let (group, proposer) = after_read().await;
        group.win_another_election();
        assert_eq!(proposer.confirm_reads().await.unwrap_err().reason(), ErrorReason::NotLeader);
    }
}
