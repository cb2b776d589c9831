//! Late binding: waiting conversations of a cell are served by agents of other cells. And how long they are likely to
//! wait (`wait`), and to which rows of the intake table their first words lead (`words`).
//! Promise: level-triggered and run by the cell's leader alone; whatever gets lost is said again.
//! Not here: what a claim means (`domain::cell::across`), the way to another cell (`node`).

mod choice;
mod compare;
mod hours;
pub mod line;
mod run;
mod shifts;
pub mod step;
pub mod wait;
mod waiting;
mod widen;
pub mod words;

#[cfg(test)]
mod bound_test;
#[cfg(test)]
mod silent_test;
#[cfg(test)]
mod step_test;

pub use choice::Kind;
pub use hours::{all_hours, read_hours, roster};
pub use run::{KINDS_MAX, Neighbours, RouterParts, Waits, start};
pub use waiting::Errands;

/// Every fault of a plan that shows only when its hours and its words are read, which `domain` leaves to this crate.
pub fn check_plan(plan: &domain::plan::FloorPlan) -> Vec<domain::control::PlanFault> {
    [hours::check(plan), words::check(plan)].concat()
}
