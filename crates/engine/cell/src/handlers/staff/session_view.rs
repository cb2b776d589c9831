//! Derives the messages of an agent stream from the ACD state and its events.
//!
//! The stream is a snapshot followed by changes. No item, note or offer is sent twice, and each
//! removal is reported once. This module is synchronous: `agent_session` does the waiting and
//! `edge::agent_stream` numbers the messages.

use std::collections::{BTreeMap, BTreeSet};

use acd::State;
use acd::agent::DetachedWrapUp;
use acd::conversation::transcript::Author as By;
use acd::conversation::{Conversation, Phase};
use acd::event::Event;
use acd::matching::routing_decisions::RoutingDirective;
use acd::state::queue_stats::OfferOutcome;
use ports::requests::limits;
use proto_api::v1::agent_session_response::Response;
use proto_api::v1::offer_ended::Outcome;
use proto_api::v1::{
    self as api, AgentSummary, AssignedConversation, ConversationIndicator, ConversationItem,
    ConversationNote, ConversationRemoved, ConversationWarning, Indicator, OfferEnded,
};
use types::ids::{AgentId, CellTime, ConversationId, OfferId, QueueId, Session};

use crate::handlers::convert::{self, AuthorCache, StateAt};

/// Size in bytes of each further part of a conversation that did not fit in its first message. It
/// matches a stream's flow-control window.
const PART_BYTES: usize = 256 * 1024;

/// Tracks what an agent stream has sent so far.
pub(crate) struct AgentSessionView {
    agent: AgentId,
    /// The agent login that the stream belongs to. `None` if the agent is logged in to another
    /// cell, which then tracks the session.
    session: Option<Session>,
    assigned: BTreeMap<ConversationId, SentProgress>,
    /// The assigned conversations whose earlier items and notes are still being sent in parts.
    partly_sent: BTreeSet<ConversationId>,
    offers: BTreeMap<OfferId, ConversationId>,
    /// The agent summary that was last sent.
    own: Option<AgentSummary>,
}

/// How much of a conversation has been sent.
struct SentProgress {
    items: u64,
    notes: u64,
    /// When the conversation was first sent.
    since: CellTime,
    speakers: AuthorCache,
}

/// A section of the snapshot of the agent's current work that is sent when a stream opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotSection {
    /// The conversations assigned to the agent.
    Assigned,
    /// The open offers to the agent.
    Offered,
}

/// The error returned when the login (session) that a stream belongs to has ended or been replaced
/// by a newer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionEnded {
    /// The agent's current session, or 0 if there is none.
    pub current: Session,
}

/// The responses to send, in order.
pub(crate) type AgentResponses = Vec<Response>;

impl AgentSessionView {
    /// Creates the view for a stream whose welcome message contained the agent summary `own`.
    pub(crate) fn new(agent: AgentId, session: Session, own: Option<&AgentSummary>) -> Self {
        Self {
            session: Some(session),
            own: own.map(without_idle_time),
            ..Self::for_remote_agent(agent)
        }
    }

    /// Creates the view for a remote agent, who is logged in to another cell.
    pub(crate) fn for_remote_agent(agent: AgentId) -> Self {
        Self {
            agent,
            session: None,
            assigned: BTreeMap::new(),
            partly_sent: BTreeSet::new(),
            offers: BTreeMap::new(),
            own: None,
        }
    }

    /// Emits messages to tell the client that service has resumed after an interruption: the
    /// agent's summary or, for an agent logged in to another cell, a summary of each conversation.
    pub(crate) fn on_resumed(&mut self, state: &State, out: &mut AgentResponses) {
        if self.session.is_some() {
            return out.extend(self.agent_summary(state));
        }
        for id in self.assigned.keys() {
            if let Some(wrap_up) = state.detached_wrap_up(&self.agent, *id) {
                let at = StateAt::at_last_entry(state);
                out.push(Response::Summary(convert::wrap_up_summary(at, &self.agent, wrap_up)));
                continue;
            }
            let found = state.conversation(*id);
            let summary =
                |found| convert::conversation_summary(StateAt::at_last_entry(state), found);
            out.extend(found.map(|found| Response::Summary(summary(found))));
        }
    }

    /// Returns the agent's summary, whether or not it has changed.
    fn agent_summary(&mut self, state: &State) -> Option<Response> {
        let summary = convert::agent_summary(StateAt::at_last_entry(state), &self.agent)?;
        self.own = Some(without_idle_time(&summary));
        Some(Response::Agent(summary))
    }

    /// Returns the agent's summary if it differs from the one last sent.
    fn agent_summary_if_changed(&mut self, state: &State) -> Option<Response> {
        let summary = convert::agent_summary(StateAt::at_last_entry(state), &self.agent)?;
        if self.own.as_ref() == Some(&without_idle_time(&summary)) {
            return None;
        }
        self.agent_summary(state)
    }

    /// Returns true if the stream has sent this conversation as assigned to the agent.
    fn is_assigned(&self, id: ConversationId) -> bool {
        self.assigned.contains_key(&id)
    }

    /// Returns the conversations that are assigned or offered to the agent, or that they are
    /// wrapping up.
    pub(crate) fn conversation_ids(&self, state: &State) -> Vec<ConversationId> {
        let Some(view) = state.agent_view(&self.agent) else {
            return Vec::new();
        };
        let wrap_ups = view.agent.wrap_ups.iter().map(|one| one.conversation);
        let all: BTreeSet<_> = view.conversations.iter().copied().chain(wrap_ups).collect();
        all.into_iter().collect()
    }

    /// Emits a conversation in a detached wrap-up: its summary if it was sent before, and otherwise
    /// also the transcript and notes up to the start of the wrap-up. The stream keeps such a
    /// conversation assigned, but shows nothing that is written in it afterward.
    fn emit_detached(&mut self, state: &State, wrap_up: &DetachedWrapUp, out: &mut AgentResponses) {
        let id = wrap_up.conversation;
        let summary = convert::wrap_up_summary(StateAt::at_last_entry(state), &self.agent, wrap_up);
        if self.assigned.contains_key(&id) {
            self.emit_new_items(state, id, out);
            return out.push(Response::Summary(summary));
        }
        let progress = SentProgress {
            items: 0,
            notes: 0,
            since: wrap_up.since,
            speakers: state
                .conversation(id)
                .map(|found| AuthorCache::for_conversation(found))
                .unwrap_or_default(),
        };
        self.assigned.insert(id, progress);
        let mut assigned =
            AssignedConversation { conversation: Some(summary), ..AssignedConversation::default() };
        let mut history = AgentResponses::new();
        self.emit_unsent(state, id, PART_BYTES, &mut history);
        self.partly_sent.insert(id);
        for response in history {
            match response {
                Response::Item(found) => assigned.items.extend(found.item),
                Response::Note(found) => assigned.notes.extend(found.note),
                _ => {}
            }
        }
        out.push(Response::Conversation(assigned));
    }

    /// Emits one entry of the stream's initial list of work: the conversation if it is assigned to
    /// the agent, or its offer to the agent.
    pub(crate) fn emit_snapshot_entry(
        &mut self,
        state: &State,
        id: ConversationId,
        part: SnapshotSection,
        out: &mut AgentResponses,
    ) {
        if let Some(wrap_up) =
            state.detached_wrap_up(&self.agent, id).filter(|_| part == SnapshotSection::Assigned)
        {
            return self.emit_detached(state, wrap_up, out);
        }
        let Some(conversation) = state.conversation(id) else {
            return;
        };
        match part {
            SnapshotSection::Assigned if conversation.phase.owner() == Some(&self.agent) => {
                self.emit_conversation(state, conversation, out);
            }
            SnapshotSection::Assigned => {}
            SnapshotSection::Offered => self.emit_offer(state, conversation, out),
        }
    }

    /// Converts an ACD event into responses. Fails if the stream's session has ended.
    pub(crate) fn on_event(
        &mut self,
        state: &State,
        event: &Event,
        out: &mut AgentResponses,
    ) -> Result<(), SessionEnded> {
        match event {
            Event::ItemAdded { conversation, .. } => self.emit_new_items(state, *conversation, out),
            Event::RemarkAdded { conversation, .. } => {
                self.emit_new_items(state, *conversation, out)
            }
            Event::OfferMade(made) => {
                if let Some(conversation) = state.conversation(made.conversation) {
                    self.emit_offer(state, conversation, out);
                }
            }
            Event::OfferEnded { offer, conversation, outcome, .. } => {
                self.offer_ended(*offer, *conversation, *outcome, out);
            }
            Event::AgentChanged { agent } if agent.name == self.agent => {
                return self.on_agent_changed(state, out);
            }
            Event::Warned { conversation, warning, .. } if self.is_assigned(*conversation) => {
                out.push(Response::Warning(ConversationWarning {
                    conversation_id: conversation.to_string(),
                    warning: convert::warning(*warning).into(),
                }));
            }
            Event::OwnerChanged { conversation, .. }
            | Event::PhaseChanged { conversation, .. }
            | Event::CustomerPresence { conversation, .. }
            | Event::MadeAsynchronous { conversation, .. }
            | Event::Routed { conversation, .. }
            | Event::Redacted { conversation, .. }
            | Event::Rated { conversation, .. }
            | Event::Quarantined { conversation, .. }
            | Event::Ended { conversation, .. } => {
                self.on_conversation_changed(state, *conversation, out)
            }
            _ => {}
        }
        if self.session.is_some() && may_change_load(event) {
            out.extend(self.agent_summary_if_changed(state));
        }
        Ok(())
    }

    /// Emits updates for a change to the agent's record. Fails if the stream's session has ended.
    fn on_agent_changed(
        &mut self,
        state: &State,
        out: &mut AgentResponses,
    ) -> Result<(), SessionEnded> {
        // The event may predate this login, so read the current session from the state.
        let current = state.agent(&self.agent).and_then(|found| found.session);
        if self.session.is_some() && current != self.session {
            return Err(SessionEnded { current: current.unwrap_or_default() });
        }
        // The end of wrap-up produces only an agent event, so recheck every assigned conversation.
        let assigned: Vec<_> = self.assigned.keys().copied().collect();
        for id in assigned {
            self.remove_if_unassigned(state, id, out);
        }
        if self.session.is_some() {
            out.extend(self.agent_summary_if_changed(state));
        }
        Ok(())
    }

    /// Converts a typing or read indicator. Returns `None` if the conversation is not assigned to
    /// the agent.
    pub(crate) fn indicator(
        &mut self,
        state: &State,
        id: ConversationId,
        by: &By,
        typing: bool,
        read: u64,
    ) -> Option<Response> {
        let progress = self.assigned.get_mut(&id)?;
        let author =
            progress.speakers.author(by, |agent| convert::agent_display_name(state, agent));
        let marker = Indicator { author: Some(author), typing, read_sequence: read };
        Some(Response::Indicator(ConversationIndicator {
            conversation_id: id.to_string(),
            indicator: Some(marker),
        }))
    }

    /// Emits updates for a changed conversation, which may have just been assigned to or removed
    /// from the agent.
    fn on_conversation_changed(
        &mut self,
        state: &State,
        id: ConversationId,
        out: &mut AgentResponses,
    ) {
        if let Some(wrap_up) = state.detached_wrap_up(&self.agent, id) {
            return self.emit_detached(state, wrap_up, out);
        }
        self.remove_if_unassigned(state, id, out);
        let Some(conversation) = state.conversation(id) else {
            return;
        };
        if conversation.phase.owner() != Some(&self.agent) {
            return;
        }
        if self.assigned.contains_key(&id) {
            self.emit_new_items(state, id, out);
            out.push(Response::Summary(convert::conversation_summary(
                StateAt::at_last_entry(state),
                conversation,
            )));
        } else {
            self.emit_conversation(state, conversation, out);
        }
    }

    fn emit_conversation(
        &mut self,
        state: &State,
        conversation: &Conversation,
        out: &mut AgentResponses,
    ) {
        let mut speakers = AuthorCache::for_conversation(conversation);
        let name = |agent: &AgentId| convert::agent_display_name(state, agent);
        let items: Vec<_> = convert::items_within(conversation, 0, limits::TRANSCRIPT_PAGE_BYTES)
            .map(|item| convert::item(&item, &mut speakers, name))
            .collect();
        let notes: Vec<_> = convert::notes_within(conversation, 0, limits::NOTES_PAGE_BYTES)
            .map(|note| convert::note(note, &mut speakers, name))
            .collect();
        if items.len() + notes.len() < conversation.entries() {
            self.partly_sent.insert(conversation.id);
        }
        let progress = SentProgress {
            items: items.last().map_or(0, |item| item.sequence),
            notes: notes.last().map_or(0, |note| note.number),
            since: state.now(),
            speakers,
        };
        self.assigned.insert(conversation.id, progress);
        out.push(Response::Conversation(AssignedConversation {
            conversation: Some(convert::conversation_summary(
                StateAt::at_last_entry(state),
                conversation,
            )),
            items,
            notes,
        }));
    }

    /// Returns true if a conversation was too large for one message and has parts left to send.
    pub(crate) fn has_unsent_parts(&self) -> bool {
        !self.partly_sent.is_empty()
    }

    /// Emits the next part of a conversation that was too large for one message.
    pub(crate) fn emit_next_part(&mut self, state: &State, out: &mut AgentResponses) {
        let Some(id) = self.partly_sent.pop_first() else {
            return;
        };
        // If the agent has lost the conversation in the meantime, an event reports that next.
        let owner = state.conversation(id).and_then(|found| found.phase.owner());
        let before = out.len();
        if owner == Some(&self.agent) || state.detached_wrap_up(&self.agent, id).is_some() {
            self.emit_unsent(state, id, PART_BYTES, out);
        }
        if out.len() > before {
            self.partly_sent.insert(id);
        }
    }

    /// Emits all items and notes that have not been sent yet.
    fn emit_new_items(&mut self, state: &State, id: ConversationId, out: &mut AgentResponses) {
        self.emit_unsent(state, id, usize::MAX, out);
    }

    /// Emits up to `budget` bytes each of the items and the notes that have not been sent yet.
    fn emit_unsent(
        &mut self,
        state: &State,
        id: ConversationId,
        budget: usize,
        out: &mut AgentResponses,
    ) {
        let left = state.detached_wrap_up(&self.agent, id);
        let (Some(progress), Some(conversation)) =
            (self.assigned.get_mut(&id), state.conversation(id))
        else {
            return;
        };
        let name = |agent: &AgentId| convert::agent_display_name(state, agent);
        let items = convert::items_within(conversation, progress.items, budget);
        for item in
            items.take_while(|item| left.is_none_or(|left| item.sequence <= left.last_sequence))
        {
            let item = convert::item(&item, &mut progress.speakers, name);
            progress.items = item.sequence;
            out.push(Response::Item(ConversationItem {
                conversation_id: id.to_string(),
                item: Some(item),
            }));
        }
        let notes = convert::notes_within(conversation, progress.notes, budget);
        for note in notes.take_while(|note| left.is_none_or(|left| note.at <= left.since)) {
            let note = convert::note(note, &mut progress.speakers, name);
            progress.notes = note.number;
            out.push(Response::Note(ConversationNote {
                conversation_id: id.to_string(),
                note: Some(note),
            }));
        }
    }

    fn remove_if_unassigned(
        &mut self,
        state: &State,
        id: ConversationId,
        out: &mut AgentResponses,
    ) {
        if !self.assigned.contains_key(&id) || state.detached_wrap_up(&self.agent, id).is_some() {
            return;
        }
        let conversation = state.conversation(id);
        if conversation.is_some_and(|found| found.phase.owner() == Some(&self.agent)) {
            return;
        }
        // The agent may read a closed conversation to its end, but not what is written after a
        // transfer.
        let is_last_agent =
            |found: &Conversation| convert::phase_agent(&found.phase) == Some(&self.agent);
        if conversation.is_some_and(|found| found.phase.is_over() && is_last_agent(found)) {
            self.emit_new_items(state, id, out);
        }
        let progress = self.assigned.remove(&id);
        let reason = match (conversation, progress) {
            (Some(found), Some(progress)) => removal_reason(found, progress.since),
            _ => "no longer in this cell".to_owned(),
        };
        out.push(Response::Removed(ConversationRemoved {
            conversation_id: id.to_string(),
            reason,
        }));
    }

    fn emit_offer(&mut self, state: &State, conversation: &Conversation, out: &mut AgentResponses) {
        let Phase::Offered(offered) = &conversation.phase else {
            return;
        };
        let offer = offered.to_agent(&self.agent);
        let Some(offer) = offer.filter(|offer| !self.offers.contains_key(&offer.id)) else {
            return;
        };
        self.offers.insert(offer.id, conversation.id);
        let leader = &state.meta().leader;
        let expires_at = leader.extended_deadline(offered.made_at, offered.period_ms);
        out.push(Response::Offer(api::Offer {
            offer_id: offer.id.to_string(),
            conversation: Some(convert::conversation_summary(
                StateAt::at_last_entry(state),
                conversation,
            )),
            owner_epoch: conversation.owner_epoch.0,
            expires_in_ms: expires_at.since_ms(state.now()),
            question: convert::question(conversation),
        }));
    }

    fn offer_ended(
        &mut self,
        offer: OfferId,
        id: ConversationId,
        outcome: OfferOutcome,
        out: &mut AgentResponses,
    ) {
        // An offer that was created and ended between two reads of the state was never sent.
        if self.offers.remove(&offer).is_none() {
            return;
        }
        let outcome = match outcome {
            OfferOutcome::Accepted => Outcome::Accepted,
            OfferOutcome::Declined => Outcome::Declined,
            OfferOutcome::Expired => Outcome::Expired,
            OfferOutcome::Rescinded => Outcome::Rescinded,
            OfferOutcome::Cancelled => Outcome::Canceled,
        };
        out.push(Response::OfferEnded(OfferEnded {
            offer_id: offer.to_string(),
            conversation_id: id.to_string(),
            outcome: outcome.into(),
        }));
    }
}

/// Returns true if the event can change an agent's used units or number of conversations. The
/// release of a reservation and the end of a detached wrap-up arrive as `AgentChanged` instead.
fn may_change_load(event: &Event) -> bool {
    matches!(
        event,
        Event::OfferMade(_)
            | Event::OfferEnded { .. }
            | Event::OwnerChanged { .. }
            | Event::PhaseChanged { .. }
            | Event::ReservationAnswered { .. }
    )
}

/// Returns the summary without its time-dependent fields, for detecting changes.
fn without_idle_time(summary: &AgentSummary) -> AgentSummary {
    AgentSummary { idle_ms: 0, ..summary.clone() }
}

/// Describes why a conversation left the agent. If a supervisor moved it after `since`, includes
/// the supervisor's name and reason.
fn removal_reason(found: &Conversation, since: CellTime) -> String {
    let orders = found.routing_decisions.iter().rev();
    let orders = orders.filter(|receipt| receipt.at >= since);
    let mut orders = orders.filter_map(|receipt| receipt.directive.as_deref());
    let last = orders.next();
    let text = destination_text(&found.phase, last.and_then(|order| order.to.as_ref()));
    match last {
        Some(RoutingDirective { by: By::Supervisor(supervisor), reason, .. })
            if reason.is_empty() =>
        {
            format!("{text}: by supervisor {supervisor}")
        }
        Some(RoutingDirective { by: By::Supervisor(supervisor), reason, .. }) => {
            format!("{text}: by supervisor {supervisor}, {reason}")
        }
        _ => text,
    }
}

/// Describes where a conversation is now, including the target queue if it was transferred.
fn destination_text(phase: &Phase, to: Option<&QueueId>) -> String {
    let text = match (phase, to) {
        (Phase::Closed(_), _) => "closed",
        (_, Some(queue)) => return format!("transferred to queue {queue}"),
        (Phase::Queued(_) | Phase::Bot, _) => "requeued",
        (Phase::Offered(_) | Phase::Active(_) | Phase::OnHold(_) | Phase::WrapUp(_), _) => {
            "assigned to another agent"
        }
    };
    text.to_owned()
}
