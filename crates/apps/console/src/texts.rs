//! The parts of the translation catalogs that the pages load, under `locales/`.
//!
//! `languages.json` describes each language by its tag. `LANGUAGE/NAMESPACE.json` has the texts
//! under one top-level key of a catalog, with English in place of those that are missing. An
//! English plural comes with `"KEY_rules": "en"`, so that the page selects its form as English does.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value, json};

/// The top-level keys that pages may load.
const NAMESPACES: [&str; 5] = ["components", "customer", "demo", "staff", "widget"];

/// The JSON of each language's catalog, by its tag.
pub(crate) type Catalogs = BTreeMap<&'static str, Bytes>;

/// Returns the file at `path`, which may come from a client, or `None` if there is none. A catalog
/// that is not valid JSON counts as empty.
pub(crate) fn file(catalogs: &Catalogs, path: &str) -> Option<String> {
    if path == "languages.json" {
        let mut languages = Map::new();
        for (tag, catalog) in catalogs {
            languages.insert((*tag).to_owned(), describe(tag, &parse(catalog)));
        }
        return Some(Value::Object(languages).to_string());
    }
    let (language, namespace) = path.strip_suffix(".json")?.split_once('/')?;
    let namespace = NAMESPACES.into_iter().find(|name| *name == namespace)?;
    let translation = part(catalogs.get(language)?, namespace);
    let mut texts = part(catalogs.get("en")?, namespace);
    mark_english_plurals(&mut texts, &translation);
    translate(&mut texts, translation);
    Some(texts.to_string())
}

fn parse(catalog: &[u8]) -> Value {
    serde_json::from_slice(catalog).unwrap_or_default()
}

/// Returns the value of a top-level key, or null.
fn part(catalog: &[u8], key: &str) -> Value {
    parse(catalog).get_mut(key).map(Value::take).unwrap_or_default()
}

/// Returns a language's entry in `languages.json`. English is the original, and needs no review.
pub(crate) fn describe(tag: &str, catalog: &Value) -> Value {
    let name = catalog["languageName"].as_str().filter(|name| !name.is_empty());
    let is_reviewed = tag == "en" || catalog["readByNativeSpeaker"].as_bool().unwrap_or(false);
    json!({
        "name": name.unwrap_or(tag),
        "hasStaffTexts": catalog["staff"].is_object(),
        "isReviewed": is_reviewed,
    })
}

/// Adds `"KEY_rules": "en"` beside each plural that has no translation.
pub(crate) fn mark_english_plurals(texts: &mut Value, translation: &Value) {
    let Value::Object(group) = texts else { return };
    let mut marks = Vec::new();
    for (key, text) in group.iter_mut() {
        let translated = &translation[key.as_str()];
        mark_english_plurals(text, translated);
        if let Some(plural) = key.strip_suffix("_other")
            && translated.as_str().is_none_or(str::is_empty)
        {
            marks.push((format!("{plural}_rules"), Value::from("en")));
        }
    }
    group.extend(marks);
}

/// Replaces the texts that have a translation, and adds the plural forms that English lacks.
pub(crate) fn translate(texts: &mut Value, translation: Value) {
    match (texts, translation) {
        (Value::Object(group), Value::Object(translations)) => {
            for (key, translation) in translations {
                translate(group.entry(key).or_insert(Value::Null), translation);
            }
        }
        // Translation platforms export a missing translation as an empty text.
        (text, Value::String(translation)) if !translation.is_empty() => *text = translation.into(),
        _ => {}
    }
}
