//! The process's standard output and standard error.
//!
//! A command that runs a node calls [`detach`] first. From then on, nothing that it prints or logs
//! can block it or end it, whatever happens to the reader. Other commands write directly. Print
//! through `output`, which escapes the text first.

use std::io::{self, Write as _};
use std::sync::OnceLock;
use std::time::Duration;

use platform::telemetry::log::NonBlockingOutput;

use crate::support::error::Exit;

/// How long an exiting process waits for each stream's reader to take the remaining output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The streams of a process that runs a node.
struct Detached {
    stdout: NonBlockingOutput,
    stderr: NonBlockingOutput,
}

static DETACHED: OnceLock<Detached> = OnceLock::new();

/// Hands all further output to background threads. Returns the new standard error. Later calls
/// return the same stream.
pub fn detach() -> io::Result<NonBlockingOutput> {
    if let Some(detached) = DETACHED.get() {
        return Ok(detached.stderr.clone());
    }
    let detached = Detached {
        stdout: NonBlockingOutput::start(io::stdout())?,
        stderr: NonBlockingOutput::start(io::stderr())?,
    };
    Ok(DETACHED.get_or_init(|| detached).stderr.clone())
}

/// Waits briefly for queued output to be written when it is dropped, also during a panic.
pub struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        if let Some(detached) = DETACHED.get() {
            detached.stdout.flush_within(FLUSH_TIMEOUT);
            detached.stderr.flush_within(FLUSH_TIMEOUT);
        }
    }
}

/// Writes to stdout. Unless it is detached, exits successfully if the reader has closed the pipe,
/// as `| head` does.
pub(crate) fn write_stdout(text: &str) {
    if let Some(detached) = DETACHED.get() {
        return detached.stdout.push(text.as_bytes());
    }
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            write_stderr(&format!("error: cannot write to stdout: {error}\n"));
            std::process::exit(Exit::Error as i32);
        }
    }
}

/// Writes to stderr. A failure is ignored, because there is nowhere to report it.
pub(crate) fn write_stderr(text: &str) {
    match DETACHED.get() {
        Some(detached) => detached.stderr.push(text.as_bytes()),
        None => drop(io::stderr().write_all(text.as_bytes())),
    }
}
