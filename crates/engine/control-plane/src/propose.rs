//! Proposes commands to the control group on its leader.
//!
//! Every entry is stamped with control time (see the `clock` module), and is proposed only if every
//! node that is not being decommissioned can decode it. The commands come from the `handler` and
//! `reconcile` modules.

use std::sync::Arc;

use cell::requests::record_calls::Attachment;
use cluster::control_state::ControlStateWatch;
use platform::Env;
use ports::{Group, ProposeError};
use topology::reply::{ControlOutcome, ControlReply};
use topology::version::UpgradeRequired;
use topology::{ControlCommand, ControlEntry, ControlRefusal};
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
        Self { group, state, env, attachment: Attachment::default() }
    }

    /// Returns a proposer whose first command carries the attached transaction.
    pub(crate) fn with_attachment(&self, attachment: Attachment) -> Self {
        Self { attachment, ..self.clone() }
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
        let committed = if uses_reserve {
            self.group.propose_in_reserve(leadership.term, payload).await?
        } else {
            self.group.propose(leadership.term, payload).await?
        };
        Ok(committed.reply?)
    }
}
