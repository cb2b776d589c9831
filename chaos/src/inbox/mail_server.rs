//! Connects the fake mail server to the log.
//!
//! It serves the mails of the log, and adds the replies that it accepts to the log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use platform::{AbortOnDrop, Env};
use service_testkit::fake_mail::{Listeners, SentMail};

use super::log::{Log, MAILBOX, REPLY, Received, number_in};

/// The IMAP and SMTP servers of one mailbox.
pub(super) struct MailServer {
    inner: service_testkit::fake_mail::MailServer,
    /// The options that connect the `email` adapter to this server.
    pub(super) options: BTreeMap<&'static str, String>,
    pub(super) log: Mutex<Log>,
}

impl MailServer {
    /// Listens at `ip` until the returned task is dropped. Must be called on the runtime of `env`.
    pub(super) async fn start(
        env: Env,
        ip: IpAddr,
        log: Log,
    ) -> anyhow::Result<(Arc<Self>, AbortOnDrop<()>)> {
        let listeners = Listeners::bind(&*env.network, ip).await?;
        let options = listeners.adapter_options(MAILBOX)?;
        let inner = service_testkit::fake_mail::MailServer::default();
        for (number, mail) in log.mails.iter().enumerate() {
            inner.deliver(mail.render(number), false);
        }
        let server = Arc::new(Self { inner: inner.clone(), options, log: Mutex::new(log) });
        let receiver = server.clone();
        let on_sent = move |mail: SentMail| {
            receiver.log.lock().received.extend(parse_reply(&mail.text, mail.recipients));
        };
        let serving = env.edge.spawn("mail server", inner.serve(listeners, Box::new(on_sent)));
        Ok((server, serving.abort_on_drop()))
    }

    /// Delivers the customers' next mail.
    pub(super) fn deliver_next(&self) {
        let mut log = self.log.lock();
        let number = log.mails.len();
        log.write_next();
        self.inner.deliver(log.mails[number].render(number), false);
    }

    /// Returns the number of mails up to the last one that the cluster has marked as seen.
    pub(super) fn seen(&self) -> usize {
        self.inner.state().mails.iter().rposition(|mail| mail.is_seen).map_or(0, |last| last + 1)
    }
}

/// Returns the first text between angle brackets.
fn in_brackets(text: &str) -> Option<String> {
    Some(text.split_once('<')?.1.split_once('>')?.0.to_owned())
}

/// Returns `None` for a mail that no agent has written, such as a survey.
fn parse_reply(mail: &str, recipients: Vec<String>) -> Option<Received> {
    let message_id = in_brackets(mail.split_once("Message-ID:")?.1)?;
    Some(Received { reply: number_in(mail, REPLY)?, recipients, message_id })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_drained_only_after_every_mail_is_seen() {
        assert!(!Log::with_backlog(3).is_drained(2));
        assert!(Log::with_backlog(3).is_drained(3));
    }

    #[test]
    fn reply_is_not_mistaken_for_one_that_it_quotes() {
        let mail = "In-Reply-To: <a@b>\nMessage-ID:\n <c@d>\n\nReply 7\n\n> Reply 3\n.\n";
        let received = parse_reply(mail, Vec::new()).unwrap();
        assert_eq!((received.reply, received.message_id.as_str()), (7, "c@d"));
    }
}
