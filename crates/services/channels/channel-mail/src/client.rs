//! The adapter of one mailbox, and the checks that precede connecting it.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use channel_adapter::{
    Adapter, Capabilities, InboundMessage, OptionError, Options, OutboundMessage, Polled,
    ProviderError,
};
use lettre::message::{Mailbox as NamedAddress, MessageBuilder, SinglePart};
use platform::Env;
use tokio::sync::Mutex;

use crate::compose::{Composed, compose_mail};
use crate::graph::{Graph, Inbox};
use crate::mailbox::{self, Mailbox};
use crate::mime::Part;
use crate::settings::{Account, Identity, parse_address};
use crate::{CAPABILITIES, digest, imap, one_line, release_mail, smtp};

/// The connection to one mailbox.
pub struct MailClient {
    env: Env,
    transport: Transport,
}

enum Transport {
    Imap(Box<Account>, Box<Mutex<Mailbox>>),
    Graph(Box<Graph>, Box<Mutex<Inbox>>),
}

/// What a mailbox contains before it is connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// The number of unread mails.
    pub unread_count: u32,
    /// The cursor from which [`Adapter::poll`] leaves the present mail alone, and reads all later mail.
    pub end_cursor: String,
}

/// A test mail that has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TestArrival {
    /// True if it has a DKIM signature of the mailbox's domain. The signature is not verified.
    pub is_signed: bool,
}

impl MailClient {
    /// Validates the options of the `email` adapter, without contacting a server. Unless
    /// `access_token` is empty, the client signs in with it and renews nothing.
    ///
    /// # Errors
    /// Returns the first option that is missing or malformed.
    pub async fn new(
        options: &Options,
        env: &Env,
        access_token: &str,
    ) -> Result<Self, OptionError> {
        let transport = if options.get("graph_url").is_empty() {
            let account = Account::new(options, env, access_token).await?;
            Transport::Imap(Box::new(account), Box::default())
        } else {
            let graph = Graph::new(options, env, access_token).await?;
            Transport::Graph(Box::new(graph), Box::default())
        };
        Ok(Self { env: env.clone(), transport })
    }

    fn identity(&self) -> &Identity {
        match &self.transport {
            Transport::Imap(account, _) => &account.identity,
            Transport::Graph(graph, _) => &graph.identity,
        }
    }

    /// Returns the mailbox's address, in lowercase.
    pub fn address(&self) -> &str {
        &self.identity().origin.address
    }

    /// Signs in to the incoming server, and looks at the mailbox without changing it.
    ///
    /// # Errors
    /// Fails if the server is unreachable or refuses.
    pub async fn inspect(&self) -> Result<Contents, ProviderError> {
        match &self.transport {
            Transport::Imap(account, _) => mailbox::inspect(account).await,
            Transport::Graph(graph, _) => {
                let end_cursor = graph.cursor_at_end();
                Ok(Contents { unread_count: graph.count_unread().await?, end_cursor })
            }
        }
    }

    /// Signs in to the outgoing server, if the mailbox has a separate one.
    ///
    /// # Errors
    /// Fails if the server is unreachable or refuses.
    pub async fn check_sending(&self) -> Result<(), ProviderError> {
        match &self.transport {
            Transport::Imap(account, _) => smtp::probe(account).await,
            Transport::Graph(..) => Ok(()),
        }
    }

    /// Sends a test mail. It lacks the marks of the mailbox's own mail, so one to the mailbox itself
    /// becomes a request like a customer's.
    ///
    /// # Errors
    /// Fails if the address is malformed, or if the server does not accept the mail.
    pub async fn send_test(
        &self,
        recipient: &str,
        subject: &str,
        text: &str,
    ) -> Result<(), ProviderError> {
        let mail = self.compose_test(recipient, subject, text);
        let mail = mail.ok_or_else(|| ProviderError::Refused("the address is not valid".into()))?;
        match &self.transport {
            Transport::Imap(account, _) => smtp::send(account, &mail).await,
            Transport::Graph(graph, _) => graph.submit(&mail).await,
        }
    }

    fn compose_test(&self, recipient: &str, subject: &str, text: &str) -> Option<Composed> {
        let Identity { address, origin, .. } = self.identity();
        let to = parse_address(recipient)?;
        let key = digest(&[recipient.as_bytes(), subject.as_bytes()]);
        let message_id = format!("test.{key}@{}", address.domain());
        let name = one_line(&origin.name.replace(['"', '\\'], ""), 80);
        let built = MessageBuilder::new()
            .date(UNIX_EPOCH + Duration::from_millis(self.env.clock.now_ms()))
            .from(NamedAddress::new(Some(name).filter(|name| !name.is_empty()), address.clone()))
            .to(NamedAddress::new(None, to.clone()))
            .subject(subject)
            .message_id(Some(format!("<{message_id}>")))
            .singlepart(SinglePart::plain(text.to_owned()));
        Some(Composed { message_id, recipients: vec![to], bytes: built.ok()?.formatted() })
    }

    /// Looks for a recent mail whose subject has `word`, which must be alphanumeric ASCII.
    ///
    /// # Errors
    /// Fails if the server is unreachable or refuses.
    pub async fn find_test(&self, word: &str) -> Result<Option<TestArrival>, ProviderError> {
        let found = match &self.transport {
            Transport::Imap(account, _) => mailbox::find_recent(account, word).await?,
            Transport::Graph(graph, _) => graph.find_recent(word).await?,
        };
        let domain = self.identity().address.domain();
        Ok(found.and_then(|raw| arrival(&raw, word, domain)))
    }
}

fn arrival(raw: &[u8], word: &str, domain: &str) -> Option<TestArrival> {
    let mail = Part::parse_headers(raw);
    let own_tag = format!("d={domain}");
    let mut tags = mail.fields("DKIM-Signature").flat_map(|signature| signature.split(';'));
    let is_signed = tags.any(|tag| tag.trim().eq_ignore_ascii_case(&own_tag));
    // Some servers ignore the criteria of a search.
    let is_test = mail.headers.subject().is_some_and(|subject| subject.contains(word));
    is_test.then_some(TestArrival { is_signed })
}

#[async_trait::async_trait]
impl Adapter for MailClient {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    async fn poll(&self, cursor: &str) -> Result<Polled, ProviderError> {
        match &self.transport {
            Transport::Imap(account, mailbox) => mailbox.lock().await.poll(account, cursor).await,
            Transport::Graph(graph, inbox) => inbox.lock().await.poll(graph, cursor).await,
        }
    }

    fn release(&self, raw: &Bytes) -> Option<InboundMessage> {
        release_mail(raw, self.address())
    }

    async fn download(&self, reference: &str, bytes_max: usize) -> Result<Bytes, ProviderError> {
        match &self.transport {
            Transport::Imap(account, _) => {
                mailbox::download_again(account, reference, bytes_max).await
            }
            Transport::Graph(graph, _) => graph.download(reference, bytes_max).await,
        }
    }

    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError> {
        let account = match &self.transport {
            Transport::Imap(account, _) => account,
            Transport::Graph(graph, _) => return graph.send(message).await,
        };
        let origin = account.identity.origin.clone();
        let message = message.clone();
        let now_ms = self.env.clock.now_ms();
        let compose = move || compose_mail(&origin, &message, now_ms);
        let mail = self.env.compute.run(compose).await?;
        smtp::send(account, &mail).await?;
        Ok(mail.message_id)
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        match &self.transport {
            Transport::Imap(account, _) => {
                let checks = futures::future::try_join(smtp::probe(account), imap::probe(account));
                checks.await.map(drop)
            }
            Transport::Graph(graph, _) => graph.count_unread().await.map(drop),
        }
    }
}
