//! Customers who write mails, or write on the messenger, and what reaches them there.
//!
//! Half of the messenger's customers have a verified second identity, to which their tickets move
//! while the messenger is down. A customer writes where they were last answered.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::ledger::{Channel, Outcome};
use super::office::{FILE_NAME, Office, question};
use super::parties::{File, Mail, MailSystem};
use crate::admin::Admin;
use crate::channels::Adapter;
use crate::channels::provider::Provider;

/// The channel account of the company's mailbox.
pub(super) const MAILBOX: &str = "mailbox";
/// How long a customer waits for an answer before they write again.
const PATIENCE: Duration = Duration::from_secs(45);
/// How often the customers' mailboxes and phones are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const MAILS_MAX: u64 = 2;
const MESSAGES_MAX: u64 = 5;

/// The mail servers, the messenger's provider, and their customers.
pub(super) struct Correspondents {
    pub(super) office: Arc<Office>,
    pub(super) mail: MailSystem,
    pub(super) provider: Arc<Provider>,
    /// What identifies each reply at an address: its Message-ID, or its position in the provider's log.
    replies: watch::Sender<BTreeMap<String, Vec<String>>>,
    customers: AtomicUsize,
}

impl Correspondents {
    /// Connects the channel accounts to the mail servers and the provider.
    pub(super) async fn connect(
        office: Arc<Office>,
        mail: MailSystem,
        provider: Arc<Provider>,
        admin: &Admin,
    ) -> anyhow::Result<Arc<Self>> {
        let mut accounts = vec![(MAILBOX, mail.channel_settings())];
        for adapter in Adapter::ALL {
            let settings = json!({
                "adapter": adapter.name(),
                "options": provider.options(adapter),
                "allowPrivateHost": true,
                "fallbackAccounts": [adapter.other().name()],
            });
            accounts.push((adapter.name(), settings));
        }
        for (account, settings) in accounts {
            let request = json!({"account": account, "settings": settings});
            admin.change("channels.v1.ChannelService/SetChannel", request).await?;
        }
        let replies = watch::Sender::default();
        Ok(Arc::new(Self { office, mail, provider, replies, customers: AtomicUsize::new(0) }))
    }

    /// Enters everything that reaches a customer in the ledger. Returns only on a failure.
    pub(super) async fn keep_receiving(&self) -> anyhow::Result<()> {
        let mut position = 0;
        loop {
            for mail in self.mail.take_delivered()? {
                let files = Vec::from_iter(mail.files.iter().map(|file| file.bytes.as_slice()));
                let is_reply = self.receive(&mail.recipient, mail.message_id, &mail.text, &files);
                if is_reply && mail.in_reply_to.is_none() {
                    self.office.violation(format!("a reply to {} is in no thread", mail.recipient));
                }
            }
            let messages = self.provider.log.lock().outbound[position..].to_vec();
            for message in messages {
                self.receive(&message.address, position.to_string(), &message.text, &[]);
                position += 1;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Enters a message that has reached an address, and returns true if it is a new reply.
    fn receive(&self, address: &str, copy: String, text: &str, files: &[&[u8]]) -> bool {
        let is_reply = self.office.ledger.delivered(address, &copy, text, files).is_some();
        if is_reply {
            let address = address.to_owned();
            self.replies.send_modify(|replies| replies.entry(address).or_default().push(copy));
        }
        is_reply
    }

    /// Waits for a reply at any of the addresses, and returns that address's position and the reply.
    async fn next_reply(&self, addresses: &[&str]) -> Option<(usize, String)> {
        let count = |replies: &BTreeMap<String, Vec<String>>, address: &str| {
            replies.get(address).map_or(0, Vec::len)
        };
        let mut replies = self.replies.subscribe();
        let before = Vec::from_iter(addresses.iter().map(|it| count(&replies.borrow(), it)));
        let mut found = None;
        let waiting = replies.wait_for(|replies| {
            let is_new = |at: &usize| count(replies, addresses[*at]) > before[*at];
            let position = (0..addresses.len()).find(is_new);
            found = position.and_then(|at| Some((at, replies[addresses[at]].last()?.clone())));
            found.is_some()
        });
        drop(timeout(PATIENCE, waiting).await);
        found
    }

    /// Lets a new customer write a mail after each `pause`, until the office closes.
    pub(super) async fn keep_mailing(self: Arc<Self>, pause: Duration) {
        let arrivals = stream::repeat(()).then(|()| self.office.linger(pause));
        let arrivals = arrivals.take_while(|()| ready(self.office.is_open()));
        let threads = arrivals.for_each_concurrent(None, |()| async {
            if let Err(error) = self.write_mails().await {
                self.office.violation(format!("a customer cannot send a mail: {error:#}"));
            }
        });
        threads.boxed().await;
    }

    /// Lets one customer after another write on the messenger, until the office closes.
    pub(super) async fn keep_messaging(self: Arc<Self>, admin: Admin) {
        while self.office.is_open() {
            if let Err(error) = self.write_messages(&admin).await {
                self.office.violation(format!("a customer's profile was refused: {error:#}"));
            }
        }
    }

    /// Plays one customer's mail thread.
    async fn write_mails(&self) -> anyhow::Result<()> {
        let office = &self.office;
        let number = self.customers.fetch_add(1, Ordering::Relaxed);
        let address = format!("customer-{number}-of-the-week@x.test");
        let customer = office.ledger.customer(Channel::Mail, &office.sites[0].name, &[&address]);
        let mut references = Vec::new();
        let mut has_sent_file = false;
        let mut is_answered = true;
        for turn in 0..=office.random.below(MAILS_MAX) {
            if !office.is_open() {
                break;
            }
            let message = office.ledger.request(customer);
            // The erasure needs a customer with a file, so the first ones all have one.
            let bytes = match number {
                0..10 => Some(office.ledger.attach(message, 50_000, &office.random)),
                _ => office.file_for(message),
            };
            has_sent_file |= bytes.is_some();
            let prefix = if turn == 0 { "" } else { "Re: " };
            let mail = Mail {
                from: address.clone(),
                subject: format!("{prefix}Order {number}"),
                text: question(message),
                message_id: format!("{number}.{turn}@x.test"),
                references: references.clone(),
                files: Vec::from_iter(bytes.map(|bytes| File { name: FILE_NAME.into(), bytes })),
            };
            self.mail.send(&mail).await?;
            office.ledger.settled(message, Outcome::Acknowledged);
            references.push(mail.message_id);
            let reply = self.next_reply(&[&address]).await;
            is_answered &= reply.is_some();
            references.extend(reply.map(|(_, message_id)| message_id));
            office.linger(office.pause / 2).await;
        }
        if has_sent_file && is_answered {
            office.served.lock().get_or_insert(customer);
        }
        Ok(())
    }

    /// Plays one customer's messages on the messenger.
    async fn write_messages(&self, admin: &Admin) -> anyhow::Result<()> {
        let office = &self.office;
        let number = 1_000 + self.customers.fetch_add(1, Ordering::Relaxed);
        let adapters = [Adapter::Telegram, Adapter::Custom];
        let addresses = adapters.map(|adapter| adapter.address(number));
        let addresses = [addresses[0].as_str(), addresses[1].as_str()];
        let customer =
            office.ledger.customer(Channel::Messenger, &office.sites[1].name, &addresses);
        if office.random.below(2) == 0 {
            let identities = adapters.map(|adapter| {
                json!({"account": adapter.name(), "address": adapter.address(number), "verified": true})
            });
            let profile = json!({"details": {"name": "Ann Berg"}, "identities": identities});
            admin.change("customers.v1.CustomerService/CreateCustomer", profile).await?;
        }
        let mut adapter = Adapter::Telegram;
        for _ in 0..=office.random.below(MESSAGES_MAX) {
            office.linger(office.pause).await;
            if !office.is_open() || self.provider.stopped() == Some(adapter) {
                continue;
            }
            let message = office.ledger.request(customer);
            office.ledger.settled(message, Outcome::Acknowledged);
            let writing = self.provider.write(adapter, number, question(message));
            if let (Some((position, _)), ()) = tokio::join!(self.next_reply(&addresses), writing) {
                adapter = adapters[position];
            }
        }
        Ok(())
    }
}
