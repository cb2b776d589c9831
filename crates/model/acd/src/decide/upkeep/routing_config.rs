//! Adopts a new routing configuration if its version is higher than the active one, and ignores it
//! otherwise.
//!
//! This never fails. An agent who was removed from the configuration keeps their current work but
//! gets no more. An agent whose site no longer satisfies a customer's residency restriction, or who is
//! no longer a member of the queue, loses that conversation. A former member finishes their call.
//!
//! The `topology` crate validates configurations, and `evolve::routing_config`
//! applies them.

use std::borrow::Cow;

use types::ids::{AgentId, Body};
use types::routing_config::{AgentProfile, QueueConfig, RoutingConfig, VersionedRoutingConfig};

use crate::command::reply::CommandResult;
use crate::conversation::transcript::{Author, RequeueReason};
use crate::conversation::{Conversation, Exclusivity, Phase, Waiting};
use crate::decide::assignment::eligibility::is_skilled;
use crate::decide::assignment::offer::rescind;
use crate::decide::handling::end_wrap_up;
use crate::decide::lease::{ReleaseScope, release_waiting, release_waiting_where};
use crate::decide::wrap_up::end_detached;
use crate::event::batch::EventBatch;
use crate::event::{Alarm, Event};
use crate::state::{State, UNKNOWN_CHANNEL};

pub(crate) fn adopt(
    batch: &mut EventBatch<'_>,
    versioned: &VersionedRoutingConfig,
) -> CommandResult {
    let state = batch.state;
    if versioned.version <= state.meta.config_version {
        return CommandResult::Nothing;
    }
    let missing: Vec<&AgentId> =
        state.agents.keys().filter(|name| !versioned.config.agents.contains_key(*name)).collect();
    rescind_invalid_offers(batch, &versioned.config);
    for name in missing {
        release_waiting(batch, name, ReleaseScope::All);
    }
    release_unservable(batch, &versioned.config);
    requeue_excluded(batch, &versioned.config);
    batch.push(Event::RoutingConfigActivated { config: versioned.clone() });
    for (queue, rules) in &versioned.config.queues {
        let has_agent = versioned.config.eligible_agents(rules).next().is_some();
        if !has_agent && !versioned.config.has_member_without_agent(rules) {
            batch.push(Event::Alarm(Alarm::NoEligibleAgents { queue: queue.clone() }));
        }
    }
    CommandResult::Nothing
}

/// Returns an agent's profile in the new routing configuration, or their current profile if the
/// configuration omits them or their reassignment survives it.
fn effective_profile<'s>(
    state: &'s State,
    config: &'s RoutingConfig,
    name: &AgentId,
) -> Option<Cow<'s, AgentProfile>> {
    let agent = state.agents.get(name);
    let previous = state.routing_config().map(|previous| &**previous);
    let moved = agent.and_then(|agent| agent.assignment_override.as_deref());
    let stays = moved.is_some_and(|moved| moved.survives(name, previous, config));
    let configured = config.agents.get(name).filter(|_| !stays);
    match (agent, configured) {
        (Some(agent), Some(configured)) => Some(agent.with_earned_skills(configured)),
        (Some(agent), None) => Some(Cow::Borrowed(&*agent.profile)),
        (None, configured) => configured.map(Cow::Borrowed),
    }
}

/// Returns true if the new routing configuration does not allow the agent's site to serve this
/// conversation. If it omits the channel account, the previous residency restriction applies.
fn violates_residency(
    state: &State,
    config: &RoutingConfig,
    conversation: &Conversation,
    profile: &AgentProfile,
) -> bool {
    let account = &conversation.account;
    let residency = match config.channel_accounts.get(account) {
        Some(found) => &found.residency,
        None => state.residency_of(account),
    };
    !residency.allows(&profile.site)
}

/// Returns the rules of a conversation's queue in the new routing configuration, or else its last.
fn new_rules<'s>(
    state: &'s State,
    config: &'s RoutingConfig,
    conversation: &Conversation,
) -> Option<&'s QueueConfig> {
    let last_rules = || state.queue_config(state.meta.config_version, &conversation.queue);
    config.queues.get(&conversation.queue).or_else(last_rules)
}

/// Returns true if residency or membership keeps an agent from a conversation under the new routing
/// configuration.
fn is_excluded(
    state: &State,
    config: &RoutingConfig,
    conversation: &Conversation,
    name: &AgentId,
    profile: &AgentProfile,
) -> bool {
    let has_call = conversation.is_call() && conversation.phase.owner() == Some(name);
    let rules = new_rules(state, config, conversation);
    violates_residency(state, config, conversation, profile)
        || (!has_call && rules.is_some_and(|rules| !config.is_member(name, rules)))
}

/// Returns true if an agent is admitted to a conversation and skilled for it under the new
/// routing configuration. A take-over needs no skills.
fn may_serve(
    state: &State,
    config: &RoutingConfig,
    conversation: &Conversation,
    name: &AgentId,
    profile: &AgentProfile,
) -> bool {
    let rules = new_rules(state, config, conversation);
    let is_qualified = is_skilled(profile, rules) || conversation.pending_take_over().is_some();
    is_qualified && !is_excluded(state, config, conversation, name, profile)
}

/// Rescinds open offers to local agents who were removed from the configuration and to any agent
/// who is excluded or lacks the skills. The offers of one conversation are rescinded together.
fn rescind_invalid_offers(batch: &mut EventBatch<'_>, config: &RoutingConfig) {
    let state = batch.state;
    for conversation in state.all_offered() {
        let Phase::Offered(offered) = &conversation.phase else {
            continue;
        };
        let is_local = state.remote_agent(conversation.id.index).is_none();
        let recipients = offered.to.iter().map(|offer| &offer.agent);
        let ended = recipients.filter(|name| {
            let profile = effective_profile(state, config, name);
            let is_removed = is_local && !config.agents.contains_key(*name);
            is_removed
                || profile
                    .is_some_and(|found| !may_serve(state, config, conversation, name, &found))
        });
        let ended: Vec<&AgentId> = ended.collect();
        rescind(batch, conversation, offered, &ended);
    }
}

/// Requeues active and held conversations, and ends wrap-up, where the agent is excluded
/// under the new configuration. This includes remote agents and agents that the
/// configuration omits.
fn requeue_excluded(batch: &mut EventBatch<'_>, config: &RoutingConfig) {
    let state = batch.state;
    for (name, index) in &state.indexes.agents {
        let Some(profile) = &effective_profile(state, config, name) else {
            continue;
        };
        end_detached(batch, name, |one| {
            let found = state.conversation(one.conversation);
            found.is_some_and(|found| is_excluded(state, config, found, name, profile))
        });
        let has = index.conversations.iter();
        let found = has.filter_map(|index| state.conversations.get(index));
        for conversation in found.filter(|found| is_excluded(state, config, found, name, profile)) {
            match &conversation.phase {
                Phase::Active(_) | Phase::OnHold(_) => {
                    let site = &profile.site;
                    let reason = if violates_residency(state, config, conversation, profile) {
                        format!("is at site {site}, which may not serve this customer")
                    } else {
                        "is no longer a member of this queue".to_owned()
                    };
                    let text = format!("transferred automatically: {name} {reason}");
                    batch.push_remark(conversation, Author::System, Body::plaintext(&text));
                    let waiting = Waiting { prefer: None, exclusivity: Exclusivity::No };
                    batch.requeue(conversation, RequeueReason::AgentLeft, waiting);
                }
                Phase::WrapUp(_) => end_wrap_up(batch, conversation),
                _ => {}
            }
        }
    }
}

/// Opens conversations to all eligible agents if they wait for a specific agent who can never
/// handle them under the new configuration.
fn release_unservable(batch: &mut EventBatch<'_>, config: &RoutingConfig) {
    let state = batch.state;
    for (name, configured) in &config.agents {
        let profile = effective_profile(state, config, name);
        let profile = profile.as_deref().unwrap_or(configured);
        release_waiting_where(batch, name, |conversation: &Conversation| {
            let channel = config.channels.get(&conversation.channel);
            let channel = channel.unwrap_or(&UNKNOWN_CHANNEL);
            !may_serve(state, config, conversation, name, profile)
                || !profile.takes_channel(&conversation.channel, channel)
        });
    }
}
