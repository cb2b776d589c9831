//! Decides whether the customer of a conversation or a ticket is who its ID says.
//!
//! The proof is stored when a conversation is opened. The rules here can only take it away: for an
//! account whose senders can be forged, and for a conversation that has an [`UnverifiedAccess`].

use channels::UnverifiedAccess;
use kit::block_list::ANONYMOUS_PREFIX;
use kit::{Address, locate_conversation};
use ports::requests::errors::is_conversation_gone;
use proto_api::v1::{ConversationSummary, Refusal};
use tickets::TicketSummary;

use crate::bots::Service;

/// The channels whose senders can be forged, with their variants such as `email-sales`.
const FORGEABLE_CHANNELS: [&str; 3] = ["email", "sms", "voice"];

impl Service {
    fn has_forgeable_senders(&self, account: &str) -> bool {
        let Ok(config) = self.context.channel_account(account) else {
            return true;
        };
        let family = config.channel.as_str().split('-').next().unwrap_or_default();
        let adapter = self.channels.info(account);
        FORGEABLE_CHANNELS.contains(&family)
            || adapter.is_some_and(|adapter| !adapter.authenticates_senders)
    }

    /// Returns true if everything that a conversation's customer has written is provably theirs.
    pub(crate) async fn is_verified(
        &self,
        conversation: &ConversationSummary,
    ) -> Result<bool, Refusal> {
        if !conversation.verified
            || conversation.outbound
            || conversation.customer.starts_with(ANONYMOUS_PREFIX)
            || self.has_forgeable_senders(&conversation.account)
        {
            return Ok(false);
        }
        let (cell, id) = locate_conversation(&conversation.conversation_id)?;
        Ok(self.context.store.get::<UnverifiedAccess>(cell, &id).await?.is_none())
    }

    /// Returns true if the customer has written on a ticket, and only in verified conversations.
    pub(super) async fn is_ticket_verified(&self, ticket: &TicketSummary) -> Result<bool, Refusal> {
        let mut has_written = false;
        for id in &ticket.conversation_ids {
            let found = match self.context.api.conversation_as_system(id).await {
                Err(gone) if is_conversation_gone(&gone) => {
                    return Ok(false);
                }
                found => found?,
            };
            if found.outbound {
                continue;
            }
            if Address::of(&found) != ticket.customer || !self.is_verified(&found).await? {
                return Ok(false);
            }
            has_written = true;
        }
        Ok(has_written)
    }
}
