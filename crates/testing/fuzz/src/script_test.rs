//! Tests of `run.sh` with a fake fuzzing engine.

use std::path::Path;
use std::process::Command;

/// Runs `run.sh` with a fake fuzzing engine that prints `engine_output` and, if `crash` is not
/// empty, reports a failing input. Returns whether the script succeeded and which files of saved
/// inputs it wrote to.
fn run(engine_output: &str, crash: &str) -> (bool, String) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let target = tempfile::tempdir().expect("the temporary directory is writable");
    let packed = target.path().join("packed");
    let output = Command::new(folder.join("run.sh"))
        .args(["tokens", "1"])
        .env("ENGINE", folder.join("tests/fake_engine.sh"))
        .env("CARGO_TARGET_DIR", target.path())
        .env("OUTPUT", engine_output)
        .env("CRASH", crash)
        .env("PACKED", &packed)
        .output()
        .expect("bash is installed");
    let packs = std::fs::read_to_string(packed).unwrap_or_default();
    (output.status.success(), packs)
}

const COVERAGE: &str = "#2 INITED cov: 9 ft: 9 corp: 1/1b\n";
const RUNS: &str = "stat::number_of_executed_units: 7\n";

#[test]
fn incomplete_run_fails_and_leaves_corpus_unchanged() {
    let run_with_output = |engine_output: &str| run(engine_output, "");
    let whole = run_with_output(&format!("{COVERAGE}{RUNS}"));
    assert_eq!(whole, (true, "corpus/tokens.pack\n".to_owned()));
    assert_eq!(run_with_output(COVERAGE), (false, String::new()));
    assert_eq!(run_with_output(RUNS), (false, String::new()));
    assert_eq!(run_with_output(""), (false, String::new()));
}

#[test]
fn failing_input_is_saved_and_fails_the_run() {
    let broken = run(&format!("{COVERAGE}{RUNS}"), "yes");
    assert_eq!(broken, (false, "corpus/tokens.broke.pack\n".to_owned()));
}
