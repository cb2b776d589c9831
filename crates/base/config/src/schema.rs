//! The JSON Schema of the configuration file, for use in editors.
//!
//! The schema is generated from the key table, the default values and the comments in the default
//! TOML, so it always matches them. The node itself validates files in `layers` and `check`.

use serde_json::{Map, Value, json};

use super::keys::{KEYS, ValueType, is_live};
use super::{Config, text};

/// Builds the schema that `antiphon config schema` prints.
pub(super) fn schema() -> Value {
    let defaults = serde_json::to_value(Config::default()).unwrap_or_default();
    let mut sections = Map::new();
    for (section, key, kind) in KEYS {
        let entry = sections.entry(*section).or_insert_with(
            || json!({"type": "object", "additionalProperties": false, "properties": {}}),
        );
        entry["properties"][*key] = property(section, key, *kind, &defaults[*section][*key]);
    }
    sections["site"]["required"] = json!(["name"]);
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Antiphon node configuration",
        "type": "object",
        "additionalProperties": false,
        "required": ["site"],
        "properties": sections,
    })
}

fn property(section: &str, key: &str, kind: ValueType, default: &Value) -> Value {
    let mut described = match kind {
        ValueType::String => json!({"type": "string"}),
        ValueType::StringList => json!({"type": "array", "items": {"type": "string"}}),
        ValueType::Bool => json!({"type": "boolean"}),
        ValueType::Integer => json!({"type": "integer", "minimum": 0}),
        ValueType::Ratio => json!({"type": "number", "minimum": 0, "maximum": 1}),
    };
    if let Some(words) = allowed_values(section, key) {
        described["enum"] = json!(words);
    }
    described["default"] = default.clone();
    described["description"] = json!(comment(section, key));
    described["x-live"] = json!(is_live(&format!("{section}.{key}")));
    described
}

/// Returns the allowed values of a key that is an enumeration.
fn allowed_values(section: &str, key: &str) -> Option<&'static [&'static str]> {
    match (section, key) {
        ("cluster", "profile") => Some(&["", "lan", "regional", "global"]),
        ("log", "format") => Some(&["auto", "text", "json"]),
        _ => None,
    }
}

/// Returns the comment above a key in the default TOML. Adjacent keys share one comment.
fn comment(section: &str, key: &str) -> String {
    let mut current_section = "";
    let mut described: Vec<&str> = Vec::new();
    let mut ended = true;
    for line in text::DEFAULT_TOML.lines() {
        if let Some(line) = line.strip_prefix("# ") {
            if ended {
                described.clear();
            }
            ended = false;
            described.push(line);
        } else if let Some(header) = line.strip_prefix('[') {
            current_section = header.trim_end_matches(']');
            described.clear();
        } else if let Some((name, _)) = line.split_once(" = ") {
            ended = true;
            if (current_section, name) == (section, key) {
                break;
            }
        }
    }
    described.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_describes_every_key_with_its_default() {
        let schema = schema();
        for (section, key, _) in KEYS {
            let property = &schema["properties"][*section]["properties"][*key];
            let described = property["description"].as_str().unwrap_or_default();
            assert!(described.len() > 10, "{section}.{key}: {property}");
            assert!(property.get("default").is_some(), "{section}.{key}");
        }
        let level = &schema["properties"]["log"]["properties"]["level"];
        assert_eq!(level["default"], "info");
        assert_eq!(level["x-live"], true);
        let peer = &schema["properties"]["listen"]["properties"]["advertise_peer"];
        assert!(
            peer["description"]
                .as_str()
                .unwrap()
                .starts_with("host:port")
        );
    }

    #[test]
    fn schema_enum_values_are_accepted() {
        for (section, key, _) in KEYS {
            for word in allowed_values(section, key).into_iter().flatten() {
                let text = format!("[site]\nname = \"fra\"\n[{section}]\n{key} = \"{word}\"\n");
                let config: Config = toml::from_str(&text).unwrap();
                assert_eq!(config.problems(), [], "{section}.{key} = {word}");
            }
        }
    }
}
