//! The translated texts of the services and the console.
//!
//! Each language has one catalog, `locales/LANGUAGE.json`, in the i18next JSON v4 format. The
//! services use the keys under `server`, and the console uses the others. Both use those under
//! `components.remedies`. Release builds embed the files, and debug builds read them from the source
//! tree.
//!
//! Write each key in full as a string literal, because a test finds the keys in the source.

use std::cmp::Reverse;
use std::sync::{LazyLock, OnceLock};

use proto_api::v1::Refusal;
use rust_embed::{EmbeddedFile, RustEmbed};
use serde_json::{Map, Value};
use types::text::template;

/// The language that has every text.
const ENGLISH: &str = "en";
/// The placeholders whose values the cluster or its staff write. Any other is a stranger's text.
#[rustfmt::skip]
const OWN_PLACEHOLDERS: &[&str] = &[
    "address", "article", "channel", "code", "company", "date", "day", "field", "hotline", "id",
    "keys", "lifetime", "link", "month", "number", "place", "reason", "reference", "source",
    "ticket", "time", "title", "url",
];
/// The placeholders of internal notes, in which staff must see exactly what a customer has written.
const NOTE_PLACEHOLDERS: &[&str] = &["question", "request"];

#[derive(RustEmbed)]
#[folder = "locales/"]
struct Files;

struct Catalog {
    language: String,
    /// The language's name and the texts that the services use, parsed on first use.
    texts: OnceLock<Value>,
}

/// English, and then the other languages in alphabetical order.
static CATALOGS: LazyLock<Vec<Catalog>> = LazyLock::new(|| {
    let tags = Files::iter().filter_map(|name| name.strip_suffix(".json").map(str::to_owned));
    let mut tags = Vec::from_iter(tags.filter(|tag| tag != ENGLISH));
    tags.sort();
    tags.insert(0, ENGLISH.to_owned());
    tags.into_iter().map(|language| Catalog { language, texts: OnceLock::new() }).collect()
});

impl Catalog {
    fn closest(tag: &str) -> &'static Self {
        let languages = CATALOGS.iter().map(|catalog| catalog.language.as_str());
        &CATALOGS[best_match(tag, languages).unwrap_or(0)]
    }

    fn get(&self, key: &str) -> Option<&str> {
        let texts = self.texts.get_or_init(|| {
            let file = json(&self.language);
            let parsed = file.and_then(|file| serde_json::from_slice(&file.data).ok());
            let mut groups: Map<String, Value> = parsed.unwrap_or_default();
            let remedies =
                groups.get("components").and_then(|texts| texts.get("remedies")).cloned();
            groups.retain(|name, _| matches!(name.as_str(), "server" | "languageName"));
            groups.insert("remedies".to_owned(), remedies.unwrap_or_default());
            Value::Object(groups)
        });
        let text = key.split('.').try_fold(texts, |group, name| group.get(name))?.as_str();
        // Translation platforms export a missing translation as an empty text.
        text.filter(|text| !text.is_empty())
    }
}

/// How well two tags of the same language agree. A greater value is a better fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocaleMatch {
    is_equal: bool,
    has_same_characters: bool,
    shared_subtags: usize,
}

/// Rates how well two language tags agree, or returns `None` if their languages differ. Ignores
/// case, and accepts `_` for `-`.
pub fn fit(one: &str, other: &str) -> Option<LocaleMatch> {
    let one = subtags(one);
    let other = subtags(other);
    (one.first() == other.first()).then(|| LocaleMatch {
        is_equal: one == other,
        has_same_characters: is_traditional_chinese(&one) == is_traditional_chinese(&other),
        shared_subtags: one.iter().filter(|subtag| other.contains(subtag)).count(),
    })
}

fn subtags(tag: &str) -> Vec<String> {
    tag.split(['-', '_']).map(str::to_ascii_lowercase).collect()
}

/// Chinese tags often have a region instead of a script. A tag with both has the script first.
fn is_traditional_chinese(subtags: &[String]) -> bool {
    matches!(subtags, [language, next, ..]
        if language == "zh" && matches!(next.as_str(), "hant" | "tw" | "hk" | "mo"))
}

/// Returns the position of the first available tag with the best [`fit`], or `None` if none has the
/// language of `tag`.
pub fn best_match<'a>(tag: &str, available: impl Iterator<Item = &'a str>) -> Option<usize> {
    let fits = available.enumerate();
    let fits = fits.filter_map(|(position, other)| Some((Reverse(fit(tag, other)?), position)));
    fits.min().map(|(_, position)| position)
}

/// Returns the tags of the languages that have a catalog: English, then the others alphabetically.
pub fn languages() -> Vec<&'static str> {
    CATALOGS.iter().map(|catalog| catalog.language.as_str()).collect()
}

/// Returns a catalog's file with its hash, or `None` if `language` is not one of [`languages`].
pub fn json(language: &str) -> Option<EmbeddedFile> {
    let catalog = CATALOGS.iter().find(|catalog| catalog.language == language)?;
    Files::get(&format!("{}.json", catalog.language))
}

/// Returns the one of [`languages`] that best serves a tag such as `de-AT` or `zh_TW`, or English.
pub fn closest(tag: &str) -> &'static str {
    &Catalog::closest(tag).language
}

/// Returns a text in the language [`closest`] to `tag`, or else in English, or else its key.
pub fn text(tag: &str, key: &'static str) -> &'static str {
    Catalog::closest(tag).get(key).or_else(|| CATALOGS[0].get(key)).unwrap_or(key)
}

/// Returns the remedy for a channel's problem, such as `PROBLEM_CAUSE_QUOTA`, in the language
/// [`closest`] to `tag` or else in English. Returns an empty string if the cause is unknown.
pub fn remedy(tag: &str, cause: &str) -> &'static str {
    let key = format!("remedies.{cause}");
    Catalog::closest(tag).get(&key).or_else(|| CATALOGS[0].get(&key)).unwrap_or_default()
}

/// Returns a [`text()`] with each `{{name}}` replaced by its value. The value loses its links and
/// line breaks, unless this module lists the placeholder as one that no stranger fills.
pub fn format(tag: &str, key: &'static str, values: &[(&str, &str)]) -> String {
    template::fill(text(tag, key), |name| {
        let value = values.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| *value);
        if OWN_PLACEHOLDERS.contains(&name) || NOTE_PLACEHOLDERS.contains(&name) {
            Some(template::Value::Own(value))
        } else {
            Some(template::Value::Foreign(value))
        }
    })
}

/// Checks that a request has texts only in languages that have a catalog.
///
/// # Errors
/// Returns `FIELD_INVALID` with the list of these languages.
pub fn check_languages<'a>(
    field: &str,
    mut tags: impl Iterator<Item = &'a String>,
) -> Result<(), Refusal> {
    let languages = languages();
    let is_known = tags.all(|tag| languages.contains(&tag.as_str()));
    crate::require(is_known, field, format!("may have only the languages {}", languages.join(", ")))
}
