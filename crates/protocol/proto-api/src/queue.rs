//! What the statistics of a queue imply.

use crate::v1::QueueView;

/// The conversations of a queue that no ready agent may serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unserved {
    /// The live chats.
    pub waiting: u32,
    /// The asynchronous conversations.
    pub waiting_asynchronous: u32,
}

impl QueueView {
    /// Counts the waiting conversations that no ready agent may serve. The view must cover all cells.
    pub fn unserved(&self) -> Unserved {
        if self.staffing.is_none_or(|staffing| staffing.ready == 0) {
            let Self { waiting, waiting_asynchronous, .. } = *self;
            return Unserved { waiting, waiting_asynchronous };
        }
        let unserved = || self.parts.iter().filter(|part| !part.has_ready_agent);
        Unserved {
            waiting: unserved().map(|part| part.waiting).sum(),
            waiting_asynchronous: unserved().map(|part| part.waiting_asynchronous).sum(),
        }
    }
}
