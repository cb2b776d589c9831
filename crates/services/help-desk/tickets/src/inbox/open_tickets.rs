//! The list of open tickets that a node shares with the others.

use kit::NodeList;

use crate::stored::NodePresence;
use crate::v1::Presence;

/// The number of entries that are sent. With the longest names, they still fit a peer call.
const ENTRIES_MAX: usize = 2_000;

impl NodePresence {
    /// Returns a node's list, with at most `ENTRIES_MAX` entries.
    pub fn of(node: &str, mut open: Vec<Presence>) -> Self {
        open.truncate(ENTRIES_MAX);
        Self { node: node.to_owned(), open }
    }
}

impl NodeList for NodePresence {
    const METHOD: &'static str = "tickets.presence";

    fn node(&self) -> &str {
        &self.node
    }

    fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}
