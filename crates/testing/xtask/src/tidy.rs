//! Project-specific lints that run over every text file in the repository.
//!
//! Reports all findings instead of stopping at the first, and reads only the tree that it is given.
//! Crate dependencies are checked by `layers`. Rules that clippy, rustfmt, buf or cargo-deny
//! enforce are not repeated here.

mod calls;
mod dropped_errors;
mod guarantees;
mod isolation;
mod links;
mod manifests;
mod mutant_guard;
mod shape;
mod skipped_tests;
mod suites;
mod text;
mod waivers;

use crate::finding::Finding;
use crate::rust_code::RustCode;
use crate::tree::{TextFile, Tree};

/// Runs every lint on `tree` and returns the sorted findings.
pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.files() {
        text::check(file, &mut findings);
    }
    for file in tree.with_extension("rs") {
        check_rust(file, &mut findings);
    }
    guarantees::check(tree, &mut findings);
    links::check(tree, &mut findings);
    manifests::check(tree, &mut findings);
    mutant_guard::check(tree, &mut findings);
    skipped_tests::check(tree, &mut findings);
    suites::check(tree, &mut findings);
    findings.sort();
    findings
}

/// Returns the paths that rules apply to or exempt, so that a test notices when one has moved.
#[cfg(test)]
pub fn configured_paths() -> Vec<&'static str> {
    [
        calls::STATE_MACHINES,
        &[calls::CODEC, calls::PLATFORM],
        calls::SIMULATION_AWARE,
        isolation::NON_NODE_CRATES,
        isolation::REAL_IMPLEMENTATIONS,
        &[isolation::TEST_ONLY_GLOBALS, mutant_guard::MUTANTS_MANIFEST],
        &[skipped_tests::ACD],
        &[suites::PARTS, suites::SCENARIOS, suites::INTEROP, suites::BENCH_COMMANDS],
    ]
    .concat()
}

fn check_rust(file: &TextFile, findings: &mut Vec<Finding>) {
    let mut found = Vec::new();
    shape::check_header(file, &mut found);
    match RustCode::parse(&file.text) {
        Ok(code) => {
            shape::check_code(file, &code, &mut found);
            calls::check(file, &code, &mut found);
            dropped_errors::check(file, &code, &mut found);
            isolation::check(file, &code, &mut found);
        }
        Err((line, error)) => found.push(Finding::at(&file.path, line, "parse", error)),
    }
    findings.extend(waivers::apply(file, found));
}

/// Returns true if `path` starts with one of `prefixes`.
fn is_under(path: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| path.starts_with(prefix))
}

/// Returns true if the path marks the whole file as test or benchmark code.
fn is_test_file(path: &str) -> bool {
    let folder =
        |name: &str| path.starts_with(&format!("{name}/")) || path.contains(&format!("/{name}/"));
    path.ends_with("_test.rs") || folder("tests") || folder("benches")
}

#[cfg(test)]
mod fixture {
    use super::*;

    /// Runs tidy on a single file and returns the findings as (line, rule).
    pub fn found(path: &str, text: &str) -> Vec<(usize, &'static str)> {
        let findings = check(&Tree::from_pairs(&[(path, text)]));
        findings.iter().map(|finding| (finding.line, finding.rule)).collect()
    }

    /// Prepends a valid module header to `code`, runs tidy on it, and returns the findings as
    /// (line, rule).
    pub fn found_in_code(path: &str, code: &str) -> Vec<(usize, &'static str)> {
        found(path, &format!("//! Owns the fixture.\n{code}"))
    }
}
