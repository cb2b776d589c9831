//! Submits proposals from an earlier term, as if a thread had stalled while its node lost and
//! regained leadership.
//!
//! All executors of a simulated node share one thread, so this race would not otherwise occur. The
//! proposals change nothing even if accepted. `invariants::proposal_term` checks that they are
//! rejected.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::ids::CellId;
use node::Inside;
use tokio::time::sleep;

use crate::invariants::term_of_proposal;
use crate::judge::{Judge, Violation};

/// Interval between leadership checks.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Each time this node regains leadership of a cell, submits a proposal for the term in which it
/// last led. Never returns.
pub async fn propose(judge: &Judge, inside: &Inside) {
    let mut led = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        for cell in inside.groups().into_iter().filter(|group| *group != 0) {
            let leadership = inside.leadership(cell).unwrap_or_default();
            if !leadership.is_self {
                continue;
            }
            let term = leadership.term;
            let Some(before) = led.insert(cell, term).filter(|before| *before < term) else {
                continue;
            };
            let taken = inside.propose_late(CellId(cell), before).await;
            judge.note(|| format!("submitted a stale proposal for term {before} to cell {cell} in term {term}"));
            let judged = term_of_proposal::check(before, term, taken);
            judge.check(
                judged.map_err(|(rule, seen)| Violation::new(rule, format!("group {cell}"), seen)),
            );
        }
    }
}
