//! The JSON Schema of the configuration file, for use in editors.
//!
//! The node itself does not use the schema. It validates files in `layers` and `check`.

use serde_json::{Map, Value, json};

use crate::config::Config;
use crate::config::keys::{self, Key, ValueType};

/// Builds the schema that `antiphon config schema` prints.
pub(super) fn schema() -> Value {
    let defaults = serde_json::to_value(Config::default()).unwrap_or_default();
    let mut sections = Map::new();
    for key in keys::all() {
        let entry = sections.entry(key.section).or_insert_with(
            || json!({"type": "object", "additionalProperties": false, "properties": {}}),
        );
        entry["properties"][key.name] = property(key, &defaults[key.section][key.name]);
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

fn property(key: &Key, default: &Value) -> Value {
    let mut described = match key.value_type {
        ValueType::String => json!({"type": "string"}),
        ValueType::StringList => json!({"type": "array", "items": {"type": "string"}}),
        ValueType::Bool => json!({"type": "boolean"}),
        ValueType::Integer => json!({"type": "integer", "minimum": 0}),
        ValueType::Ratio => json!({"type": "number", "minimum": 0, "maximum": 1}),
    };
    if !key.choices.is_empty() {
        described["enum"] = json!(key.choices);
    }
    described["default"] = default.clone();
    described["description"] = json!(key.description());
    described["x-live"] = json!(key.is_live);
    described
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_describes_every_key_with_its_default() {
        let schema = schema();
        for Key { section, name: key, .. } in keys::all() {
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
            peer["description"].as_str().unwrap().starts_with("The `host:port` that other nodes")
        );
    }

    #[test]
    fn schema_enum_values_are_accepted() {
        for Key { section, name: key, choices, .. } in keys::all() {
            for word in *choices {
                let text = format!("[site]\nname = \"fra\"\n[{section}]\n{key} = \"{word}\"\n");
                let mut config: Config = toml::from_str(&text).unwrap();
                if config.tls.api == "files" {
                    (config.tls.cert_file, config.tls.key_file) = ("c.pem".into(), "k.pem".into());
                }
                if config.tls.api == "acme" {
                    config.listen.advertise_api = "support.example.com:443".into();
                }
                assert_eq!(config.problems(), [], "{section}.{key} = {word}");
            }
        }
    }
}
