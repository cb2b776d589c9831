//! Parses, renders and diffs `routing.toml`, the text form of the routing configuration.
//!
//! Invariant: parsing the output of `render` returns an equal configuration. The parser reports all
//! errors in a file together, each with a line and column. A configuration returned by `parse` has
//! passed validation. The validation rules, and the command that applies a configuration, are in
//! the `topology` crate. The keys are documented in `docs/reference/routing.md`.

mod diff;
#[cfg(test)]
mod diff_test;
mod eligibility;
#[cfg(test)]
mod intake_test;
pub mod keywords;
mod metadata;
mod nesting;
#[cfg(test)]
mod parse_test;
mod queues;
mod reader;
#[cfg(test)]
mod reference_test;
mod rename;
mod render;
mod retire;
mod sections;
mod values;

use std::fmt;

use toml_edit::Document;
use topology::RoutingValidationError;
use types::routing_config::RoutingConfig;

use crate::routing_config::validate_routing_config;
use reader::TomlReader;

pub use diff::{DifferenceKind, KeyDifference, SectionDifference, differences};
pub use nesting::check_nesting;
pub use rename::with_site_renamed;
pub use render::render;
pub use retire::without_site;
pub use values::format_duration;

/// The sample configuration that `antiphon dev` starts with: three sites, six queues and forty
/// agents.
pub const SAMPLE: &str = include_str!("../../../../deploy/routing.toml");

/// An error in a `routing.toml` file.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingTomlError {
    /// The 1-based line number.
    pub line: u32,
    /// The 1-based column, in characters.
    pub column: u32,
    /// A description of the error.
    pub message: String,
    /// A similar valid name, for a "did you mean" hint.
    pub suggestion: Option<String>,
    /// The keys and array indexes that lead to the value. Empty for syntax and type errors.
    pub path: Vec<String>,
    /// The `reason` and its values, from which a form words its own message. May be empty.
    pub metadata: Vec<(&'static str, String)>,
}

impl fmt::Display for RoutingTomlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.message)?;
        match &self.suggestion {
            Some(suggestion) => write!(f, "; did you mean \"{suggestion}\"?"),
            None => Ok(()),
        }
    }
}

/// Parses and validates a routing configuration.
///
/// # Errors
/// Returns all errors, sorted by position. Validation runs only if there are no syntax or type
/// errors.
pub fn parse(text: &str) -> Result<RoutingConfig, Vec<RoutingTomlError>> {
    parse_with(text, |_| Vec::new())
}

/// Like `parse`, but also runs `extra_checks`, for validation that needs more than the
/// configuration itself. An extra error is dropped if its key already has an error.
///
/// # Errors
/// Returns the same errors as `parse`, plus those from `extra_checks`.
pub fn parse_with(
    text: &str,
    extra_checks: impl Fn(&RoutingConfig) -> Vec<RoutingValidationError>,
) -> Result<RoutingConfig, Vec<RoutingTomlError>> {
    read(text, |config| {
        let mut errors = validate_routing_config(config);
        for error in extra_checks(config) {
            if errors.iter().all(|existing| existing.path != error.path) {
                errors.push(error);
            }
        }
        errors
    })
}

/// Parses a routing configuration without validating it, which is needed to display an old version.
///
/// # Errors
/// Returns all syntax and type errors, sorted by position.
pub fn parse_unchecked(text: &str) -> Result<RoutingConfig, Vec<RoutingTomlError>> {
    read(text, |_| Vec::new())
}

fn read(
    text: &str,
    check: impl Fn(&RoutingConfig) -> Vec<RoutingValidationError>,
) -> Result<RoutingConfig, Vec<RoutingTomlError>> {
    check_nesting(text).map_err(|error| vec![error])?;
    let document = Document::parse(text).map_err(|error| vec![syntax_error(text, &error)])?;
    let mut reader = TomlReader::new(text);
    let root = reader.root(document.as_table());
    let Some(config) = sections::routing_config(&mut reader, &root) else {
        return Err(reader.into_errors());
    };
    if reader.has_errors() {
        return Err(reader.into_errors());
    }
    for fault in check(&config) {
        let message =
            if fault.path.0.is_empty() { fault.problem.to_string() } else { fault.to_string() };
        let at = reader.offset_of(&fault.path);
        let error = RoutingTomlError {
            message,
            path: metadata::path(&fault.path),
            metadata: metadata::describe(&fault.problem),
            suggestion: fault.suggestion,
            ..RoutingTomlError::default()
        };
        reader.push_error(at, error);
    }
    if reader.has_errors() { Err(reader.into_errors()) } else { Ok(config) }
}

fn syntax_error(text: &str, error: &toml_edit::TomlError) -> RoutingTomlError {
    let at = error.span().map_or(0, |span| span.start);
    let (line, column) = reader::line_and_column(text, at);
    let message = error.message().to_owned();
    RoutingTomlError { line, column, message, ..RoutingTomlError::default() }
}
