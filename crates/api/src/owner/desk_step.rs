//! Derives the messages of an agent stream from the ACD state and its events.
//!
//! The stream is a snapshot followed by changes. No item, note or offer is sent twice, and each
//! removal is reported once. This module is synchronous: `agent_session` does the waiting and
//! `edge::agent_stream` numbers the messages.

use std::collections::BTreeMap;

use domain::cell::State;
use domain::cell::conversation::{Closed, Conversation, Ending, Phase};
use domain::cell::event::Event;
use domain::cell::floor::OfferOutcome;
use domain::cell::receipts::Order;
use domain::cell::transcript::Author as By;
use domain::ids::{AgentId, CellTime, ConversationId, OfferId, QueueId, Session};
use pb::api::v1::offer_ended::Outcome;
use pb::api::v1::work_response::Response;
use pb::api::v1::{
    self as api, AgentSummary, ConversationGone, HeldConversation, Marker, OfferEnded, WorkItem,
    WorkMarker, WorkNote, WorkWarned,
};

use crate::convert::{self, Moment, Speakers};

/// Tracks what an agent stream has sent so far.
pub(crate) struct DeskStep {
    agent: AgentId,
    /// The stream's session. `None` for a remote agent, whose home cell is authoritative for the
    /// session.
    session: Option<Session>,
    held: BTreeMap<ConversationId, Shown>,
    offers: BTreeMap<OfferId, ConversationId>,
    /// The agent summary that was last sent.
    own: Option<AgentSummary>,
}

/// How much of a conversation has been sent.
struct Shown {
    items: u64,
    notes: u64,
    /// When the conversation was first sent.
    since: CellTime,
    speakers: Speakers,
}

/// A section of the initial snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The conversations assigned to the agent.
    Held,
    /// The open offers to the agent.
    Offered,
}

/// The error returned when the stream's session is no longer the agent's current session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionOver {
    /// The agent's current session, or 0 if there is none.
    pub current: Session,
}

/// The responses to send, in order.
pub(crate) type Said = Vec<Response>;

impl DeskStep {
    /// Creates the view for a stream whose welcome message contained the agent summary `own`.
    pub(crate) fn new(agent: AgentId, session: Session, own: Option<&AgentSummary>) -> Self {
        Self {
            session: Some(session),
            own: own.map(lasting),
            ..Self::of_guest(agent)
        }
    }

    /// Creates the view for a remote agent, who is logged in to another cell.
    pub(crate) fn of_guest(agent: AgentId) -> Self {
        Self {
            agent,
            session: None,
            held: BTreeMap::new(),
            offers: BTreeMap::new(),
            own: None,
        }
    }

    /// Emits messages to signal that an interruption is over: the agent's summary or, for a remote
    /// agent, a summary of each conversation.
    pub(crate) fn goes_on(&mut self, state: &State, said: &mut Said) {
        if self.session.is_some() {
            return said.extend(self.own_state(state));
        }
        for id in self.held.keys() {
            let found = state.conversation(*id);
            let summary = |found| convert::conversation_summary(Moment::of_entry(state), found);
            said.extend(found.map(|found| Response::Summary(summary(found))));
        }
    }

    /// Returns the agent's summary, whether or not it has changed.
    fn own_state(&mut self, state: &State) -> Option<Response> {
        let summary = convert::agent_summary(Moment::of_entry(state), &self.agent)?;
        self.own = Some(lasting(&summary));
        Some(Response::Agent(summary))
    }

    /// Returns the agent's summary if it differs from the one last sent.
    fn own_change(&mut self, state: &State) -> Option<Response> {
        let summary = convert::agent_summary(Moment::of_entry(state), &self.agent)?;
        if self.own.as_ref() == Some(&lasting(&summary)) {
            return None;
        }
        self.own_state(state)
    }

    /// Returns true if the stream has sent this conversation as assigned to the agent.
    pub(crate) fn holds(&self, id: ConversationId) -> bool {
        self.held.contains_key(&id)
    }

    /// Returns the conversations that are assigned or offered to the agent.
    pub(crate) fn concerned(&self, state: &State) -> Vec<ConversationId> {
        state
            .agent_view(&self.agent)
            .map(|view| view.conversations)
            .unwrap_or_default()
    }

    /// Emits one snapshot entry: the conversation if it is assigned to the agent, or its offer to
    /// the agent.
    pub(crate) fn show(&mut self, state: &State, id: ConversationId, part: Part, said: &mut Said) {
        let Some(conversation) = state.conversation(id) else {
            return;
        };
        match part {
            Part::Held if conversation.phase.owner() == Some(&self.agent) => {
                self.hold(state, conversation, said);
            }
            Part::Held => {}
            Part::Offered => self.offered(state, conversation, said),
        }
    }

    /// Converts an ACD event into responses. Fails if the stream's session has ended.
    pub(crate) fn event(
        &mut self,
        state: &State,
        event: &Event,
        said: &mut Said,
    ) -> Result<(), SessionOver> {
        match event {
            Event::ItemAdded { conversation, .. } => self.news(state, *conversation, said),
            Event::RemarkAdded { conversation, .. } => self.news(state, *conversation, said),
            Event::OfferMade(made) => {
                if let Some(conversation) = state.conversation(made.conversation) {
                    self.offered(state, conversation, said);
                }
            }
            Event::OfferEnded {
                offer,
                conversation,
                outcome,
                ..
            } => {
                self.offer_ended(*offer, *conversation, *outcome, said);
            }
            Event::AgentChanged { agent } if agent.name == self.agent && self.session.is_some() => {
                // The event may predate this login, so read the current session from the state.
                let current = state.agent(&self.agent).and_then(|found| found.session);
                if current != self.session {
                    return Err(SessionOver {
                        current: current.unwrap_or_default(),
                    });
                }
                // The end of wrap-up produces only an agent event, so recheck every assigned
                // conversation.
                let held: Vec<_> = self.held.keys().copied().collect();
                for id in held {
                    self.let_go_if_gone(state, id, said);
                }
                said.extend(self.own_change(state));
            }
            Event::SlotAnswered { .. } if self.session.is_some() => {
                said.extend(self.own_change(state));
            }
            Event::Warned {
                conversation,
                warning,
                ..
            } if self.holds(*conversation) => {
                said.push(Response::Warned(WorkWarned {
                    conversation_id: conversation.to_string(),
                    warning: convert::warning(*warning).into(),
                }));
            }
            Event::OwnerChanged { conversation, .. }
            | Event::PhaseChanged { conversation, .. }
            | Event::CustomerPresence { conversation, .. }
            | Event::Rated { conversation, .. }
            | Event::Quarantined { conversation, .. }
            | Event::Ended { conversation, .. }
            | Event::Continued {
                from: conversation, ..
            } => self.changed(state, *conversation, said),
            _ => {}
        }
        Ok(())
    }

    /// Converts a typing or read indicator. Returns `None` if the conversation is not assigned to
    /// the agent.
    pub(crate) fn marker(
        &mut self,
        state: &State,
        id: ConversationId,
        by: &By,
        (typing, read): (bool, u64),
    ) -> Option<Response> {
        let shown = self.held.get_mut(&id)?;
        let author = shown
            .speakers
            .author(by, |agent| convert::agent_display_name(state, agent));
        let marker = Marker {
            author: Some(author),
            typing,
            read_sequence: read,
        };
        Some(Response::Marker(WorkMarker {
            conversation_id: id.to_string(),
            marker: Some(marker),
        }))
    }

    /// Emits updates for a changed conversation, which may have just been assigned to or removed
    /// from the agent.
    fn changed(&mut self, state: &State, id: ConversationId, said: &mut Said) {
        self.let_go_if_gone(state, id, said);
        let Some(conversation) = state.conversation(id) else {
            return;
        };
        if conversation.phase.owner() != Some(&self.agent) {
            return;
        }
        if self.held.contains_key(&id) {
            self.news(state, id, said);
            said.push(Response::Summary(convert::conversation_summary(
                Moment::of_entry(state),
                conversation,
            )));
        } else {
            self.hold(state, conversation, said);
        }
    }

    fn hold(&mut self, state: &State, conversation: &Conversation, said: &mut Said) {
        let mut speakers = Speakers::of(conversation);
        let name = |agent: &AgentId| convert::agent_display_name(state, agent);
        let items = conversation
            .items
            .iter()
            .map(|item| convert::item(&item, &mut speakers, name))
            .collect();
        let notes = conversation
            .remarks
            .iter()
            .map(|note| convert::note(note, &mut speakers, name))
            .collect();
        said.push(Response::Conversation(HeldConversation {
            conversation: Some(convert::conversation_summary(
                Moment::of_entry(state),
                conversation,
            )),
            items,
            notes,
        }));
        let shown = Shown {
            items: conversation.last_sequence().0,
            notes: conversation.remarks.len() as u64,
            since: state.now(),
            speakers,
        };
        self.held.insert(conversation.id, shown);
    }

    /// Emits the items and notes that have not been sent yet.
    fn news(&mut self, state: &State, id: ConversationId, said: &mut Said) {
        let (Some(shown), Some(conversation)) = (self.held.get_mut(&id), state.conversation(id))
        else {
            return;
        };
        let name = |agent: &AgentId| convert::agent_display_name(state, agent);
        let new_items = conversation.items_after(domain::ids::Sequence(shown.items), usize::MAX);
        for item in new_items {
            let item = convert::item(&item, &mut shown.speakers, name);
            shown.items = item.sequence;
            said.push(Response::Item(WorkItem {
                conversation_id: id.to_string(),
                item: Some(item),
            }));
        }
        let seen = usize::try_from(shown.notes).unwrap_or(usize::MAX);
        for note in conversation.remarks.iter().skip(seen) {
            let note = convert::note(note, &mut shown.speakers, name);
            shown.notes = note.number;
            said.push(Response::Note(WorkNote {
                conversation_id: id.to_string(),
                note: Some(note),
            }));
        }
    }

    fn let_go_if_gone(&mut self, state: &State, id: ConversationId, said: &mut Said) {
        if !self.held.contains_key(&id) {
            return;
        }
        let conversation = state.conversation(id);
        if conversation.is_some_and(|found| found.phase.owner() == Some(&self.agent)) {
            return;
        }
        // The agent may read a closed conversation to its end, but not what is written after a
        // transfer.
        if conversation.is_some_and(|found| found.phase.is_over()) {
            self.news(state, id, said);
        }
        let shown = self.held.remove(&id);
        let reason = match (conversation, shown) {
            (Some(found), Some(shown)) => gone_words(found, shown.since),
            _ => "no longer in this cell".to_owned(),
        };
        said.push(Response::Gone(ConversationGone {
            conversation_id: id.to_string(),
            reason,
        }));
    }

    fn offered(&mut self, state: &State, conversation: &Conversation, said: &mut Said) {
        let Phase::Offered(offered) = &conversation.phase else {
            return;
        };
        let offer = offered.to_agent(&self.agent);
        let Some(offer) = offer.filter(|offer| !self.offers.contains_key(&offer.id)) else {
            return;
        };
        self.offers.insert(offer.id, conversation.id);
        let leader = &state.meta().leader;
        let expires_at = leader.renewed(offered.made_at, offered.period_ms);
        said.push(Response::Offer(api::Offer {
            offer_id: offer.id.to_string(),
            conversation: Some(convert::conversation_summary(
                Moment::of_entry(state),
                conversation,
            )),
            owner_epoch: conversation.owner_epoch.0,
            expires_in_ms: expires_at.since_ms(state.now()),
        }));
    }

    fn offer_ended(
        &mut self,
        offer: OfferId,
        id: ConversationId,
        outcome: OfferOutcome,
        said: &mut Said,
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
            OfferOutcome::Cancelled => Outcome::Cancelled,
        };
        said.push(Response::OfferEnded(OfferEnded {
            offer_id: offer.to_string(),
            conversation_id: id.to_string(),
            outcome: outcome.into(),
        }));
    }
}

/// Returns the summary without its time-dependent fields, for detecting changes.
fn lasting(summary: &AgentSummary) -> AgentSummary {
    AgentSummary {
        idle_ms: 0,
        ..summary.clone()
    }
}

/// Describes why a conversation left the agent. If a supervisor moved it after `since`, includes
/// the supervisor's name and reason.
fn gone_words(found: &Conversation, since: CellTime) -> String {
    let orders = found.receipts.iter().rev();
    let orders = orders.filter(|receipt| receipt.at >= since);
    let mut orders = orders.filter_map(|receipt| receipt.ordered.as_deref());
    let last = orders.next();
    let word = gone_word(&found.phase, last.and_then(|order| order.to.as_ref()));
    match last {
        Some(Order {
            by: By::Staff(staff),
            why,
            ..
        }) if why.is_empty() => {
            format!("{word}: by supervisor {staff}")
        }
        Some(Order {
            by: By::Staff(staff),
            why,
            ..
        }) => {
            format!("{word}: by supervisor {staff}, {why}")
        }
        _ => word,
    }
}

/// Describes where a conversation is now, including the target queue if it was transferred.
fn gone_word(phase: &Phase, to: Option<&QueueId>) -> String {
    let word = match (phase, to) {
        (
            Phase::Closed(Closed {
                how: Ending::Continued,
                ..
            }),
            _,
        ) => "continued under a new conversation ID",
        (Phase::Closed(_), _) => "closed",
        (_, Some(queue)) => return format!("transferred to queue {queue}"),
        (Phase::Queued(_) | Phase::Bot, _) => "requeued",
        (Phase::Offered(_) | Phase::Active(_) | Phase::OnHold(_) | Phase::WrapUp(_), _) => {
            "assigned to another agent"
        }
    };
    word.to_owned()
}
