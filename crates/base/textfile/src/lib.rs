//! Reads files as Windows, spreadsheets and people save them.
//!
//! [`decode`] turns bytes into text. A [`Table`] finds the separator and the header, and matches the
//! columns by name. [`Dates`] and [`Numbers`] read the cells of one column, whose values together
//! show its notation.
//!
//! Invariant: a value that has two readings is a [`Problem`], never a guess.

mod dates;
mod encoding;
mod numbers;
mod table;
#[cfg(test)]
mod table_test;

use std::fmt;

pub use dates::{Dates, Moment, iso_date, time_of_day};
pub use encoding::{decode, encoding_of, without_mark};
pub use numbers::Numbers;
pub use table::{Column, Meaning, Row, Table, full_name, lines, meaning_by_name, name_key};

/// Why a file cannot be read. It quotes no value, because that may be personal data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The line, starting at 1.
    pub line: u32,
    /// The column's name in the file. Empty if the problem concerns the whole line.
    pub column: String,
    /// What is wrong, and what to do.
    pub cause: String,
}

impl Problem {
    /// Creates a problem that concerns a whole line.
    pub fn in_line(line: u32, cause: impl Into<String>) -> Self {
        Self { line, column: String::new(), cause: cause.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.column.as_str() {
            "" => write!(f, "line {}: {}", self.line, self.cause),
            column => write!(f, "line {}, column {column}: {}", self.line, self.cause),
        }
    }
}

impl std::error::Error for Problem {}

impl From<Problem> for String {
    fn from(problem: Problem) -> Self {
        problem.to_string()
    }
}
