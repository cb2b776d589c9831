//! An output stream that never blocks or fails its callers.
//!
//! Lines wait in a bounded queue for a thread that writes them. A line is dropped and counted if
//! the queue is full or the write fails. `tracing-appender` is not used because it bounds lines
//! rather than bytes, does not count failed writes, and prints to stdout when a flush times out.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum size of the queued lines in bytes, which is enough for about 15,000 log lines.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// Delay before writing again to a stream that is in non-blocking mode and full.
const FULL_RETRY_DELAY: Duration = Duration::from_millis(10);

/// A handle to a stream that a background thread writes. Cheap to clone. The thread runs until the
/// process exits.
#[derive(Clone)]
pub struct NonBlockingOutput(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    has_lines: Condvar,
    is_flushed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    /// The size of `lines` and of the line that is being written.
    bytes: usize,
    dropped: u64,
}

impl NonBlockingOutput {
    /// Starts a thread that writes to `stream`.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the thread.
    #[allow(
        clippy::disallowed_methods,
        reason = "the thread belongs to the process, not to a node"
    )]
    pub fn start(stream: impl Write + Send + 'static) -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        let writer = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("output".to_owned())
            .spawn(move || writer.write_lines(stream))?;
        Ok(Self(shared))
    }

    /// Queues `line`, which includes its newline, or drops it if the queue is full.
    pub fn push(&self, line: &[u8]) {
        let mut queue = self.0.queue.lock();
        if queue.bytes + line.len() > QUEUED_BYTES_MAX {
            queue.dropped += 1;
        } else if !line.is_empty() {
            queue.bytes += line.len();
            queue.lines.push_back(line.to_vec());
            self.0.has_lines.notify_one();
        }
    }

    /// Returns the number of lines that have been dropped.
    #[must_use]
    pub fn dropped_lines(&self) -> u64 {
        self.0.queue.lock().dropped
    }

    /// Blocks until the queue is empty, for at most `timeout`. Returns true if it is empty.
    pub fn flush_within(&self, timeout: Duration) -> bool {
        let mut queue = self.0.queue.lock();
        let is_pending = |queue: &mut Queue| queue.bytes > 0;
        self.0.is_flushed.wait_while_for(&mut queue, is_pending, timeout);
        queue.bytes == 0
    }
}

impl Shared {
    fn write_lines(&self, mut stream: impl Write) {
        let mut reported = 0;
        loop {
            let line = self.next_line();
            let is_written = write_line(&mut stream, &line).is_ok();
            let mut queue = self.queue.lock();
            queue.bytes -= line.len();
            queue.dropped += u64::from(!is_written);
            if queue.bytes > 0 {
                continue;
            }
            self.is_flushed.notify_all();
            let dropped = queue.dropped;
            // Logging takes the lock again.
            drop(queue);
            if is_written && dropped > reported {
                let lines = dropped - reported;
                tracing::warn!(lines, "dropped log lines that could not be written in time");
                reported = dropped;
            }
        }
    }

    fn next_line(&self) -> Vec<u8> {
        let mut queue = self.queue.lock();
        loop {
            match queue.lines.pop_front() {
                Some(line) => return line,
                None => self.has_lines.wait(&mut queue),
            }
        }
    }
}

/// Writes all of `line`, even if the parent process left the stream in non-blocking mode.
#[allow(clippy::disallowed_methods, reason = "this runs on the output thread")]
fn write_line(stream: &mut impl Write, mut line: &[u8]) -> io::Result<()> {
    while !line.is_empty() {
        match stream.write(line) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => line = &line[written..],
            Err(error) => match error.kind() {
                io::ErrorKind::Interrupted => {}
                io::ErrorKind::WouldBlock => std::thread::sleep(FULL_RETRY_DELAY),
                _ => return Err(error),
            },
        }
    }
    stream.flush()
}

/// Each `write` call receives exactly one log event.
impl Write for &NonBlockingOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for NonBlockingOutput {
    type Writer = &'a NonBlockingOutput;

    fn make_writer(&'a self) -> Self::Writer {
        self
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    const WAIT: Duration = Duration::from_secs(60);

    #[test]
    fn stalled_reader_loses_whole_lines_and_blocks_no_caller() {
        let (mut reader, writer) = io::pipe().unwrap();
        let output = NonBlockingOutput::start(writer).unwrap();
        let line = |number: usize| format!("{number:01023}\n").into_bytes();
        let total = 2 * QUEUED_BYTES_MAX / 1_024;
        let mut kept = Vec::new();
        for number in 0..total {
            let before = output.dropped_lines();
            output.push(&line(number));
            if output.dropped_lines() == before {
                kept.extend(line(number));
            }
        }
        assert!(output.dropped_lines() > 0);
        assert!(!output.flush_within(Duration::from_millis(1)));
        let mut read = vec![0; kept.len()];
        reader.read_exact(&mut read).unwrap();
        assert!(read == kept);
        assert!(output.flush_within(WAIT));
    }

    #[test]
    fn lines_for_a_closed_pipe_are_counted_as_dropped() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let output = NonBlockingOutput::start(writer).unwrap();
        output.push(b"one\n");
        output.push(b"two\n");
        assert!(output.flush_within(WAIT));
        assert_eq!(output.dropped_lines(), 2);
    }
}
