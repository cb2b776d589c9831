//! Invariant: memory use is bounded. Every list in a record or in the cell stays within its size
//! limit.

use types::routing_config::ATTRIBUTES_MAX;

use super::InvariantKind;
use super::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, ViolationSubject, violated,
};
use super::shadow::ShadowState;
use crate::agent::hourly_usage::MINUTES_MAX;
use crate::agent::{DETACHED_WRAP_UPS_MAX, DEVICES_MAX};
use crate::archive::LINGERING_MAX;
use crate::command::idempotency::{FINAL_REQUESTS_MAX, REQUESTS_MAX, ROLE_REQUESTS_MAX};
use crate::conversation::{Conversation, ENTRIES_MAX, Phase, SKIPPED_AGENTS_MAX, STAFF_LIMIT};
use crate::matching::routing_decisions::{CONSIDERED_MAX, EXCLUSIONS_MAX, ROUTING_DECISIONS_MAX};
use crate::state::meta::EXTENSIONS_MAX;
use crate::state::queue_stats::{ENDED_OFFERS_MAX, RECENT_SLICES, SPIKE_WINDOW_S};
use crate::state::{CONVERSATIONS_MAX, ROUTING_CONFIGS_MAX, State};

/// Maximum number of rows in an idempotency table, which has separate quotas for customers, agents
/// and supervisors.
const ROWS_MAX: usize = REQUESTS_MAX + 2 * ROLE_REQUESTS_MAX + FINAL_REQUESTS_MAX;
/// Maximum number of topics per conversation.
const TOPICS_MAX: usize = types::ids::TOPICS_MAX;
/// Number of transcript items allowed beyond `ENTRIES_MAX`. The step that reaches the limit may add
/// two items, and the closing item is always written.
const LAST_ITEMS: usize = 2;

#[derive(Default)]
pub(super) struct MemoryBounded;

impl Invariant for MemoryBounded {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        let state = whole.state;
        state.conversations().try_for_each(|found| check(found))?;
        for agent in state.agents.values() {
            let name = &agent.name;
            check_limit(name, "devices", agent.devices.len(), DEVICES_MAX)?;
            check_limit(name, "wrap-ups", agent.wrap_ups.len(), DETACHED_WRAP_UPS_MAX)?;
            check_limit(name, "requests", agent.requests.len(), ROWS_MAX)?;
            check_limit(name, "minutes of hourly usage", agent.hourly_usage.len(), MINUTES_MAX)?;
        }
        for queue in state.queues.values() {
            let name = &queue.name;
            let seconds = SPIKE_WINDOW_S as usize + 1;
            check_limit(name, "seconds in its offer expiry window", queue.window.len(), seconds)?;
            // Every site that appears in a time slice also appears in the totals.
            let slices = RECENT_SLICES as usize * queue.totals.len();
            check_limit(name, "recent time slices", queue.recent.len(), slices)?;
            check_limit(name, "requests", queue.requests.len(), ROWS_MAX)?;
        }
        check_cell(state)
    }

    fn on_conversation_touched(
        &mut self,
        _: &ShadowState,
        _: &AppliedEntry<'_>,
        is: &Conversation,
    ) -> CheckResult {
        check(is)
    }
}

fn check_limit(
    about: impl Into<ViolationSubject>,
    what: &str,
    have: usize,
    most: usize,
) -> CheckResult {
    if have <= most {
        return Ok(());
    }
    let about = about.into();
    let what = format!("{about} has {have} {what}, but the limit is {most}");
    violated(InvariantKind::MemoryBounded, about, what)
}

fn check(found: &Conversation) -> CheckResult {
    let items = ENTRIES_MAX + LAST_ITEMS;
    check_limit(found.id, "items and remarks", found.entries(), items)?;
    let (bytes, most) = (found.message_bytes as usize, STAFF_LIMIT.bytes as usize);
    check_limit(found.id, "bytes of text", bytes, most)?;
    check_limit(found.id, "excluded agents", found.skipped_agents.len(), SKIPPED_AGENTS_MAX)?;
    check_limit(
        found.id,
        "routing decisions",
        found.routing_decisions.len(),
        ROUTING_DECISIONS_MAX,
    )?;
    check_limit(found.id, "requests", found.requests.len(), ROWS_MAX)?;
    check_limit(found.id, "topics", found.topics.len(), TOPICS_MAX)?;
    let attributes = found.attributes.len();
    check_limit(found.id, "attributes", attributes, ATTRIBUTES_MAX)?;
    let named = found.routing_decisions.iter().map(|decision| decision.excluded.len());
    let most = named.max().unwrap_or(0);
    check_limit(found.id, "excluded agents in a routing decision", most, EXCLUSIONS_MAX)?;
    let free = found.routing_decisions.iter().map(|decision| decision.considered.len());
    let most = free.max().unwrap_or(0);
    check_limit(found.id, "candidate agents in a routing decision", most, CONSIDERED_MAX)
}

fn check_cell(state: &State) -> CheckResult {
    let cell = || ViolationSubject::Cell;
    for shard in &state.ended_offers {
        check_limit(cell(), "ended offers in a shard", shard.len(), ENDED_OFFERS_MAX)?;
    }
    let given = state.meta.leader.extensions.len();
    check_limit(cell(), "deadline extensions", given, EXTENSIONS_MAX)?;
    if !state.meta.more_due {
        check_limit(
            cell(),
            "routing configurations",
            state.routing_configs.len(),
            ROUTING_CONFIGS_MAX,
        )?;
    }
    let all = state.meta.conversations as usize;
    check_limit(cell(), "conversations", all, CONVERSATIONS_MAX as usize)?;
    let customers = state.customers.iter();
    for (_, customer) in customers {
        let about = customer.last.map_or(ViolationSubject::Cell, ViolationSubject::from);
        check_limit(
            about,
            "idempotency records for its customer",
            customer.requests.len(),
            ROWS_MAX,
        )?;
    }
    let unsealed = state.conversations().filter(|found| {
        let is_unsealed = matches!(
            &found.phase,
            Phase::Closed(closed) if closed.sealed.is_none()
        );
        is_unsealed && found.quarantined.is_none()
    });
    check_limit(
        cell(),
        "ended conversations that are not yet sealed",
        unsealed.count(),
        LINGERING_MAX,
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::fixtures::*;
    use super::*;
    use crate::conversation::SkippedAgent;
    use crate::state::meta::TimerExtension;
    use crate::testing::*;
    use types::ids::CellTime;

    fn violation_after(change: impl FnOnce(&mut State)) -> Option<InvariantKind> {
        let (acd, ..) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        change(&mut state);
        rule_of(check_state(&MemoryBounded, &state))
    }

    #[test]
    fn valid_state_is_within_limits() {
        assert_eq!(violation_after(|_| {}), None);
    }

    #[test]
    fn detects_oversized_record_incrementally_and_in_full_check() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut fixture = EntryFixture::no_op(&acd);
        fixture.touch(ann);
        assert_eq!(fixture.check_with(MemoryBounded), Ok(()));
        let passed = |n| SkippedAgent { agent: agent(&format!("a{n}")), until: CellTime(0) };
        fixture.after(ann).skipped_agents = (0..=SKIPPED_AGENTS_MAX).map(passed).collect();
        let found = fixture.check_with(MemoryBounded);
        assert_eq!(rule_of(found), Some(InvariantKind::MemoryBounded));
        let found = check_state(&MemoryBounded, &fixture.after);
        assert_eq!(rule_of(found), Some(InvariantKind::MemoryBounded));
    }

    #[test]
    fn detects_too_many_decisions_requests_or_devices() {
        let (acd, ann, _) = cell_with_busy_agent();
        let found = violation_after(|state| {
            let record = conversation_mut(state, ann);
            let decision = record
                .routing_decisions
                .first()
                .expect("the offer should have a routing decision")
                .clone();
            record.routing_decisions = vec![decision; ROUTING_DECISIONS_MAX + 1];
        });
        assert_eq!(found, Some(InvariantKind::MemoryBounded));
        let row = acd.conversation(ann).requests.first().expect("one").clone();
        let found = violation_after(|state| {
            conversation_mut(state, ann).requests = vec![row; ROWS_MAX + 1]
        });
        assert_eq!(found, Some(InvariantKind::MemoryBounded));
        let found = violation_after(|state| {
            agent_mut(state, "ana").devices = vec![device("desk"); DEVICES_MAX + 1];
        });
        assert_eq!(found, Some(InvariantKind::MemoryBounded));
    }

    #[test]
    fn detects_oversized_cell_level_lists() {
        let given = TimerExtension { at: CellTime(0), ms: 1 };
        let found = violation_after(|state| {
            state.meta.leader.extensions = vec![given; EXTENSIONS_MAX + 1];
        });
        assert_eq!(found, Some(InvariantKind::MemoryBounded));
        let found = violation_after(|state| {
            let config = Arc::new(test_config());
            for version in 1..=ROUTING_CONFIGS_MAX as u64 + 1 {
                let version = types::ids::RoutingConfigVersion(version);
                state.routing_configs.insert(version, config.clone());
            }
        });
        assert_eq!(found, Some(InvariantKind::MemoryBounded));
    }
}
