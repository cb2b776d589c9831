//! The IMAP commands that the adapter needs (RFC 3501 and RFC 2177).
//!
//! Responses are parsed by async-imap's parser. Its client is not used, because it reports a failed
//! or interrupted `SEARCH` or `FETCH` as an empty result, which would skip mail, and because it
//! logs passwords and mail at the trace level.

use std::collections::BTreeMap;
use std::time::Duration;

use async_imap::imap_proto::{AttributeValue, Capability, MailboxDatum, Response, ResponseCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use channel_adapter::ProviderError;
use tokio::time::Instant;

use crate::credentials::Secret;
use crate::settings::{Account, Security};
use crate::wire::{Wire, unavailable};

/// The most that a server may send in reply to one command, besides the mail. It has room for a
/// search that finds a million mails.
const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The time between two checks if the server does not support `IDLE`.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks that the server accepts the credentials and has the mailbox.
pub(crate) async fn probe(account: &Account) -> Result<(), ProviderError> {
    let mut session = Session::sign_in(account).await?;
    let status = format!("STATUS {} (UIDVALIDITY)", quoted(&account.mailbox));
    session.require(&status, "cannot open the mailbox").await?;
    session.send("LOGOUT").await
}

/// A connection. After an error or a canceled call, it must be dropped.
pub(crate) struct Session {
    wire: Wire,
    /// The number of the latest command.
    tag: u64,
    reply_bytes_max: usize,
    /// How much more the server may send in reply to the latest command.
    bytes_left: usize,
    supports_idle: bool,
    /// True if the server has announced mail since the latest search began.
    has_new_mail: bool,
    /// The mailbox's `UIDVALIDITY`.
    pub validity: u32,
    /// No mail had a higher UID when the mailbox was opened.
    pub initial_uid: u32,
}

/// The untagged responses to a command, or `None` if the server refused it.
type Reply = Option<Vec<Vec<u8>>>;

impl Session {
    /// Connects, signs in and opens the account's mailbox.
    pub async fn open(account: &Account) -> Result<Self, ProviderError> {
        let mut session = Self::sign_in(account).await?;
        let select = format!("SELECT {}", quoted(&account.mailbox));
        let reply = session.require(&select, "cannot open the mailbox").await?;
        let mut validity = None;
        let mut next_uid = None;
        for response in parsed(&reply) {
            if let Response::Data { outcome, .. } = response {
                match outcome.code {
                    Some(ResponseCode::UidValidity(value)) => validity = Some(value),
                    Some(ResponseCode::UidNext(value)) => next_uid = Some(value),
                    _ => {}
                }
            }
        }
        session.validity = validity.ok_or_else(|| failure("reports no UIDVALIDITY"))?;
        session.initial_uid = match next_uid {
            Some(next) => next.saturating_sub(1),
            None => session.search("ALL").await?.pop().unwrap_or(0),
        };
        Ok(session)
    }

    async fn sign_in(account: &Account) -> Result<Self, ProviderError> {
        let mut session = Self {
            wire: Wire::dial(account, &account.imap).await?,
            tag: 0,
            reply_bytes_max: REPLY_BYTES_MAX,
            bytes_left: REPLY_BYTES_MAX,
            supports_idle: false,
            has_new_mail: false,
            validity: 0,
            initial_uid: 0,
        };
        if !starts_with(&session.read().await?, "* OK") {
            return Err(failure("refused the connection"));
        }
        if account.imap.security == Security::StartTls {
            session.require("STARTTLS", "does not support STARTTLS").await?;
            session.wire = session.wire.start_tls(account, &account.imap).await?;
        }
        let credentials = &account.imap_credentials;
        let user = &credentials.username;
        let reply = match &credentials.secret {
            Secret::Password(password) if user.is_ascii() && password.is_ascii() => {
                session.command(&format!("LOGIN {} {}", quoted(user), quoted(password))).await?
            }
            Secret::Password(password) => {
                session.authenticate("PLAIN", &format!("\0{user}\0{password}")).await?
            }
            Secret::OAuth(oauth) => {
                let token = oauth.access_token().await?;
                let answer = format!("user={user}\x01auth=Bearer {token}\x01\x01");
                session.authenticate("XOAUTH2", &answer).await?
            }
        };
        if reply.is_none() {
            credentials.forget_token();
            return Err(failure("refused the credentials"));
        }
        let reply = session.require("CAPABILITY", "refused CAPABILITY").await?;
        session.supports_idle = has_capability(&reply, "IDLE");
        if has_capability(&reply, "ID") {
            // NetEase opens a mailbox only for a client that has identified itself.
            session.command(r#"ID ("name" "Antiphon")"#).await?;
        }
        Ok(session)
    }

    async fn authenticate(
        &mut self,
        mechanism: &str,
        answer: &str,
    ) -> Result<Reply, ProviderError> {
        self.send(&format!("AUTHENTICATE {mechanism}")).await?;
        // A second challenge describes an error, and takes an empty answer.
        self.finish(&STANDARD.encode(answer)).await
    }

    /// Returns the UIDs that match `criteria`, in ascending order.
    pub async fn search(&mut self, criteria: &str) -> Result<Vec<u32>, ProviderError> {
        self.has_new_mail = false;
        let reply = self.require(&format!("UID SEARCH {criteria}"), "failed to search").await?;
        let mut uids = Vec::new();
        for raw in reply.iter().filter(|raw| starts_with(raw, "* SEARCH")) {
            let Ok((_, Response::MailboxData(MailboxDatum::Search(found)))) = Response::parse(raw)
            else {
                return Err(failure("sent a malformed search result"));
            };
            uids.extend(found);
        }
        uids.sort_unstable();
        uids.dedup();
        Ok(uids)
    }

    /// Returns a mail's size, or `None` if the server does not provide it.
    pub async fn size(&mut self, uid: u32) -> Result<Option<usize>, ProviderError> {
        let uids = [uid];
        let sizes = self.fetch(&uids, "RFC822.SIZE", |attribute| match attribute {
            AttributeValue::Rfc822Size(size) => Some(size as usize),
            _ => None,
        });
        Ok(sizes.await?.remove(&uid))
    }

    /// Returns the first `bytes_max` bytes of a mail without marking it as seen, or `None` if the
    /// server does not provide them.
    pub async fn content(
        &mut self,
        uid: u32,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, ProviderError> {
        Ok(self.contents(&[uid], bytes_max).await?.remove(&uid))
    }

    /// Like [`Self::content`], for several mails in one round trip. Returns them by UID.
    pub async fn contents(
        &mut self,
        uids: &[u32],
        bytes_max: usize,
    ) -> Result<BTreeMap<u32, Bytes>, ProviderError> {
        self.reply_bytes_max = self.reply_bytes_max.max(REPLY_BYTES_MAX + uids.len() * bytes_max);
        let item = format!("BODY.PEEK[]<0.{bytes_max}>");
        self.fetch(uids, &item, |attribute| match attribute {
            AttributeValue::BodySection { data, .. } => Some(Bytes::from(data?.into_owned())),
            _ => None,
        })
        .await
    }

    /// Returns an item of each mail for which the server provides it, by UID.
    async fn fetch<T>(
        &mut self,
        uids: &[u32],
        item: &str,
        pick: fn(AttributeValue<'_>) -> Option<T>,
    ) -> Result<BTreeMap<u32, T>, ProviderError> {
        let set = Vec::from_iter(uids.iter().map(u32::to_string)).join(",");
        let reply = self.command(&format!("UID FETCH {set} ({item})")).await?;
        let reply = reply.unwrap_or_default();
        let mut found = BTreeMap::new();
        for response in parsed(&reply) {
            let Response::Fetch(_, attributes) = response else { continue };
            let uid = attributes.iter().find_map(|attribute| match attribute {
                AttributeValue::Uid(uid) => Some(*uid),
                _ => None,
            });
            found.extend(uid.zip(attributes.into_iter().find_map(pick)));
        }
        Ok(found)
    }

    /// Marks the mail above `after` and up to `uid` as seen. A read-only mailbox is not an error.
    pub async fn mark_seen(&mut self, after: u32, uid: u32) -> Result<(), ProviderError> {
        let unseen = self.search(&format!("UID {}:{uid} UNSEEN", after + 1)).await?;
        if let Some(first) = unseen.first().filter(|first| after < **first && **first <= uid) {
            self.command(&format!(r"UID STORE {first}:{uid} +FLAGS.SILENT (\Seen)")).await?;
        }
        Ok(())
    }

    /// Waits until there may be new mail, or until `deadline`.
    pub async fn wait(&mut self, deadline: Instant) -> Result<(), ProviderError> {
        if self.has_new_mail {
            return Ok(());
        }
        if !self.supports_idle {
            tokio::time::sleep_until(deadline.min(Instant::now() + CHECK_INTERVAL)).await;
            return self.require("NOOP", "refused NOOP").await.map(drop);
        }
        self.send("IDLE").await?;
        loop {
            let response = self.read().await?;
            if response.starts_with(b"+") {
                break;
            }
            if self.outcome(&response).is_some() {
                self.supports_idle = false;
                return Ok(());
            }
        }
        while !self.has_new_mail
            && tokio::time::timeout_at(deadline, self.wire.readable()).await.is_ok()
        {
            let response = self.read().await?;
            if self.outcome(&response).is_some() {
                self.supports_idle = false;
                return Ok(());
            }
        }
        self.wire.write_line("DONE").await?;
        self.finish("").await.map(drop)
    }

    /// Runs a command, and fails with `problem` if the server refuses it.
    async fn require(
        &mut self,
        command: &str,
        problem: &str,
    ) -> Result<Vec<Vec<u8>>, ProviderError> {
        self.command(command).await?.ok_or_else(|| failure(problem))
    }

    async fn command(&mut self, command: &str) -> Result<Reply, ProviderError> {
        self.send(command).await?;
        self.finish("").await
    }

    async fn send(&mut self, command: &str) -> Result<(), ProviderError> {
        self.tag += 1;
        self.bytes_left = self.reply_bytes_max;
        self.wire.write_line(&format!("A{} {command}", self.tag)).await
    }

    /// Reads the rest of the latest command's reply. The first challenge receives `answer`.
    async fn finish(&mut self, mut answer: &str) -> Result<Reply, ProviderError> {
        let mut responses = Vec::new();
        loop {
            let response = self.read().await?;
            match (self.outcome(&response), response.first()) {
                (Some(succeeded), _) => return Ok(succeeded.then_some(responses)),
                (None, Some(b'+')) => self.wire.write_line(std::mem::take(&mut answer)).await?,
                (None, Some(b'*')) => responses.push(response),
                (None, _) => return Err(failure("sent a malformed response")),
            }
        }
    }

    /// Returns whether the latest command succeeded, if `response` completes it.
    fn outcome(&self, response: &[u8]) -> Option<bool> {
        let status = response.strip_prefix(format!("A{} ", self.tag).as_bytes())?;
        Some(starts_with(status, "OK"))
    }

    /// Reads one response, including its literals.
    async fn read(&mut self) -> Result<Vec<u8>, ProviderError> {
        let mut response = Vec::new();
        loop {
            let start = response.len();
            self.wire.read_line(&mut response, self.bytes_left - start).await?;
            let Some(length) = literal_length(&response[start..]) else {
                break;
            };
            if length > self.bytes_left - response.len() {
                return Err(failure("sent too much data"));
            }
            self.wire.read_exact(&mut response, length).await?;
        }
        self.bytes_left -= response.len();
        // IMAP forbids NUL, but some servers pass it on from a mail, which would not parse.
        for byte in response.iter_mut().filter(|byte| **byte == 0) {
            *byte = b' ';
        }
        let last_word = response.trim_ascii_end().rsplit(|byte| *byte == b' ').next();
        self.has_new_mail |= last_word.is_some_and(|word| word.eq_ignore_ascii_case(b"EXISTS"));
        Ok(response)
    }
}

/// Returns the length of the literal that `line` announces, as in `BODY[] {42}`.
fn literal_length(line: &[u8]) -> Option<usize> {
    let line = line.strip_suffix(b"}\r\n")?;
    let digits = line.rsplit(|byte| *byte == b'{').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Parses the responses, and skips those of unknown extensions.
fn parsed(reply: &[Vec<u8>]) -> impl Iterator<Item = Response<'_>> {
    // The parser recurses into nested lists, and no response that the adapter asks for has many.
    let is_flat = |raw: &&Vec<u8>| {
        let line = raw.iter().take_while(|byte| **byte != b'\n');
        line.filter(|byte| **byte == b'(').count() <= 16
    };
    let responses = reply.iter().filter(is_flat);
    responses.filter_map(|raw| Some(Response::parse(raw).ok()?.1))
}

fn has_capability(reply: &[Vec<u8>], name: &str) -> bool {
    let is_named = |capability: &Capability<'_>| matches!(capability, Capability::Atom(atom) if atom.eq_ignore_ascii_case(name));
    parsed(reply)
        .any(|response| matches!(response, Response::Capabilities(all) if all.iter().any(is_named)))
}

fn starts_with(response: &[u8], prefix: &str) -> bool {
    let start = response.get(..prefix.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn failure(problem: &str) -> ProviderError {
    unavailable("IMAP", problem)
}
