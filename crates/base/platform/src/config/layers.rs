//! Merges the configuration layers. Flags override environment variables, which override the file,
//! which overrides the defaults.
//!
//! Every unknown key in the file is reported with its line, column and a suggested spelling. The
//! layer that supplied each value is recorded. The `cli` crate reads the file and the environment
//! and passes them in.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use toml::de::DeTable;
use toml::{Table, Value};
use types::text::suggest::nearest;

use super::keys::{self, Key, ValueType};
use super::service_links::is_service_link;
use super::{Config, ConfigProblem};

/// The layer that supplied a configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOrigin {
    /// The built-in default.
    Default,
    /// Set in code, for example by `antiphon dev` for its sites.
    Program,
    /// A configuration file.
    File {
        /// The path of the file.
        path: String,
        /// The 1-based line number of the key.
        line: usize,
    },
    /// The environment variable with this name.
    Env(String),
    /// A command-line flag.
    Flag,
}

impl fmt::Display for ConfigOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Program => f.write_str("program"),
            Self::File { path, line } => write!(f, "{path}:{line}"),
            Self::Env(name) => f.write_str(name),
            Self::Flag => f.write_str("flag"),
        }
    }
}

/// The raw inputs from which a configuration is loaded.
#[derive(Debug, Clone, Default)]
pub struct ConfigSources {
    /// The path and contents of the configuration file, if there is one.
    pub file: Option<(String, String)>,
    /// Environment variables as (name, value). Names without the `ANTIPHON_` prefix are ignored,
    /// and so are the variables that Kubernetes and Docker inject for other services.
    pub env: Vec<(String, String)>,
    /// Flags as (`section.key`, value). List values are comma-separated.
    pub flags: Vec<(String, String)>,
}

/// An error in one configuration layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    /// Where the error is: `path:line:column`, an environment variable or a flag.
    pub location: String,
    /// What is wrong, as one sentence without a trailing period.
    pub message: String,
    /// A similar valid name, if there is one.
    pub suggestion: Option<String>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.message)?;
        match &self.suggestion {
            Some(suggestion) => write!(f, "; did you mean {suggestion}?"),
            None => Ok(()),
        }
    }
}

impl From<ConfigProblem> for ConfigError {
    fn from(problem: ConfigProblem) -> Self {
        Self { location: problem.key, message: problem.message, suggestion: None }
    }
}

/// A merged configuration that records which layer supplied each value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayeredConfig {
    /// The effective configuration.
    pub config: Config,
    origins: BTreeMap<String, ConfigOrigin>,
}

impl LayeredConfig {
    /// Applies `sources` on top of the defaults.
    ///
    /// # Errors
    /// Returns every error that was found. The list is never empty.
    pub fn load(sources: &ConfigSources) -> Result<Self, Vec<ConfigError>> {
        let mut layers = LayerMerger::default();
        if let Some((path, text)) = &sources.file {
            layers.merge_file(path, text);
        }
        layers.merge_env(&sources.env);
        layers.merge_flags(&sources.flags);
        layers.finish()
    }

    /// Returns the layer that supplied `section.key`, or `None` if the key does not exist.
    #[must_use]
    pub fn origin(&self, key: &str) -> Option<&ConfigOrigin> {
        self.origins.get(key)
    }

    /// Wraps a configuration that was built in code. Values that differ from the defaults get the
    /// origin `ConfigOrigin::Program`.
    #[must_use]
    pub fn from_program(config: Config) -> Self {
        let (defaults, values) = (to_table(&Config::default()), to_table(&config));
        let origin = |key: &Key| {
            if key.value_in(&defaults) == key.value_in(&values) {
                ConfigOrigin::Default
            } else {
                ConfigOrigin::Program
            }
        };
        let origins = keys::all().map(|key| (key.path(), origin(key))).collect();
        Self { config, origins }
    }

    /// Returns the keys whose values differ in `later`, in order.
    #[must_use]
    pub fn changes(&self, later: &Config) -> Vec<KeyChange> {
        let (old, new) = (to_table(&self.config), to_table(later));
        let change = |key: &Key| {
            let (old, new) = (key.value_in(&old)?, key.value_in(&new)?);
            (old != new).then(|| KeyChange {
                key: key.path(),
                old: display(key, old),
                new: display(key, new),
            })
        };
        keys::all().filter_map(change).collect()
    }

    /// Returns a copy of this configuration in which the keys that can change without a restart
    /// take their values and origins from `later`.
    #[must_use]
    pub(super) fn with_live_keys_from(&self, later: &Self) -> Self {
        let (mut table, new) = (to_table(&self.config), to_table(&later.config));
        let mut origins = self.origins.clone();
        for key in keys::all().filter(|key| key.is_live) {
            if let (Some(value), Some(Value::Table(into))) =
                (key.value_in(&new), table.get_mut(key.section))
            {
                into.insert(key.name.to_owned(), value.clone());
            }
            if let Some(origin) = later.origins.get(&key.path()) {
                origins.insert(key.path(), origin.clone());
            }
        }
        match Config::deserialize_table(table) {
            Ok(config) => Self { config, origins },
            // Not expected, because both sets of values were already deserialized key by key. Keep
            // the old configuration instead of guessing.
            Err(_) => self.clone(),
        }
    }

    /// Returns every key in order, with its TOML value and its origin. `antiphon config show`
    /// prints this list.
    #[must_use]
    pub fn values(&self) -> Vec<(String, String, ConfigOrigin)> {
        let table = to_table(&self.config);
        let row = |key: &Key| {
            let value = display(key, key.value_in(&table)?);
            Some((key.path(), value, self.origin(&key.path())?.clone()))
        };
        keys::all().filter_map(row).collect()
    }
}

/// A key whose value differs between two configurations. Values are formatted as TOML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChange {
    /// The key, as `section.key`.
    pub key: String,
    /// The previous value.
    pub old: String,
    /// The new value.
    pub new: String,
}

/// Formats a value as TOML, unless it is a secret.
fn display(key: &Key, value: &Value) -> String {
    if key.path() == crate::config::JOIN_TOKEN_KEY && value.as_str() != Some("") {
        "\"(hidden)\"".to_owned()
    } else {
        value.to_string()
    }
}

pub(crate) fn to_table(config: &Config) -> Table {
    Table::try_from(config).unwrap_or_default()
}

/// Accumulates values, origins and errors while the layers are merged.
#[derive(Default)]
struct LayerMerger {
    values: Table,
    origins: BTreeMap<String, ConfigOrigin>,
    errors: Vec<ConfigError>,
}

impl LayerMerger {
    fn add_error(&mut self, location: String, message: String, suggestion: Option<String>) {
        self.errors.push(ConfigError { location, message, suggestion });
    }

    fn set(&mut self, section: &str, key: &str, value: Value, origin: ConfigOrigin) {
        let table =
            self.values.entry(section.to_owned()).or_insert_with(|| Value::Table(Table::new()));
        if let Value::Table(table) = table {
            table.insert(key.to_owned(), value);
        }
        self.origins.insert(format!("{section}.{key}"), origin);
    }

    fn merge_file(&mut self, path: &str, text: &str) {
        let before = self.errors.len();
        let mut lines = BTreeMap::new();
        match DeTable::parse(text) {
            Ok(table) => {
                self.report_unknown_keys(path, text, table.get_ref());
                lines = key_lines(text, table.get_ref());
            }
            Err(error) => {
                self.add_error(at(path, text, error.span()), error.message().to_owned(), None)
            }
        }
        if self.errors.len() > before {
            return;
        }
        if let Err(error) = toml::from_str::<Config>(text) {
            self.add_error(at(path, text, error.span()), first_line(error.message()), None);
            return;
        }
        let table: Table = text.parse().unwrap_or_default();
        for (section, keys) in table {
            let Value::Table(keys) = keys else { continue };
            for (key, value) in keys {
                let line = lines.get(&(section.clone(), key.clone())).copied();
                let origin = ConfigOrigin::File { path: path.to_owned(), line: line.unwrap_or(1) };
                self.set(&section, &key, value, origin);
            }
        }
    }

    /// Reports every unknown section and key, in file order.
    fn report_unknown_keys(&mut self, path: &str, text: &str, table: &DeTable<'_>) {
        let mut found: Vec<(Range<usize>, String, Option<String>)> = Vec::new();
        for (section, value) in table.iter() {
            let name = section.get_ref().as_ref();
            if !keys::sections().any(|known| known == name) {
                let suggestion =
                    nearest(name, keys::sections()).map(|suggestion| format!("[{suggestion}]"));
                found.push((section.span(), format!("unknown section [{name}]"), suggestion));
                continue;
            }
            let keys = value.get_ref().as_table().into_iter().flat_map(|table| table.iter());
            for (key, _) in keys {
                let word = key.get_ref().as_ref();
                if keys::section_keys(name).all(|known| known != word) {
                    let suggestion = nearest(word, keys::section_keys(name)).map(str::to_owned);
                    found.push((key.span(), format!("unknown key {word} in [{name}]"), suggestion));
                }
            }
        }
        found.sort_by_key(|(span, _, _)| span.start);
        for (span, message, suggestion) in found {
            self.add_error(at(path, text, Some(span)), message, suggestion);
        }
    }

    fn merge_env(&mut self, variables: &[(String, String)]) {
        for (name, text) in variables {
            let Some(rest) = name.strip_prefix("ANTIPHON_") else {
                continue;
            };
            if is_service_link(name, text) {
                continue;
            }
            let lower = rest.to_lowercase();
            let known =
                splits(&lower).find(|(section, _)| keys::sections().any(|it| it == *section));
            let Some((section, key)) = known else {
                self.report_misspelled_section(name, &lower);
                continue;
            };
            match keys::find(section, key) {
                Some(key) => {
                    self.set_from_str(name.clone(), key, text, ConfigOrigin::Env(name.clone()))
                }
                None => {
                    let suggestion = nearest(key, keys::section_keys(section));
                    let suggestion =
                        suggestion.map(|suggestion| keys::env_name(section, suggestion));
                    self.add_error(name.clone(), "unknown key".to_owned(), suggestion);
                }
            }
        }
    }

    /// Reports an environment variable whose section name looks misspelled and whose key exists.
    /// Other `ANTIPHON_` variables are ignored, because the CLI and other programs also use the
    /// prefix.
    fn report_misspelled_section(&mut self, name: &str, lower: &str) {
        let meant = splits(lower)
            .find_map(|(section, key)| keys::find(nearest(section, keys::sections())?, key));
        if let Some(key) = meant {
            let suggestion = keys::env_name(key.section, key.name);
            self.add_error(name.to_owned(), "unknown key".to_owned(), Some(suggestion));
        }
    }

    fn merge_flags(&mut self, flags: &[(String, String)]) {
        for (name, text) in flags {
            match keys::all().find(|key| key.path() == *name) {
                Some(key) => {
                    self.set_from_str(format!("flag {name}"), key, text, ConfigOrigin::Flag)
                }
                None => {
                    let known: Vec<String> = keys::all().map(Key::path).collect();
                    let suggestion = nearest(name, known.iter().map(String::as_str));
                    let suggestion = suggestion.map(str::to_owned);
                    self.add_error(format!("flag {name}"), "unknown key".to_owned(), suggestion);
                }
            }
        }
    }

    /// Parses and sets a value from an environment variable or a flag.
    fn set_from_str(&mut self, location: String, key: &Key, text: &str, origin: ConfigOrigin) {
        let (section, key, kind) = (key.section, key.name, key.value_type);
        let value = match kind {
            ValueType::String => Some(Value::String(text.to_owned())),
            ValueType::StringList => Some(Value::Array(parse_list(text))),
            ValueType::Bool => text.parse().ok().map(Value::Boolean),
            ValueType::Integer => text.parse().ok().map(Value::Integer),
            ValueType::Ratio => text.parse().ok().map(Value::Float),
        };
        let mut single_key = Table::new();
        if let Some(value) = value.clone() {
            single_key.insert(
                section.to_owned(),
                Value::Table(Table::from_iter([(key.to_owned(), value)])),
            );
        }
        let parsed = Config::deserialize_table(single_key);
        match (value, parsed) {
            (Some(value), Ok(_)) => self.set(section, key, value, origin),
            (None, _) => {
                self.add_error(location, format!("\"{text}\" is not {}", kind.phrase()), None)
            }
            (_, Err(error)) => self.add_error(
                location,
                format!("\"{text}\": {}", first_line(error.message())),
                None,
            ),
        }
    }

    fn finish(self) -> Result<LayeredConfig, Vec<ConfigError>> {
        if !self.errors.is_empty() {
            return Err(self.errors);
        }
        let mut config = Config::deserialize_table(self.values).map_err(|error| {
            vec![ConfigError {
                location: "configuration".to_owned(),
                message: first_line(error.message()),
                suggestion: None,
            }]
        })?;
        config.normalize_origins();
        let mut origins = self.origins;
        for key in keys::all() {
            origins.entry(key.path()).or_insert(ConfigOrigin::Default);
        }
        Ok(LayeredConfig { config, origins })
    }
}

impl Config {
    /// Spells the typed web addresses as browsers do. Invalid ones stay, and `problems` reports them.
    pub fn normalize_origins(&mut self) {
        for typed in [&mut self.cluster.address, &mut self.site.address] {
            if let Some(origin) = crate::config::parse_root_origin(typed) {
                *typed = origin;
            }
        }
        for typed in &mut self.cors.allowed_origins {
            if let Some(origin) = crate::config::parse_origin(typed) {
                *typed = origin;
            }
        }
    }

    fn deserialize_table(table: Table) -> Result<Self, toml::de::Error> {
        table.try_into()
    }
}

fn parse_list(text: &str) -> Vec<Value> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    parts.map(|part| Value::String(part.to_owned())).collect()
}

/// Returns the 1-based line number of each key in the file.
fn key_lines(text: &str, table: &DeTable<'_>) -> BTreeMap<(String, String), usize> {
    let mut lines = BTreeMap::new();
    for (section, value) in table.iter() {
        let Some(keys) = value.get_ref().as_table() else {
            continue;
        };
        for (key, _) in keys.iter() {
            let name = (section.get_ref().to_string(), key.get_ref().to_string());
            lines.insert(name, line_number(text, key.span().start));
        }
    }
    lines
}

fn line_number(text: &str, at: usize) -> usize {
    text.get(..at).unwrap_or(text).matches('\n').count() + 1
}

/// Formats the start of a byte range as `path:line:column`.
fn at(path: &str, text: &str, span: Option<Range<usize>>) -> String {
    let Some(span) = span else {
        return path.to_owned();
    };
    let before = text.get(..span.start).unwrap_or(text);
    let line = line_number(text, span.start);
    let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
    format!("{path}:{line}:{column}")
}

fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or(message).to_owned()
}

/// Returns every way to read a variable's name as a section and a key. Both can have underscores.
fn splits(name: &str) -> impl Iterator<Item = (&str, &str)> {
    name.match_indices('_').map(|(at, _)| (&name[..at], &name[at + 1..]))
}
