//! The future for an action that was submitted to a cell.
//!
//! The future always resolves, either with the result or with an error that states whether the
//! action may have been applied. See `handle` for how actions are submitted.

use std::pin::Pin;
use std::task::{Context, Poll};

use acd::command::reply::CommandResult;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::actors::error::CellActionError;

/// The channel on which an actor sends the result of an action.
pub(crate) type ReplyReceiver = oneshot::Receiver<Result<CommandResult, CellActionError>>;

/// A submitted action that resolves to its result. Dropping it does not cancel the action, which
/// may still be applied.
pub struct CellActionFuture(pub(crate) ActionState);

/// What a pending action is waiting for.
pub(crate) enum ActionState {
    /// The action is in an actor's mailbox.
    Enqueued(ReplyReceiver),
    /// The action needs an actor to be started first, or is proposed without one.
    SlowPath(BoxFuture<'static, Result<CommandResult, CellActionError>>),
    /// The result was available immediately.
    Ready(Option<Result<CommandResult, CellActionError>>),
}

impl Future for CellActionFuture {
    type Output = Result<CommandResult, CellActionError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            ActionState::Enqueued(receiver) => receiver
                .poll_unpin(context)
                .map(|answer| answer.unwrap_or(Err(CellActionError::OutcomeUnknown))),
            ActionState::SlowPath(future) => future.poll_unpin(context),
            ActionState::Ready(answer) => {
                Poll::Ready(answer.take().unwrap_or(Err(CellActionError::OutcomeUnknown)))
            }
        }
    }
}
