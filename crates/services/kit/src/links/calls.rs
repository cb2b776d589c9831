//! What other services know about phone calls.

use proto_api::v1::Refusal;

use super::Address;
use crate::{ServiceContext, account_config};

/// The state of the latest call in a conversation. The default stands for no call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallFacts {
    /// True if the customer has started it.
    pub is_inbound: bool,
    /// True until the call is cut off, or has ended and its conversation has learned of that.
    pub is_in_progress: bool,
    /// When the customer and an agent were first connected, in Unix milliseconds, or 0.
    pub answered_wall_ms: u64,
    /// True if a failure has ended the call, or the customer still expects a callback.
    pub is_unfinished: bool,
}

/// Reads calls without an access check.
#[async_trait::async_trait]
pub trait Calls: Send + Sync {
    /// Returns the state of the latest call in one of a customer's conversations.
    async fn latest(&self, customer: &Address, conversation_id: &str)
    -> Result<CallFacts, Refusal>;
}

/// Describes the customer of a phone line within a sentence, such as after "Call from".
pub fn caller_label(customer: &str) -> &str {
    match customer.split_once(':') {
        Some(("withheld", _)) => "a withheld number",
        Some(("chat", _)) => "the website",
        _ => customer,
    }
}

impl ServiceContext {
    /// Returns true if an account's channel is `voice` or `voice-*`.
    pub fn is_phone_line(&self, account: &str) -> bool {
        let routing = self.cluster.routing_config();
        let config = routing.as_deref().and_then(|routing| account_config(routing, account));
        config.is_some_and(|config| config.channel.as_str().split('-').next() == Some("voice"))
    }
}
