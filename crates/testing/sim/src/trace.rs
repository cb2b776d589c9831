//! The trace of a run: a hash of all events in order, optionally also written as text.
//!
//! Two runs with the same hash delivered the same bytes between the same hosts at the same times.
//! They also had the same faults, applied entries and client responses. Node log output, which
//! `main` forwards here, is hashed separately.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum bytes of each packet written to the trace file.
const SHOWN_BYTES: usize = 256;

/// A handle to a run's trace. Clones share the same state.
#[derive(Clone, Default)]
pub struct Trace {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    hasher: blake3::Hasher,
    file: Option<BufWriter<File>>,
    log_hasher: blake3::Hasher,
}

impl Trace {
    /// Creates a trace that also writes one line per event to the file at `path`.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn to_file(path: &Path) -> io::Result<Self> {
        let file = BufWriter::new(File::create(path)?);
        Ok(Self {
            inner: Arc::new(Mutex::new(Inner {
                hasher: blake3::Hasher::new(),
                file: Some(file),
                log_hasher: blake3::Hasher::new(),
            })),
        })
    }

    /// Records an event at simulated time `now_us`.
    pub fn record(&self, now_us: u64, what: impl FnOnce() -> String) {
        let what = what();
        let mut inner = self.inner.lock();
        inner.hasher.update(&now_us.to_le_bytes());
        inner.hasher.update(what.as_bytes());
        inner.write(|| format!("{now_us} {what}"));
    }

    /// Records the delivery of a packet from one host to another.
    pub(crate) fn record_packet(&self, now_us: u64, from: usize, to: usize, bytes: &[u8]) {
        let mut inner = self.inner.lock();
        for number in [now_us, from as u64, to as u64, bytes.len() as u64] {
            inner.hasher.update(&number.to_le_bytes());
        }
        inner.hasher.update(bytes);
        inner.write(|| {
            let hash = blake3::hash(bytes).to_hex();
            let shown: String =
                bytes.iter().take(SHOWN_BYTES).map(|byte| format!("{byte:02x}")).collect();
            format!("{now_us} packet {from} {to} {} {} {shown}", bytes.len(), &hash[..16])
        });
    }

    /// Records a line of node log output. Logs are hashed separately so that the log level does not
    /// affect the event hash.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn record_log(&self, line: &[u8]) -> io::Result<()> {
        let mut inner = self.inner.lock();
        inner.log_hasher.update(line);
        match &mut inner.file {
            Some(file) => file.write_all(line),
            None => Ok(()),
        }
    }

    /// Returns the hash of all log output, as 16 hex digits.
    pub fn log_hash(&self) -> String {
        let hash = self.inner.lock().log_hasher.finalize().to_hex();
        hash[..16].to_owned()
    }

    /// Returns the hash of all events so far, as 16 hex digits.
    pub fn hash(&self) -> String {
        let hash = self.inner.lock().hasher.finalize().to_hex();
        hash[..16].to_owned()
    }

    /// Flushes the trace file, if there is one.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn flush(&self) -> io::Result<()> {
        match &mut self.inner.lock().file {
            Some(file) => file.flush(),
            None => Ok(()),
        }
    }
}

impl Inner {
    fn write(&mut self, line: impl FnOnce() -> String) {
        if let Some(file) = &mut self.file {
            // Ignore write errors such as a full disk. The run and its hash remain valid without
            // the text.
            drop(writeln!(file, "{}", line()));
        }
    }
}
