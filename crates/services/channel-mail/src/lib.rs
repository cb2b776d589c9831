//! The `email` adapter: IMAP in, SMTP out.
//!
//! `mailbox` finds new mail and keeps the cursor. `inbound` turns each mail into an event: `mime`
//! and `charset` decode it, `classify`, `checks` and `sender` read its headers, and `content` and
//! `quotes` read its body. `compose` builds a mail, and `smtp` submits it. `thread` defines the
//! headers that tie a reply to its ticket. Reading and composing need no server, so the simulated
//! mailbox uses them too.
//!
//! Invariant: only sanitized HTML leaves this crate, except in a file or in the original mail.
//! Invariant: mail is never deleted, and is marked as seen only after its event has been stored.

mod charset;
mod checks;
mod classify;
mod compose;
mod content;
mod credentials;
mod imap;
mod inbound;
mod mailbox;
mod mime;
mod quotes;
mod sender;
mod settings;
mod smtp;
mod thread;
mod wire;

#[cfg(test)]
mod adapter_test;
#[cfg(test)]
mod compose_test;
#[cfg(test)]
mod content_test;
#[cfg(test)]
mod fakes_test;
#[cfg(test)]
mod inbound_test;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{
    Adapter, AdapterFactory, AdapterSpec, Capabilities, InboundMessage, OptionError, Options,
    OutboundMessage, Polled, ProviderError,
};
use platform::Env;

pub use compose::{Composed, Origin, compose_mail};
pub use inbound::{read_mail, release_mail};

use crate::mailbox::Mailbox;
use crate::settings::Account;

/// What a mailbox allows. One mail carries any text with all of its files, so none is ever split.
pub const CAPABILITIES: Capabilities = Capabilities {
    polls: true,
    reply_window: None,
    reply_quota: None,
    text_bytes_max: 16 * 1024 * 1024,
    combines_files: true,
    templates: false,
    sender_is_forgeable: true,
    // A probe signs in twice, and providers limit the rate of sign-ins.
    probe_interval: Duration::from_secs(60),
};

/// Returns the factory of the `email` adapter.
pub fn factories() -> Vec<Arc<dyn AdapterFactory>> {
    vec![Arc::new(EmailFactory)]
}

struct EmailFactory;

#[async_trait::async_trait]
impl AdapterFactory for EmailFactory {
    fn spec(&self) -> &'static AdapterSpec {
        &settings::SPEC
    }

    fn is_email(&self, _: &std::collections::BTreeMap<String, String>) -> bool {
        true
    }

    async fn build(
        &self,
        _account: &str,
        options: &Options,
        env: &Env,
    ) -> Result<Arc<dyn Adapter>, OptionError> {
        Ok(Arc::new(Email {
            account: Arc::new(Account::new(options, env).await?),
            mailbox: tokio::sync::Mutex::default(),
        }))
    }
}

struct Email {
    account: Arc<Account>,
    mailbox: tokio::sync::Mutex<Mailbox>,
}

#[async_trait::async_trait]
impl Adapter for Email {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    async fn poll(&self, cursor: &str) -> Result<Polled, ProviderError> {
        self.mailbox.lock().await.poll(&self.account, cursor).await
    }

    fn release(&self, raw: &Bytes) -> Option<InboundMessage> {
        release_mail(raw, &self.account.origin.address)
    }

    async fn download(&self, reference: &str, bytes_max: usize) -> Result<Bytes, ProviderError> {
        mailbox::download_again(&self.account, reference, bytes_max).await
    }

    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError> {
        let origin = self.account.origin.clone();
        let message = message.clone();
        let now_ms = self.account.env.clock.now_ms();
        let compose = move || compose_mail(&origin, &message, now_ms);
        let mail = self.account.env.compute.run(compose).await?;
        smtp::send(&self.account, &mail).await?;
        Ok(mail.message_id)
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        let checks =
            futures::future::try_join(smtp::probe(&self.account), imap::probe(&self.account));
        checks.await.map(drop)
    }
}

/// Returns the first `chars_max` characters of `text` as one line without control characters.
fn one_line(text: &str, chars_max: usize) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    let spaced = words.filter(|word| !word.is_empty()).flat_map(|word| word.chars().chain([' ']));
    let line: String = spaced.take(chars_max).collect();
    line.trim_end().to_owned()
}

/// Returns a hash of these pieces as 32 hexadecimal digits.
fn digest(pieces: &[&[u8]]) -> String {
    let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
    for piece in pieces {
        hash.update(piece);
        hash.update(b"\0");
    }
    hash.finish().as_ref()[..16].iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Compiles a regular expression that is a constant of this crate.
fn pattern(source: &str) -> regex::Regex {
    regex::Regex::new(source).expect("the pattern is valid")
}
