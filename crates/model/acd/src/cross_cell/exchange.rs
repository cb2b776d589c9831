//! The batch in which one cell's leader sends its requests, releases and grants to another's.
//!
//! Invariant: an exchange costs at most one log entry, and none if it only repeats what the
//! receiving cell already knows.

use types::ids::{CellTime, ConversationId, OfferId};

use super::{RemoteRequestStage, ReservationReply};
use crate::command::reply::{CommandResult, Reply};
use crate::command::{Command, ReleaseReservation, RemoteRequestAnswered, Reserve};
use crate::state::State;

/// Maximum number of commands in one [`Command::Batch`], and of messages in one exchange.
pub const BATCH_COMMANDS_MAX: usize = 256;

/// The messages that are due from one cell to another.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exchange {
    /// The sender's requests for the receiver's agents.
    pub requests: Vec<Reserve>,
    /// The sender's requests that have ended.
    pub releases: Vec<ReleaseReservation>,
    /// The reservations that the sender has made for the receiver's queued requests.
    pub grants: Vec<Grant>,
}

/// The answer to a request that had to wait for an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The conversation for which the agent is reserved. A cell that has lost part of its log reuses
    /// request numbers, so the number alone does not identify it.
    pub conversation: ConversationId,
    /// The request and its reply.
    pub answer: RemoteRequestAnswered,
}

impl Exchange {
    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.requests.len() + self.releases.len() + self.grants.len()
    }

    /// Returns true if there is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl State {
    /// Returns the grant for another cell's request, if an agent is reserved for it.
    pub fn grant(&self, offer: OfferId) -> Option<Grant> {
        let slot = self.cross_cell.reservation(offer)?;
        let answer = RemoteRequestAnswered { offer, reply: slot.reply() };
        Some(Grant { conversation: slot.conversation, answer })
    }

    /// Returns the commands that an exchange needs in this cell's log.
    ///
    /// Requests come first, so that none takes an agent that a release has just freed for an older
    /// conversation.
    pub fn commands_for_exchange(&self, exchange: &Exchange, now: CellTime) -> Vec<Command> {
        let requests = exchange.requests.iter();
        let requests = requests.filter(|request| self.existing_reply(request, now).is_none());
        let releases = exchange.releases.iter().filter(|release| {
            let peer = self.cross_cell.reservations.get(&release.offer.cell);
            peer.is_none_or(|peer| !peer.is_released(release.offer.n))
        });
        let grants = exchange.grants.iter().filter(|grant| self.awaits_grant(grant));
        let requests = requests.cloned().map(Command::Reserve);
        let releases = releases.copied().map(Command::ReleaseReservation);
        let grants = grants.map(|grant| Command::RemoteRequestAnswered(grant.answer.clone()));
        requests.chain(releases).chain(grants).collect()
    }

    fn awaits_grant(&self, grant: &Grant) -> bool {
        let offer = grant.answer.offer;
        offer.cell == self.meta.cell
            && self.cross_cell.remote_request(offer).is_some_and(|request| {
                matches!(request.stage, RemoteRequestStage::Pending { .. })
                    && request.conversation == grant.conversation.index
            })
    }

    /// Returns the reply to each request of an exchange, or `None` where it must be sent again.
    /// `results` are those of its `commands`, which this state has applied.
    pub fn replies_to_exchange(
        &self,
        exchange: &Exchange,
        commands: &[Command],
        results: &[Reply],
        now: CellTime,
    ) -> Vec<Option<ReservationReply>> {
        let logged = |request: &Reserve| {
            commands.iter().zip(results).find_map(|applied| match applied {
                (Command::Reserve(sent), Ok(CommandResult::Reservation(reply))) => {
                    (sent.offer == request.offer).then(|| reply.clone())
                }
                _ => None,
            })
        };
        // Matching may have served a request in the entry that queued it, so the state goes first.
        let requests = exchange.requests.iter();
        requests.map(|sent| self.existing_reply(sent, now).or_else(|| logged(sent))).collect()
    }
}
