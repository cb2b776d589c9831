//! A single-line progress indicator for long-running commands.
//!
//! It writes nothing unless stderr is a terminal, and it clears its line when dropped.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

/// The escape sequence that moves to the start of the line and clears it.
const CLEAR_LINE: &str = "\r\x1b[K";

/// A line on stderr that is redrawn as work progresses.
pub struct ProgressLine {
    enabled: bool,
    /// The progress value that was last displayed, kept to avoid redrawing the same line.
    step: AtomicU64,
}

impl ProgressLine {
    /// Creates a progress line, which stays hidden unless `stderr_is_tty` is true.
    pub fn new(stderr_is_tty: bool) -> Self {
        Self { enabled: stderr_is_tty, step: AtomicU64::new(u64::MAX) }
    }

    /// Displays `message` unless `step` is already displayed. Safe to call from several threads.
    pub fn update(&self, step: u64, message: impl FnOnce() -> String) {
        if self.enabled && self.step.swap(step, Ordering::Relaxed) != step {
            std::eprint!("{CLEAR_LINE}{}", message());
            std::io::stderr().flush().ok();
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.enabled {
            std::eprint!("{CLEAR_LINE}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_formatting_when_stderr_is_not_a_terminal() {
        let progress = ProgressLine::new(false);
        progress.update(1, || panic!("the message must not be formatted"));
    }
}
