//! End-to-end tests that run each simulation in its own process.

use std::process::Command;

/// Runs `sim` for one seed. Returns whether it passed and its standard output.
fn run(seed: u64, more: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    command.args(["--seed", &seed.to_string()]).args(more);
    let output = command.output().expect("the sim binary should be built with the tests");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn last_line(printed: &str) -> &str {
    printed.lines().last().unwrap_or_default()
}

#[test]
fn seed_is_deterministic_across_processes() {
    // TRACE output from all libraries is about a gigabyte, so compare its hash.
    let traced = |seed: u64| {
        let (passed, printed) = run(seed, &["--hours", "0.002", "--log", "trace"]);
        assert!(passed, "{printed}");
        let lines = printed.lines().filter(|line| !line.starts_with("ran "));
        let output: Vec<String> = lines.map(str::to_owned).collect();
        assert!(output.iter().any(|line| line.starts_with("logged ")), "{printed}");
        output
    };
    // Seed 14 finishes quickly. `twice.sh` compares any seeds, and CI runs it on several more.
    let (first, again) = std::thread::scope(|scope| {
        let first = scope.spawn(|| traced(14));
        let again = traced(14);
        (first.join(), again)
    });
    assert_eq!(first.unwrap(), again);
}

#[test]
fn writing_trace_and_history_does_not_change_the_run() {
    let file = |name| format!("{}/same-course-{name}", env!("CARGO_TARGET_TMPDIR"));
    let (trace, history) = (file("trace.txt"), file("history.jsonl"));
    let (_, plain) = run(14, &["--hours", "0.002"]);
    let args = ["--hours", "0.002", "--trace", &trace, "--history", &history];
    let (passed, written) = run(14, &args);
    assert!(passed, "{written}");
    assert_eq!(last_line(&plain), last_line(&written));
}

#[test]
fn different_seeds_give_different_runs() {
    let hash = |seed| {
        let (_, printed) = run(seed, &["--hours", "0.002", "--faults", "none"]);
        last_line(&printed).rsplit(' ').next().unwrap().to_owned()
    };
    assert_ne!(hash(1), hash(2));
}

#[test]
fn leader_is_isolated_between_commit_and_its_propagation() {
    let isolates_leader = |seed| {
        let (passed, printed) = run(seed, &["--hours", "0.003", "--faults", "partial-append"]);
        assert!(passed, "{printed}");
        printed.contains(" isolate")
    };
    // Try several seeds, because the leader is isolated only if a client writes during the fault.
    assert!((1..=5).any(isolates_leader));
}

#[test]
fn invariants_hold_under_faults() {
    // `seeds.sh` runs any number of seeds, and CI runs it on many more.
    for seed in 5..=6 {
        let (passed, printed) = run(seed, &["--hours", "0.003"]);
        assert!(passed, "{printed}");
        assert!(printed.contains("faults: "), "{printed}");
    }
}

#[test]
fn node_on_a_rolled_back_disk_stops() {
    let has_stopped = |seed| {
        let (passed, printed) = run(seed, &["--hours", "0.003", "--faults", "disk-rollback"]);
        assert!(passed, "{printed}");
        printed.contains("was rolled back")
    };
    // Try several seeds, because the disk is restored only if the node wrote during the fault.
    assert!((2..=6).any(has_stopped));
}
