//! What the simulated people share: the ledger, the console's requests, and a log of their calls.
//!
//! Every failed or slow call and every broken stream gets a line in `clients.log`, with its time and its person.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use console_page::script::Script;
use console_page::{Company, Connection, Failure, Timing};
use parking_lot::Mutex;
use platform::{Executor, Random};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::ledger::{CustomerId, Ledger, MessageId};
use super::parties::{PUBLIC_ADDRESS, Resolver};
use crate::metrics::quantile;
use crate::report::CallStats;
use crate::run::print_event;

/// One in this many messages has a file.
const FILE_ONE_IN: u64 = 6;
const FILE_BYTES_MIN: u64 = 2_000;
const FILE_BYTES_MAX: u64 = 300_000;
pub(super) const FILE_NAME: &str = "photo.png";
/// A call that takes longer than this is logged.
const SLOW_CALL: Duration = Duration::from_secs(3);

/// Where the people of one site are.
pub(super) struct Site {
    pub(super) name: String,
    pub(super) executor: Executor,
    pub(super) resolver: Resolver,
}

/// The state that all people share.
pub(super) struct Office {
    pub(super) ledger: Ledger,
    pub(super) random: Random,
    pub(super) sites: Vec<Site>,
    /// The mean time that a customer takes for their next message.
    pub(super) pause: Duration,
    /// True once customers write no more.
    pub(super) is_closing: watch::Sender<bool>,
    /// The first customer who has mailed a file, has got every answer, and writes no more.
    pub(super) served: Mutex<Option<CustomerId>>,
    script: Script,
    log: Mutex<Log>,
    /// Each line is written at once, so that a run can be followed, and stopped.
    notes: Mutex<File>,
}

/// What has happened to the people's calls.
#[derive(Default)]
pub(super) struct Log {
    /// What must not happen to a person, whatever the fault.
    pub(super) violations: Vec<String>,
    latencies_ms: BTreeMap<String, Vec<f64>>,
    failures: BTreeMap<String, BTreeMap<String, usize>>,
}

/// An agent or a customer.
pub(super) struct Person {
    pub(super) name: String,
    pub(super) office: Arc<Office>,
}

impl Office {
    pub(super) fn new(
        ledger: Ledger,
        random: Random,
        sites: Vec<Site>,
        pause: Duration,
        notes: &Path,
    ) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            ledger,
            random,
            sites,
            pause,
            is_closing: watch::Sender::new(false),
            served: Mutex::default(),
            script: Script::load()?,
            log: Mutex::default(),
            notes: Mutex::new(File::create(notes)?),
        }))
    }

    /// Connects a page at a site. It starts at the public name, and knows the sites' own names.
    pub(super) fn connect(&self, site: usize) -> anyhow::Result<Connection> {
        let resolver = &self.sites[site].resolver;
        let addresses = [vec![PUBLIC_ADDRESS.to_owned()], resolver.site_addresses()].concat();
        let dial = resolver.client_deps().dial;
        Connection::new(dial, &addresses, Timing::CONSOLE, self.random.fork())
    }

    pub(super) fn is_open(&self) -> bool {
        !*self.is_closing.borrow()
    }

    /// Waits for between half of `mean` and one and a half times it.
    pub(super) async fn linger(&self, mean: Duration) {
        sleep(self.random.jitter(mean, 0.5)).await;
    }

    /// Decides whether a message has a file, and returns its content.
    pub(super) fn file_for(&self, message: MessageId) -> Option<Vec<u8>> {
        let size_bytes = FILE_BYTES_MIN + self.random.below(FILE_BYTES_MAX - FILE_BYTES_MIN);
        let has_file = self.random.below(FILE_ONE_IN) == 0;
        has_file.then(|| self.ledger.attach(message, size_bytes as usize, &self.random))
    }

    /// Adds a line to the log.
    pub(super) fn note(&self, what: impl Display) {
        let at_s = self.ledger.now_us() as f64 / 1e6;
        let line = format!("{at_s:9.3} {what}\n");
        if let Err(error) = self.notes.lock().write_all(line.as_bytes()) {
            eprintln!("cannot write the clients' log: {error}");
        }
    }

    /// Prints and logs something that fails the run.
    pub(super) fn violation(&self, what: impl Display) {
        let at_us = self.ledger.now_us();
        print_event(at_us, &format!("VIOLATION: {what}"));
        self.note(&what);
        self.log.lock().violations.push(format!("at {:.1} s: {what}", at_us as f64 / 1e6));
    }

    pub(super) fn take_log(&self) -> Log {
        std::mem::take(&mut self.log.lock())
    }
}

impl Log {
    /// Returns the statistics of each method. The latencies include retries and failed calls.
    pub(super) fn calls(&mut self) -> BTreeMap<String, CallStats> {
        let mut calls = BTreeMap::<String, CallStats>::new();
        for (method, latencies_ms) in &mut self.latencies_ms {
            let stats = calls.entry(method.clone()).or_default();
            stats.ok = latencies_ms.len();
            stats.p50_ms = quantile(latencies_ms, 0.5);
            stats.p99_ms = quantile(latencies_ms, 0.99);
            stats.max_ms = quantile(latencies_ms, 1.0);
        }
        for (method, reasons) in &self.failures {
            let stats = calls.entry(method.clone()).or_default();
            let failed: usize = reasons.values().sum();
            stats.ok = stats.ok.saturating_sub(failed);
            stats.unknown = reasons.get("NETWORK").copied().unwrap_or(0);
            stats.refused = failed - stats.unknown;
            stats.reasons.clone_from(reasons);
        }
        calls
    }
}

impl Person {
    /// Makes a call with a new request ID. It is retried until it has a definite result, like a
    /// message in the outbox of the console or the widget.
    pub(super) async fn change(
        &self,
        connection: &Connection,
        method: &str,
        mut request: Value,
    ) -> Result<Value, Failure> {
        request["requestId"] = self.request_id().into();
        self.timed(method, connection.insist(method, &request)).await
    }

    /// Makes a call that the page gives up after a while.
    pub(super) async fn call(
        &self,
        connection: &Connection,
        method: &str,
        request: Value,
    ) -> Result<Value, Failure> {
        self.timed(method, connection.call(method, &request)).await
    }

    /// Uploads a file to the path that `method` grants, and returns the attachment.
    pub(super) async fn upload(
        &self,
        connection: &Connection,
        method: &str,
        mut owner: Value,
        content: Vec<u8>,
    ) -> Result<Value, Failure> {
        owner["name"] = FILE_NAME.into();
        owner["sizeBytes"] = content.len().into();
        let grant = self.call(connection, method, owner).await?;
        self.timed("upload", connection.upload(text(&grant["path"]), content)).await
    }

    /// Returns the content of each file of a conversation's message.
    pub(super) async fn download(
        &self,
        connection: &Connection,
        conversation_id: &str,
        message: &Value,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let mut files = Vec::new();
        for file in crate::admin::items(&message["attachments"]) {
            let request = json!({"conversationId": conversation_id, "attachmentId": file["id"]});
            let grant = self.call(connection, "AttachmentService/GetDownload", request).await?;
            files.push(self.timed("download", connection.download(text(&grant["path"]))).await?);
        }
        Ok(files)
    }

    async fn timed<T>(
        &self,
        method: &str,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let started = Instant::now();
        let result = call.await;
        self.record(method, started.elapsed(), 0);
        result.inspect_err(|failure| self.count_failure(method, failure))
    }
}

impl Company for Person {
    fn script(&self) -> &Script {
        &self.office.script
    }

    fn request_id(&self) -> String {
        self.office.random.uuid()
    }

    fn record(&self, method: &str, latency: Duration, _bytes: usize) {
        if latency > SLOW_CALL {
            self.office.note(format!("{}: {method} has taken {latency:.1?}", self.name));
        }
        let latencies_ms = &mut self.office.log.lock().latencies_ms;
        latencies_ms.entry(method.to_owned()).or_default().push(latency.as_secs_f64() * 1e3);
    }

    fn count_failure(&self, method: &str, failure: &Failure) {
        let what = format!("{}: {method}: {failure}", self.name);
        if failure.reason == "INTERNAL" {
            self.office.violation(what);
        } else {
            self.office.note(what);
        }
        let failures = &mut self.office.log.lock().failures;
        let reasons = failures.entry(method.to_owned()).or_default();
        *reasons.entry(failure.reason.clone()).or_default() += 1;
    }
}

/// Returns a string field, which is empty if it is absent.
pub(super) fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// Returns an integer field. JSON has those of 64 bits as strings.
pub(super) fn number(field: &Value) -> u64 {
    field.as_u64().or_else(|| field.as_str()?.parse().ok()).unwrap_or(0)
}

/// Returns the words of a customer's message.
pub(super) fn question(message: MessageId) -> String {
    format!("My parcel has not arrived yet. Where is it? {}", message.marker())
}
