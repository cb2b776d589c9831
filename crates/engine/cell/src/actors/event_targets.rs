//! Maps events to the conversations and agents that they affect, and provides the state queries
//! used by streams and leader tasks.
//!
//! Keeping these in one module limits how much of the actors depends on the state machine's event
//! types. Nothing here modifies the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use acd::Cell;
use acd::agent::Agent;
use acd::command::{Command, LeaseState};
use acd::conversation::transcript::{Author, Item};
use acd::conversation::{Conversation, Phase};
use acd::event::Event;
use types::ids::{AgentId, CellTime, ConversationId, Sequence, Session, SiteId};
use types::time_units::HOUR_MS;

use crate::actors::leases::{LeaseTimeouts, SessionLease};

/// Time without a heartbeat after which an agent's session ends, in milliseconds. It is the length
/// of a long shift.
const SESSION_TIMEOUT_MS: u64 = 12 * HOUR_MS;
/// How long a new leader waits for the agents of a site that it cannot reach, in milliseconds. A client
/// that is still there has connected through another site by then.
const RECONNECT_MS: u64 = 2_000;

/// Returns the conversation that an event belongs to, if any.
pub(crate) fn conversation(event: &Event) -> Option<ConversationId> {
    match event {
        Event::Opened { conversation } => Some(conversation.id),
        Event::ItemAdded { conversation, .. }
        | Event::RemarkAdded { conversation, .. }
        | Event::Redacted { conversation, .. }
        | Event::PhaseChanged { conversation, .. }
        | Event::OwnerChanged { conversation, .. }
        | Event::QueueEntered { conversation, .. }
        | Event::OfferAcked { conversation, .. }
        | Event::OfferEnded { conversation, .. }
        | Event::CustomerPresence { conversation, .. }
        | Event::Warned { conversation, .. }
        | Event::Ended { conversation, .. }
        | Event::Rated { conversation, .. }
        | Event::Quarantined { conversation, .. }
        | Event::RoutingDecided { conversation, .. }
        | Event::MadeAsynchronous { conversation, .. }
        | Event::Routed { conversation, .. }
        | Event::MatchResumed { conversation, .. }
        | Event::Unquarantined { conversation } => Some(*conversation),
        Event::OfferMade(offer) => Some(offer.conversation),
        _ => None,
    }
}

/// Returns the agents whose streams should receive an event. `owner` is the agent assigned to the
/// event's conversation after the batch was applied.
pub(crate) fn agents(event: &Event, owner: Option<AgentId>) -> Vec<AgentId> {
    match event {
        Event::OfferMade(offer) => vec![offer.agent.clone()],
        Event::OfferEnded { agent, .. } => vec![agent.clone()],
        Event::AgentChanged { agent } => vec![agent.name.clone()],
        Event::OwnerChanged { before, owner, .. } => {
            let mut both: Vec<AgentId> = before.iter().chain(owner).cloned().collect();
            both.dedup();
            both
        }
        Event::ReservationAnswered { reservation, .. } => {
            reservation.iter().map(|reservation| reservation.agent.clone()).collect()
        }
        // A closed conversation has no owner, but the agent who finished wrap-up still needs the
        // event.
        Event::PhaseChanged { phase: Phase::Closed(closed), .. } => {
            closed.agent.iter().cloned().collect()
        }
        Event::ItemAdded { .. }
        | Event::RemarkAdded { .. }
        | Event::Redacted { .. }
        | Event::PhaseChanged { .. }
        | Event::CustomerPresence { .. }
        | Event::MadeAsynchronous { .. }
        | Event::Routed { .. }
        | Event::Warned { .. }
        | Event::Ended { .. }
        | Event::Rated { .. }
        | Event::Quarantined { .. } => owner.into_iter().collect(),
        _ => Vec::new(),
    }
}

/// Returns the transcript item that an event adds, if any.
pub(crate) fn item(event: &Event) -> Option<&Arc<Item>> {
    match event {
        Event::ItemAdded { item, .. } => Some(item),
        _ => None,
    }
}

/// Returns true if a customer's stream must reload the conversation summary after this event.
pub(crate) fn changes_summary(event: &Event) -> bool {
    matches!(
        event,
        Event::PhaseChanged { .. }
            | Event::OwnerChanged { .. }
            | Event::QueueEntered { .. }
            | Event::MadeAsynchronous { .. }
            | Event::Routed { .. }
            | Event::MatchResumed { .. }
            | Event::Redacted { .. }
            | Event::Ended { .. }
            | Event::Rated { .. }
            | Event::Quarantined { .. }
            | Event::Unquarantined { .. }
    )
}

/// The transcript items that a stream attached at a cursor has not received yet.
pub(crate) struct Backlog {
    pub(crate) items: Vec<Arc<Item>>,
    pub(crate) last: Sequence,
}

/// Returns whether the state records a conversation's customer as connected, or `None` if the
/// conversation is unknown or has ended.
pub(crate) fn recorded_presence(cell: &Cell, id: ConversationId) -> Option<bool> {
    let found = cell.conversation(id)?;
    (!found.phase.is_over()).then(|| found.is_customer_connected())
}

/// Returns the items after `cursor` and the last sequence number. It takes the conversation rather
/// than the cell so that reading a long transcript does not hold the cell's lock.
pub(crate) fn items_after(found: &Conversation, cursor: Sequence) -> Backlog {
    let items = found.items_after(cursor, usize::MAX);
    Backlog { items: items.map(Arc::new).collect(), last: found.last_sequence() }
}

/// Returns the agent who owns a conversation, including during hold and wrap-up.
pub(crate) fn owner(cell: &Cell, id: ConversationId) -> Option<AgentId> {
    cell.conversation(id).and_then(|found| found.phase.owner().cloned())
}

/// Returns the sequence number of a conversation's last item.
pub(crate) fn last_sequence(cell: &Cell, id: ConversationId) -> Option<Sequence> {
    cell.conversation(id).map(|found| found.last_sequence())
}

/// Returns true if a conversation has a message from its customer after `cursor`.
pub(crate) fn has_customer_message_after(
    cell: &Cell,
    id: ConversationId,
    cursor: Sequence,
) -> bool {
    let is_customers =
        |item: Item| (item.message()).is_some_and(|it| it.author == Author::Customer);
    (cell.conversation(id)).is_some_and(|it| it.items_after(cursor, usize::MAX).any(is_customers))
}

/// Returns true if the conversation is in the cell's state.
pub(crate) fn exists(cell: &Cell, id: ConversationId) -> bool {
    cell.conversation(id).is_some()
}

/// Returns an agent's current session.
pub(crate) fn session(cell: &Cell, agent: &AgentId) -> Option<Session> {
    cell.state().agent(agent).and_then(|found| found.session)
}

/// Returns the conversation whose actor handles a command, or `None` if the command belongs to no
/// conversation.
pub(crate) fn target_conversation(cell: &Cell, command: &Command) -> Option<ConversationId> {
    let offer = match command {
        Command::Accept(accept) => &accept.offer,
        Command::Decline(decline) => &decline.offer,
        Command::AckOffer(offer) => offer,
        command if cell.state().finishes_detached_wrap_up(command) => return None,
        command => return command.conversation(),
    };
    cell.state().conversation_of(offer.offer)
}

/// Returns the active customer rate limit as the maximum number of commands and the window in
/// milliseconds.
pub(crate) fn customer_rate_limit(cell: &Cell) -> (u32, u64) {
    cell.state().routing_config().map_or((0, 1), |config| {
        (config.policy.customer_commands_max, config.policy.customer_window_ms)
    })
}

/// Returns every agent session with its heartbeat timeouts. `at_fault` lists the agents whose edge
/// is unreachable, so that their silence counts as a server-side outage.
pub(crate) fn sessions(
    cell: &Cell,
    at_fault: &BTreeSet<AgentId>,
    now: CellTime,
) -> Vec<SessionLease> {
    let state = cell.state();
    let Some(config) = state.routing_config() else {
        return Vec::new();
    };
    let session_lease = |agent: &Agent| {
        let session = agent.session?;
        let our_fault = at_fault.contains(&agent.name);
        let suspect_ms = state.suspect_timeout_ms(our_fault);
        Some(SessionLease {
            agent: agent.name.clone(),
            session,
            lease: Some(agent.lease).filter(|lease| *lease != LeaseState::Gone)?,
            timeouts: LeaseTimeouts {
                heartbeat_ms: config.policy.heartbeat_ms,
                suspect_ms,
                unheard_ms: if our_fault { suspect_ms.min(RECONNECT_MS) } else { suspect_ms },
                gone_ms: SESSION_TIMEOUT_MS,
            },
            overdue: our_fault && state.is_lost_work_due(&agent.name, now),
        })
    };
    state.agents().filter_map(|agent| session_lease(agent)).collect()
}

/// Returns the open conversations in one partition of the state whose customer is recorded as
/// connected.
pub(crate) fn recorded_as_connected(cell: &Cell, partition: usize) -> Vec<ConversationId> {
    let all = cell.state().conversations_in_shard(partition);
    all.filter(|found| !found.phase.is_over() && found.is_customer_connected())
        .map(|found| found.id)
        .collect()
}

/// Returns each signed-in agent with the site of their last sign-in.
pub(crate) fn agent_sites(cell: &Cell) -> Vec<(AgentId, SiteId)> {
    let logged_in = cell.state().agents().filter(|agent| agent.session.is_some());
    logged_in.map(|agent| (agent.name.clone(), agent.site.clone())).collect()
}

/// Returns the agents whose offers would expire if a timer tick were applied at cell time `by`,
/// each with the site where they signed in.
pub(crate) fn agents_with_expiring_offers(cell: &Cell, by: CellTime) -> Vec<(AgentId, SiteId)> {
    let state = cell.state();
    let due = state.agents_with_expiring_offers(by).into_iter();
    due.filter_map(|name| {
        let site = state.agent(&name)?.site.clone();
        Some((name, site))
    })
    .collect()
}
