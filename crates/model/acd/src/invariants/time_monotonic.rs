//! Invariant: the cell's own clock, which all timers use, never goes backward.

use super::InvariantKind;
use super::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, ViolationSubject, violated,
};
use super::shadow::ShadowState;

#[derive(Default)]
pub(super) struct TimeMonotonic;

impl Invariant for TimeMonotonic {
    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        check(before.state.now().0, after.state.now().0)
    }

    fn on_entry_start(&mut self, known: &ShadowState, at: &AppliedEntry<'_>) -> CheckResult {
        check(known.now.0, at.state.now().0)
    }
}

fn check(was: u64, is: u64) -> CheckResult {
    if is >= was {
        return Ok(());
    }
    let what = format!("cell time decreased from {was} to {is}");
    violated(InvariantKind::TimeMonotonic, ViolationSubject::Cell, what)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use types::ids::CellTime;

    #[test]
    fn allows_equal_or_later_time() {
        let (acd, ..) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        assert_eq!(fixture.check_all(), Ok(()));
        fixture.after.meta.now = acd.state().now().plus_ms(5);
        assert_eq!(fixture.check_all(), Ok(()));
    }

    #[test]
    fn detects_decreasing_time() {
        let (acd, ..) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.after.meta.now = CellTime(1);
        assert_eq!(fixture.violated_rule(), InvariantKind::TimeMonotonic);
        let found = check_transition(&TimeMonotonic, &fixture.before, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::TimeMonotonic));
    }
}
