//! Checks that a caller of `ConversationService` may reach a conversation.
//!
//! Invariant: a customer gets the same refusal for another customer's conversation as for one that
//! does not exist, so this check precedes every check of the conversation's state. A conversation
//! never changes its customer, so the result cannot become stale.

use std::sync::Arc;

use acd::command::refusal::Refusal as Domain;
use acd::conversation::Conversation;
use ports::requests::access::customer_access::CustomerAccess;
use ports::requests::errors::permission_denied;
use ports::requests::validate;
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use types::ids::{AccountId, ConversationId};
use types::routing_config::RoutingConfig;

use crate::handlers::LeaderHandler;
use crate::requests::acd_refusal;

/// Refuses an anonymous visitor unless their account exists and its channel admits them.
/// A cell without a routing configuration opens no conversation for anyone.
pub(crate) fn check_anonymous_open(
    principal: Option<&Principal>,
    config: Option<&RoutingConfig>,
) -> Result<(), Refusal> {
    let anonymous = principal.filter(|it| it.role() == Role::Customer && !it.verified);
    let Some((visitor, config)) = anonymous.zip(config) else {
        return Ok(());
    };
    let account = AccountId::new(visitor.account.as_str()).ok();
    let account = account.and_then(|account| config.channel_accounts.get(&account));
    match account.and_then(|account| config.channels.get(&account.channel)) {
        Some(channel) if channel.anonymous_visitors => Ok(()),
        _ => Err(permission_denied(
            "an anonymous visitor needs a channel account whose channel has `anonymous_visitors = true`",
        )),
    }
}

impl LeaderHandler {
    /// Parses a conversation ID and checks that the caller may act for the conversation's customer.
    /// For the customer of a conversation that is in memory, this is one local lookup.
    pub(crate) async fn authorize_customer(
        &self,
        principal: Option<&Principal>,
        conversation_id: &str,
    ) -> Result<ConversationId, Refusal> {
        let access = CustomerAccess::of(principal)?;
        let id = validate::conversation(conversation_id)?;
        let is_allowed = matches!(access, CustomerAccess::Any)
            || self.handle.view().with(|cell, _| {
                let found = cell.conversation(id);
                found.is_some_and(|found| allows(access, found))
            });
        // A stranger takes the same path as a caller with an unknown ID, so both get the same
        // refusal from a node that has lost its leadership.
        if !is_allowed {
            self.find_for(access, id).await?;
        }
        Ok(id)
    }

    /// Looks up a conversation like [`Self::find`], among those that the caller may reach.
    pub(crate) async fn find_for(
        &self,
        access: CustomerAccess<'_>,
        id: ConversationId,
    ) -> Result<Arc<Conversation>, Refusal> {
        let is_hidden = |refusal: &Refusal| {
            // The customer of a lost conversation is unknown.
            matches!(access, CustomerAccess::Only(_))
                && refusal.reason() == ErrorReason::ConversationLost
        };
        match self.find(id).await {
            Ok(found) if allows(access, &found) => Ok(found),
            Err(refusal) if !is_hidden(&refusal) => Err(refusal),
            _ => Err(acd_refusal(&Domain::ConversationNotFound { conversation: id })),
        }
    }
}

fn allows(access: CustomerAccess<'_>, conversation: &Conversation) -> bool {
    access.reaches(conversation.id)
        && access.allows(conversation.account.as_str(), conversation.customer.as_str())
}
