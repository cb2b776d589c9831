//! Texts in the supported languages.

use proto_api::v1::Refusal;
use requests::errors::field_invalid;
use requests::validate;

use crate::v1::CustomerNotice;

/// A text by language, as the generated messages hold it.
#[allow(clippy::disallowed_types, reason = "the generated messages use it")]
pub(crate) type Texts = std::collections::HashMap<String, String>;

/// The supported languages, in the order of fallback.
pub(crate) const LANGUAGES: [&str; 4] = ["en", "de", "zh-Hans", "zh-Hant"];
const STANDARD_NOTICE: [&str; 4] = [
    "Our replies may take longer than usual at the moment. Thank you for your patience.",
    "Unsere Antworten können zurzeit länger dauern als sonst. Vielen Dank für Ihre Geduld.",
    "目前我们的回复可能比平时慢，感谢您的耐心等待。",
    "目前我們的回覆可能比平時慢，感謝您的耐心等候。",
];
const RECOVERY: [&str; 4] =
    ["Expected recovery: ", "Voraussichtliches Ende: ", "预计恢复时间：", "預計恢復時間："];
const HOTLINE: [&str; 4] = ["Hotline: ", "Hotline: ", "客服热线：", "客服專線："];

/// Returns the position in [`LANGUAGES`] that serves a language tag.
pub(crate) fn language_index(tag: &str) -> usize {
    let has = |subtag: &str| (tag.split(['-', '_'])).any(|part| part.eq_ignore_ascii_case(subtag));
    let primary = tag.split(['-', '_']).next().unwrap_or_default();
    if primary.eq_ignore_ascii_case("zh") {
        let is_traditional = !has("hans") && ["hant", "tw", "hk", "mo"].into_iter().any(has);
        return 2 + usize::from(is_traditional);
    }
    usize::from(primary.eq_ignore_ascii_case("de"))
}

/// Returns the text in a language, or else in English, or else in any language.
pub(crate) fn pick(texts: &Texts, language: usize) -> String {
    let mut order = LANGUAGES.get(language).into_iter().chain(&LANGUAGES);
    let found = order.find_map(|name| texts.get(*name));
    found.cloned().unwrap_or_default()
}

/// Checks that every language is supported, and that no text is blank or too long.
pub(crate) fn check(field: &'static str, texts: &Texts, bytes_max: usize) -> Result<(), Refusal> {
    let known: Vec<_> = LANGUAGES.iter().filter_map(|language| texts.get(*language)).collect();
    if known.len() < texts.len() {
        let problem = format!("may only have the languages {}", LANGUAGES.join(", "));
        return Err(field_invalid(field, problem));
    }
    (known.into_iter()).try_for_each(|text| check_required(field, text, bytes_max))
}

/// Like [`check`], and requires at least one language.
pub(crate) fn check_some(field: &'static str, texts: &Texts, max: usize) -> Result<(), Refusal> {
    match texts.is_empty() {
        true => Err(field_invalid(field, "needs at least one language")),
        false => check(field, texts, max),
    }
}

pub(crate) fn check_required(field: &'static str, text: &str, max: usize) -> Result<(), Refusal> {
    match text.trim().is_empty() {
        true => Err(field_invalid(field, "must not be blank")),
        false => validate::max_bytes(field, text, max),
    }
}

/// Formats Unix milliseconds as `2026-12-19 08:30 UTC`.
pub(crate) fn format_time(wall_ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(wall_ms.try_into().unwrap_or(i64::MAX));
    time.map_or_else(|_| "-".to_owned(), |time| time.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

/// Formats a notice as a message for a channel that shows only text.
pub(crate) fn as_message(notice: &CustomerNotice, language: usize) -> String {
    let mut lines = vec![match notice.text.is_empty() {
        true => STANDARD_NOTICE[language].to_owned(),
        false => notice.text.clone(),
    }];
    if !notice.workaround.is_empty() {
        lines.push(notice.workaround.clone());
    }
    if notice.expected_recovery_wall_ms > 0 {
        let time = format_time(notice.expected_recovery_wall_ms);
        lines.push(format!("{}{time}", RECOVERY[language]));
    }
    if !notice.hotline.is_empty() {
        lines.push(format!("{}{}", HOTLINE[language], notice.hotline));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn language_tag_selects_the_closest_language() {
        let tags = ["", "fr", "de-AT", "zh", "zh-Hans-HK", "zh_TW", "ZH-hant"];
        assert_eq!(tags.map(language_index), [0, 0, 1, 2, 2, 3, 3]);
    }
}
