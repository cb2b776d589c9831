//! Reads a ticket together with what its conversation has gained since the last copy.
//!
//! A stored ticket can lag. Sync copies a mail or a messenger's message within moments, but the
//! lines of a live chat only when someone asks. Code that has a ticket calls [`Tickets::up_to_date`].
//! Code that has a conversation calls [`Tickets::ticket_of`].

use kit::{CELL_WAIT, Entity as _, Stored, require};
use ports::requests::errors::{is_conversation_gone, not_found};
use proto_api::v1::{ConversationSummary, ErrorReason, Principal, Refusal};

use crate::Tickets;
use crate::conversation::threads::Located;
use crate::stored::TicketRecord;
use crate::v1::GetTicketRequest;

/// When a caller needs what the open conversation has gained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// On every channel, for a decision that a message from a moment ago would change.
    Always,
    /// Only in a live chat or call, whose ticket can lag without limit.
    IfLive,
}

/// A ticket after its conversation was copied.
pub(crate) struct Current {
    pub(crate) stored: Stored<TicketRecord>,
    /// The conversation that was copied, unless it has ended.
    pub(crate) conversation: Option<ConversationSummary>,
}

impl Tickets {
    /// Copies what a ticket's open conversation has gained, and returns the ticket after that. A
    /// ticket without a conversation costs no read.
    pub(crate) async fn up_to_date(
        &self,
        stored: &Stored<TicketRecord>,
        catch_up: CatchUp,
    ) -> Result<Current, Refusal> {
        let ticket = stored.value.ticket();
        let is_wanted = catch_up == CatchUp::Always || ticket.live;
        if ticket.conversation_id.is_empty() || !is_wanted {
            return Ok(Current { stored: stored.clone(), conversation: None });
        }

        let conversation = self.sync_open(&ticket.ticket_id, &ticket.conversation_id).await?;
        let (_, stored) = self.read(&ticket.ticket_id).await?;
        Ok(Current { stored, conversation })
    }

    /// Returns a ticket and its cell if the caller may see it, with what its live chat has so far.
    ///
    /// Unlike [`Self::up_to_date`], this succeeds while the chat's cell does not answer.
    pub(crate) async fn visible_with_chat(
        &self,
        id: &str,
        caller: &Principal,
    ) -> Result<Located, Refusal> {
        let (cell, stored) = self.visible(id, caller).await?;
        let ticket = stored.value.ticket();
        if !ticket.live {
            return Ok((cell, stored));
        }

        let sync = tokio::time::timeout(CELL_WAIT, self.sync(&ticket.conversation_id));
        if let Ok(result) = sync.await {
            self.context.tolerate("sync a live chat", result);
        }

        // The copy can have moved the ticket out of the caller's sight.
        self.visible(id, caller).await
    }

    /// Returns the ticket of a request's conversation and its cell, if the caller may see it.
    pub(crate) async fn visible_by_conversation(
        &self,
        request: &GetTicketRequest,
        caller: &Principal,
    ) -> Result<Located, Refusal> {
        require(request.ticket_id.is_empty(), "ticket_id", "must be empty with conversation_id")?;
        let missing = || not_found(TicketRecord::KIND, &request.conversation_id);

        let id = match self.requested_ticket(request).await {
            Err(refused) if is_conversation_gone(&refused) => None,
            result => result?,
        };

        match self.visible(&id.ok_or_else(missing)?, caller).await {
            // The refusal must not reveal the ticket's ID.
            Err(refused) if refused.reason() == ErrorReason::NotFound => Err(missing()),
            result => result,
        }
    }

    /// Returns the ID of the ticket of a request's conversation. The ticket is brought up to date,
    /// unless the caller has the conversation's stream.
    async fn requested_ticket(
        &self,
        request: &GetTicketRequest,
    ) -> Result<Option<String>, Refusal> {
        if request.has_stream
            && let Some(id) = self.known_ticket_of(&request.conversation_id).await?
        {
            return Ok(Some(id));
        }
        Ok(self.sync(&request.conversation_id).await?.ticket_id)
    }
}
