//! A bot's settings: their records, defaults and validation.

use std::collections::HashMap;
use std::time::Duration;

use proto_api::v1::Refusal;
use requests::bot_records::BOT_ACCOUNT;
use requests::errors::field_invalid;
use requests::validate;
use service_kit::{ArticleMatch, Entity};
use text::is_blank;

use crate::model::{LABEL_BYTES_MAX, VALUE_BYTES_MAX};
use crate::stored::{BotAccount, Settings};
use crate::texts::LANGUAGES;
use crate::v1::{Bot, BotField, BotKind, FieldFormat};

pub(crate) const NAME_BYTES_MAX: usize = 64;
/// Leaves one of a customer's 5 s for the handoff.
const TIMEOUT_MS_MAX: u32 = 4_000;
const TIMEOUT_MS_MIN: u32 = 100;
const REPLY_TOKENS_MAX: u32 = 2_000;
const ENTRIES_MAX: usize = 5;
const INSTRUCTIONS_BYTES_MAX: usize = 4_096;
const URL_BYTES_MAX: usize = 2_048;

impl Entity for Settings {
    const KIND: &'static str = "bot";

    fn id(&self) -> String {
        self.account.clone()
    }
}

impl Entity for BotAccount {
    const KIND: &'static str = BOT_ACCOUNT;

    fn id(&self) -> String {
        self.account.clone()
    }
}

fn or(value: u32, default: u32) -> u32 {
    if value == 0 { default } else { value }
}

impl Bot {
    pub(crate) fn is_external(&self) -> bool {
        matches!(self.kind(), BotKind::Webhook | BotKind::Grpc)
    }

    pub(crate) fn threshold_or_default(&self) -> u32 {
        or(self.threshold_percent, ArticleMatch::DEFAULT_THRESHOLD_PERCENT)
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(or(self.timeout_ms, TIMEOUT_MS_MAX).into())
    }

    /// Returns the token limits of a reply and of a conversation.
    pub(crate) fn token_limits(&self) -> (u32, u32) {
        let conversation = or(self.conversation_tokens_max, 20_000);
        (or(self.reply_tokens_max, 300), conversation)
    }
}

fn require(holds: bool, field: &str, problem: impl std::fmt::Display) -> Result<(), Refusal> {
    match holds {
        true => Ok(()),
        false => Err(field_invalid(field, problem)),
    }
}

/// Returns true for one line of visible text.
pub(crate) fn is_label(text: &str, bytes_max: usize) -> bool {
    !is_blank(text) && text.len() <= bytes_max && !text.contains(char::is_control)
}

fn check_languages<T>(field: &str, map: &HashMap<String, T>) -> Result<(), Refusal> {
    let is_known = map.keys().all(|tag| LANGUAGES.contains(&tag.as_str()));
    let problem = "has a language other than en, de, zh-Hans and zh-Hant";
    require(is_known, field, problem)
}

/// Checks everything that does not depend on other records or the network.
pub(crate) fn check(bot: &Bot) -> Result<(), Refusal> {
    require(BotKind::try_from(bot.kind).is_ok(), "bot.kind", "is unknown")?;
    for (field, value, max) in [
        ("bot.threshold_percent", bot.threshold_percent, 100),
        ("bot.timeout_ms", bot.timeout_ms, TIMEOUT_MS_MAX),
        ("bot.reply_tokens_max", bot.reply_tokens_max, REPLY_TOKENS_MAX),
    ] {
        require(value <= max, field, format!("must be at most {max}"))?;
    }
    let is_enough = or(bot.timeout_ms, TIMEOUT_MS_MAX) >= TIMEOUT_MS_MIN;
    require(is_enough, "bot.timeout_ms", "must be at least 100")?;
    let (reply, conversation) = bot.token_limits();
    let problem = "must exceed the limit of one reply";
    require(conversation > reply, "bot.conversation_tokens_max", problem)?;
    validate::max_bytes("bot.instructions", &bot.instructions, INSTRUCTIONS_BYTES_MAX)?;
    validate::max_bytes("bot.url", &bot.url, URL_BYTES_MAX)?;
    validate::name_or_empty("bot.secret_name", &bot.secret_name)?;
    for (field, value) in [("bot.url", &bot.url), ("bot.secret_name", &bot.secret_name)] {
        let problem = "is required for a webhook or gRPC bot";
        require(!bot.is_external() || !value.is_empty(), field, problem)?;
    }
    check_languages("bot.texts", &bot.texts)?;
    for texts in LANGUAGES.iter().filter_map(|tag| bot.texts.get(*tag)) {
        validate::max_bytes("bot.texts.greeting", &texts.greeting, VALUE_BYTES_MAX)?;
        let is_valid = texts.suggestions.len() <= ENTRIES_MAX
            && (texts.suggestions.iter()).all(|suggestion| is_label(suggestion, LABEL_BYTES_MAX));
        let problem = "must be at most 5 lines of 1 to 120 bytes";
        require(is_valid, "bot.texts.suggestions", problem)?;
    }
    let is_few = bot.fields.len() <= ENTRIES_MAX;
    require(is_few, "bot.fields", "has more than 5 entries")?;
    let mut fields = bot.fields.iter().enumerate();
    fields.try_for_each(|(at, field)| check_field(field, &bot.fields[..at]))
}

fn check_field(field: &BotField, earlier: &[BotField]) -> Result<(), Refusal> {
    let is_unique = earlier.iter().all(|other| other.name != field.name);
    let is_valid = is_unique && is_label(&field.name, NAME_BYTES_MAX);
    let problem = "must be unique, and one line of 1 to 64 bytes";
    require(is_valid, "bot.fields.name", problem)?;
    let is_known = FieldFormat::try_from(field.format).is_ok();
    require(is_known, "bot.fields.format", "is unknown")?;
    check_languages("bot.fields.questions", &field.questions)?;
    let is_valid = !field.questions.is_empty()
        && (field.questions.values()).all(|question| is_label(question, VALUE_BYTES_MAX));
    let problem = "needs at least one question, and each must be one line of 1 to 500 bytes";
    require(is_valid, "bot.fields.questions", problem)
}
