//! Submits proposals from an earlier term, as if a thread had stalled while its node lost and
//! regained leadership.
//!
//! All executors of a simulated node share one thread, so this race would not otherwise occur. The
//! proposals change nothing even if accepted. `invariants::proposal_term` checks that they are
//! rejected.

use std::collections::BTreeMap;
use std::time::Duration;

use server::NodeInspector;
use tokio::time::sleep;
use types::ids::CellId;

use crate::checker::{Checker, ViolationReport};
use crate::invariants::consensus::proposal_term;

/// Interval between leadership checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Each time this node regains leadership of a cell, submits a proposal for the term in which it
/// last led. Never returns.
pub async fn propose(checker: &Checker, inspector: &NodeInspector) {
    let mut led = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        for cell in inspector.groups().into_iter().filter(|group| *group != 0) {
            let leadership = inspector.leadership(cell).unwrap_or_default();
            if !leadership.is_self {
                continue;
            }
            let term = leadership.term;
            let Some(previous_term) =
                led.insert(cell, term).filter(|previous_term| *previous_term < term)
            else {
                continue;
            };
            let appended = inspector.propose_late(CellId(cell), previous_term).await;
            checker.trace(|| format!("submitted a stale proposal for term {previous_term} to cell {cell} in term {term}"));
            let result = proposal_term::check(previous_term, term, appended);
            checker.check(result.map_err(|(rule, detail)| {
                ViolationReport::new(rule, format!("group {cell}"), detail)
            }));
        }
    }
}
