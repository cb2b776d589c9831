//! A typed handle to a running group.
//!
//! The handle restores the state machine's reply type for proposals and delegates everything else
//! to `RunningGroup`.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use ports::{
    Committed, Group, GroupStatus, Leadership, ProposeError, ReadError, StateMachine,
    TransferLeadershipError,
};
use tokio::sync::watch;

use super::RunningGroup;

/// A handle to a group on this node whose state machine is `M`. Cheap to clone.
pub struct GroupHandle<M> {
    running: Arc<RunningGroup>,
    machine: PhantomData<fn() -> M>,
}

impl<M> GroupHandle<M> {
    pub(super) fn new(running: Arc<RunningGroup>) -> Self {
        Self {
            running,
            machine: PhantomData,
        }
    }
}

impl<M> Clone for GroupHandle<M> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.running))
    }
}

impl<M> Deref for GroupHandle<M> {
    type Target = RunningGroup;

    fn deref(&self) -> &RunningGroup {
        &self.running
    }
}

impl<M> fmt::Debug for GroupHandle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on node {}", self.running.group, self.running.node)
    }
}

#[async_trait]
impl<M: StateMachine> Group<M::Reply> for GroupHandle<M> {
    async fn propose(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<M::Reply>, ProposeError> {
        let committed = self.running.propose(term, payload).await?;
        let reply = committed.reply.downcast();
        Ok(Committed {
            index: committed.index,
            reply: *reply.expect("the group was started with this state machine type"),
        })
    }

    async fn linearize(&self) -> Result<u64, ReadError> {
        self.running.linearize().await
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.running.leadership()
    }

    fn applied(&self) -> watch::Receiver<u64> {
        self.running.applied()
    }

    fn chain(&self, index: u64) -> Option<[u8; 16]> {
        self.running.chain(index)
    }

    fn status(&self) -> GroupStatus {
        self.running.status()
    }

    fn has_quorum(&self) -> bool {
        self.running.has_quorum()
    }

    async fn transfer_leadership(&self) -> Result<(), TransferLeadershipError> {
        self.running.transfer_leadership().await
    }
}
