//! Customers who write mails, and what reaches their mailboxes.
//!
//! The mails pass through a [`PostOffice`], which is the `fake` server or real ones. Each thread has a
//! number, which is in its subject. A `backlog` has threads that wait when the mailbox is connected.

mod backlog;
mod fake;
mod format;

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until};

pub use self::backlog::Backlog;
pub use self::fake::FakeMail;
pub use self::format::{Delivered, File, Mail};
use crate::admin::Admin;
use crate::ledger::{Channel, CustomerId, MessageId, Outcome};
use crate::office::{FILE_NAME, Office};

/// The channel account of the company's mailbox.
pub const MAILBOX: &str = "mailbox";
/// The address of the company's mailbox.
pub const ADDRESS: &str = "help@x.test";
const SUBJECT_PREFIX: &str = "Order ";
/// How often the customers' mailboxes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The most mails of a customer who waits for the answers.
const MAILS_MAX: u64 = 2;
/// An erasure needs a customer with a file, so each mail of this many first threads has one.
const THREADS_WITH_FILES: usize = 10;
const FILE_BYTES: usize = 50_000;

/// The mail servers between the company and its customers.
pub trait PostOffice: Send + Sync + 'static {
    /// Returns the `settings` of `SetChannel` that connect the mailbox.
    fn channel_settings(&self) -> Value;

    /// Submits a customer's mail, and returns when a server has taken it.
    fn send(&self, mail: &Mail) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Returns the mails that customers have received since the last call, oldest first.
    fn take_delivered(&self) -> anyhow::Result<Vec<Delivered>>;
}

/// Who writes the mails.
#[derive(Clone, Copy)]
pub struct Senders {
    /// Returns the address of the thread with a number. Several threads may have the same.
    pub address_of: fn(usize) -> String,
    /// One in this many mails is HTML, if any is.
    pub html_one_in: Option<usize>,
}

/// The mails of one customer about one subject.
#[derive(Debug, Clone)]
pub struct Thread {
    pub customer: CustomerId,
    pub number: usize,
    pub address: String,
}

/// A mail that a server has taken.
#[derive(Debug)]
pub struct Sent {
    pub request: MessageId,
    pub message_id: String,
    has_file: bool,
}

/// The customers who write mails.
pub struct Correspondents<P> {
    office: Arc<Office>,
    pub post: P,
    senders: Senders,
    threads: AtomicUsize,
    mails: AtomicUsize,
    /// The first customer who has mailed a file, has got every answer, and writes no more.
    served: Mutex<Option<CustomerId>>,
    /// The recipient and the Message-ID of the latest reply, until they answer it.
    latest_reply: Mutex<Option<(CustomerId, String)>>,
}

/// Returns the number of the thread whose first mail has this subject.
pub fn thread_number(subject: &str) -> Option<usize> {
    subject.strip_prefix(SUBJECT_PREFIX)?.parse().ok()
}

impl<P: PostOffice> Correspondents<P> {
    pub fn new(office: &Arc<Office>, post: P, senders: Senders) -> Arc<Self> {
        Arc::new(Self {
            office: office.clone(),
            post,
            senders,
            threads: AtomicUsize::new(0),
            mails: AtomicUsize::new(0),
            served: Mutex::default(),
            latest_reply: Mutex::default(),
        })
    }

    /// Connects the mailbox's channel account to the mail servers.
    pub async fn connect(&self, admin: &Admin) -> anyhow::Result<()> {
        let request = json!({"account": MAILBOX, "settings": self.post.channel_settings()});
        admin.change("channels.v1.ChannelService/SetChannel", request).await.map(drop)
    }

    /// Returns the first customer who has mailed a file, has got every answer, and writes no more.
    pub fn served(&self) -> Option<CustomerId> {
        *self.served.lock()
    }

    /// Enters everything that reaches a customer in the ledger, until reading that fails.
    pub async fn keep_receiving(self: Arc<Self>) {
        loop {
            if let Err(error) = self.receive() {
                return self
                    .office
                    .violation(format!("cannot read the customers' mail: {error:#}"));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Enters what has reached the customers since the last call.
    pub fn receive(&self) -> anyhow::Result<()> {
        for mail in self.post.take_delivered()? {
            let files = Vec::from_iter(mail.files.iter().map(|file| file.bytes.as_slice()));
            let reply = self.office.receive(&mail.recipient, &mail.message_id, &mail.text, &files);
            let Some(reply) = reply else { continue };

            if mail.in_reply_to.is_none() {
                self.office.violation(format!("a reply to {} is in no thread", mail.recipient));
            }
            let customer = self.office.ledger.customer_of(reply);
            *self.latest_reply.lock() = Some((customer, mail.message_id));
        }
        Ok(())
    }

    /// Enters the customer of a new thread.
    pub fn start_thread(&self) -> Thread {
        let number = self.threads.fetch_add(1, Ordering::Relaxed);
        let address = (self.senders.address_of)(number);
        let office = &self.office;
        let customer = office.ledger.customer(Channel::Mail, &office.sites[0].name, &[&address]);
        Thread { customer, number, address }
    }

    /// Sends a mail that answers the last of the Message-IDs in `references`, or starts its thread.
    pub async fn write(&self, thread: &Thread, references: Vec<String>) -> anyhow::Result<Sent> {
        let office = &self.office;
        let request = office.ledger.request(thread.customer);
        let file = if office.habits.has_files && thread.number < THREADS_WITH_FILES {
            Some(office.ledger.attach(request, FILE_BYTES, &office.random))
        } else {
            office.file_for(request)
        };

        let serial = self.mails.fetch_add(1, Ordering::Relaxed);
        let prefix = if references.is_empty() { "" } else { "Re: " };
        let mail = Mail {
            from: thread.address.clone(),
            subject: format!("{prefix}{SUBJECT_PREFIX}{}", thread.number),
            text: office.question(request),
            is_html: self.senders.html_one_in.is_some_and(|one_in| serial.is_multiple_of(one_in)),
            message_id: format!("request-{serial}@x.test"),
            references,
            files: Vec::from_iter(file.map(|bytes| File { name: FILE_NAME.into(), bytes })),
        };
        self.post.send(&mail).await?;
        office.ledger.settled(request, Outcome::Acknowledged);
        Ok(Sent { request, has_file: !mail.files.is_empty(), message_id: mail.message_id })
    }

    /// Sends one mail from each of some new customers, on a fixed schedule.
    pub async fn mail_on_schedule(&self, per_second: u32, seconds: u32) -> anyhow::Result<()> {
        let began = Instant::now();
        for mail in 0..u64::from(per_second) * u64::from(seconds) {
            sleep_until(began + Duration::from_secs(mail) / per_second).await;
            self.write(&self.start_thread(), Vec::new()).await?;
        }
        Ok(())
    }

    /// Lets a new customer start a thread after each `pause`, until the office closes.
    pub async fn keep_mailing(self: Arc<Self>, pause: Duration) {
        let arrivals = stream::repeat(()).then(|()| self.office.linger(pause));
        let arrivals = arrivals.take_while(|()| ready(self.office.is_open()));
        let threads = arrivals.for_each_concurrent(None, |()| async {
            if let Err(error) = self.correspond().await {
                self.office.violation(format!("a customer cannot send a mail: {error:#}"));
            }
        });
        threads.boxed().await;
    }

    /// Plays the thread of a customer who waits for each answer.
    async fn correspond(&self) -> anyhow::Result<()> {
        let office = &self.office;
        let thread = self.start_thread();
        let mut references = Vec::new();
        let mut has_sent_file = false;
        let mut is_answered = true;
        for _ in 0..=office.random.below(MAILS_MAX) {
            if !office.is_open() {
                break;
            }
            let sent = self.write(&thread, references.clone()).await?;
            has_sent_file |= sent.has_file;
            references.push(sent.message_id);

            let reply = office.next_reply(&[&thread.address]).await;
            is_answered &= reply.is_some();
            references.extend(reply.map(|(_, message_id)| message_id));
            office.linger(office.habits.pause / 2).await;
        }

        if has_sent_file && is_answered {
            self.served.lock().get_or_insert(thread.customer);
        }
        Ok(())
    }
}
