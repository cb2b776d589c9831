//! A fake mail server that speaks as much IMAP and SMTP as the `email` adapter uses.
//!
//! The adapter's tests, the chaos scenarios and the benchmarks share it. It has one mailbox, accepts
//! any credentials, and runs on the real network or the one in memory. `imap` and `smtp` turn a line
//! into its reply. This module owns the connections, and injects the refusals.

mod imap;
mod smtp;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use platform::{BoxConn, Listener, Network};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, WriteHalf};
use tokio::sync::watch;

pub use smtp::SentMail;

/// More lines than a test sends, and few enough for a long benchmark.
const RECEIVED_LINES_MAX: usize = 100_000;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A mail in the mailbox.
pub struct StoredMail {
    /// The headers and the body.
    pub text: String,
    /// True if it has the flag `\Seen`.
    pub is_seen: bool,
}

/// What a test arranges and observes.
#[derive(Default)]
pub struct State {
    /// The mailbox. A mail's UID is its index plus one.
    pub mails: Vec<StoredMail>,
    /// Each increment changes `UIDVALIDITY`, and ends the open IMAP sessions at their next command.
    pub renumberings: u32,
    /// If set, the server does not offer `IDLE`.
    pub lacks_idle: bool,
    /// A line that contains the first string gets the second as its reply.
    pub refusal: Option<(&'static str, &'static str)>,
    /// The number of connections that were accepted.
    pub connections: usize,
    /// The first 100,000 lines that the server has received.
    pub received: Vec<String>,
}

impl State {
    /// Records a line, and returns the reply that refuses it, if any.
    fn receive(&mut self, line: &str) -> Option<&'static str> {
        if self.received.len() < RECEIVED_LINES_MAX {
            self.received.push(line.to_owned());
        }
        self.refusal.filter(|(pattern, _)| line.contains(pattern)).map(|(_, reply)| reply)
    }
}

/// The ports of a server.
pub struct Listeners {
    /// Accepts IMAP connections.
    pub imap: Box<dyn Listener>,
    /// Accepts SMTP connections.
    pub smtp: Box<dyn Listener>,
}

impl Listeners {
    /// Listens on two free ports of `ip`.
    pub async fn bind(network: &dyn Network, ip: IpAddr) -> io::Result<Self> {
        let any_port = SocketAddr::new(ip, 0);
        Ok(Self { imap: network.listen(any_port).await?, smtp: network.listen(any_port).await? })
    }

    /// Returns the options that connect the `email` adapter of the mailbox `address` to these ports.
    pub fn adapter_options(&self, address: &str) -> io::Result<BTreeMap<&'static str, String>> {
        let imap = self.imap.local_addr()?;
        let smtp = self.smtp.local_addr()?;
        Ok(BTreeMap::from([
            ("address", address.to_owned()),
            ("password", "any".to_owned()),
            ("allow_plaintext", "true".to_owned()),
            ("imap_host", imap.ip().to_string()),
            ("imap_port", imap.port().to_string()),
            ("imap_security", "none".to_owned()),
            ("smtp_host", smtp.ip().to_string()),
            ("smtp_port", smtp.port().to_string()),
            ("smtp_security", "none".to_owned()),
            ("smtp_auth", "false".to_owned()),
        ]))
    }
}

/// Receives each mail that a client has sent.
pub type OnSent = Box<dyn Fn(SentMail) + Send + Sync>;

/// The IMAP and SMTP server of one mailbox. Clones share their state.
#[derive(Clone, Default)]
pub struct MailServer {
    state: Arc<Mutex<State>>,
    deliveries: watch::Sender<()>,
}

impl MailServer {
    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a mail to the mailbox, and notifies the idling sessions.
    pub fn deliver(&self, text: String, is_seen: bool) {
        self.state().mails.push(StoredMail { text, is_seen });
        self.deliveries.send_replace(());
    }

    /// Returns true if a line in [`State::received`] contains `text`.
    pub fn has_received(&self, text: &str) -> bool {
        self.state().received.iter().any(|line| line.contains(text))
    }

    /// Serves until it is dropped. It calls `on_sent` before it acknowledges an outgoing mail.
    pub async fn serve(self, mut listeners: Listeners, on_sent: OnSent) {
        let mut sessions = FuturesUnordered::new();
        loop {
            let accepted = tokio::select! {
                biased;
                accepted = listeners.imap.accept() => {
                    accepted.map(|(connection, _)| self.serve_imap(connection).boxed())
                }
                accepted = listeners.smtp.accept() => {
                    accepted.map(|(connection, _)| self.serve_smtp(connection, &on_sent).boxed())
                }
                // A client observes the failure of its own session.
                Some(_ended) = sessions.next() => continue,
            };
            match accepted {
                Ok(session) => {
                    self.state().connections += 1;
                    sessions.push(session);
                }
                Err(error) => {
                    tracing::warn!(%error, "the fake mail server failed to accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn serve_imap(&self, connection: BoxConn) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        let mut deliveries = self.deliveries.subscribe();
        let mut session = imap::Session::default();
        let renumberings = self.state().renumberings;
        let mut reply = "* OK ready".to_owned();
        loop {
            respond(&mut writer, &reply).await?;
            let line = tokio::select! {
                biased;
                line = lines.next_line() => line?,
                Ok(()) = deliveries.changed(), if session.is_idling() => {
                    reply = format!("* {} EXISTS", self.state().mails.len());
                    continue;
                }
            };
            let mut state = self.state();
            let Some(line) = line.filter(|_| state.renumberings == renumberings) else {
                return Ok(());
            };
            let (tag, command) = line.split_once(' ').unwrap_or((line.as_str(), ""));
            reply = match state.receive(&line) {
                Some(refusal) => format!("{tag} {refusal}"),
                None => session.reply(&mut state, tag, command),
            };
        }
    }

    async fn serve_smtp(&self, connection: BoxConn, on_sent: &OnSent) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        let mut session = smtp::Session::default();
        respond(&mut writer, "220 ready").await?;
        while let Some(line) = lines.next_line().await? {
            let refusal = self.state().receive(&line);
            if let Some(reply) = refusal.or_else(|| session.reply(&line, on_sent)) {
                respond(&mut writer, reply).await?;
            }
        }
        Ok(())
    }
}

async fn respond(writer: &mut WriteHalf<BoxConn>, reply: &str) -> io::Result<()> {
    writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
    writer.flush().await
}
