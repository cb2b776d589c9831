//! The simulations of `.ci/run`, each in its own process. They take minutes, so `cargo test` runs
//! them only on request: `cargo test --workspace --test gate`.
//!
//! The seeds are fixed, so a commit that passed once passes again. `seeds.sh` and `twice.sh` make the
//! same checks for any seeds.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread;

/// The seed that checks determinism. It has the smallest cluster: three nodes and one cell.
const REPEATED_SEED: u64 = 14;

/// Runs `sim` with the arguments in `line`, and returns its standard output. Panics if the run fails.
fn run(line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    command.args(line.split_whitespace());
    let output = command.output().expect("the sim binary should be built with the tests");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "`sim {line}` ended with {}:\n{printed}{errors}",
        output.status
    );
    printed
}

/// Runs several simulations at the same time.
fn run_all<const N: usize>(lines: [String; N]) -> [String; N] {
    thread::scope(|scope| {
        let runs = lines.map(|line| scope.spawn(move || run(&line)));
        runs.map(|running| running.join().expect("every run should pass"))
    })
}

/// Returns the line with the seed, the simulated time, the number of violations and the trace's hash.
fn summary(printed: &str) -> &str {
    let last = printed.lines().last().unwrap_or_default();
    assert!(last.starts_with("seed "), "{printed}");
    last
}

#[test]
fn invariants_hold_under_faults_and_only_the_seed_determines_the_run() {
    // In 0.004 hours (14 s), a seed injects four or five faults. It then runs until the cluster has
    // recovered. A shorter run can end before any customer has written.
    let line = |seed: u64| format!("--seed {seed} --hours 0.004");
    let [first, second, third, fourth, fifth] = [REPEATED_SEED, 1, 2, 3, 4].map(line);
    // Writing the trace and the history must not change a run. `twice.sh` also compares the logs.
    let repeated = format!("{first} --trace /dev/null --history /dev/null");
    let [repeated, runs @ ..] = run_all([repeated, first, second, third, fourth, fifth]);
    assert_eq!(summary(&runs[0]), summary(&repeated));
    let mut hashes = BTreeSet::new();
    for printed in &runs {
        assert!(printed.contains("faults: "), "{printed}");
        let hash = summary(printed).rsplit(' ').next().unwrap();
        assert!(hashes.insert(hash), "another seed had the same run:\n{printed}");
    }
    for case in ["private offers", "changes of owner", "waiting customers", "reported waits"] {
        let none = format!(" 0 {case}");
        let has_checked = |printed: &String| printed.contains(case) && !printed.contains(&none);
        assert!(runs.iter().any(has_checked), "no seed had any {case}");
    }
}

#[test]
fn leader_is_isolated_between_commit_and_its_propagation() {
    let isolates_leader = |seed: u64| {
        let printed = run(&format!("--seed {seed} --hours 0.003 --faults partial-append"));
        printed.contains(" isolate")
    };
    // Try several seeds, because the leader is isolated only if a client writes during the fault.
    assert!((1..=5).any(isolates_leader));
}

#[test]
fn link_that_is_broken_in_one_direction_changes_nothing_for_clients() {
    // Seed 5 drops the packets in one direction, and seed 9 the connections. Seed 1, above, cuts both.
    let lines =
        [5, 9].map(|seed| format!("--seed {seed} --sites 3 --hours 0.003 --faults one-way"));
    for printed in run_all(lines) {
        assert!(printed.contains("a broken link changed nothing"), "{printed}");
    }
}

#[test]
fn node_on_a_rolled_back_disk_stops() {
    let has_stopped = |seed: u64| {
        let printed = run(&format!("--seed {seed} --hours 0.003 --faults disk-rollback"));
        printed.contains("was rolled back")
    };
    // Try several seeds, because the disk is restored only if the node wrote during the fault.
    assert!((2..=6).any(has_stopped));
}
