//! A typed reader for TOML tables that tracks the source position of every key.
//!
//! The reader records each error with its position and continues, so that one pass reports all
//! errors. `sections` and `queues` define the keys of each table.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use toml_edit::{Item, TableLike, Value};
use topology::{PathSegment, RoutingKeyPath};
use types::ids::IdError;
use types::text::suggest::nearest;

use super::{RoutingTomlError, values};

/// Keys that suggest a misnamed or misplaced overflow step.
const MISPLACED_OVERFLOW_KEYS: [&str; 4] = ["step", "steps", "overflow", "action"];
/// Overflow actions that are planned but not implemented.
const UNSUPPORTED_OVERFLOW_ACTIONS: [&str; 3] = ["bot", "ticket", "notice"];

/// A table in the document, with its key path.
pub(super) struct TomlSection<'d> {
    table: &'d dyn TableLike,
    path: RoutingKeyPath,
    /// The byte offset at which the table starts.
    at: usize,
}

impl TomlSection<'_> {
    /// Returns the last key of the table's path, such as `web` for `[channel.web]`.
    pub(super) fn name(&self) -> &str {
        match self.path.0.last() {
            Some(PathSegment::Key(name)) => name,
            Some(PathSegment::Index(_) | PathSegment::Byte(_)) | None => "",
        }
    }
}

/// Reads typed values from one document and collects errors.
pub(super) struct TomlReader<'d> {
    text: &'d str,
    errors: Vec<(usize, RoutingTomlError)>,
    offsets: BTreeMap<RoutingKeyPath, usize>,
    /// The keys that each table accepted, which a test compares with `docs/reference/routing.md`.
    #[cfg(test)]
    pub(super) accepted_keys: Vec<(RoutingKeyPath, Vec<String>)>,
}

impl<'d> TomlReader<'d> {
    pub(super) fn new(text: &'d str) -> Self {
        Self {
            text,
            errors: Vec::new(),
            offsets: BTreeMap::new(),
            #[cfg(test)]
            accepted_keys: Vec::new(),
        }
    }

    pub(super) fn root(&mut self, table: &'d dyn TableLike) -> TomlSection<'d> {
        TomlSection { table, path: RoutingKeyPath::default(), at: 0 }
    }

    pub(super) fn add_error(&mut self, at: usize, message: String, suggestion: Option<String>) {
        self.push_error(
            at,
            RoutingTomlError { message, suggestion, ..RoutingTomlError::default() },
        );
    }

    /// Records an error at a byte offset, from which `into_errors` derives its line and column.
    pub(super) fn push_error(&mut self, at: usize, error: RoutingTomlError) {
        self.errors.push((at, error));
    }

    pub(super) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Returns all recorded errors, sorted by position.
    pub(super) fn into_errors(self) -> Vec<RoutingTomlError> {
        let mut found = self.errors;
        found.sort();
        let mut errors = Vec::new();
        // Every agent can have an error, so each search starts at the line of the previous one.
        let mut line_start = 0;
        let mut lines_before = 0;
        for (at, error) in found {
            let rest = &self.text[line_start..];
            let (line, column) = line_and_column(rest, at - line_start);
            errors.push(RoutingTomlError { line: lines_before + line, column, ..error });
            let before = &rest.as_bytes()[..rest.len().min(at - line_start)];
            line_start += before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            lines_before += line - 1;
        }
        errors.sort();
        errors
    }

    /// Returns the byte offset of `path`. If the key is not in the file, returns the offset of the
    /// nearest enclosing table.
    pub(super) fn offset_of(&self, path: &RoutingKeyPath) -> usize {
        let mut path = path.clone();
        let mut within = 0;
        if let Some(PathSegment::Byte(at)) = path.0.last() {
            // Skip the opening quote. The offset is slightly too small for strings with escapes or
            // triple quotes.
            within = at + 1;
            path.0.pop();
        }
        loop {
            if let Some(at) = self.offsets.get(&path) {
                return at + within;
            }
            within = 0;
            if path.0.pop().is_none() {
                return 0;
            }
        }
    }

    /// Records an error for every key of `section` that is not in `known`.
    pub(super) fn reject_unknown_keys(&mut self, section: &TomlSection<'_>, known: &[&str]) {
        #[cfg(test)]
        self.accepted_keys
            .push((section.path.clone(), known.iter().map(|&key| key.into()).collect()));
        for (key, _) in section.table.iter() {
            if known.contains(&key) {
                continue;
            }
            let at = key_offset(section, key);
            if MISPLACED_OVERFLOW_KEYS.contains(&key) {
                let message = format!(
                    "\"{key}\" is not valid here; put overflow steps in a queue's \"overflow\" list"
                );
                self.add_error(at, message, None);
                continue;
            }
            if UNSUPPORTED_OVERFLOW_ACTIONS.contains(&key) {
                let message = format!(
                    "\"{key}\": this overflow action is not supported yet; an \"overflow\" step \
                     can only make more agents eligible"
                );
                self.add_error(at, message, None);
                continue;
            }
            let suggestion = nearest(key, known.iter().copied()).map(str::to_owned);
            let message = if section.path.0.is_empty() {
                format!("unknown key \"{key}\"")
            } else {
                format!("unknown key \"{key}\" in {}", section.path)
            };
            self.add_error(at, message, suggestion);
        }
    }

    /// Reads a nested table. Returns `None` if the key is absent or is not a table.
    pub(super) fn table(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<TomlSection<'d>> {
        let item = self.item(section, key)?;
        let path = section.path.key(key);
        match item.as_table_like() {
            Some(table) => Some(TomlSection { table, at: self.offset_of(&path), path }),
            None => self.type_error(&path, item, "a table"),
        }
    }

    /// Reads a table of tables, such as `[queue.*]`, and returns each with its key.
    pub(super) fn tables(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Vec<(String, TomlSection<'d>)> {
        let Some(outer) = self.table(section, key) else {
            return Vec::new();
        };
        let keys: Vec<String> = outer.table.iter().map(|(key, _)| key.to_owned()).collect();
        keys.into_iter()
            .filter_map(|key| self.table(&outer, &key).map(|found| (key, found)))
            .collect()
    }

    /// Reads an array of tables.
    pub(super) fn rows(&mut self, section: &TomlSection<'d>, key: &str) -> Vec<TomlSection<'d>> {
        let Some(item) = self.item(section, key) else {
            return Vec::new();
        };
        let path = section.path.key(key);
        let tables: Vec<(&'d dyn TableLike, Option<usize>)> = match item {
            Item::ArrayOfTables(tables) => {
                tables.iter().map(|table| (table as &dyn TableLike, start(table.span()))).collect()
            }
            Item::Value(Value::Array(rows)) if rows.iter().all(Value::is_inline_table) => rows
                .iter()
                .filter_map(|row| {
                    Some((row.as_inline_table()? as &dyn TableLike, start(row.span())))
                })
                .collect(),
            _ => self.type_error(&path, item, "an array of tables").unwrap_or_default(),
        };
        let rows = tables.into_iter().enumerate().map(|(index, (table, at))| {
            let path = path.index(index);
            TomlSection { table, at: at.unwrap_or(section.at), path }
        });
        let rows: Vec<_> = rows.collect();
        self.offsets.extend(rows.iter().map(|row| (row.path.clone(), row.at)));
        rows
    }

    /// Returns the keys of a table.
    pub(super) fn keys(&self, section: &TomlSection<'d>) -> Vec<String> {
        section.table.iter().map(|(key, _)| key.to_owned()).collect()
    }

    /// Reads a string.
    pub(super) fn text(&mut self, section: &TomlSection<'d>, key: &str) -> Option<String> {
        let item = self.item(section, key)?;
        match item.as_str() {
            Some(text) => Some(text.to_owned()),
            None => self.type_error(&section.path.key(key), item, "a string"),
        }
    }

    /// Reads an integer that fits in `T`.
    pub(super) fn number<T: TryFrom<i64>>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<T> {
        let item = self.item(section, key)?;
        match item.as_integer().map(T::try_from) {
            Some(Ok(number)) => Some(number),
            Some(Err(_)) => {
                self.type_error(&section.path.key(key), item, "a number within the allowed range")
            }
            None => self.type_error(&section.path.key(key), item, "an integer"),
        }
    }

    /// Reads a boolean.
    pub(super) fn flag(&mut self, section: &TomlSection<'d>, key: &str) -> Option<bool> {
        let item = self.item(section, key)?;
        item.as_bool().or_else(|| self.type_error(&section.path.key(key), item, "true or false"))
    }

    /// Reads a duration such as `"20s"`, in milliseconds.
    pub(super) fn duration(&mut self, section: &TomlSection<'d>, key: &str) -> Option<u64> {
        let item = self.item(section, key)?;
        let time = item.as_str().and_then(values::parse_duration);
        time.or_else(|| {
            self.type_error(
                &section.path.key(key),
                item,
                "a duration such as \"20s\", \"10m\" or \"24h\"",
            )
        })
    }

    /// Reads a percentage such as `"80%"`, in thousandths.
    pub(super) fn percentage(&mut self, section: &TomlSection<'d>, key: &str) -> Option<u32> {
        let item = self.item(section, key)?;
        let percentage = item.as_str().and_then(values::parse_percentage);
        percentage.or_else(|| {
            self.type_error(
                &section.path.key(key),
                item,
                "a percentage such as \"80%\" or \"82.5%\"",
            )
        })
    }

    /// Reads one of a fixed set of keywords and returns its value.
    pub(super) fn keyword<T: Copy>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
        keywords: &[(&str, T)],
    ) -> Option<T> {
        let text = self.text(section, key)?;
        self.one_of(&section.path.key(key), &text, keywords)
    }

    fn one_of<T: Copy>(
        &mut self,
        path: &RoutingKeyPath,
        text: &str,
        keywords: &[(&str, T)],
    ) -> Option<T> {
        if let Some((_, value)) = keywords.iter().find(|(keyword, _)| *keyword == text) {
            return Some(*value);
        }
        let known = keywords.iter().map(|(keyword, _)| *keyword);
        let suggestion = nearest(text, known.clone()).map(str::to_owned);
        let list: Vec<&str> = known.collect();
        let message = format!("{path}: \"{text}\" is not one of {}", list.join(", "));
        self.add_error(self.offset_of(path), message, suggestion);
        None
    }

    /// Reads an array of strings.
    pub(super) fn texts(&mut self, section: &TomlSection<'d>, key: &str) -> Option<Vec<String>> {
        let item = self.item(section, key)?;
        let texts = item.as_array().and_then(|array| {
            let texts = array.iter().map(|value| value.as_str().map(str::to_owned));
            texts.collect::<Option<Vec<String>>>()
        });
        texts.or_else(|| self.type_error(&section.path.key(key), item, "an array of strings"))
    }

    /// Reads an array of IDs.
    pub(super) fn names<T: FromStr<Err = IdError> + Ord>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<BTreeSet<T>> {
        let path = section.path.key(key);
        let texts = self.texts(section, key)?;
        let names = texts.iter().map(|text| self.parse_name(&path, text));
        names.collect()
    }

    /// Reads an array of keywords from a fixed set.
    pub(super) fn keywords<T: Copy + Ord>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
        keywords: &[(&str, T)],
    ) -> Option<BTreeSet<T>> {
        let path = section.path.key(key);
        let texts = self.texts(section, key)?;
        let found = texts.iter().map(|text| self.one_of(&path, text, keywords));
        found.collect()
    }

    /// Records an error at byte `offset` inside the string value of `key`.
    pub(super) fn add_error_in_string(
        &mut self,
        section: &TomlSection<'_>,
        key: &str,
        offset: usize,
        message: String,
        suggestion: Option<String>,
    ) {
        let path = section.path.key(key);
        let at = self.offset_of(&path.byte(offset));
        self.add_error(at, format!("{path} {message}"), suggestion);
    }

    /// Reads an ID.
    pub(super) fn name<T: FromStr<Err = IdError>>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<T> {
        let text = self.text(section, key)?;
        let path = section.path.key(key);
        self.parse_name(&path, &text)
    }

    /// Parses a table key as an ID.
    pub(super) fn key_name<T: FromStr<Err = IdError>>(
        &mut self,
        path: &TomlSection<'_>,
        key: &str,
    ) -> Option<T> {
        self.parse_name(&path.path, key)
    }

    /// Reads an ID, and records an error if the key is missing.
    pub(super) fn required_name<T: FromStr<Err = IdError>>(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<T> {
        self.require(section, key).then(|| self.name(section, key)).flatten()
    }

    /// Reads a string, and records an error if the key is missing.
    pub(super) fn required_text(&mut self, section: &TomlSection<'d>, key: &str) -> Option<String> {
        self.require(section, key).then(|| self.text(section, key)).flatten()
    }

    /// Reads a duration in milliseconds, and records an error if the key is missing.
    pub(super) fn required_duration(
        &mut self,
        section: &TomlSection<'d>,
        key: &str,
    ) -> Option<u64> {
        self.require(section, key).then(|| self.duration(section, key)).flatten()
    }

    fn require(&mut self, section: &TomlSection<'_>, key: &str) -> bool {
        let is_present = section.table.contains_key(key);
        if !is_present {
            self.add_error(
                section.at,
                format!("{} is missing the required key \"{key}\"", section.path),
                None,
            );
        }
        is_present
    }

    fn parse_name<T: FromStr<Err = IdError>>(
        &mut self,
        path: &RoutingKeyPath,
        text: &str,
    ) -> Option<T> {
        match text.parse() {
            Ok(name) => Some(name),
            Err(problem) => {
                self.add_error(self.offset_of(path), format!("{path}: the name {problem}"), None);
                None
            }
        }
    }

    /// Looks up a key and records its position.
    fn item(&mut self, section: &TomlSection<'d>, key: &str) -> Option<&'d Item> {
        let item = section.table.get(key)?;
        // The position of a table is that of its name. The position of a value is where the value
        // starts.
        let key_start = key_offset(section, key);
        let at = if item.is_value() { start(item.span()).unwrap_or(key_start) } else { key_start };
        self.offsets.insert(section.path.key(key), at);
        Some(item)
    }

    fn type_error<T>(&mut self, path: &RoutingKeyPath, item: &Item, expected: &str) -> Option<T> {
        let found = item.type_name();
        self.add_error(
            self.offset_of(path),
            format!("{path} must be {expected}, not {}", with_article(found)),
            None,
        );
        None
    }
}

fn with_article(kind: &str) -> String {
    match kind {
        "integer" | "array" | "inline table" | "array of tables" => format!("an {kind}"),
        _ => format!("a {kind}"),
    }
}

fn key_offset(section: &TomlSection<'_>, key: &str) -> usize {
    section.table.key(key).and_then(|key| start(key.span())).unwrap_or(section.at)
}

fn start(span: Option<std::ops::Range<usize>>) -> Option<usize> {
    span.map(|span| span.start)
}

/// Converts a byte offset to a 1-based line and column. The column counts characters.
pub(super) fn line_and_column(text: &str, at: usize) -> (u32, u32) {
    let at = (0..=at.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    let before = &text[..at];
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().map_or(0, |line| line.chars().count()) + 1;
    let bounded = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    (bounded(line), bounded(column))
}
