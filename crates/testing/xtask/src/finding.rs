//! Findings reported by the `tidy` and `layers` checks.
//!
//! A finding prints as `file:line: rule: text`, so editors can jump to it. Findings sort by
//! location.

use std::fmt;

/// A rule violation, with its location and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The path relative to the repository root, with `/` separators.
    pub file: String,
    /// The 1-based line number, or 0 if the finding applies to the whole file.
    pub line: usize,
    /// The short name of the rule, as used in waivers.
    pub rule: &'static str,
    /// What is wrong and how to fix it.
    pub text: String,
}

impl Finding {
    /// Creates a finding for one line of a file.
    pub fn at(file: &str, line: usize, rule: &'static str, text: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, rule, text: text.into() }
    }

    /// Creates a finding for a whole file.
    pub fn for_file(file: &str, rule: &'static str, text: impl Into<String>) -> Self {
        Self::at(file, 0, rule, text)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(out, "{}: {}: {}", self.file, self.rule, self.text),
            line => write!(out, "{}:{line}: {}: {}", self.file, self.rule, self.text),
        }
    }
}

/// Prints every finding and a summary line. Returns true if there are no findings.
pub fn report(check: &str, mut findings: Vec<Finding>) -> bool {
    findings.sort();
    for finding in &findings {
        println!("{finding}");
    }
    println!("{check}: {} findings", findings.len());
    findings.is_empty()
}
