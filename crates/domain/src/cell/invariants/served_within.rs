//! Invariant: a conversation is only offered to agents at sites that its residency restriction
//! allows.

use super::Rule;
use super::frame::{About, At, Found, Invariant, broken};
use super::known::Known;
use super::plain;
use crate::cell::event::Event;

#[derive(Default)]
pub(super) struct ServedWithin;

impl Invariant for ServedWithin {
    /// Accepts an offer that is allowed by the active routing configuration or by the version under
    /// which the conversation was classified.
    fn event(&mut self, _: &Known, at: &At<'_>, event: &Event) -> Found {
        let Event::OfferMade(made) = event else {
            return Ok(());
        };
        let state = at.state;
        let (found, agent) = (
            state.conversation(made.conversation),
            state.agents.get(&made.agent),
        );
        let Some((found, agent)) = found.zip(agent) else {
            return Ok(());
        };
        let mut plans = [state.meta.plan, found.classed_by].into_iter();
        if plans.any(|plan| plain::resides(state, plan, (agent, found))) {
            return Ok(());
        }
        let what = format!(
            "conversation {} was offered to agent {}, whose site violates its residency restriction",
            found.id, made.agent
        );
        broken(
            Rule::ServedWithin,
            About::Both(found.id, made.agent.clone()),
            what,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::tests::support::{Floor, site};
    use crate::plan::Residency;

    #[test]
    fn detects_offer_that_violates_residency() {
        let mut floor = Floor::new();
        floor.open("ann");
        floor.log_in("ana");
        let mut made = Made::of(&floor);
        made.events.clone_from(&floor.last);
        assert_eq!(made.judged_by(ServedWithin), Ok(()));
        for plan in made.after.plans.values_mut() {
            for account in std::sync::Arc::make_mut(plan).accounts.values_mut() {
                account.residency = Residency::at([site("muc")].into());
            }
        }
        let found = made.judged_by(ServedWithin);
        assert_eq!(rule_of(found), Some(Rule::ServedWithin));
    }
}
