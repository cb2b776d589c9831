//! The commands that move a region's customers and agents from one cell to another.

use serde::Serialize;
use types::ids::{AccountId, AgentId, CellId, CustomerKey, LogIndex, SiteId, ThreadId};

/// Maximum number of threads in one `TakeRegion` command. With the longest IDs, this is 1 MiB.
pub const CUSTOMERS_MAX: usize = 2_048;

/// One thread of a customer on a channel account, which has at most one open conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CustomerThread {
    /// The channel account.
    pub account: AccountId,
    /// The customer's key on that account.
    pub customer: CustomerKey,
    /// The thread, or `None` for the conversations that are opened without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub thread: Option<ThreadId>,
}

/// The command that transfers the customers of a region to this cell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TakeRegion {
    /// The region being transferred.
    pub region: SiteId,
    /// The region's previous cell, which no longer starts conversations for its customers.
    pub from: CellId,
    /// The threads that may have an open conversation or an idempotency record in the previous cell,
    /// at most `CUSTOMERS_MAX`.
    pub customers: Vec<CustomerThread>,
    /// Whether this is the last batch. After it, the region's customers start conversations here.
    pub is_last_batch: bool,
}

/// The command that hands signed-out agents with no work to another cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GiveAgents {
    /// The agents, each with the index of the control group entry that assigned them to this cell.
    /// Later sign-ins under that assignment or an older one are refused.
    pub agents: Vec<(AgentId, LogIndex)>,
}
