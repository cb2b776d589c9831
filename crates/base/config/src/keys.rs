//! The table of configuration keys and their value types.
//!
//! The table must list exactly the keys of the structs in the parent module. Values are loaded by
//! `layers`.

/// The type of a configuration value, used to parse environment variables and flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    String,
    StringList,
    Bool,
    Integer,
    Ratio,
}

/// Every key as (section, key, type), in the order of the default configuration file.
pub(super) const KEYS: &[(&str, &str, ValueType)] = &[
    ("cluster", "name", ValueType::String),
    ("cluster", "join", ValueType::StringList),
    ("cluster", "profile", ValueType::String),
    ("site", "name", ValueType::String),
    ("site", "region", ValueType::String),
    ("node", "name", ValueType::String),
    ("node", "data_dir", ValueType::String),
    ("node", "replace_damaged", ValueType::Bool),
    ("listen", "api", ValueType::String),
    ("listen", "peer", ValueType::String),
    ("listen", "admin", ValueType::String),
    ("listen", "allow_non_loopback", ValueType::Bool),
    ("listen", "advertise_api", ValueType::String),
    ("listen", "advertise_peer", ValueType::String),
    ("cors", "allowed_origins", ValueType::StringList),
    ("limits", "connections", ValueType::Integer),
    ("limits", "connection_age_s", ValueType::Integer),
    ("limits", "log_segment_mib", ValueType::Integer),
    ("raft", "snapshot_threshold_mib", ValueType::Integer),
    ("raft", "trailing_entries", ValueType::Integer),
    ("storage", "archive_retention_days", ValueType::Integer),
    ("storage", "archive_max_gib", ValueType::Integer),
    ("storage", "journal_retention_days", ValueType::Integer),
    ("storage", "journal_max_gib", ValueType::Integer),
    ("drain", "deadline_ms", ValueType::Integer),
    ("log", "level", ValueType::String),
    ("log", "format", ValueType::String),
    ("telemetry", "otlp", ValueType::String),
    ("telemetry", "otlp_ca_file", ValueType::String),
    ("telemetry", "sample_ratio", ValueType::Ratio),
    ("intake", "hook", ValueType::String),
    ("intake", "hook_ca_file", ValueType::String),
    ("intake", "hook_timeout_ms", ValueType::Integer),
];

/// The keys that take effect when a running node reloads its configuration. All other keys require
/// a restart.
pub(super) const RELOADABLE: &[&str] = &[
    "limits.connections",
    "limits.connection_age_s",
    "drain.deadline_ms",
    "log.level",
];

/// Returns true if the key `name` can be changed without a restart.
pub(super) fn is_live(name: &str) -> bool {
    RELOADABLE.contains(&name)
}

/// Returns every key as `section.key`, in order.
pub(super) fn names() -> impl Iterator<Item = String> {
    KEYS.iter()
        .map(|(section, key, _)| format!("{section}.{key}"))
}

/// Returns the section names in order.
pub(super) fn sections() -> impl Iterator<Item = &'static str> {
    let mut last = "";
    KEYS.iter().filter_map(move |(section, _, _)| {
        let new = *section != last;
        last = section;
        new.then_some(*section)
    })
}

/// Returns the keys of `section` in order.
pub(super) fn section_keys(section: &str) -> impl Iterator<Item = &'static str> {
    KEYS.iter()
        .filter(move |(of, _, _)| *of == section)
        .map(|(_, key, _)| *key)
}

/// Returns the name of the environment variable that sets a key.
pub(super) fn env_name(section: &str, key: &str) -> String {
    format!("ANTIPHON_{}_{}", section.to_uppercase(), key.to_uppercase())
}
