//! Tests the lookup of texts, and that the catalogs agree with each other and with the services.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::wording::locales;

/// Returns a catalog's texts under `server`, by their full keys.
fn texts_of(language: &str) -> BTreeMap<String, String> {
    let catalog: Value = serde_json::from_slice(&locales::json(language).unwrap().data).unwrap();
    let mut texts = BTreeMap::new();
    for (service, group) in catalog["server"].as_object().into_iter().flatten() {
        for (name, text) in group.as_object().unwrap() {
            texts.insert(format!("server.{service}.{name}"), text.as_str().unwrap().to_owned());
        }
    }
    texts
}

/// Returns the parts of `text` that lie between `start` and `end`.
fn enclosed<'a>(text: &'a str, start: &str, end: &str) -> BTreeSet<&'a str> {
    text.split(start).skip(1).map(|rest| rest.split_once(end).unwrap().0).collect()
}

/// Adds the keys that the product code under `path` uses.
fn find_keys(path: &Path, keys: &mut BTreeSet<String>) {
    let name = path.file_name().unwrap().to_str().unwrap();
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            find_keys(&entry.unwrap().path(), keys);
        }
    } else if name.ends_with(".rs") && !name.ends_with("_test.rs") && name != "locales.rs" {
        let source = fs::read_to_string(path).unwrap();
        let found = enclosed(&source, "\"server.", "\"");
        // A key has a section and a name, unlike a request's field such as `server.site`.
        let found = found.iter().filter(|key| key.contains('.'));
        keys.extend(found.map(|key| format!("server.{key}")));
    }
}

#[test]
fn english_has_exactly_the_keys_that_the_services_use() {
    let services = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut used = BTreeSet::new();
    find_keys(services, &mut used);
    let english = BTreeSet::from_iter(texts_of("en").into_keys());
    let missing_or_unused = Vec::from_iter(used.symmetric_difference(&english));
    assert!(missing_or_unused.is_empty(), "{missing_or_unused:?}");
}

#[test]
fn translations_have_the_placeholders_of_the_english_text() {
    let english = texts_of("en");
    for language in locales::languages() {
        for (key, text) in texts_of(language).iter().filter(|(_, text)| !text.is_empty()) {
            let expected = english.get(key).map(|text| enclosed(text, "{{", "}}"));
            assert_eq!(Some(enclosed(text, "{{", "}}")), expected, "{key} in {language}");
        }
    }
}

#[test]
fn help_center_texts_need_no_html_escaping() {
    for language in locales::languages() {
        for (key, text) in texts_of(language) {
            let is_markup = key.starts_with("server.help.") && text.contains(['<', '>', '&', '"']);
            assert!(!is_markup, "{key} in {language}");
        }
    }
}

#[test]
fn best_match_compares_script_and_region() {
    let available = ["pt", "pt-BR", "zh-CN", "zh-Hant", "zh-HK", "sr-Cyrl", "sr-Latn"];
    for (tag, expected) in [
        ("pt_br", Some("pt-BR")),
        ("pt-PT", Some("pt")),
        ("zh-TW", Some("zh-Hant")),
        ("zh-HK", Some("zh-HK")),
        ("zh-Hans-HK", Some("zh-CN")),
        ("sr-Latn-RS", Some("sr-Latn")),
        ("fr", None),
    ] {
        let position = locales::best_match(tag, available.into_iter());
        assert_eq!(position.map(|position| available[position]), expected, "{tag}");
    }
}

#[test]
fn language_tag_selects_the_closest_language() {
    for (tag, expected) in [
        ("", "en"),
        ("tlh-DE", "en"),
        ("de-AT", "de"),
        ("zh", "zh-Hans"),
        ("zh-Hans-HK", "zh-Hans"),
        ("zh_TW", "zh-Hant"),
        ("ZH-hant", "zh-Hant"),
    ] {
        assert_eq!(locales::closest(tag), expected, "{tag}");
    }
}

#[test]
fn values_are_not_expanded() {
    let values = [("id", "{{subject}}"), ("subject", "{{id}}")];
    let heading = locales::format("zh", "server.tickets.heading", &values);
    assert_eq!(heading, "工单 {{subject}}: {{id}}");
}

#[test]
fn only_a_listed_placeholder_takes_a_link() {
    let values = [("id", "T1-1"), ("subject", "Pay at\nexample.net/pay")];
    assert_eq!(locales::format("en", "server.tickets.heading", &values), "Ticket T1-1: Pay at […]");
    let link = "https://example.net/resume";
    assert!(locales::format("en", "server.channels.link", &[("link", link)]).ends_with(link));
}

#[test]
fn only_catalogs_are_served() {
    assert!(locales::json("de").is_some());
    assert!(locales::json("../locales/de").is_none());
}

#[test]
fn each_language_has_its_own_name() {
    assert_eq!(locales::text("de", "languageName"), "Deutsch");
}
