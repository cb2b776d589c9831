//! Checks and selects the texts that staff write in several languages, and formats notices.

use kit::wording::locales;

use crate::incidents::v1::CustomerNotice;

/// A text by language, as the generated messages hold it.
#[allow(clippy::disallowed_types, reason = "the generated messages use it")]
pub(crate) type Texts = std::collections::HashMap<String, String>;

/// Returns the text in a language, or else in English, or else in any language.
pub(crate) fn pick(texts: &Texts, tag: &str) -> String {
    let mut order = std::iter::once(locales::closest(tag)).chain(locales::languages());
    let found = order.find_map(|language| texts.get(language));
    found.cloned().unwrap_or_default()
}

/// Formats Unix milliseconds as `2026-12-19 08:30 UTC`.
pub(crate) fn format_time(wall_ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(wall_ms.try_into().unwrap_or(i64::MAX));
    time.map_or_else(|_| "-".to_owned(), |time| time.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

/// Formats a notice as a message for a channel that shows only text.
pub(crate) fn as_message(notice: &CustomerNotice, language: &str) -> String {
    let mut lines = vec![if notice.text.is_empty() {
        locales::text(language, "server.incidents.standardNotice").to_owned()
    } else {
        notice.text.clone()
    }];
    if !notice.workaround.is_empty() {
        lines.push(notice.workaround.clone());
    }
    if notice.expected_recovery_wall_ms > 0 {
        let time = format_time(notice.expected_recovery_wall_ms);
        lines.push(locales::format(language, "server.incidents.recovery", &[("time", &time)]));
    }
    if !notice.hotline.is_empty() {
        let hotline = &notice.hotline;
        lines.push(locales::format(language, "server.incidents.hotline", &[("hotline", hotline)]));
    }
    lines.join("\n")
}
