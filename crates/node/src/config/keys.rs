//! The table of configuration keys and their value types.
//!
//! The table must list exactly the keys of the structs in the parent module. Values are loaded by
//! `layers`.

/// The type of a configuration value, used to parse environment variables and flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Texts,
    Flag,
    Number,
    Share,
}

/// Every key as (section, key, type), in the order of the default configuration file.
pub(super) const KEYS: &[(&str, &str, Kind)] = &[
    ("cluster", "name", Kind::Text),
    ("cluster", "join", Kind::Texts),
    ("cluster", "profile", Kind::Text),
    ("site", "name", Kind::Text),
    ("site", "region", Kind::Text),
    ("node", "name", Kind::Text),
    ("node", "data_dir", Kind::Text),
    ("node", "replace_damaged", Kind::Flag),
    ("listen", "api", Kind::Text),
    ("listen", "peer", Kind::Text),
    ("listen", "admin", Kind::Text),
    ("listen", "allow_non_loopback", Kind::Flag),
    ("listen", "advertise_api", Kind::Text),
    ("listen", "advertise_peer", Kind::Text),
    ("cors", "allowed_origins", Kind::Texts),
    ("limits", "connections", Kind::Number),
    ("limits", "connection_age_s", Kind::Number),
    ("limits", "log_segment_mib", Kind::Number),
    ("raft", "snapshot_threshold_mib", Kind::Number),
    ("raft", "trailing_entries", Kind::Number),
    ("storage", "archive_retention_days", Kind::Number),
    ("storage", "archive_max_gib", Kind::Number),
    ("storage", "journal_retention_days", Kind::Number),
    ("storage", "journal_max_gib", Kind::Number),
    ("drain", "deadline_ms", Kind::Number),
    ("log", "level", Kind::Text),
    ("log", "format", Kind::Text),
    ("telemetry", "otlp", Kind::Text),
    ("telemetry", "otlp_ca_file", Kind::Text),
    ("telemetry", "sample_ratio", Kind::Share),
    ("intake", "hook", Kind::Text),
    ("intake", "hook_ca_file", Kind::Text),
    ("intake", "hook_timeout_ms", Kind::Number),
];

/// The keys that take effect when a running node reloads its configuration. All other keys require
/// a restart.
pub(super) const LIVE: &[&str] = &[
    "limits.connections",
    "limits.connection_age_s",
    "drain.deadline_ms",
    "log.level",
];

/// Returns true if the key `name` can be changed without a restart.
pub(super) fn is_live(name: &str) -> bool {
    LIVE.contains(&name)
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
pub(super) fn keys_of(section: &str) -> impl Iterator<Item = &'static str> {
    KEYS.iter()
        .filter(move |(of, _, _)| *of == section)
        .map(|(_, key, _)| *key)
}

/// Returns the name of the environment variable that sets a key.
pub(super) fn env_name(section: &str, key: &str) -> String {
    format!("ANTIPHON_{}_{}", section.to_uppercase(), key.to_uppercase())
}
