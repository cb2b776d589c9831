//! Prints the metrics reference that is checked in as `docs/reference/metrics.md`.
//!
//! A test compares that file with this output. The metrics are defined in the `metrics` module.

#[allow(clippy::print_stdout, reason = "the example exists to print the reference")]
fn main() {
    print!("{}", server::metrics_reference());
}
