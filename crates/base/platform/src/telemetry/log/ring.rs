//! An in-memory ring buffer of recent log lines, so a support bundle does not need to read log
//! files.
//!
//! The buffer is bounded in lines and bytes and evicts the oldest lines first. The configured log
//! level does not affect it. The parent module formats the lines.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing_subscriber::fmt::MakeWriter;

/// Maximum number of buffered lines. A node logs a few hundred in its first minute and few after
/// that.
const LINES_MAX: usize = 2_000;
/// Maximum length of a line in bytes. Longer lines are truncated.
const LINE_BYTES_MAX: usize = 2 * 1_024;
/// Maximum total size of the buffer in bytes.
const BYTES_MAX: usize = 512 * 1_024;

/// A buffer of the most recent log lines. Cheap to clone.
#[derive(Clone, Default)]
pub struct LogRing(Arc<Mutex<Lines>>);

#[derive(Default)]
struct Lines {
    lines: VecDeque<String>,
    bytes: usize,
    dropped: u64,
}

impl LogRing {
    /// Returns the newline-terminated lines, oldest first, and the number of earlier lines that
    /// were evicted.
    #[must_use]
    pub fn text(&self) -> (String, u64) {
        let lines = self.0.lock();
        (lines.lines.iter().map(String::as_str).collect(), lines.dropped)
    }
}

impl Lines {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
        while self.lines.len() > LINES_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.lines.pop_front() else {
                return;
            };
            self.bytes -= oldest.len();
            self.dropped += 1;
        }
    }
}

/// Each `write` call receives exactly one log event.
impl io::Write for &LogRing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_truncated = bytes.len() > LINE_BYTES_MAX;
        let kept = bytes.get(..LINE_BYTES_MAX).unwrap_or(bytes);
        let mut line = String::from_utf8_lossy(kept).into_owned();
        if is_truncated {
            line.push_str("...\n");
        }
        self.0.lock().push(line);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogRing {
    type Writer = &'a LogRing;

    fn make_writer(&'a self) -> Self::Writer {
        self
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn oldest_lines_are_evicted_and_counted() {
        let ring = LogRing::default();
        for n in 0..LINES_MAX + 3 {
            (&ring).write_all(format!("line {n}\n").as_bytes()).unwrap();
        }
        let (text, dropped) = ring.text();
        assert_eq!(dropped, 3);
        assert!(text.starts_with("line 3\n"), "{}", &text[..20]);
        assert_eq!(text.lines().count(), LINES_MAX);
    }

    #[test]
    fn long_lines_are_truncated_and_total_size_is_bounded() {
        let ring = LogRing::default();
        for _ in 0..1_000 {
            (&ring).write_all(&[b'x'; 10_000]).unwrap();
        }
        let (text, dropped) = ring.text();
        assert!(text.len() <= BYTES_MAX, "{}", text.len());
        assert!(dropped > 0);
        let first = text.lines().next().unwrap();
        assert_eq!(first.len(), LINE_BYTES_MAX + 3);
        assert!(first.ends_with("..."));
    }
}
