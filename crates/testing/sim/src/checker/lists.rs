//! Extracts per-conversation observations from supervisors' lists of open conversations.
//!
//! A conversation counts as absent only if the list is complete and includes another conversation
//! from the same cell. An edge that does not know about a cell yet cannot report it as missing. The
//! observations are checked in `conversation`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::history::{Call, Outcome};

/// One successful list call.
struct ListCall<'h> {
    call: &'h Call,
    /// True if the response claims to include every open conversation.
    is_complete: bool,
}

/// An index of all conversation lists in a history.
#[derive(Default)]
pub(super) struct ListIndex<'h> {
    /// The lists in invocation order.
    lists: Vec<ListCall<'h>>,
    /// For each conversation, the lists that include it.
    by_conversation: BTreeMap<&'h str, Vec<(&'h Call, Listing)>>,
}

/// What one list reports about one conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Listing {
    /// The list included the conversation, with this ended flag and owner epoch (the conversation's
    /// fencing token).
    Listed { ended: bool, epoch: Option<u64> },
    /// The conversation has ended or did not exist yet.
    Absent,
}

/// Returns the cell prefix of a conversation ID.
fn cell_of(conversation: &str) -> &str {
    conversation.split('-').next().unwrap_or_default()
}

impl<'h> ListIndex<'h> {
    /// Indexes the successful list calls in `calls`.
    pub(super) fn build(calls: &'h [Call]) -> Self {
        let mut found = Self::default();
        let lists = calls.iter().filter(|call| call.op == "list");
        for call in lists.filter(|call| call.outcome == Outcome::Ok) {
            for (id, shown) in call.value["conversations"].as_object().into_iter().flatten() {
                let shown = Listing::Listed {
                    ended: shown["ended"] == true,
                    epoch: shown["epoch"].as_u64(),
                };
                found.by_conversation.entry(id).or_default().push((call, shown));
            }
            found.lists.push(ListCall { call, is_complete: call.value["whole"] == true });
        }
        found.lists.sort_by_key(|list| list.call.call_ns);
        found
    }

    /// Returns the observations of `conversation`, whose other calls are `calls`. Among lists that
    /// omit it, only the first after each call is included.
    pub(super) fn observations(
        &self,
        conversation: &str,
        calls: &[&Call],
    ) -> Vec<(&'h Call, Listing)> {
        let mut observed = self.by_conversation.get(conversation).cloned().unwrap_or_default();
        let return_time = |call: &&Call| call.return_ns.unwrap_or(call.call_ns);
        let mut ends: Vec<u64> = calls.iter().map(return_time).collect();
        ends.sort_unstable();
        let next = ends.iter().skip(1).copied().chain([u64::MAX]);
        for (from, to) in ends.iter().zip(next) {
            let first = self.lists.partition_point(|list| list.call.call_ns <= *from);
            let after = self.lists[first..].iter();
            let mut after = after.take_while(|list| list.call.call_ns <= to);
            if let Some(list) = after.find(|list| list.omits(conversation)) {
                observed.push((list.call, Listing::Absent));
            }
        }
        observed
    }
}

impl ListCall<'_> {
    fn omits(&self, conversation: &str) -> bool {
        let shown = self.call.value["conversations"].as_object();
        let of_cell = |(id, _): (&String, &Value)| cell_of(id) == cell_of(conversation);
        self.is_complete
            && shown
                .is_some_and(|shown| !shown.contains_key(conversation) && shown.iter().any(of_cell))
    }
}
