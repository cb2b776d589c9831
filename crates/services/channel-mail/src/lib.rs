//! The `email` adapter: IMAP in, SMTP out.
//!
//! `mailbox` finds new mail and keeps the cursor. `inbound` turns each mail into an event, using
//! `mime`, `charset`, `html`, `quotes` and `classify`. `compose` builds a reply, and `smtp` submits
//! it. `thread` defines the headers that tie a reply to its conversation.
//!
//! Invariant: only plain text leaves this crate, so no markup of a mail reaches a page.
//! Invariant: mail is never deleted, and is marked as seen only after its event has been stored.

mod charset;
mod classify;
mod compose;
mod credentials;
mod html;
mod imap;
mod inbound;
mod mailbox;
mod mime;
mod quotes;
mod settings;
mod smtp;
mod thread;
mod wire;

#[cfg(test)]
mod adapter_test;
#[cfg(test)]
mod fakes_test;
#[cfg(test)]
mod inbound_test;

use std::sync::Arc;
use std::time::Duration;

use channel_adapter::{
    Adapter, AdapterFactory, AdapterSpec, Capabilities, OptionError, Options, OutboundMessage,
    Polled, ProviderError,
};
use platform::Env;

pub use inbound::read_mail;

use crate::mailbox::Mailbox;
use crate::settings::Account;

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
        Capabilities {
            polls: true,
            reply_window: None,
            reply_quota: None,
            text_bytes_max: 1024 * 1024,
            combines_files: true,
            templates: false,
            sender_is_forgeable: true,
            // A probe signs in twice, and providers limit the rate of sign-ins.
            probe_interval: Duration::from_secs(60),
        }
    }

    async fn poll(&self, cursor: &str) -> Result<Polled, ProviderError> {
        self.mailbox.lock().await.poll(&self.account, cursor).await
    }

    async fn download(&self, reference: &str, _: usize) -> Result<bytes::Bytes, ProviderError> {
        mailbox::download_file(&self.account, reference).await
    }

    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError> {
        let account = self.account.clone();
        let message = message.clone();
        let compose = move || compose::compose(&account, &message);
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

/// Compiles a regular expression that is a constant of this crate.
fn pattern(source: &str) -> regex::Regex {
    regex::Regex::new(source).expect("the pattern is valid")
}
