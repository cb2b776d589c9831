//! Type erasure for state machines and their replies.
//!
//! openraft is the largest part of a node's build, so it is instantiated once for all state machine
//! types. `GroupHandle` restores the reply type.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use ports::{Frozen, LogChain, Machine, Position, RestoreError};

/// A type-erased state machine reply.
pub(crate) type AnyReply = Box<dyn Any + Send + Sync>;
/// A type-erased state machine.
pub(crate) type AnyMachine = Box<dyn Machine<Reply = AnyReply>>;

/// Wraps a state machine and boxes its replies as `AnyReply`.
pub(crate) struct Untyped<M>(pub(crate) M);

impl<M: Machine> Machine for Untyped<M> {
    type Reply = AnyReply;

    fn follow(&mut self, log: Arc<dyn LogChain>) {
        self.0.follow(log);
    }

    fn apply(&mut self, at: Position, payload: &[u8]) -> AnyReply {
        Box::new(self.0.apply(at, payload))
    }

    fn passed_over(&mut self, at: Position, payload: &[u8]) {
        self.0.passed_over(at, payload);
    }

    fn flush(&mut self) {
        self.0.flush();
    }

    fn freeze(&mut self) -> Box<dyn Frozen> {
        self.0.freeze()
    }

    fn reset(&mut self) {
        self.0.reset();
    }

    fn restore(&mut self, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        self.0.restore(chunks)
    }
}
