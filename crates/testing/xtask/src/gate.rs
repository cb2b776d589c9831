//! Runs rustfmt and clippy for `cargo xtask check` and `cargo xtask fix`.
//!
//! `check` never modifies the working tree. Every step runs even if an earlier one fails, and each
//! failed step is reported. The slower `cargo test --workspace` runs separately, and `.ci/run`
//! lists the additional CI steps.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// Cargo arguments that check formatting without modifying files.
const FORMAT_CHECK: &[&str] = &["fmt", "--all", "--check"];
/// Cargo arguments that lint every target, including tests and benchmarks.
const LINT_CHECK: &[&str] =
    &["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
/// Cargo arguments that apply clippy's automatic fixes, even with uncommitted changes.
const LINT_FIX: &[&str] =
    &["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"];
/// Cargo arguments that format the code. Runs after the lint fixes.
const FORMAT_FIX: &[&str] = &["fmt", "--all"];

/// Returns the path of the cargo that launched xtask, or `cargo` from `PATH`.
pub fn cargo() -> String {
    #[allow(
        clippy::disallowed_methods,
        reason = "cargo exposes its own path only through the environment"
    )]
    std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned())
}

/// Checks formatting and lints. Returns true if both pass.
pub fn check(root: &Path) -> Result<bool> {
    run_all(root, &[FORMAT_CHECK, LINT_CHECK])
}

/// Applies automatic lint and formatting fixes. Returns true if every command succeeded.
pub fn fix(root: &Path) -> Result<bool> {
    run_all(root, &[LINT_FIX, FORMAT_FIX])
}

fn run_all(root: &Path, commands: &[&[&str]]) -> Result<bool> {
    let mut passed = true;
    for arguments in commands {
        passed &= run(root, arguments)?;
    }
    Ok(passed)
}

fn run(root: &Path, arguments: &[&str]) -> Result<bool> {
    println!("cargo {}", arguments.join(" "));
    let status = Command::new(cargo())
        .current_dir(root)
        .args(arguments)
        .status()
        .context("cannot start cargo")?;
    if !status.success() {
        println!("failed: cargo {}", arguments.join(" "));
    }
    Ok(status.success())
}
