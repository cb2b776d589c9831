//! Checks that the tests that the manual names still exist.
//!
//! A paragraph that gives a guarantee ends with a comment that names the tests behind it. Renaming
//! or deleting such a test therefore leads its author to the guarantee.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::tidy::links::prose;
use crate::tidy::suites::{INTEROP, SCENARIOS};
use crate::tree::{Tree, file_name};

const RULE: &str = "guarantee";
const MARK_START: &str = "<!-- test:";
const MARK_END: &str = "-->";
const TEST_ATTRIBUTES: &[&str] = &["#[test]", "#[tokio::test"];

/// Reports each malformed comment, and each name in one that is not a test.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let tests = test_names(tree);
    for file in tree.with_extension("md") {
        for (line, text) in prose(&file.text) {
            for problem in problems(&text, &tests) {
                findings.push(Finding::at(&file.path, line, RULE, problem));
            }
        }
    }
}

fn problems(line: &str, tests: &BTreeSet<String>) -> Vec<String> {
    let mut problems = Vec::new();
    // Markdown would end the paragraph or the list at such a line.
    if line.trim_start().starts_with(MARK_START) {
        problems.push("put the comment at the end of the text that it covers".to_owned());
    }
    for rest in line.split(MARK_START).skip(1) {
        let Some((names, _)) = rest.split_once(MARK_END) else {
            problems.push("keep the comment on one line".to_owned());
            continue;
        };
        for name in names.split(',').map(str::trim).filter(|name| !tests.contains(*name)) {
            problems.push(format!("there is no test `{name}`: name one that checks this text"));
        }
    }
    problems
}

/// Returns the names of all Rust tests, chaos scenarios, interoperability suites and browser tests.
fn test_names(tree: &Tree) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in tree.files() {
        let path = file.path.as_str();
        if let Some(scenario) = path.strip_prefix(SCENARIOS) {
            names.insert(scenario.trim_end_matches(".toml").to_owned());
        } else if let Some(rest) = path.strip_prefix(INTEROP) {
            names.extend(rest.split_once('/').map(|(suite, _)| format!("interop/{suite}")));
        } else if path.ends_with(".spec.js") {
            names.insert(file_name(path).to_owned());
        } else if path.ends_with(".rs") {
            for attribute in TEST_ATTRIBUTES {
                names.extend(file.text.split(*attribute).skip(1).filter_map(first_function));
            }
        }
    }
    names
}

fn first_function(code: &str) -> Option<String> {
    let (_, signature) = code.split_once("fn ")?;
    let (name, _) = signature.split_once('(')?;
    Some(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "fn helper() {}
#[test]
fn plain() {}
#[tokio::test(start_paused = true)]
async fn paused() {}
";

    /// Returns the lines of `markdown` that have a finding.
    fn found(markdown: &str) -> Vec<usize> {
        let tree = Tree::from_pairs(&[
            ("docs/a.md", markdown),
            ("crates/a/src/lib.rs", CODE),
            ("chaos/scenarios/power-loss.toml", ""),
            ("tests/interop/sip/run.sh", ""),
            ("tests/console/desk.spec.js", ""),
        ]);
        let mut findings = Vec::new();
        check(&tree, &mut findings);
        findings.iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn every_kind_of_test_can_be_named() {
        let page = "A. <!-- test: plain, paused, power-loss, interop/sip, desk.spec.js -->\n";
        assert_eq!(found(page), [0; 0]);
    }

    #[test]
    fn name_that_is_not_a_test_is_reported() {
        for names in ["helper", "plain, renamed", "sip", "interop/s3", "inbox.spec.js", ""] {
            assert_eq!(found(&format!("# A\n| B <!-- test: {names} --> |\n")), [2], "{names}");
        }
    }

    #[test]
    fn comment_must_follow_text_on_one_line() {
        assert_eq!(found("A.\n<!-- test: plain -->\n"), [2]);
        assert_eq!(found("A. <!-- test: plain,\npaused -->\n"), [1]);
    }

    #[test]
    fn example_in_code_is_ignored() {
        assert_eq!(found("Write `<!-- test: NAME -->`.\n"), [0; 0]);
    }
}
