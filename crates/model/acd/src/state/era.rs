//! The numbers that a cell issues after a restore or a recovery. See [`Era`].
//!
//! Conversation IDs and sessions are log indexes, and the log itself continues above the era.

use std::sync::Arc;

use records::Era;
use types::ids::{CellId, OwnerEpoch};

use super::State;
use crate::conversation::Conversation;

impl State {
    /// Makes the cell's offers and its requests to `other_cells` continue above `era`.
    pub(crate) fn skip_offers_to(&mut self, era: Era, other_cells: impl Iterator<Item = CellId>) {
        self.meta.offers = self.meta.offers.max(era.number());
        let requests = &mut Arc::make_mut(&mut self.cross_cell).remote_requests;
        for cell in other_cells {
            let to_cell = requests.entry(cell).or_default();
            to_cell.last_number = to_cell.last_number.max(era.number());
        }
    }

    /// Returns the era for the numbers of a conversation's items, notes and owner epochs.
    pub(crate) fn era_of(&self, conversation: &Conversation) -> Era {
        self.records.era().within(conversation.id.index.0)
    }

    /// Returns the owner epoch (the fencing token) that follows a conversation's current one.
    pub(crate) fn next_epoch(&self, conversation: &Conversation) -> OwnerEpoch {
        OwnerEpoch(self.era_of(conversation).next(conversation.owner_epoch.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::check_invariants;
    use crate::testing::TestAcd;

    #[test]
    fn offers_epochs_and_items_continue_above_the_era() {
        let mut acd = TestAcd::new();
        let id = acd.open("ann");
        let era = Era::above(1_000_000);
        acd.cell.begin_era(era, &[CellId(1), CellId(2)], "cluster", 0, 0);
        acd.log_in("ana");
        assert_eq!(acd.offer_ref(id).offer.n, era.number() + 1);
        acd.accept(id);
        assert!(acd.epoch(id).0 > era.number());
        let before = acd.conversation(id).last_sequence();
        assert!(before.0 > era.number());
        assert_eq!(acd.agent_sends(id, "hello").sequence.0, before.0 + 1);
        assert_eq!(check_invariants(acd.state()), Ok(()));
    }
}
