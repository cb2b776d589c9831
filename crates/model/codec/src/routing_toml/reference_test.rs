//! Checks the keys and defaults in `docs/reference/routing.md` against the parser.

use std::collections::{BTreeMap, BTreeSet};

use toml_edit::Document;

use super::reader::TomlReader;
use super::{parse_unchecked, sections};

const PAGE: &str = include_str!("../../../../../docs/reference/routing.md");

/// A configuration with every table, spelled as in the headings of `docs/reference/routing.md`, and
/// only the required keys.
const EVERY_TABLE: &str = r#"# Top level
[policy]
[site.NAME]
name = "A"
time_zone = "UTC"
[channel.NAME]
[channel_account.NAME]
channel = "NAME"
site = "NAME"
queue = "NAME"
[attribute.NAME]
type = "text"
[intent.NAME]
[[intake]]
queue = "NAME"
[intake.recent]
within = "1d"
[hours.NAME]
time_zone = "UTC"
[queue.NAME]
[[queue.NAME.overflow]]
after = "1m"
[queue.NAME.weights]
[queue.NAME.sticky]
[[queue.NAME.costs]]
agents = "tier > 1"
wait = "1s"
[queue.NAME.service_level]
[queue.NAME.timers]
[queue.NAME.texts]
[agent.NAME]
name = "A"
site = "NAME"
"#;

/// Returns the heading, key and default of each documented key.
fn documented() -> Vec<(&'static str, &'static str, &'static str)> {
    let (mut heading, mut rows) = ("", Vec::new());
    for line in PAGE.lines() {
        if line.starts_with("##") {
            heading = line.trim_matches(['#', ' ', '`']);
        }
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        if let ["", key, _, default, _, _, ""] = cells[..]
            && key.starts_with('`')
        {
            rows.push((heading, key.trim_matches('`'), default));
        }
    }
    rows
}

#[test]
fn page_lists_exactly_the_keys_that_the_parser_accepts() {
    let document = Document::parse(EVERY_TABLE).unwrap();
    let mut reader = TomlReader::new(EVERY_TABLE);
    let root = reader.root(document.as_table());
    sections::routing_config(&mut reader, &root).unwrap();

    let mut tables: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (heading, key, _) in documented() {
        let path = heading.trim_start_matches("Top level").trim_matches(['[', ']']);
        tables.entry(path).or_default().insert(key);
    }
    for (path, keys) in &reader.accepted_keys {
        let path = path.to_string().replace("[0]", "");
        let keys = keys.iter().map(String::as_str).collect();
        assert_eq!(tables.remove(path.as_str()), Some(keys), "[{path}]");
    }
    assert!(tables.is_empty(), "not in EVERY_TABLE: {tables:?}");
}

#[test]
fn setting_a_documented_default_changes_nothing() {
    let omitted = parse_unchecked(EVERY_TABLE).unwrap();
    for (heading, key, default) in documented() {
        let is_in_fixture = EVERY_TABLE.contains(&format!(".{key}]]"));
        if default.starts_with('`') && !is_in_fixture {
            let header = format!("{heading}\n");
            let setting = format!("{header}{key} = {}\n", default.trim_matches('`'));
            let text = EVERY_TABLE.replacen(&header, &setting, 1);
            assert_ne!(text, EVERY_TABLE, "{heading}");
            assert_eq!(parse_unchecked(&text).as_ref(), Ok(&omitted), "{setting}");
        }
    }
}
