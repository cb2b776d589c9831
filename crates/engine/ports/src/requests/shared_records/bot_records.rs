//! The record that the `bots` service writes and a cell's leader reads from the control group.

/// The kind of the record that makes new conversations start with a bot. Its ID is the channel
/// account, and only its existence matters.
pub const BOT_ACCOUNT: &str = "bot_account";
