//! Reports tests that Cargo would skip without a word.
//!
//! A library without tests sets `test = false` or `doctest = false`, which saves compiling it again.
//! The setting must go when the first test arrives. A test target with `test = false` must be named
//! in the gate or in a part of `.ci/full`.

use toml::{Table, Value};

use crate::finding::Finding;
use crate::tidy::suites::PARTS;
use crate::tree::{TextFile, Tree};

/// The crate of the ACD state machine.
pub const ACD: &str = "crates/model/acd";
/// The script of the gate.
const GATE: &str = ".ci/run";
const RULE: &str = "skipped-test";

/// Checks the targets of every crate.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for file in tree.files() {
        // The `manifests` lint reports invalid TOML.
        if let Some(directory) = file.path.strip_suffix("/Cargo.toml")
            && let Ok(manifest) = file.text.parse::<Table>()
        {
            check_sources(tree, directory, &manifest, findings);
            check_test_targets(tree, &manifest, findings);
        }
    }
}

fn check_sources(tree: &Tree, directory: &str, manifest: &Table, findings: &mut Vec<Finding>) {
    let sources = format!("{directory}/src/");
    let main = format!("{sources}main.rs");
    // `acd-tests` builds the unit tests of the ACD.
    let is_tested_elsewhere = directory == ACD;
    for file in tree.files() {
        if !file.path.starts_with(&sources) || !file.path.ends_with(".rs") {
            continue;
        }
        let target = if file.path == main {
            manifest.get("bin").and_then(|binaries| binaries.get(0))
        } else {
            manifest.get("lib")
        };
        let Some(target) = target else {
            continue;
        };
        let mut report = |setting: &str| {
            let text = format!("a test never runs: remove `{setting} = false` from the manifest");
            findings.push(Finding::for_file(&file.path, RULE, text));
        };
        if is_disabled(target, "test") && !is_tested_elsewhere && has_test(file) {
            report("test");
        }
        if is_disabled(target, "doctest") && has_doctest(file) {
            report("doctest");
        }
    }
}

fn check_test_targets(tree: &Tree, manifest: &Table, findings: &mut Vec<Finding>) {
    let targets = manifest.get("test").and_then(Value::as_array).into_iter().flatten();
    for target in targets.filter(|target| is_disabled(target, "test")) {
        let name = target.get("name").and_then(Value::as_str).unwrap_or_default();
        let argument = format!("--test {name}");
        let runs_it =
            |path: &str| tree.file(path).is_some_and(|file| file.text.contains(&argument));
        if !runs_it(GATE) && !runs_it(PARTS) {
            let text = format!("a test never runs: add a step with `cargo test {argument}`");
            findings.push(Finding::for_file(GATE, RULE, text));
        }
    }
}

fn is_disabled(target: &Value, setting: &str) -> bool {
    target.get(setting).and_then(Value::as_bool) == Some(false)
}

fn has_test(file: &TextFile) -> bool {
    file.text.contains("#[test]") || file.text.contains("#[tokio::test")
}

/// Returns true if a documentation comment has an example that rustdoc would run.
fn has_doctest(file: &TextFile) -> bool {
    let fences =
        file.text.lines().map(str::trim_start).filter_map(|line| {
            line.strip_prefix("//! ```").or_else(|| line.strip_prefix("/// ```"))
        });
    // Every second fence closes a block.
    fences.step_by(2).any(|language| matches!(language, "" | "rust"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if the rule reports a crate with this manifest and one more file.
    fn is_reported(manifest: &str, path: &str, text: &str) -> bool {
        let mut findings = Vec::new();
        check(&Tree::from_pairs(&[("a/Cargo.toml", manifest), (path, text)]), &mut findings);
        !findings.is_empty()
    }

    #[test]
    fn test_in_a_target_without_tests_is_reported() {
        let test = "#[test]\nfn works() {}\n";
        assert!(is_reported("[lib]\ntest = false", "a/src/b.rs", test));
        assert!(is_reported("[[bin]]\ntest = false", "a/src/main.rs", test));
        assert!(!is_reported("[lib]\ntest = false", "a/tests/b.rs", test));
        assert!(!is_reported("[lib]\ndoctest = false", "a/src/b.rs", test));
    }

    #[test]
    fn example_in_a_library_without_doctests_is_reported() {
        let manifest = "[lib]\ndoctest = false";
        assert!(is_reported(manifest, "a/src/lib.rs", "//! ```\n//! a();\n//! ```\n"));
        assert!(!is_reported(manifest, "a/src/lib.rs", "//! ```text\n//! a\n//! ```\n"));
    }

    #[test]
    fn test_target_that_cargo_skips_must_be_in_a_ci_script() {
        let manifest = "[[test]]\nname = 'slow'\ntest = false";
        assert!(is_reported(manifest, GATE, "cargo test\n"));
        assert!(!is_reported(manifest, GATE, "cargo test --test slow\n"));
        assert!(!is_reported(manifest, PARTS, "cargo test --test slow\n"));
    }
}
