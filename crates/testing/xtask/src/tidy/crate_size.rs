//! Limits the size of each crate, so that it stays quick to compile and to understand.
//!
//! Counts the lines under `src/` that are not blank, comments or tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Finding;
use crate::rust_code::RustCode;
use crate::tidy::is_test_file;
use crate::tree::TextFile;

/// Maximum number of lines in a crate.
const CRATE_LINES_MAX: usize = 15_000;
/// The ACD state machine, which has no limit because its rules all share one state.
pub const ACD: &str = "crates/model/acd";
/// The crate that only wires the others together.
pub const SERVER: &str = "crates/apps/server";
/// Maximum number of lines in [`SERVER`].
const SERVER_LINES_MAX: usize = 3_000;

/// Line counts by crate directory.
#[derive(Default)]
pub struct CrateSizes {
    lines: BTreeMap<String, usize>,
    /// The crates whose root has `#![cfg(test)]`, so that all their lines are tests.
    test_only: BTreeSet<String>,
}

impl CrateSizes {
    /// Adds one file to the count of its crate.
    pub fn add(&mut self, file: &TextFile, code: &RustCode) {
        let Some((directory, module)) = file.path.split_once("/src/") else {
            return;
        };
        if module == "lib.rs" && code.is_test_only {
            self.test_only.insert(directory.to_owned());
        }
        // The submodules of `x_test.rs` and of `tests.rs` are test code too.
        if is_test_file(&file.path)
            || file.path.contains("_test/")
            || file.path.ends_with("/tests.rs")
        {
            return;
        }
        let lines = file.text.lines().map(str::trim).zip(1..);
        let counted = lines.filter(|(text, line)| {
            !text.is_empty() && !text.starts_with("//") && !code.in_test_module(*line)
        });
        *self.lines.entry(directory.to_owned()).or_default() += counted.count();
    }

    /// Reports the crates that exceed their limit.
    pub fn check(&self, findings: &mut Vec<Finding>) {
        for (directory, &lines) in &self.lines {
            let limit = match directory.as_str() {
                ACD => continue,
                SERVER => SERVER_LINES_MAX,
                _ => CRATE_LINES_MAX,
            };
            if lines > limit && !self.test_only.contains(directory) {
                let text = format!(
                    "the crate has {lines} lines without tests and comments, and the limit is \
                     {limit}: move a subject into its own crate"
                );
                findings.push(Finding::for_file(directory, "crate-size", text));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if a crate whose only file is `path` exceeds its limit.
    fn too_large(path: &str, text: String) -> bool {
        let (mut sizes, mut findings) = (CrateSizes::default(), Vec::new());
        let code = RustCode::parse(&text).unwrap();
        sizes.add(&TextFile { path: path.to_owned(), text }, &code);
        sizes.check(&mut findings);
        !findings.is_empty()
    }

    fn code(lines: usize) -> String {
        "use a;\n".repeat(lines)
    }

    #[test]
    fn crate_of_only_tests_has_no_limit() {
        let text = format!("#![cfg(test)]\n{}", code(3_001));
        assert!(!too_large(&format!("{SERVER}/src/lib.rs"), text));
    }

    #[test]
    fn limit_depends_on_the_crate() {
        for (directory, limit) in [("crates/node/a", 15_000), (SERVER, 3_000)] {
            let path = format!("{directory}/src/a.rs");
            assert!(!too_large(&path, code(limit)));
            assert!(too_large(&path, code(limit + 1)));
        }
        assert!(!too_large(&format!("{ACD}/src/a.rs"), code(15_001)));
    }

    #[test]
    fn tests_comments_and_blank_lines_do_not_count() {
        let text = format!("{}// A.\n\n#[cfg(test)]\nmod tests {{\nuse a;\n}}\n", code(2_999));
        assert!(!too_large(&format!("{SERVER}/src/a.rs"), text));
        assert!(!too_large(&format!("{SERVER}/src/a_test.rs"), code(3_001)));
    }
}
