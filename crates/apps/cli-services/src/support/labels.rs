//! The words that commands print for the values of the API's enums.

use std::fmt::Debug;

use client::api::{self, ConversationState};

/// Returns the name of an enum value in lowercase words, such as `time off` for `TimeOff`. Returns
/// `-` for `Unspecified`.
pub fn enum_label(value: impl Debug) -> String {
    let mut words = String::new();
    for letter in format!("{value:?}").chars() {
        words.extend(letter.is_uppercase().then_some(' '));
        words.push(letter.to_ascii_lowercase());
    }
    match words.trim_start() {
        "unspecified" => "-".to_owned(),
        words => words.to_owned(),
    }
}

/// Returns a state in lowercase words, such as `on hold`.
pub fn state_label(state: ConversationState) -> &'static str {
    match state {
        ConversationState::Unspecified => "unknown",
        ConversationState::Bot => "bot",
        ConversationState::Queued => "queued",
        ConversationState::Offered => "offered",
        ConversationState::Active => "active",
        ConversationState::OnHold => "on hold",
        ConversationState::WrapUp => "wrap-up",
        ConversationState::Closed => "closed",
        ConversationState::Abandoned => "abandoned",
    }
}

/// Returns the state of a conversation with its flags, such as `queued (synthetic)`.
pub fn state_with_flags(conversation: &api::ConversationSummary) -> String {
    let label = state_label(conversation.state());
    // The flag stays set while the caller is on the phone again, so the label must fit then too.
    let is_call = conversation.thread.starts_with("call:");
    let flags = [
        (conversation.quarantined, "quarantined"),
        (conversation.synthetic, "synthetic"),
        (conversation.left_message, if is_call { "phone callback" } else { "left a message" }),
        (conversation.asynchronous && !conversation.left_message, "asynchronous"),
    ];
    let set: Vec<&str> =
        flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect();
    if set.is_empty() { label.to_owned() } else { format!("{label} ({})", set.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_says_why_the_customer_is_not_connected() {
        let mut conversation = api::ConversationSummary::default();
        conversation.set_state(ConversationState::Queued);
        assert_eq!(state_with_flags(&conversation), "queued");
        conversation.asynchronous = true;
        assert_eq!(state_with_flags(&conversation), "queued (asynchronous)");
        conversation.left_message = true;
        assert_eq!(state_with_flags(&conversation), "queued (left a message)");
        conversation.thread = "call:c1-0123".to_owned();
        assert_eq!(state_with_flags(&conversation), "queued (phone callback)");
    }
}
