//! A bot's settings: their records, defaults and validation.

use std::time::Duration;

use kit::require;
use kit::wording::locales;
use ports::requests::shared_records::bot_records::BOT_ACCOUNT;
use proto_api::v1::Refusal;
use types::text::is_blank;

use crate::ArticleMatch;
use crate::bots::stored::{BotAccount, Settings};
use crate::bots::v1::{Bot, BotKind};

pub(crate) const NAME_BYTES_MAX: usize = 64;
/// Leaves one of a customer's 5 s for the handoff.
const DEFAULT_TIMEOUT_MS: u32 = 4_000;

kit::entity!(|settings| Settings { kind: "bot", id: settings.account.clone() });

kit::entity!(|account| BotAccount { kind: BOT_ACCOUNT, id: account.account.clone() });

fn or(value: u32, default: u32) -> u32 {
    if value == 0 { default } else { value }
}

impl Bot {
    pub(crate) fn is_external(&self) -> bool {
        matches!(self.kind(), BotKind::Webhook | BotKind::Grpc)
    }

    /// Returns true if both bots reach the same server in the same way.
    pub(crate) fn has_same_server(&self, other: &Self) -> bool {
        self.kind == other.kind
            && self.url == other.url
            && self.secret_name == other.secret_name
            && self.allow_private_host == other.allow_private_host
    }

    pub(crate) fn threshold_or_default(&self) -> u32 {
        or(self.threshold_percent, ArticleMatch::DEFAULT_THRESHOLD_PERCENT)
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(or(self.timeout_ms, DEFAULT_TIMEOUT_MS).into())
    }

    /// Returns the token limits of a reply and of a conversation.
    pub(crate) fn token_limits(&self) -> (u32, u32) {
        let conversation = or(self.conversation_tokens_max, 20_000);
        (or(self.reply_tokens_max, 300), conversation)
    }
}

/// Returns true for one line of visible text.
pub(crate) fn is_label(text: &str, bytes_max: usize) -> bool {
    !is_blank(text) && text.len() <= bytes_max && !text.contains(char::is_control)
}

/// Checks everything that does not depend on other records or the network.
pub(crate) fn check(bot: &Bot) -> Result<(), Refusal> {
    let (reply, conversation) = bot.token_limits();
    let problem = "must exceed the limit of one reply";
    require(conversation > reply, "bot.conversation_tokens_max", problem)?;
    for (field, value) in [("bot.url", &bot.url), ("bot.secret_name", &bot.secret_name)] {
        let problem = "is required for a webhook or gRPC bot";
        require(!bot.is_external() || !value.is_empty(), field, problem)?;
    }
    crate::bots::llm::mcp::check(bot)?;
    locales::check_languages("bot.texts", bot.texts.keys())?;
    crate::bots::understanding::fields::check("bot.fields", &bot.fields)
}
