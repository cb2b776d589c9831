//! Composes what bots say. The sentences are in the catalogs of [`kit::wording::locales`].

use kit::truncate;
use types::text::simplified;

use crate::bots::stored::Reason;

/// Returns the tag of a text that is mostly Chinese, unless `tag` is already precise or Japanese.
pub(crate) fn detect_chinese(tag: &str, text: &str) -> Option<&'static str> {
    let is_han = |letter: &char| matches!(letter, '\u{4e00}'..='\u{9fff}');
    let has_kana = (text.chars()).any(|letter| matches!(letter, '\u{3040}'..='\u{30ff}'));
    let is_chinese = text.chars().filter(is_han).count() * 4 > text.chars().count();
    let is_traditional = text.chars().any(|letter| simplified(letter) != letter);
    let is_settled = tag.starts_with("zh-") || tag.starts_with("ja");
    let detected = if is_traditional { "zh-Hant" } else { "zh-Hans" };
    (is_chinese && !has_kana && !is_settled).then_some(detected)
}

/// Returns the key of the text that explains a handoff to the agent.
pub(crate) fn reason(reason: Reason) -> &'static str {
    match reason {
        Reason::Requested => "server.bots.byRequest",
        Reason::LowConfidence => "server.bots.byDoubt",
        Reason::RepeatedFailure => "server.bots.byRejection",
        Reason::Anger => "server.bots.byAnger",
        Reason::BotFailed => "server.bots.byFailure",
        Reason::ProcedureFailed => "server.bots.byProcedure",
        Reason::Unverified => "server.bots.byIdentity",
        Reason::Budget => "server.bots.byBudget",
        Reason::Disabled => "server.bots.byDisabling",
        Reason::Supervisor => "server.bots.bySupervisor",
        Reason::BotDecided | Reason::Resolved | Reason::Idle | Reason::Unspecified => {
            "server.bots.byBot"
        }
    }
}

/// Shortens a text to at most `bytes_max` bytes and an ellipsis.
pub(crate) fn shorten(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}…", truncate(text, bytes_max))
    }
}

/// Like [`shorten`], but keeps the end too, where a customer's request usually is.
pub(crate) fn abridge(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let half = bytes_max / 2;
    let start = truncate(text, text.len() - half).len();
    format!("{}\n{}", shorten(text, half), &text[start..])
}

/// Like [`shorten`], on one line, so that the text cannot imitate other lines of a note or a list.
pub(crate) fn line(text: &str, bytes_max: usize) -> String {
    shorten(&Vec::from_iter(text.split_whitespace()).join(" "), bytes_max)
}

/// Joins the parts that are not empty.
pub(crate) fn join(parts: &[&str], separator: &str) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(separator)
}
