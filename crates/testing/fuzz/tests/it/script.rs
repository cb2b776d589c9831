//! Tests of `run.sh` with a fake fuzzing engine.

use std::path::Path;
use std::process::Command;

/// Runs `run.sh` with a fake fuzzing engine that prints `engine_output` and, if `crash` is not
/// empty, reports a failing input. Returns whether the script succeeded and which files of saved
/// inputs it wrote to.
fn run(name: &str, engine_output: &str, crash: &str) -> (bool, String) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::create_dir_all(&target).expect("the test directory is writable");
    let packed = target.join("packed");
    // Remove the file that an earlier run of this test may have left.
    drop(std::fs::remove_file(&packed));
    let output = Command::new(folder.join("run.sh"))
        .args(["tokens", "1"])
        .env("ENGINE", folder.join("tests/fake_engine.sh"))
        .env("CARGO_TARGET_DIR", &target)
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
    let run_with_output = |name, engine_output: &str| run(name, engine_output, "");
    let whole = run_with_output("whole", &format!("{COVERAGE}{RUNS}"));
    assert_eq!(whole, (true, "corpus/tokens.pack\n".to_owned()));
    assert_eq!(run_with_output("killed", COVERAGE), (false, String::new()));
    assert_eq!(run_with_output("unmeasured", RUNS), (false, String::new()));
    assert_eq!(run_with_output("silent", ""), (false, String::new()));
}

#[test]
fn failing_input_is_saved_and_fails_the_run() {
    let broken = run("broken", &format!("{COVERAGE}{RUNS}"), "yes");
    assert_eq!(broken, (false, "corpus/tokens.broke.pack\n".to_owned()));
}
