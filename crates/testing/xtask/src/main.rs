//! Repository checks and release packaging, run as `cargo xtask check|fix|tidy|layers|dist`.
//!
//! `tidy` lints the files that `tree` loads, `layers` checks crate dependencies, and `gate` runs
//! rustfmt and clippy. Each check prints all of its findings and exits with status 1 if there are
//! any. `dist` builds the release packages. xtask does not depend on any other workspace crate.

mod dist;
mod finding;
mod gate;
mod layers;
#[cfg(test)]
mod repo_test;
mod rust_code;
mod tidy;
mod tree;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;

const USAGE: &str = "usage: cargo xtask check|fix|tidy|layers|dist
  check   run rustfmt, clippy, tidy and layers without modifying files
  fix     apply automatic clippy and rustfmt fixes
  tidy    run the project-specific lints on every file
  layers  check the dependencies between crates
  dist    build the release packages
            --binary PATH  package this binary instead of building one
            --out DIR      write to DIR instead of target/dist-packages";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let passed = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["check"] => check(&root()),
        ["fix"] => gate::fix(&root()),
        ["tidy"] => tidy(&root()),
        ["layers"] => layers(&root()),
        ["dist", ref flags @ ..] if let Some(options) = dist::Options::parse(flags) => {
            dist::run(&root(), &options).map(|()| true)
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn check(root: &Path) -> Result<bool> {
    let commands = gate::check(root)?;
    let tidy = tidy(root)?;
    let layers = layers(root)?;
    Ok(commands && tidy && layers)
}

fn tidy(root: &Path) -> Result<bool> {
    let tree = tree::Tree::read(root)?;
    Ok(finding::report("tidy", tidy::check(&tree)))
}

fn layers(root: &Path) -> Result<bool> {
    let graph = layers::Graph::read(root)?;
    Ok(finding::report("layers", layers::check(&graph)))
}

/// Returns the root of the repository that this binary was built from.
fn root() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.ancestors().nth(3).unwrap_or(manifest).to_path_buf()
}
