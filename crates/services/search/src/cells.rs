//! The port through which the service reads the conversations of this node's replicas.

use std::io;
use std::ops::Range;

/// What decides whether a conversation is indexed again, and who can find it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heading {
    /// The conversation's ID.
    pub id: String,
    /// The channel account.
    pub account: String,
    /// The customer's ID on that account.
    pub customer: String,
    /// The customer's name. May be empty.
    pub display_name: String,
    /// The queue.
    pub queue: String,
    /// The site at which it was opened.
    pub site: String,
    /// The agents who have it, are offered it, or had it when it ended.
    pub agents: Vec<String>,
    /// When it was opened, in Unix milliseconds.
    pub opened_wall_ms: u64,
    /// True if it has ended for the customer.
    pub is_over: bool,
    /// The number of transcript items and notes.
    pub entries: usize,
}

/// A conversation to index.
pub struct Conversation {
    /// Everything but the text.
    pub heading: Heading,
    /// Returns the messages and notes. It is called only if the heading has changed.
    pub texts: Box<dyn FnOnce() -> Vec<String> + Send>,
}

/// Conversations that are read and decoded one by one, off the async executors.
pub type Conversations = Box<dyn Iterator<Item = Conversation> + Send>;

/// A position in an archive: the log index that sealed a conversation, and its own index.
pub type Position = (u64, u64);

/// The part of a cell's log whose conversations this node's archive retains.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retained {
    /// The conversations that were sealed up to this log index are no longer retained.
    pub expired_upto: u64,
    /// The log indexes of each retained day, in ascending order. A day expires as a whole.
    pub days: Vec<Range<u64>>,
}

/// One page of an archive.
pub struct ArchivePage {
    /// The conversations, in the order in which they were sealed.
    pub conversations: Conversations,
    /// The position after which the next page starts, or `None` on the last page.
    pub next: Option<Position>,
}

/// The cells of the cluster, and this node's replicas of them.
#[async_trait::async_trait]
pub trait Cells: Send + Sync {
    /// Returns the names of the nodes that have a replica of a cell.
    fn hosts(&self, cell: u32) -> Vec<String>;

    /// Returns the conversations that are open or not archived yet, without test traffic.
    fn recent(&self, cell: u32) -> Conversations;

    /// Returns what the local archive retains.
    fn retained(&self, cell: u32) -> Retained;

    /// Reads archived conversations after a position, up to and including log index `upto`.
    ///
    /// # Errors
    /// Fails while the local archive is incomplete.
    async fn archived(&self, cell: u32, after: Position, upto: u64) -> io::Result<ArchivePage>;
}
