//! Integration tests of the `sim` binary and its scripts.

mod scripts;
mod seeds;
