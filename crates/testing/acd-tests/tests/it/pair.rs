//! A test harness with two cells and the messages between them.
//!
//! The only messages exchanged are those that a cell's state marks as pending, and the replies to
//! them. The cells are checked for consistency after every delivery. Individual tests decide which
//! messages are lost.

use acd::command::reply::{CommandResult, Reply};
use acd::command::*;
use acd::cross_cell::{
    CrossCellMessage, CrossCellState, ReservationReply, SharedWork, UnknownWork,
};
use acd::testing::*;
use types::ids::*;
use types::routing_config::RoutingConfig;

/// The ID of the cell that provides the remote agents.
pub(super) const WEST: CellId = CellId(2);

/// A message in flight between the two cells.
#[derive(Debug, Clone)]
pub(super) enum PeerMessage {
    /// A pending message from one cell's leader to the other.
    Outbound(CrossCellMessage),
    /// The reply to a remote agent request.
    ReserveReply(RemoteRequestAnswered),
    /// The reply to a presence query.
    PresenceReply(Vec<RemoteAgentPresence>),
    /// The acknowledgment that a reservation was released.
    Released(OfferId),
    /// A reconciliation request to the given cell, listing the work that the sender shares with it.
    Reconcile(CellId, SharedWork),
    /// A reconciliation reply to the given cell, listing the work that the sender does not know.
    ReconcileReply(CellId, UnknownWork),
}

/// Two test cells: the east has the conversations and the west has the agents.
pub(super) struct CellPair {
    /// The cell in which customers wait.
    pub(super) east: TestAcd,
    /// The cell that provides the remote agents.
    pub(super) west: TestAcd,
    /// True while the cells may be inconsistent because one has lost part of its log.
    pub(super) diverged: bool,
    /// The number of log entries written to repair inconsistencies between the two cells.
    pub(super) repairs: usize,
}

impl CellPair {
    /// Creates both cells with the default test configuration.
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    /// Creates both cells with the default test configuration, modified by `change`.
    pub(super) fn with(change: fn(&mut RoutingConfig)) -> Self {
        Self {
            east: TestAcd::with(change),
            west: TestAcd::in_cell(WEST, change),
            diverged: false,
            repairs: 0,
        }
    }

    /// Returns the east cell's conversations that can request a remote agent, in service order
    /// across all queues.
    pub(super) fn remote_candidates(&self) -> Vec<ConversationId> {
        let queues = self.east.state().remote_candidates();
        let mut waiting: Vec<_> = queues.flat_map(|(_, line)| line).collect();
        waiting.sort_by_key(|(position, _)| *position);
        waiting.into_iter().map(|(_, found)| found.id).collect()
    }

    /// Returns the pending messages of both cells.
    pub(super) fn pending_messages(&self) -> Vec<PeerMessage> {
        self.pending_messages_after(0)
    }

    /// Returns the messages that would be pending after `quiet_ms` without any log entry.
    pub(super) fn pending_messages_after(&self, quiet_ms: u64) -> Vec<PeerMessage> {
        let both = [&self.east, &self.west].into_iter();
        let due = both.flat_map(|acd| {
            let state = acd.state();
            state.pending_cross_cell_messages(state.meta().now.plus_ms(quiet_ms))
        });
        due.map(PeerMessage::Outbound).collect()
    }

    /// Delivers one message and returns the reply, if there is one.
    pub(super) fn deliver(&mut self, message: PeerMessage) -> Option<PeerMessage> {
        let reply = match message {
            PeerMessage::Outbound(CrossCellMessage::Reserve(request)) => {
                let offer = request.offer;
                match self.west.submit(Command::Reserve(request)) {
                    Ok(CommandResult::Reservation(reply)) => {
                        Some(PeerMessage::ReserveReply(RemoteRequestAnswered { offer, reply }))
                    }
                    Ok(other) => panic!("{other:?}"),
                    Err(_) => None,
                }
            }
            PeerMessage::Outbound(CrossCellMessage::Release(payload)) => {
                self.west.submit(Command::ReleaseReservation(payload)).unwrap();
                Some(PeerMessage::Released(payload.offer))
            }
            PeerMessage::Outbound(CrossCellMessage::PresenceQuery(cell, request)) => {
                assert_eq!(cell, WEST);
                let west = self.west.state();
                let reported = request.into_iter();
                let reported =
                    reported.map(|request| west.presence_report(request, west.meta().now));
                Some(PeerMessage::PresenceReply(reported.collect()))
            }
            PeerMessage::Outbound(CrossCellMessage::PresenceReport(cell, report)) => {
                assert_eq!(cell, CELL);
                self.east.submit(Command::RemoteAgentPresence(report)).unwrap();
                None
            }
            PeerMessage::PresenceReply(reported) => {
                for report in reported {
                    self.east.submit(Command::RemoteAgentPresence(report)).unwrap();
                }
                None
            }
            PeerMessage::ReserveReply(payload) => {
                self.east.submit(Command::RemoteRequestAnswered(payload)).unwrap();
                None
            }
            PeerMessage::Released(offer) => {
                self.east.submit(Command::RemoteRequestReleased(offer)).unwrap();
                None
            }
            PeerMessage::Reconcile(request, shared) => {
                let (acd, requester) = self.side(request);
                let unknown = acd.state().unknown_work(requester, &shared);
                Some(PeerMessage::ReconcileReply(requester, unknown))
            }
            PeerMessage::ReconcileReply(reported, unknown) => {
                self.repair(reported, &unknown);
                None
            }
        };
        self.check();
        reply
    }

    /// Returns the given cell and the ID of its peer.
    fn side(&mut self, cell: CellId) -> (&mut TestAcd, CellId) {
        match cell {
            WEST => (&mut self.west, CELL),
            _ => (&mut self.east, WEST),
        }
    }

    /// Applies the commands that repair a cell after the other cell reported that it has no record
    /// of some of their shared requests or reservations.
    fn repair(&mut self, reported: CellId, unknown: &UnknownWork) {
        let (acd, other) = self.side(reported);
        let due = acd.state().commands_for_unknown_work(other, unknown);
        let entries = due.len();
        for command in due {
            acd.submit(command).unwrap();
        }
        self.repairs += entries;
    }

    /// Returns a reconciliation request in each direction.
    pub(super) fn reconcile_requests(&self) -> [PeerMessage; 2] {
        let of = |acd: &TestAcd, other| acd.state().shared_work_with(other);
        [
            PeerMessage::Reconcile(WEST, of(&self.east, WEST)),
            PeerMessage::Reconcile(CELL, of(&self.west, CELL)),
        ]
    }

    /// Runs one round in which each cell checks its requests and reservations against the other's
    /// and repairs any differences.
    pub(super) fn reconcile(&mut self) {
        for question in self.reconcile_requests() {
            let answer = self.deliver(question).unwrap();
            self.deliver(answer);
        }
    }

    /// Applies the commands that the east cell issues after the west cell has been unreachable for
    /// `ms`.
    pub(super) fn west_unreachable_for(&mut self, ms: u64) {
        let state = self.east.state();
        let refreshed_at = state.meta().now;
        for command in
            state.commands_for_unreachable_cell(WEST, refreshed_at, refreshed_at.plus_ms(ms))
        {
            self.east.submit(command).unwrap();
        }
    }

    /// Delivers every pending message once, along with its reply.
    pub(super) fn exchange(&mut self) {
        for message in self.pending_messages() {
            if let Some(answer) = self.deliver(message) {
                self.deliver(answer);
            }
        }
    }

    /// Starts a request to the west cell for an idle agent.
    pub(super) fn request_agent(&mut self, conversation: ConversationId) -> Reply {
        self.request_agent_or_queue(conversation, false)
    }

    /// Starts a request to the west cell for an agent, which can optionally wait in that cell's
    /// queue if no agent is idle.
    pub(super) fn request_agent_or_queue(
        &mut self,
        conversation: ConversationId,
        queued: bool,
    ) -> Reply {
        self.east.submit(Command::RequestRemoteAgent(RequestRemoteAgent {
            conversation,
            agent_cell: WEST,
            queued,
            selection: None,
        }))
    }

    /// Opens a conversation in the east cell and gets it offered to an agent in the west cell.
    pub(super) fn offered(&mut self, customer: &str) -> ConversationId {
        let id = self.east.open(customer);
        self.request_agent(id).unwrap();
        self.exchange();
        self.sync_remote_sessions();
        assert!(self.east.offered_to(id).is_some(), "{:?}", self.east.phase(id));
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
    pub(super) fn sync_remote_sessions(&mut self) {
        let remote_agents = self.east.state().cross_cell().remote_agents.values();
        let remote_agents: Vec<_> = remote_agents
            .map(|remote_agent| (remote_agent.agent.clone(), remote_agent.session))
            .collect();
        self.east.sessions.extend(remote_agents);
    }

    /// Asserts that every reserved request in the east cell has a reservation in the west cell, and
    /// that no reservation outlives its request.
    pub(super) fn check(&self) {
        if self.diverged {
            return;
        }
        let (requests, reservations) =
            (self.east.state().cross_cell(), self.west.state().cross_cell());
        for (offer, remote_request) in requests.all_remote_requests(CELL) {
            let reservation = reservations.reservation(offer);
            assert!(
                !remote_request.stage.is_reserved() || reservation.is_some(),
                "request {offer} is reserved but has no reservation"
            );
        }
        for (offer, reservation) in reservations.all_reservations(WEST) {
            let remote_request = requests.remote_request(offer);
            assert!(
                remote_request.is_some(),
                "request {offer} was released but still has a reservation"
            );
            let remote_agent = remote_request.and_then(|remote_request| {
                requests.remote_agents.get(&remote_request.conversation)
            });
            if let Some(remote_agent) =
                remote_agent.filter(|remote_agent| remote_agent.request_number == Some(offer.n))
            {
                assert_eq!(
                    (&remote_agent.agent, remote_agent.session),
                    (&reservation.agent, reservation.session)
                );
            }
        }
    }

    /// Returns true if no messages are pending and the cells have equally many live requests and
    /// reservations.
    pub(super) fn is_quiescent(&self) -> bool {
        let live = |cross_cell: &CrossCellState| {
            cross_cell.remote_requests.values().map(|all| all.live.len()).sum()
        };
        let live: usize = live(self.east.state().cross_cell());
        let reservations = self.west.state().cross_cell().reservations.get(&CELL);
        let reservations = reservations.map_or(0, |reservations| reservations.live.len());
        self.pending_messages().is_empty() && live == reservations
    }
}

/// Returns a transfer target for an agent in the west cell.
pub(super) fn to_remote_agent(name: &str, wait: bool) -> TransferTarget {
    TransferTarget::Agent(AgentTarget { cell: Some(WEST), ..AgentTarget::new(agent(name), wait) })
}

/// Returns true if the message is a reply that reserved an agent.
pub(super) fn found(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::ReserveReply(RemoteRequestAnswered {
            reply: ReservationReply::Reserved { .. },
            ..
        })
    )
}
