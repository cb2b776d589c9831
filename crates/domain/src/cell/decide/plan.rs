//! Adopts a new routing configuration if its version is higher than the active one, and ignores it
//! otherwise.
//!
//! This never fails. An agent who was removed from the configuration keeps their current work but
//! gets no more. An agent whose site no longer satisfies a customer's residency restriction loses
//! that conversation. The `topology` crate validates configurations, and `evolve::routing_config`
//! applies them.

use super::lease::{LetGo, let_go, let_go_where};
use super::offer::rescind;
use super::own::end_wrap_up;
use crate::cell::capacity::can_ever_hold;
use crate::cell::conversation::{Conversation, Held, Phase, Waiting};
use crate::cell::draft::Draft;
use crate::cell::event::{Alarm, Event};
use crate::cell::reply::Done;
use crate::cell::state::{State, UNKNOWN_CHANNEL};
use crate::cell::transcript::{Author, RequeueReason};
use crate::ids::{AgentId, Body};
use crate::plan::{AgentPlan, FloorPlan, VersionedPlan};

pub(super) fn adopt(draft: &mut Draft<'_>, plan: &VersionedPlan) -> Done {
    let state = draft.state;
    if plan.version <= state.meta.plan {
        return Done::Nothing;
    }
    let missing: Vec<&AgentId> = state
        .agents
        .keys()
        .filter(|name| !plan.plan.agents.contains_key(*name))
        .collect();
    take_offers_back(draft, &plan.plan);
    for name in missing {
        let_go(draft, name, LetGo::All);
    }
    let_go_of_vain(draft, &plan.plan);
    hand_over_outside(draft, &plan.plan);
    draft.push(Event::PlanAdopted { plan: plan.clone() });
    for (queue, rules) in &plan.plan.queues {
        let serves = |profile: &AgentPlan| rules.is_served_by(profile);
        if !plan.plan.agents.values().any(serves) {
            draft.push(Event::Alarm(Alarm::NobodyEligible {
                queue: queue.clone(),
            }));
        }
    }
    Done::Nothing
}

/// Returns an agent's profile in the new routing configuration, or their current profile if the
/// configuration omits them.
fn profile_by<'s>(state: &'s State, plan: &'s FloorPlan, name: &AgentId) -> Option<&'s AgentPlan> {
    let before = || state.agents.get(name).map(|agent| &*agent.profile);
    plan.agents.get(name).or_else(before)
}

/// Returns true if the new routing configuration does not allow the agent's site to serve this
/// conversation. If it omits the channel account, the previous residency restriction applies.
fn is_outside(
    (state, plan): (&State, &FloorPlan),
    conversation: &Conversation,
    profile: &AgentPlan,
) -> bool {
    let account = &conversation.account;
    let residency = match plan.accounts.get(account) {
        Some(found) => &found.residency,
        None => state.residency_of(account),
    };
    !residency.allows(&profile.site)
}

/// Rescinds open offers to local agents who were removed from the configuration and to any agent
/// who would violate residency. The offers of one conversation are rescinded together.
fn take_offers_back(draft: &mut Draft<'_>, plan: &FloorPlan) {
    let state = draft.state;
    for conversation in state.all_offered() {
        let Phase::Offered(offered) = &conversation.phase else {
            continue;
        };
        let is_ours = state.guest(conversation.id.index).is_none();
        let asked = offered.to.iter().map(|offer| &offer.agent);
        let ended = asked.filter(|name| {
            let profile = profile_by(state, plan, name);
            let is_lacked = is_ours && !plan.agents.contains_key(*name);
            is_lacked || profile.is_some_and(|found| is_outside((state, plan), conversation, found))
        });
        let ended: Vec<&AgentId> = ended.collect();
        rescind(draft, conversation, offered, &ended);
    }
}

/// Requeues active and held conversations, and ends wrap-up, where the agent would violate
/// residency under the new configuration. This includes remote agents and agents that the
/// configuration omits.
fn hand_over_outside(draft: &mut Draft<'_>, plan: &FloorPlan) {
    let state = draft.state;
    for (name, index) in &state.derived.agents {
        let Some(profile) = profile_by(state, plan, name) else {
            continue;
        };
        let has = index.conversations.iter();
        let found = has.filter_map(|index| state.conversations.get(index));
        for conversation in found.filter(|found| is_outside((state, plan), found, profile)) {
            match &conversation.phase {
                Phase::Active(_) | Phase::OnHold(_) => {
                    let site = &profile.site;
                    let said = format!(
                        "handed over: {name} sits at {site}, where this customer may not be served"
                    );
                    draft.remark(conversation, Author::Machine, Body::clear(&said));
                    let waiting = Waiting {
                        prefer: None,
                        held: Held::No,
                    };
                    draft.requeue(conversation, RequeueReason::AgentLeft, waiting);
                }
                Phase::WrapUp(_) => end_wrap_up(draft, conversation),
                _ => {}
            }
        }
    }
}

/// Releases conversations that wait for a specific agent who can never handle them under the new
/// configuration.
fn let_go_of_vain(draft: &mut Draft<'_>, plan: &FloorPlan) {
    let state = draft.state;
    for (name, profile) in &plan.agents {
        let_go_where(draft, name, |conversation: &Conversation| {
            let channel = plan.channels.get(&conversation.channel);
            let channel = channel.unwrap_or(&UNKNOWN_CHANNEL);
            is_outside((state, plan), conversation, profile)
                || !can_ever_hold(channel, profile, &conversation.channel)
        });
    }
}
