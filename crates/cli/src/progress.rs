//! A single-line progress indicator for long-running commands.
//!
//! It writes nothing unless stderr is a terminal, and it clears its line when dropped.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::terminal::Terminal;

/// The escape sequence that moves to the start of the line and clears it.
const ANEW: &str = "\r\x1b[K";

pub struct Progress {
    is_watched: bool,
    /// The step that was last displayed.
    step: AtomicU64,
}

impl Progress {
    pub fn new(terminal: Terminal) -> Self {
        Self {
            is_watched: terminal.watched,
            step: AtomicU64::new(u64::MAX),
        }
    }

    /// Displays `message` unless `step` is already displayed. Safe to call from several threads.
    pub fn tell(&self, step: u64, words: impl FnOnce() -> String) {
        if self.is_watched && self.step.swap(step, Ordering::Relaxed) != step {
            eprint!("{ANEW}{}", words());
            std::io::stderr().flush().ok();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_watched {
            eprint!("{ANEW}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_formatting_when_stderr_is_not_a_terminal() {
        let progress = Progress::new(Terminal::plain());
        progress.tell(1, || panic!("the message must not be formatted"));
    }
}
