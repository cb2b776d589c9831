//! A test harness with two cells and the messages between them.
//!
//! The only messages exchanged are those that a cell's state marks as pending, and the replies to
//! them. The cells are checked for consistency after every delivery. Individual tests decide which
//! messages are lost.

use super::support::*;
use crate::cell::across::{Across, ClaimAnswer, Due, InCommon, Stage, Unknown};
use crate::cell::command::*;
use crate::cell::reply::{Done, Reply};
use crate::ids::*;
use crate::plan::FloorPlan;

/// The ID of the cell that provides the remote agents.
pub(super) const WEST: CellId = CellId(2);

/// A message in flight between the two cells.
#[derive(Debug, Clone)]
pub(super) enum Message {
    /// A pending message from one cell's leader to the other.
    Due(Due),
    /// The reply to a remote agent request.
    Answer(ClaimAnswered),
    /// The reply to a presence query.
    Told(Vec<AgentAway>),
    /// The acknowledgment that a reservation was released.
    Settled(OfferId),
    /// A reconciliation request to the given cell, listing the work that the sender shares with it.
    Compare(CellId, InCommon),
    /// A reconciliation reply to the given cell, listing the work that the sender does not know.
    Unknown(CellId, Unknown),
}

/// Two test cells: the east has the conversations and the west has the agents.
pub(super) struct Pair {
    /// The cell in which customers wait.
    pub(super) east: Floor,
    /// The cell that provides the remote agents.
    pub(super) west: Floor,
    /// True while the cells may be inconsistent because one has lost part of its log.
    pub(super) differs: bool,
    /// The number of log entries that reconciliation has written.
    pub(super) mended: usize,
}

impl Pair {
    /// Creates both cells with the default test configuration.
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    /// Creates both cells with the default test configuration, modified by `change`.
    pub(super) fn with(change: fn(&mut FloorPlan)) -> Self {
        Self {
            east: Floor::with(change),
            west: Floor::in_cell(WEST, change),
            differs: false,
            mended: 0,
        }
    }

    /// Returns the east cell's conversations that can request a remote agent, in service order
    /// across all queues.
    pub(super) fn claimable(&self) -> Vec<ConversationId> {
        let lines = self.east.state().claimable();
        let mut waiting: Vec<_> = lines.flat_map(|(_, line)| line).collect();
        waiting.sort_by_key(|(place, _)| *place);
        waiting.into_iter().map(|(_, found)| found.id).collect()
    }

    /// Returns the pending messages of both cells.
    pub(super) fn due(&self) -> Vec<Message> {
        self.due_after(0)
    }

    /// Returns the messages that would be pending after `quiet_ms` without any log entry.
    pub(super) fn due_after(&self, quiet_ms: u64) -> Vec<Message> {
        let both = [&self.east, &self.west].into_iter();
        let due = both.flat_map(|floor| {
            let state = floor.state();
            state.due_across(state.meta().now.plus_ms(quiet_ms))
        });
        due.map(Message::Due).collect()
    }

    /// Delivers one message and returns the reply, if there is one.
    pub(super) fn deliver(&mut self, message: Message) -> Option<Message> {
        let answer = match message {
            Message::Due(Due::Reserve(asked)) => {
                let offer = asked.offer;
                match self.west.ask(Command::Reserve(asked)) {
                    Ok(Done::Claimed(answer)) => {
                        Some(Message::Answer(ClaimAnswered { offer, answer }))
                    }
                    Ok(other) => panic!("{other:?}"),
                    Err(_) => None,
                }
            }
            Message::Due(Due::Settle(said)) => {
                self.west.ask(Command::Settle(said)).unwrap();
                Some(Message::Settled(said.offer))
            }
            Message::Due(Due::Ask(cell, asked)) => {
                assert_eq!(cell, WEST);
                let west = self.west.state();
                let told = asked.into_iter();
                let told = told.map(|asked| west.whereabouts(asked, west.meta().now));
                Some(Message::Told(told.collect()))
            }
            Message::Due(Due::Away(cell, away)) => {
                assert_eq!(cell, CELL);
                self.east.ask(Command::AgentAway(away)).unwrap();
                None
            }
            Message::Told(told) => {
                for away in told {
                    self.east.ask(Command::AgentAway(away)).unwrap();
                }
                None
            }
            Message::Answer(said) => {
                self.east.ask(Command::ClaimAnswered(said)).unwrap();
                None
            }
            Message::Settled(offer) => {
                self.east.ask(Command::ClaimSettled(offer)).unwrap();
                None
            }
            Message::Compare(asked, common) => {
                let (floor, asking) = self.side(asked);
                let unknown = floor.state().unknown_of(asking, &common);
                Some(Message::Unknown(asking, unknown))
            }
            Message::Unknown(told, unknown) => {
                self.mend(told, &unknown);
                None
            }
        };
        self.check();
        answer
    }

    /// Returns the given cell and the ID of its peer.
    fn side(&mut self, cell: CellId) -> (&mut Floor, CellId) {
        match cell {
            WEST => (&mut self.west, CELL),
            _ => (&mut self.east, WEST),
        }
    }

    /// Applies the commands that repair a cell after its peer reported unknown work.
    fn mend(&mut self, told: CellId, unknown: &Unknown) {
        let (floor, other) = self.side(told);
        let due = floor.state().due_without(other, unknown);
        let entries = due.len();
        for command in due {
            floor.ask(command).unwrap();
        }
        self.mended += entries;
    }

    /// Returns a reconciliation request in each direction.
    pub(super) fn questions(&self) -> [Message; 2] {
        let of = |floor: &Floor, other| floor.state().in_common_with(other);
        [
            Message::Compare(WEST, of(&self.east, WEST)),
            Message::Compare(CELL, of(&self.west, CELL)),
        ]
    }

    /// Runs one round of reconciliation in both directions.
    pub(super) fn compare(&mut self) {
        for question in self.questions() {
            let answer = self.deliver(question).unwrap();
            self.deliver(answer);
        }
    }

    /// Applies the commands that the east cell issues after the west cell has been unreachable for
    /// `ms`.
    pub(super) fn west_silent_for(&mut self, ms: u64) {
        let state = self.east.state();
        let heard_at = state.meta().now;
        for command in state.due_with_silent(WEST, heard_at, heard_at.plus_ms(ms)) {
            self.east.ask(command).unwrap();
        }
    }

    /// Delivers every pending message once, along with its reply.
    pub(super) fn talk(&mut self) {
        for message in self.due() {
            if let Some(answer) = self.deliver(message) {
                self.deliver(answer);
            }
        }
    }

    /// Starts a request to the west cell for an idle agent.
    pub(super) fn claim(&mut self, conversation: ConversationId) -> Reply {
        self.claim_or_wait(conversation, false)
    }

    /// Starts a request to the west cell for an agent, which can optionally wait in that cell's
    /// queue if no agent is idle.
    pub(super) fn claim_or_wait(&mut self, conversation: ConversationId, in_line: bool) -> Reply {
        self.east.ask(Command::StartClaim(StartClaim {
            conversation,
            agent_cell: WEST,
            in_line,
            choice: None,
        }))
    }

    /// Opens a conversation in the east cell and gets it offered to an agent in the west cell.
    pub(super) fn offered(&mut self, customer: &str) -> ConversationId {
        let id = self.east.open(customer);
        self.claim(id).unwrap();
        self.talk();
        self.know_guests();
        assert!(
            self.east.offered_to(id).is_some(),
            "{:?}",
            self.east.phase(id)
        );
        id
    }

    /// Opens a conversation in the east cell and has an agent in the west cell accept it.
    pub(super) fn active(&mut self, customer: &str) -> ConversationId {
        let id = self.offered(customer);
        self.east.accept(id);
        id
    }

    /// Copies the sessions of remote agents to the east test cell, so that tests can act as those
    /// agents.
    pub(super) fn know_guests(&mut self) {
        let guests = self.east.state().across().guests.values();
        let guests: Vec<_> = guests
            .map(|guest| (guest.agent.clone(), guest.session))
            .collect();
        self.east.sessions.extend(guests);
    }

    /// Asserts that every reserved request in the east cell has a reservation in the west cell, and
    /// that no reservation outlives its request.
    pub(super) fn check(&self) {
        if self.differs {
            return;
        }
        let (claims, slots) = (self.east.state().across(), self.west.state().across());
        for (offer, claim) in claims.all_claims(CELL) {
            let slot = slots.slot(offer);
            assert!(
                claim.stage != Stage::Held || slot.is_some(),
                "request {offer} is reserved but has no reservation"
            );
        }
        for (offer, slot) in slots.all_slots(WEST) {
            let claim = claims.claim(offer);
            assert!(
                claim.is_some(),
                "request {offer} was released but still has a reservation"
            );
            let guest = claim.and_then(|claim| claims.guests.get(&claim.conversation));
            if let Some(guest) = guest.filter(|guest| guest.claim == Some(offer.n)) {
                assert_eq!((&guest.agent, guest.session), (&slot.agent, slot.session));
            }
        }
    }

    /// Returns true if no messages are pending and the cells have equally many live requests and
    /// reservations.
    pub(super) fn is_settled(&self) -> bool {
        let live = |across: &Across| across.claims.values().map(|all| all.live.len()).sum();
        let live: usize = live(self.east.state().across());
        let slots = self.west.state().across().slots.get(&CELL);
        let slots = slots.map_or(0, |slots| slots.live.len());
        self.due().is_empty() && live == slots
    }
}

/// Returns a transfer target for an agent in the west cell.
pub(super) fn to_guest(name: &str, wait: bool) -> Target {
    Target::Agent(AgentTarget {
        cell: Some(WEST),
        ..AgentTarget::new(agent(name), wait)
    })
}

/// Returns true if the message is a reply that reserved an agent.
pub(super) fn found(message: &Message) -> bool {
    matches!(
        message,
        Message::Answer(ClaimAnswered {
            answer: ClaimAnswer::Reserved { .. },
            ..
        })
    )
}
