//! Converts the placeholders of Zendesk's macros and Chatwoot's canned responses to variables.

use interchange::{CannedReply, Item};

use crate::source::Batch;
use crate::v1::{ItemKind, SkipReason};

/// Adds a canned reply whose text has the source's placeholders.
///
/// A placeholder without a counterpart becomes an attribute, which the composer leaves for the
/// agent to fill in. The reply is then listed as incomplete.
pub(super) fn add_reply(batch: &mut Batch, mut reply: CannedReply) {
    let mut is_complete = !reply.text.contains("{%");
    let mut converted = String::new();
    let mut rest = reply.text.as_str();
    while let Some((before, opened)) = rest.split_once("{{") {
        let Some((placeholder, after)) = opened.split_once("}}") else { break };
        // A Liquid filter can follow the name, as in `contact.name | capitalize`.
        let name = placeholder.split('|').next().unwrap_or_default();
        let name = name.replace(char::is_whitespace, "");
        let known = variable(&name);
        is_complete &= known.is_some();
        let variable = known.map_or_else(|| format!("attribute.{name}"), str::to_owned);
        converted.extend([before, "{{", variable.as_str(), "}}"]);
        rest = after;
    }
    converted.push_str(rest);
    reply.text = converted;
    if !is_complete {
        let detail = "it has a placeholder or a condition that agents must fill in by hand";
        batch.skip(ItemKind::CannedReply, &reply.id, SkipReason::Incomplete, detail);
    }
    batch.items.push(Item::CannedReply(reply));
}

fn variable(placeholder: &str) -> Option<&'static str> {
    match placeholder.rsplit_once('.')? {
        ("ticket.requester" | "contact", "name") => Some("customer.name"),
        ("ticket.requester" | "contact", "first_name") => Some("customer.first_name"),
        ("current_user" | "ticket.assignee" | "agent", "name") => Some("agent.name"),
        ("current_user" | "ticket.assignee" | "agent", "first_name") => Some("agent.first_name"),
        ("ticket" | "conversation", "id") => Some("conversation.id"),
        _ => None,
    }
}
