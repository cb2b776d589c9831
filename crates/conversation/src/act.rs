//! The future for an action that was submitted to a cell.
//!
//! The future always resolves, either with the result or with an error that states whether the
//! action may have been applied. See `handle` for how actions are submitted.

use std::pin::Pin;
use std::task::{Context, Poll};

use domain::cell::reply::Done;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::error::ActError;

/// The channel on which an actor sends the result of an action.
pub(crate) type Answered = oneshot::Receiver<Result<Done, ActError>>;

/// A submitted action that resolves to its result. Dropping it does not cancel the action, which
/// may still be applied.
pub struct Act(pub(crate) Acting);

/// What a pending action is waiting for.
pub(crate) enum Acting {
    /// The action is in an actor's mailbox.
    Handed(Answered),
    /// The action needs an actor to be started first, or is proposed without one.
    Long(BoxFuture<'static, Result<Done, ActError>>),
    /// The result was available immediately.
    Over(Option<Result<Done, ActError>>),
}

impl Future for Act {
    type Output = Result<Done, ActError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Acting::Handed(answered) => answered
                .poll_unpin(context)
                .map(|answer| answer.unwrap_or(Err(ActError::OutcomeUnknown))),
            Acting::Long(acting) => acting.poll_unpin(context),
            Acting::Over(answer) => {
                Poll::Ready(answer.take().unwrap_or(Err(ActError::OutcomeUnknown)))
            }
        }
    }
}
