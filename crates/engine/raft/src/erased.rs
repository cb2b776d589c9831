//! Type erasure for state machines and their replies.
//!
//! openraft is the largest part of a node's build, so it is instantiated once for all state machine
//! types. `GroupHandle` restores the reply type.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use ports::{
    DiskRecords, LogChain, LogPosition, Prefetch, RestoreError, SnapshotView, StateMachine,
};

/// A type-erased state machine reply.
pub(crate) type AnyReply = Box<dyn Any + Send + Sync>;
/// A type-erased state machine.
pub(crate) type AnyMachine = Box<dyn StateMachine<Reply = AnyReply>>;

/// Wraps a state machine and boxes its replies as `AnyReply`.
pub(crate) struct ErasedMachine<M>(pub(crate) M);

impl<M: StateMachine> StateMachine for ErasedMachine<M> {
    type Reply = AnyReply;

    fn set_log_chain(&mut self, log: Arc<dyn LogChain>) {
        self.0.set_log_chain(log);
    }

    fn prefetch(&mut self, at: LogPosition, payload: &[u8]) -> Option<Prefetch> {
        self.0.prefetch(at, payload)
    }

    fn apply(&mut self, at: LogPosition, payload: &[u8]) -> AnyReply {
        Box::new(self.0.apply(at, payload))
    }

    fn on_skipped(&mut self, at: LogPosition, payload: &[u8]) {
        self.0.on_skipped(at, payload);
    }

    fn flush(&mut self) {
        self.0.flush();
    }

    fn freeze(&mut self) -> Box<dyn SnapshotView> {
        self.0.freeze()
    }

    fn reset(&mut self) {
        self.0.reset();
    }

    fn restore(
        &mut self,
        chunks: Vec<Bytes>,
        table: Option<Arc<dyn records::Table>>,
    ) -> Result<(), RestoreError> {
        self.0.restore(chunks, table)
    }

    fn on_disk(&mut self) -> Option<&mut dyn DiskRecords> {
        self.0.on_disk()
    }
}
