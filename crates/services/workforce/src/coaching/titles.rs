//! Keeps the title of a review's training in the conversation's cell, if that has a residency.
//!
//! A reviewer writes the title with the conversation in front of them, and may name its customer.
//! The assignment, and therefore every schedule, then has a neutral title.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use kit::{CONTROL_GROUP, ResidentText, Transaction, ask_groups, conversation_cell};
use proto_api::v1::Refusal;

use crate::coaching::v1::TrainingAssignment;
use crate::coaching::{LOOKUPS_MAX, Service};
use crate::schedules::TrainingTitles;

/// The titles that one pass moves. Their assignments fit in one transaction.
const MOVED_MAX: usize = 200;

impl TrainingAssignment {
    pub(crate) fn neutral_title(&self) -> String {
        format!("Review of {}", self.conversation_id)
    }

    /// Returns the cell that has the title, unless the assignment has it.
    pub(crate) fn title_cell(&self) -> Option<u32> {
        conversation_cell(&self.conversation_id).filter(|_| self.title == self.neutral_title())
    }
}

impl Service {
    /// Returns the cell to which an assignment's title must move.
    fn home_of_title(&self, assignment: &TrainingAssignment) -> Option<u32> {
        let cell = conversation_cell(&assignment.conversation_id)?;
        (assignment.title_cell().is_none() && self.context.keeps_text_in(cell)).then_some(cell)
    }

    /// Stores the title in its cell if it belongs there, and returns what the control group may have.
    pub(crate) async fn store_title(
        &self,
        mut assignment: TrainingAssignment,
    ) -> Result<TrainingAssignment, Refusal> {
        if let Some(cell) = self.home_of_title(&assignment) {
            let neutral = assignment.neutral_title();
            let title = std::mem::replace(&mut assignment.title, neutral);
            let id = &assignment.training_id;
            self.context.store_text::<TrainingAssignment>(cell, id, id, vec![title]).await?;
        }
        Ok(assignment)
    }

    /// Returns a cell's titles of these assignments, and possibly others.
    async fn titles_in(
        &self,
        cell: u32,
        assignments: &[TrainingAssignment],
    ) -> Result<Vec<ResidentText>, Refusal> {
        let store = &self.context.store;
        let own = assignments.iter().filter(|found| found.title_cell() == Some(cell));
        let reads = Vec::from_iter(own.map(|found| store.get(cell, &found.training_id)));
        if reads.len() > LOOKUPS_MAX {
            return store.scan_values(cell, ResidentText::held_by::<TrainingAssignment>()).await;
        }
        Ok(try_join_all(reads).await?.into_iter().flatten().map(|stored| stored.value).collect())
    }

    /// Gives assignments their own titles. One whose cell does not answer keeps the neutral title.
    pub(crate) async fn load_titles(&self, assignments: &mut [TrainingAssignment]) {
        let cells = BTreeSet::from_iter(assignments.iter().filter_map(|found| found.title_cell()));
        let read = |cell| self.titles_in(cell, assignments);
        let answers = ask_groups(&Vec::from_iter(cells), read).await;

        let texts = answers.found.into_iter().flatten();
        let mut titles = BTreeMap::from_iter(texts.map(|text| (text.id, text.values.concat())));
        for assignment in assignments {
            if let Some(title) = titles.remove(&assignment.training_id) {
                assignment.title = title;
            }
        }
    }

    /// Moves the titles that are in the control group, and belong in a cell.
    pub(crate) async fn move_titles(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        let mut misplaced = store.local_control().all::<TrainingAssignment>()?;
        misplaced.retain(|read| self.home_of_title(&read.value).is_some());

        let mut writes = Transaction::default();
        let mut titles = TrainingTitles::new();
        for read in misplaced.iter().take(MOVED_MAX) {
            let moved = self.store_title(read.value.clone()).await?;
            writes.update(read, &moved);
            titles.insert((moved.agent, read.value.title.clone()), moved.title);
        }
        if titles.is_empty() {
            return Ok(());
        }

        // The schedules come first, because only the earlier title finds their copies.
        self.schedules.retitle_training(&titles).await?;
        // After a conflict, the next pass moves them.
        store.commit(CONTROL_GROUP, writes).await.map(drop)
    }
}
