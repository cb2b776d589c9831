//! The one simulation that `cargo test` runs. The others are in the `gate` target.

use std::process::Command;

#[test]
fn invariants_hold_in_a_short_run() {
    // Seed 14 has the smallest cluster: three nodes and one cell.
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    let output = command.args(["--seed", "14", "--hours", "0.002"]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains("faults: "), "{printed}");
}
