//! Checks that every suite belongs to a part of `.ci/full`.
//!
//! The parts name their chaos scenarios, interoperability tests and benchmarks. Other tests are
//! discovered by a runner, so they only have to be where that runner looks.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::tree::{TextFile, Tree, extension_of, file_name};

/// The script that defines the parts.
pub const PARTS: &str = ".ci/full";
/// The directory with one file per chaos scenario.
pub const SCENARIOS: &str = "chaos/scenarios/";
/// The directory with one subdirectory per interoperability test.
pub const INTEROP: &str = "tests/interop/";
/// The file that declares the commands of `antiphon-bench`.
pub const BENCH_COMMANDS: &str = "crates/testing/bench/src/args.rs";
/// The directory and the name suffix of the JavaScript and Python tests that a runner discovers.
const DISCOVERED: &[(&str, &str)] = &[
    ("tests/console/", ".spec.js"),
    ("tests/console/unit/", ".test.js"),
    ("sdk/python/tests/", ".py"),
];

/// Reports each suite that no part runs.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let script = tree.file(PARTS).map_or("", |file| file.text.as_str());
    let mut suites = BTreeSet::new();
    for file in tree.files() {
        let path = file.path.as_str();
        if let Some(name) = path.strip_prefix(SCENARIOS) {
            suites.insert(("scenarios", name.trim_end_matches(".toml").to_owned()));
        } else if let Some(rest) = path.strip_prefix(INTEROP)
            && let Some((name, _)) = rest.split_once('/')
        {
            suites.insert(("interop", name.to_owned()));
        } else if path == BENCH_COMMANDS {
            suites.extend(bench_commands(file).map(|name| ("benchmark", name)));
        } else if is_script_test(path) && !is_discovered(path) {
            let text = format!("no part of {PARTS} runs this test: move it to a suite that does");
            findings.push(Finding::for_file(path, "suite", text));
        }
    }
    for (runner, name) in suites {
        if !runs(script, runner, &name) {
            let text = format!("`{name}` is in no part: add `{runner} {name}` to one");
            findings.push(Finding::for_file(PARTS, "suite", text));
        }
    }
}

/// Returns true if a `part_` function in `script` has a line that passes `name` to `runner`.
fn runs(script: &str, runner: &str, name: &str) -> bool {
    let bodies = script.split("\npart_").skip(1).filter_map(|rest| rest.split("\n}").next());
    bodies.flat_map(str::lines).any(|line| {
        let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
        words.next() == Some(runner) && words.any(|word| word == name)
    })
}

/// Returns the variants of `BenchCommand` in lowercase, which are the names of the commands.
fn bench_commands(file: &TextFile) -> impl Iterator<Item = String> {
    // The `parse` rule reports invalid code.
    let items = syn::parse_file(&file.text).map(|code| code.items).unwrap_or_default();
    let variants = items.into_iter().filter_map(|item| match item {
        syn::Item::Enum(commands) if commands.ident == "BenchCommand" => Some(commands.variants),
        _ => None,
    });
    variants.flatten().map(|variant| variant.ident.to_string().to_lowercase())
}

/// Returns true if the file is named like a JavaScript, TypeScript, Python or shell test.
fn is_script_test(path: &str) -> bool {
    let name = file_name(path);
    match extension_of(path) {
        "js" | "mjs" | "ts" => name.contains(".spec.") || name.contains(".test."),
        "py" => name.starts_with("test_"),
        _ => name == "run.sh" && path.starts_with("tests/"),
    }
}

fn is_discovered(path: &str) -> bool {
    DISCOVERED.iter().any(|(folder, suffix)| path.starts_with(folder) && path.ends_with(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy;

    const SCRIPT: &str = "#!/bin/bash
part_one() {
    scenarios site-killed-lan disk-full # power-loss
    # scenarios corrupt-log
    interop sip
    benchmark idle --seconds 5
}

unused() {
    scenarios lossy-link
}
";

    /// Adds one file to a tree with `SCRIPT`, and returns the texts of this rule's findings.
    fn found(path: &str, text: &str) -> Vec<String> {
        let findings = tidy::check(&Tree::from_pairs(&[(PARTS, SCRIPT), (path, text)]));
        let findings = findings.into_iter().filter(|finding| finding.rule == "suite");
        findings.map(|finding| finding.text).collect()
    }

    #[test]
    fn scenario_must_be_named_in_a_part() {
        assert_eq!(found("chaos/scenarios/disk-full.toml", ""), [""; 0]);
        for name in ["site-killed", "power-loss", "corrupt-log", "lossy-link", "sip"] {
            let expected = format!("`{name}` is in no part: add `scenarios {name}` to one");
            assert_eq!(found(&format!("{SCENARIOS}{name}.toml"), ""), [expected]);
        }
    }

    #[test]
    fn interop_directory_must_be_named_in_a_part() {
        assert_eq!(found("tests/interop/sip/run.sh", ""), [""; 0]);
        assert_eq!(found("tests/interop/shared.sh", ""), [""; 0]);
        let expected = "`s3` is in no part: add `interop s3` to one";
        assert_eq!(found("tests/interop/s3/check.py", ""), [expected]);
    }

    #[test]
    fn benchmark_must_be_named_in_a_part() {
        let code = "enum BenchCommand { Idle(A), Soak(B) }\nenum Other { Json }\n";
        let expected = "`soak` is in no part: add `benchmark soak` to one";
        assert_eq!(found(BENCH_COMMANDS, code), [expected]);
    }

    #[test]
    fn test_file_must_be_where_a_runner_looks() {
        for path in ["tests/console/desk.spec.js", "sdk/python/tests/test_api.py"] {
            assert_eq!(found(path, ""), [""; 0], "{path}");
        }
        for path in ["sdk/typescript/a.test.ts", "deploy/test_chart.py", "tests/load/run.sh"] {
            assert_eq!(found(path, "").len(), 1, "{path}");
        }
    }
}
