//! A post office that needs no other program: the fake IMAP and SMTP server.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use parking_lot::Mutex;
use platform::{AbortOnDrop, Env};
use serde_json::{Value, json};
use service_testkit::fake_mail::{Listeners, MailServer, SentMail};

use super::{ADDRESS, Delivered, Mail, PostOffice};

/// What a receiving server adds to a mail whose sender it has verified.
const VERIFIED: &str = "Authentication-Results: mx; dmarc=pass\r\n";

/// The IMAP and SMTP servers of one mailbox. They stop when this is dropped.
pub struct FakeMail {
    server: MailServer,
    /// The options that connect the `email` adapter to this server.
    options: BTreeMap<&'static str, String>,
    /// What the cluster has sent since the last `take_delivered`.
    sent: Arc<Mutex<Vec<SentMail>>>,
    _serving: AbortOnDrop<()>,
}

impl FakeMail {
    /// Listens at `ip`, in the network of `env`.
    pub async fn start(env: &Env, ip: IpAddr) -> anyhow::Result<Self> {
        let network = env.network.clone();
        let binding = async move { Listeners::bind(&*network, ip).await };
        let listeners = env.edge.spawn("mail server", binding).await??;
        let options = listeners.adapter_options(ADDRESS)?;

        let server = MailServer::default();
        let sent = Arc::new(Mutex::new(Vec::new()));
        let receiver = sent.clone();
        let on_sent = move |mail: SentMail| receiver.lock().push(mail);
        let serving =
            env.edge.spawn("mail server", server.clone().serve(listeners, Box::new(on_sent)));
        Ok(Self { server, options, sent, _serving: serving.abort_on_drop() })
    }

    /// Returns the number of mails after the last one that the cluster has marked as seen.
    pub fn unread(&self) -> usize {
        self.server.state().mails.iter().rev().take_while(|mail| !mail.is_seen).count()
    }
}

impl PostOffice for FakeMail {
    fn channel_settings(&self) -> Value {
        json!({
            "adapter": "email",
            "options": self.options,
            "allowPrivateHost": true,
            "requestsPerHour": u32::MAX,
        })
    }

    async fn send(&self, mail: &Mail) -> anyhow::Result<()> {
        let text = String::from_utf8(mail.render()?)?;
        self.server.deliver(format!("{VERIFIED}{text}"), false);
        Ok(())
    }

    fn take_delivered(&self) -> anyhow::Result<Vec<Delivered>> {
        let sent = std::mem::take(&mut *self.sent.lock());
        let mut delivered = Vec::new();
        for mail in &sent {
            for recipient in &mail.recipients {
                let parsed = Delivered::parse(recipient, mail.text.as_bytes());
                delivered
                    .push(parsed.with_context(|| format!("{recipient} got a malformed mail"))?);
            }
        }
        Ok(delivered)
    }
}
