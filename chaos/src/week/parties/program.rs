//! A script that plays people, and its connection to the ledger.
//!
//! The script finds a Unix socket in the variable `LEDGER`. For each [`Call`], it connects, writes one
//! line of JSON, and reads the answer to its end. It asks for its orders regularly.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use platform::{AbortOnDrop, Env};
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};
use workload::admin::POLL_INTERVAL;
use workload::ledger::{Act, Channel, CustomerId, DeskState, Ledger, MessageId, Outcome};

/// Time allowed for a script's first message, and for its last exchange.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(150);

/// What a script reports or asks. Each stands for the ledger's method of that name.
#[derive(Deserialize)]
#[serde(tag = "call", rename_all = "snake_case")]
enum Call {
    /// Answered with the number that stands for the customer in later calls.
    Customer {
        addresses: Vec<String>,
    },
    /// Answered with the marker.
    Request {
        customer: usize,
    },
    /// Answered with the marker.
    Reply {
        agent: String,
        read: String,
    },
    Settled {
        marker: String,
        outcome: Outcome,
    },
    /// Answered with true for a new reply.
    CustomerSaw {
        customer: usize,
        copy: String,
        text: String,
        /// The content of each file, in Base64.
        #[serde(default)]
        files: Vec<String>,
    },
    DeskSaw {
        text: String,
    },
    Desk {
        agent: String,
        state: DeskState,
    },
    Acted {
        agent: String,
        thread: String,
        act: Act,
    },
    /// Answered with the names of the events that have ended, and whether the run is ending.
    Orders,
}

/// The harness's side of the calls.
struct Session {
    ledger: Ledger,
    site: String,
    customers: Vec<CustomerId>,
    /// The script's messages by their marker.
    messages: BTreeMap<String, MessageId>,
    has_written: bool,
    is_stopping: bool,
}

impl Session {
    fn answer(&mut self, call: Call) -> anyhow::Result<Value> {
        match call {
            Call::Customer { addresses } => {
                let addresses = Vec::from_iter(addresses.iter().map(String::as_str));
                self.customers.push(self.ledger.customer(Channel::Chat, &self.site, &addresses));
                return Ok(json!(self.customers.len() - 1));
            }
            Call::Request { customer } => {
                let message = self.ledger.request(self.customer(customer)?);
                return Ok(self.remember(message));
            }
            Call::Reply { agent, read } => {
                let message =
                    self.ledger.reply(&agent, &read).context("the text has no request")?;
                return Ok(self.remember(message));
            }
            Call::CustomerSaw { customer, copy, text, files } => {
                let files: Vec<_> =
                    files.iter().map(|file| STANDARD.decode(file)).collect::<Result<_, _>>()?;
                let files = Vec::from_iter(files.iter().map(Vec::as_slice));
                let reply =
                    self.ledger.customer_saw(self.customer(customer)?, &copy, &text, &files);
                return Ok(json!(reply.is_some()));
            }
            Call::Orders => {
                let ended = self.ledger.ended_events();
                return Ok(json!({"ended": ended, "isStopping": self.is_stopping}));
            }
            Call::Settled { marker, outcome } => {
                let message = self.messages.get(&marker).context("the marker is unknown")?;
                self.ledger.settled(*message, outcome);
                self.has_written |= outcome == Outcome::Acknowledged;
            }
            Call::DeskSaw { text } => drop(self.ledger.desk_saw(&text)),
            Call::Desk { agent, state } => self.ledger.desk(&agent, state),
            Call::Acted { agent, thread, act } => self.ledger.acted(&agent, &thread, act),
        }
        Ok(Value::Null)
    }

    fn customer(&self, number: usize) -> anyhow::Result<CustomerId> {
        self.customers.get(number).copied().context("the customer is unknown")
    }

    fn remember(&mut self, message: MessageId) -> Value {
        self.messages.insert(message.marker(), message);
        json!(message.marker())
    }
}

/// A running script. It is killed when this is dropped.
pub(super) struct Program {
    process: Child,
    log: PathBuf,
    session: Arc<Mutex<Session>>,
    _serving: AbortOnDrop<()>,
    _socket_dir: TempDir,
}

impl Program {
    /// Starts a script whose customers are at `site`, and waits until one has sent a message.
    pub(super) async fn start(
        mut command: Command,
        env: &Env,
        ledger: &Ledger,
        site: String,
        log: PathBuf,
    ) -> anyhow::Result<Self> {
        let session = Arc::new(Mutex::new(Session {
            ledger: ledger.clone(),
            site,
            customers: Vec::new(),
            messages: BTreeMap::new(),
            has_written: false,
            is_stopping: false,
        }));
        let socket_dir = TempDir::with_prefix(format!("antiphon-chaos-{}-", std::process::id()))?;
        let socket = socket_dir.path().join("ledger");
        let serving = serve(UnixListener::bind(&socket)?, session.clone());
        let serving = env.edge.spawn("ledger socket", serving).abort_on_drop();

        let output = std::fs::File::create(&log)?;
        command.env("LEDGER", &socket).env("TMPDIR", socket_dir.path());
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let mut process = command.kill_on_drop(true).spawn()?;
        let deadline = Instant::now() + SCRIPT_TIMEOUT;
        while !session.lock().has_written {
            let is_starting = process.try_wait()?.is_none() && Instant::now() < deadline;
            ensure!(is_starting, "a script has sent no message: see {}", log.display());
            sleep(POLL_INTERVAL).await;
        }
        Ok(Self { process, log, session, _serving: serving, _socket_dir: socket_dir })
    }

    /// Orders the script to end, and fails unless it then exits successfully.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.session.lock().is_stopping = true;
        let log = self.log.display();
        let status = timeout(SCRIPT_TIMEOUT, self.process.wait()).await;
        let status = status.with_context(|| format!("a script did not end: see {log}"))??;
        ensure!(status.success(), "a script failed with {status}: see {log}");
        Ok(())
    }
}

/// Answers one call after another. A script fails if it gets no answer.
async fn serve(listener: UnixListener, session: Arc<Mutex<Session>>) {
    while let Ok((stream, _)) = listener.accept().await {
        if let Err(error) = serve_call(stream, &session).await {
            eprintln!("a script's call to the ledger failed: {error:#}");
        }
    }
}

async fn serve_call(stream: UnixStream, session: &Mutex<Session>) -> anyhow::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    let answer = session.lock().answer(serde_json::from_str(&line)?)?;
    Ok(stream.write_all(answer.to_string().as_bytes()).await?)
}
