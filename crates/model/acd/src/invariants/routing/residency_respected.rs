//! Invariant: a conversation is only offered to agents at sites that its residency restriction
//! allows.

use crate::event::Event;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::invariants::{InvariantKind, reference};

#[derive(Default)]
pub(crate) struct ResidencyRespected;

impl Invariant for ResidencyRespected {
    /// Accepts an offer that is allowed by the active routing configuration or by the version under
    /// which the conversation was classified.
    fn on_event(&mut self, _: &ShadowState, at: &AppliedEntry<'_>, event: &Event) -> CheckResult {
        let Event::OfferMade(fixture) = event else {
            return Ok(());
        };
        let state = at.state;
        let (found, agent) =
            (state.conversation(fixture.conversation), state.agents.get(&fixture.agent));
        let Some((found, agent)) = found.zip(agent) else {
            return Ok(());
        };
        let mut versions = [state.meta.config_version, found.class_config_version].into_iter();
        if versions.any(|version| reference::satisfies_residency(state, version, agent, found)) {
            return Ok(());
        }
        let what = format!(
            "conversation {} was offered to agent {}, whose site violates its residency restriction",
            found.id, fixture.agent
        );
        violated(
            InvariantKind::ResidencyRespected,
            ViolationSubject::ConversationAndAgent(found.id, fixture.agent.clone()),
            what,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;
    use crate::testing::{TestAcd, site};
    use types::routing_config::Residency;

    #[test]
    fn detects_offer_that_violates_residency() {
        let mut acd = TestAcd::new();
        acd.open("ann");
        acd.log_in("ana");
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.events.clone_from(&acd.last_events);
        assert_eq!(fixture.check_with(ResidencyRespected), Ok(()));
        for config in fixture.after.routing_configs.values_mut() {
            for account in std::sync::Arc::make_mut(config).channel_accounts.values_mut() {
                account.residency = Residency::restricted_to([site("muc")].into());
            }
        }
        let found = fixture.check_with(ResidencyRespected);
        assert_eq!(rule_of(found), Some(InvariantKind::ResidencyRespected));
    }
}
