//! Small IMAP and SMTP servers on the in-memory network.

use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use platform::{BoxConn, Env};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Notify;

#[derive(Default)]
pub struct State {
    pub validity: u32,
    /// Each mail and whether it is seen. Its UID is its index plus one.
    pub mails: Vec<(String, bool)>,
    pub lacks_idle: bool,
    /// A command that contains the first string gets the second as its reply.
    pub refusal: Option<(&'static str, &'static str)>,
    pub connections: usize,
    /// Every line that the servers have received.
    pub received: Vec<String>,
}

#[derive(Clone, Default)]
pub struct Servers {
    state: Arc<Mutex<State>>,
    delivered: Arc<Notify>,
}

impl Servers {
    pub async fn start(env: &Env) -> Self {
        let servers = Self::default();
        servers.state().validity = 1;
        for port in [143, 587] {
            let mut listener = env.network.listen(([127, 0, 0, 1], port).into()).await.unwrap();
            let servers = servers.clone();
            let edge = env.edge.clone();
            let accept = async move {
                while let Ok((connection, _)) = listener.accept().await {
                    servers.state().connections += 1;
                    edge.spawn("session", servers.clone().serve(connection, port)).detach();
                }
            };
            env.edge.spawn("accept", accept).detach();
        }
        servers
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn deliver(&self, text: &str, seen: bool) {
        let mail = format!("From: ann@example.org\r\n\r\n{text}");
        self.state().mails.push((mail, seen));
        self.delivered.notify_waiters();
    }

    pub fn has_received(&self, text: &str) -> bool {
        self.state().received.iter().any(|line| line.contains(text))
    }

    pub fn has_received_encoded(&self, text: &str) -> bool {
        self.has_received(&STANDARD.encode(text))
    }

    async fn serve(self, connection: BoxConn, port: u16) -> std::io::Result<()> {
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        let validity = self.state().validity;
        // The tag of the unfinished IMAP command, or `DATA` while SMTP receives a mail.
        let mut pending = String::new();
        let mut reply = if port == 143 { "* OK hello" } else { "220 hello" }.to_owned();
        loop {
            if !reply.is_empty() {
                writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
            }
            let line = tokio::select! {
                biased;
                line = lines.next_line() => line?,
                () = self.delivered.notified(), if port == 143 && !pending.is_empty() => {
                    reply = "* 1 EXISTS".into();
                    continue;
                }
            };
            let mut state = self.state();
            let Some(line) = line.filter(|_| state.validity == validity) else {
                return Ok(());
            };
            state.received.push(line.clone());
            let refusal = state.refusal.filter(|(command, _)| line.contains(command));
            reply = match (port, refusal) {
                (143, Some((_, status))) => format!("{} {status}", line.split(' ').next().unwrap()),
                (143, None) => imap(&mut state, &line, &mut pending),
                (_, Some((_, status))) => status.into(),
                (_, None) => smtp(&line, &mut pending).into(),
            };
        }
    }
}

fn smtp(line: &str, pending: &mut String) -> &'static str {
    match line.split(' ').next().unwrap() {
        "." => pending.clear(),
        _ if !pending.is_empty() => return "",
        "EHLO" => return "250-hello\r\n250 AUTH PLAIN XOAUTH2",
        "AUTH" => return "235 welcome",
        "DATA" => {
            pending.push_str("DATA");
            return "354 continue";
        }
        _ => {}
    }
    "250 done"
}

fn imap(state: &mut State, line: &str, pending: &mut String) -> String {
    if !pending.is_empty() {
        return format!("{} OK done", std::mem::take(pending));
    }
    let words: Vec<&str> = line.split(' ').collect();
    let count = state.mails.len();
    let range = |set: &str| {
        let (first, last) = set.split_once(':').unwrap_or((set, set));
        let (first, last): (usize, _) = (first.parse().unwrap(), last.parse().unwrap_or(count));
        first.min(last).max(1)..=first.max(last).min(count)
    };
    let data = match words[1..] {
        ["IDLE"] | ["AUTHENTICATE", _] => {
            pending.push_str(words[0]);
            return "+ continue".into();
        }
        ["CAPABILITY"] if state.lacks_idle => "* CAPABILITY IMAP4rev1\r\n".into(),
        ["CAPABILITY"] => "* CAPABILITY IMAP4rev1 IDLE\r\n".into(),
        ["SELECT", _] => {
            format!("* OK [UIDVALIDITY {}] x\r\n* OK [UIDNEXT {}] x\r\n", state.validity, count + 1)
        }
        ["UID", "SEARCH", "UID", set, ref criteria @ ..] => {
            let found = range(set).filter(|uid| criteria != ["UNSEEN"] || !state.mails[uid - 1].1);
            let found = Vec::from_iter(found.map(|uid| format!(" {uid}")));
            format!("* SEARCH{}\r\n", found.concat())
        }
        ["UID", "STORE", set, ..] => {
            range(set).for_each(|uid| state.mails[uid - 1].1 = true);
            String::new()
        }
        ["UID", "FETCH", uids, item] => {
            uids.split(',').map(|uid| fetch(state, uid, item)).collect()
        }
        _ => String::new(),
    };
    format!("{data}{} OK done", words[0])
}

fn fetch(state: &State, uid: &str, item: &str) -> String {
    let mail = &state.mails[uid.parse::<usize>().unwrap() - 1].0;
    let value = match item.strip_prefix("(BODY.PEEK[]<0.") {
        None => format!("RFC822.SIZE {}", mail.len()),
        Some(limit) => {
            let length = mail.len().min(limit.trim_end_matches(">)").parse().unwrap());
            format!("BODY[]<0> {{{length}}}\r\n{}", &mail[..length])
        }
    };
    format!("* {uid} FETCH (UID {uid} {value})\r\n")
}
