//! Interns a conversation's strings when it is loaded from a snapshot.
//!
//! Equal strings are replaced by shared ones and no values change, so a restored cell uses no more
//! memory than one that never restarted. `decide::intake` shares the same strings for new
//! conversations.

use std::sync::Arc;

use types::ids::AgentId;
use types::routing_config::RoutingConfig;

use super::Conversation;
use crate::state::{CustomerRecordKey, State};

impl State {
    /// Makes a loaded conversation share strings with the routing configuration, agent records and
    /// customer record. All of these precede conversations in a snapshot.
    pub(crate) fn intern_strings(&self, conversation: &mut Conversation) {
        let at = CustomerRecordKey::of(conversation);
        if let Some(entry) = self.customers.get(&at) {
            conversation.customer = entry.customer.clone();
            conversation.thread.clone_from(&entry.thread);
        }
        if let Some(config) =
            self.routing_config_at(conversation.pinned).or_else(|| self.routing_config())
        {
            intern_from_config(conversation, config);
        }
        let agent = |text: &Arc<str>| {
            let name = AgentId::from_shared(text.clone());
            let (interned, _) = self.agents.get_key_value(&name)?;
            Some(interned.text().clone())
        };
        conversation.items.intern_strings(agent);
    }
}

fn intern_from_config(conversation: &mut Conversation, config: &RoutingConfig) {
    if conversation.tenant == config.tenant {
        conversation.tenant = config.tenant.clone();
    }
    if let Some((interned, _)) = config.channel_accounts.get_key_value(&conversation.account) {
        conversation.account = interned.clone();
    }
    if let Some((interned, _)) = config.channels.get_key_value(&conversation.channel) {
        conversation.channel = interned.clone();
    }
    if let Some((interned, _)) = config.sites.get_key_value(&conversation.site) {
        conversation.site = interned.clone();
    }
    if let Some(tag) = &mut conversation.language
        && let Some((interned, _)) = config.languages.get_key_value(tag)
    {
        *tag = interned.clone();
    }
    for attribute in conversation.attributes.iter_mut() {
        if let Some((interned, _)) = config.attributes.get_key_value(&attribute.name) {
            attribute.name = interned.clone();
        }
    }
    let Some((interned, queue)) = config.queues.get_key_value(&conversation.queue) else {
        return;
    };
    conversation.queue = interned.clone();
    let texts = [&queue.texts.greeting, &queue.texts.no_agents];
    let notice = |text: &Arc<str>| texts.into_iter().find(|interned| *interned == text).cloned();
    conversation.items.intern_strings(notice);
}
