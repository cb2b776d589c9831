//! Tests of `seeds.sh` and `mutants.sh`, using a stub instead of the real `sim` binary.

use std::path::Path;
use std::process::Command;

use tempfile::NamedTempFile;

/// Runs a script with the given arguments and environment variables. Returns whether it succeeded
/// and its standard output.
fn run(script: &str, args: &[&str], variables: &[(&str, &str)]) -> (bool, String) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(folder.join(script));
    command.args(args).envs(variables.iter().copied()).env("SIM", folder.join("tests/fake_sim.sh"));
    let output = command.output().expect("bash should be installed");
    let printed = String::from_utf8_lossy(&output.stdout);
    (output.status.success(), printed.into_owned())
}

/// Runs three seeds with a time limit, crashing the seed named by `dies`. Returns whether the
/// script succeeded and its last line.
fn three_seeds(seconds_max: &str, dies: &str, seeds_min: &str) -> (bool, String) {
    let variables = [("SECONDS_MAX", seconds_max), ("DIES", dies), ("SEEDS_MIN", seeds_min)];
    let (succeeded, printed) = run("seeds.sh", &["1", "3", "0.1"], &variables);
    let last = printed.lines().last().unwrap_or_default().to_owned();
    (succeeded, last)
}

/// Tries three seeds on the stub's mutant, starting with its seed in the file `saved`.
fn run_mutants_from(saved: &Path, variables: &[(&str, &str)]) -> (bool, String) {
    let mut variables = variables.to_vec();
    variables.push(("SEEDS_FILE", saved.to_str().expect("the path should be UTF-8")));
    run("mutants.sh", &["--seeds", "3"], &variables)
}

/// Tries three seeds on the stub's mutant, with no saved seed.
fn run_mutants(variables: &[(&str, &str)]) -> (bool, String) {
    let saved = NamedTempFile::new().expect("the temporary directory should be writable");
    run_mutants_from(saved.path(), variables)
}

#[test]
fn every_started_seed_must_finish() {
    let (succeeded, last) = three_seeds("600", "", "3");
    assert!(succeeded && last.starts_with("3 of 3 seeds,"), "{last}");
    let (succeeded, last) = three_seeds("600", "2", "1");
    assert!(!succeeded && last.starts_with("2 of 3 seeds,"), "{last}");
    assert!(last.contains(" 1 DID NOT FINISH"), "{last}");
}

#[test]
fn hanging_seed_times_out_and_fails() {
    let variables = [("HANGS", "2"), ("SEED_SECONDS_MAX", "0.1")];
    let (succeeded, printed) = run("seeds.sh", &["2", "1", "0.1"], &variables);
    assert!(!succeeded && printed.contains("seed 2 did not finish, exit code 124"), "{printed}");
}

#[test]
fn failed_seed_shows_first_violation_and_replay_command() {
    let (succeeded, printed) = run("seeds.sh", &["1", "3", "0.1"], &[("SICK", "2")]);
    let shown = "seed 2 failed: violation: a rule\nreplay: sim --seed 2\n";
    assert!(!succeeded && printed.contains(shown), "{printed}");
}

#[test]
fn skipped_seeds_are_reported_and_running_none_fails() {
    let (succeeded, last) = three_seeds("0", "", "1");
    assert!(!succeeded && last.contains(" 3 not started within 0 s"), "{last}");
}

#[test]
fn running_fewer_than_minimum_seeds_fails() {
    let (succeeded, last) = three_seeds("600", "", "4");
    assert!(!succeeded && last.contains(", FEWER THAN 4,"), "{last}");
}

#[test]
fn seed_that_fails_without_mutant_is_a_failure_and_no_detection() {
    let (succeeded, printed) = run_mutants(&[("FOUND", "2")]);
    assert!(
        succeeded && printed.contains("a-bug found by seed 2 after 2 seeds: a rule"),
        "{printed}"
    );
    let (succeeded, printed) = run_mutants(&[("FOUND", "1"), ("SICK", "1")]);
    assert!(printed.contains("a-bug found by seed 2 after 2 seeds"), "{printed}");
    assert!(!succeeded && printed.contains(", 1 FAILED WITHOUT A MUTANT,"), "{printed}");
    let (succeeded, printed) = run_mutants(&[("FOUND", "3"), ("SICK", "3")]);
    assert!(!succeeded && printed.contains("a-bug NOT FOUND in 3 seeds"), "{printed}");
}

#[test]
fn seed_that_crashes_without_mutant_is_a_failure() {
    let variables = [("FOUND", "2"), ("DIES", "1")];
    let (succeeded, printed) = run_mutants(&variables);
    assert!(printed.contains("a-bug found by seed 2 after 2 seeds"), "{printed}");
    assert!(!succeeded && printed.contains(", 1 FAILED WITHOUT A MUTANT,"), "{printed}");
}

#[test]
fn detecting_seed_is_saved_and_tried_first() {
    let saved = NamedTempFile::new().unwrap();
    std::fs::write(saved.path(), "# Seeds.\na-bug 2\nother-bug 9\n").unwrap();
    for tried in [3, 1] {
        let (succeeded, printed) = run_mutants_from(saved.path(), &[("FOUND", "3")]);
        let found = format!("a-bug found by seed 3 after {tried} seeds");
        assert!(succeeded && printed.contains(&found), "{printed}");
        let seeds = std::fs::read_to_string(saved.path()).unwrap();
        assert_eq!(seeds, "# Seeds.\na-bug 3\nother-bug 9\n");
    }
}
