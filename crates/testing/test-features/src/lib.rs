//! Gives `cargo run` the dependency features of `cargo test --workspace`, so that both use one build.
//!
//! Cargo unifies features over the selected packages, and this crate is a default member of the
//! workspace. It has no code, and nothing depends on it, so `cargo install --path` and `--package cli`
//! build without these features. The gate fails if a feature is missing here. To find it, compare
//! `cargo tree --format "{p} {f}"` with and without `--workspace`.
