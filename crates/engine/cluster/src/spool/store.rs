//! On-disk storage for spooled messages: one file per message, in a subdirectory of the data
//! directory.
//!
//! Each write is atomic and durable, and the order of messages survives a restart. A corrupt file
//! is logged and never delivered. The parent module decides when to spool and deliver.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use platform::Env;
use ports::requests::access::customer_access::is_anonymous;
use prost::Message as _;
use proto_api::v1::Attachment;
use proto_internal::raft::v1::SpoolRecord;
use storage::files;
use tokio::sync::watch;
use tokio::time::Instant;

/// Maximum number of messages in a node's spool. This is one hour of traffic from 500 customers who
/// each write every three minutes.
pub(super) const MESSAGES_MAX: usize = 10_000;
/// Maximum total size of the spooled messages, in bytes. They are also held in memory.
const BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of spooled messages per customer, or three hours at one message every three
/// minutes. It keeps a client that retries with new request IDs from filling the spool.
const PER_CUSTOMER_MAX: usize = 64;
/// Name of the spool's subdirectory in the data directory.
const SPOOL_DIR: &str = "spool";
/// File name suffix of a stored message. Temporary files have a different suffix.
const FILE_SUFFIX: &str = ".message";
/// Size of the little-endian CRC32C that precedes the message in each file.
const CHECKSUM_BYTES: usize = 4;
/// The timestamp of a message that was spooled under an untrusted clock, as after a start in isolation.
const UNDATED: u64 = 0;

/// Reason that a message could not be spooled.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// A spooled message with different content has the same request ID.
    #[error("the request ID was already used for a different message")]
    IdReused,
    /// The spool has reached its message or byte limit.
    #[error("the spool is full (limit: {MESSAGES_MAX} messages or {BYTES_MAX} bytes)")]
    Full,
    /// The customer has reached the per-customer limit.
    #[error("the customer already has {PER_CUSTOMER_MAX} spooled messages")]
    CustomerFull,
    /// Writing the message to disk failed.
    #[error("failed to write the message to disk: {0}")]
    Disk(#[from] io::Error),
}

/// In-memory index of the spooled messages, keyed by file number.
#[derive(Default)]
struct SpoolIndex {
    last: u64,
    bytes: usize,
    messages: BTreeMap<u64, Arc<SpoolRecord>>,
    /// File numbers indexed by channel account and customer. All customers write together when a
    /// site reconnects, so a lookup must not scan the whole spool.
    by_customer: BTreeSet<(String, String, u64)>,
    /// File numbers indexed by conversation ID.
    by_conversation: BTreeSet<(String, u64)>,
    /// The most recent refusal reason of each refused message.
    refused: BTreeMap<u64, &'static str>,
    /// When this process first saw each [`UNDATED`] message, which was spooled no later than that.
    undated: BTreeMap<u64, Instant>,
}

/// Durable store for the messages in one node's spool.
pub struct SpoolStore {
    env: Env,
    dir: PathBuf,
    index: Mutex<SpoolIndex>,
    /// Held while a file is written, so that files are numbered in the order in which their
    /// messages are acknowledged to clients.
    write_lock: tokio::sync::Mutex<()>,
    pending_count: watch::Sender<usize>,
}

impl SpoolStore {
    /// Opens the spool in `data_dir` and loads its messages.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn open(env: &Env, data_dir: &Path) -> io::Result<Self> {
        let dir = data_dir.join(SPOOL_DIR);
        env.disk.create_dir_all(&dir).await?;
        let mut index = SpoolIndex::default();
        for name in env.disk.list(&dir).await? {
            let Some(number) = parse_file_name(&name) else {
                continue;
            };
            index.last = index.last.max(number);
            let content = files::read(env, &dir.join(&name)).await?.unwrap_or_default();
            match decode_file(&content) {
                Some(message) => index.put(number, message),
                None => {
                    let file = dir.join(&name).display().to_string();
                    tracing::error!(
                        file,
                        "a spooled customer message is corrupt and will not be delivered"
                    );
                }
            }
        }
        Ok(Self {
            env: env.clone(),
            dir,
            pending_count: watch::Sender::new(index.messages.len()),
            index: Mutex::new(index),
            write_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Stores a message durably. Storing the same message again has no effect.
    ///
    /// # Errors
    /// Fails if the spool is full, the request ID was used for a different message, or the disk
    /// fails.
    pub async fn insert(&self, message: SpoolRecord) -> Result<(), SpoolError> {
        // A peer resends all of a customer's earlier messages with each new one, so a duplicate
        // must not wait for the disk.
        if self.index.lock().next_number_for(&message)?.is_none() {
            return Ok(());
        }
        let _guard = self.write_lock.lock().await;
        let number = match self.index.lock().next_number_for(&message)? {
            Some(number) => number,
            None => return Ok(()),
        };
        files::write(&self.env, &self.dir, &file_name(number), encode_file(&message)).await?;
        self.index.lock().put(number, message);
        self.publish_count();
        Ok(())
    }

    /// Returns the timestamp for a message that is spooled now.
    pub(super) fn timestamp_ms(&self) -> u64 {
        if self.env.clock.may_delete() { self.env.clock.now_ms() } else { UNDATED }
    }

    /// Returns the latest time at which a message can have been spooled, in Unix milliseconds. For an
    /// undated message, this follows from its age, and is `None` until the clock is trusted.
    pub(super) fn spooled_wall_ms(&self, number: u64, message: &SpoolRecord) -> Option<u64> {
        let Some(arrival) = self.index.lock().undated.get(&number).copied() else {
            return Some(message.spooled_wall_ms);
        };
        let age_ms = u64::try_from(arrival.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.env.clock.may_delete().then(|| self.env.clock.now_ms().saturating_sub(age_ms))
    }

    /// Deletes a message that was delivered or dropped.
    pub(super) async fn remove(&self, number: u64) -> io::Result<()> {
        files::remove(&self.env, &self.dir, &file_name(number)).await?;
        self.index.lock().remove(number);
        self.publish_count();
        Ok(())
    }

    /// Deletes the files of interrupted writes and of corrupt messages. An intact message that could
    /// not be read at startup joins the spool.
    pub(super) async fn remove_unreadable(&self) -> io::Result<()> {
        let _guard = self.write_lock.lock().await;
        for name in self.env.disk.list(&self.dir).await? {
            if name.ends_with(files::TEMP_SUFFIX) {
                files::remove(&self.env, &self.dir, &name).await?;
            } else if let Some(number) = parse_file_name(&name)
                && !self.contains(number)
                && let Some(content) = files::read(&self.env, &self.dir.join(&name)).await?
            {
                match decode_file(&content) {
                    Some(message) => self.index.lock().put(number, message),
                    None => files::remove(&self.env, &self.dir, &name).await?,
                }
            }
        }
        self.publish_count();
        Ok(())
    }

    fn publish_count(&self) {
        self.pending_count.send_replace(self.index.lock().messages.len());
    }

    /// Returns the number of spooled messages.
    pub(super) fn pending_count(&self) -> usize {
        *self.pending_count.borrow()
    }

    /// Returns the use and the limit of the number of messages or of their size, whichever is fuller.
    pub(super) fn usage(&self) -> (usize, usize) {
        let index = self.index.lock();
        if index.messages.len() * BYTES_MAX > index.bytes * MESSAGES_MAX {
            (index.messages.len(), MESSAGES_MAX)
        } else {
            (index.bytes, BYTES_MAX)
        }
    }

    /// Subscribes to the number of spooled messages.
    pub(super) fn watch_count(&self) -> watch::Receiver<usize> {
        self.pending_count.subscribe()
    }

    /// Records why a message was refused. Such a message may never be delivered.
    pub(super) fn mark_refused(&self, number: u64, reason: &'static str) {
        let mut index = self.index.lock();
        if index.messages.contains_key(&number) {
            index.refused.insert(number, reason);
        }
    }

    /// Returns the number of refused messages.
    pub(super) fn refused_count(&self) -> usize {
        self.index.lock().refused.len()
    }

    /// Returns all messages in the order they were spooled, each with its refusal reason if it has
    /// one.
    pub(super) fn all(&self) -> Vec<(Arc<SpoolRecord>, Option<&'static str>)> {
        let index = self.index.lock();
        let messages = index.messages.iter();
        let all = messages.map(|(number, message)| {
            let refused = index.refused.get(number).copied();
            (Arc::clone(message), refused)
        });
        all.collect()
    }

    /// Returns the file numbers of a customer's messages that have request ID `id`.
    pub(super) fn find_by_id(&self, account: &str, customer: &str, id: &str) -> Vec<u64> {
        let messages = self.customer_messages(account, customer);
        let found = messages.iter().filter(|(_, record)| id_of(record) == id);
        found.map(|(number, _)| *number).collect()
    }

    /// Returns true if the message with this file number is still in the spool.
    pub(super) fn contains(&self, number: u64) -> bool {
        self.index.lock().messages.contains_key(&number)
    }

    /// Returns true if the customer has any spooled messages.
    pub(super) fn has_customer(&self, account: &str, customer: &str) -> bool {
        !self.customer_messages(account, customer).is_empty()
    }

    /// Returns one customer's messages in the order they were spooled.
    pub(super) fn customer_messages(
        &self,
        account: &str,
        customer: &str,
    ) -> Vec<(u64, Arc<SpoolRecord>)> {
        self.index.lock().customer_messages(account, customer)
    }

    /// Returns the channel account and customer key of a conversation that has a spooled message.
    pub(super) fn conversation_customer(&self, conversation: &str) -> Option<(String, String)> {
        let index = self.index.lock();
        let mut from_there = index.by_conversation.range((conversation.to_owned(), 0)..);
        let (_, number) = from_there.next().filter(|(id, _)| id == conversation)?;
        let (account, customer) = customer_of(index.messages.get(number)?);
        Some((account.to_owned(), customer.to_owned()))
    }

    /// Returns all messages grouped by customer, each group in the order it was spooled.
    pub fn by_customer(&self) -> Vec<Vec<(u64, Arc<SpoolRecord>)>> {
        let mut customers: BTreeMap<(String, String), Vec<_>> = BTreeMap::new();
        for (number, message) in &self.index.lock().messages {
            let (account, customer) = customer_of(message);
            let customer_key = (account.to_owned(), customer.to_owned());
            let messages = customers.entry(customer_key).or_default();
            messages.push((*number, Arc::clone(message)));
        }
        customers.into_values().collect()
    }
}

impl SpoolIndex {
    /// Returns one customer's messages in the order they were spooled.
    fn customer_messages(&self, account: &str, customer: &str) -> Vec<(u64, Arc<SpoolRecord>)> {
        let key = |number| (account.to_owned(), customer.to_owned(), number);
        let numbers = self.by_customer.range(key(0)..=key(u64::MAX));
        let found = numbers.filter_map(|(_, _, number)| self.messages.get_key_value(number));
        found.map(|(number, message)| (*number, Arc::clone(message))).collect()
    }

    /// Checks the limits and returns the file number for a new message, or `None` if it is already
    /// stored.
    fn next_number_for(&self, message: &SpoolRecord) -> Result<Option<u64>, SpoolError> {
        let (account, customer) = customer_of(message);
        let of_customer = self.customer_messages(account, customer);
        let known = of_customer.iter().map(|(_, known)| known);
        let mut known = known.filter(|known| thread_of(known) == thread_of(message));
        match known.find(|known| dedup_key(known) == dedup_key(message)) {
            // Compare only the content, because a reloaded page may resend the message with a
            // different device ID.
            Some(known) if content_of(known) == content_of(message) => return Ok(None),
            Some(_) => return Err(SpoolError::IdReused),
            None => {}
        }
        if of_customer.len() >= PER_CUSTOMER_MAX {
            return Err(SpoolError::CustomerFull);
        }
        let bytes = self.bytes + message.encoded_len();
        // The last fifth of the spool is for customers who are known.
        let fifths = if is_anonymous(message.principal.as_ref()) { 4 } else { 5 };
        if self.messages.len() * 5 >= MESSAGES_MAX * fifths || bytes * 5 > BYTES_MAX * fifths {
            return Err(SpoolError::Full);
        }
        Ok(Some(self.last + 1))
    }

    fn put(&mut self, number: u64, message: SpoolRecord) {
        self.last = self.last.max(number);
        self.bytes += message.encoded_len();
        if message.spooled_wall_ms == UNDATED {
            self.undated.insert(number, Instant::now());
        }
        let (of_customer, of_conversation) = index_keys(number, &message);
        self.by_customer.insert(of_customer);
        self.by_conversation.insert(of_conversation);
        self.messages.insert(number, Arc::new(message));
    }

    fn remove(&mut self, number: u64) {
        self.refused.remove(&number);
        self.undated.remove(&number);
        if let Some(message) = self.messages.remove(&number) {
            self.bytes -= message.encoded_len();
            let (of_customer, of_conversation) = index_keys(number, &message);
            self.by_customer.remove(&of_customer);
            self.by_conversation.remove(&of_conversation);
        }
    }
}

/// Returns the channel account and customer key of a message's sender.
pub(super) fn customer_of(record: &SpoolRecord) -> (&str, &str) {
    match &record.open {
        Some(opening) => (&opening.account, &opening.customer),
        None => ("", ""),
    }
}

/// Returns the thread of a message, or an empty string if it has none.
fn thread_of(record: &SpoolRecord) -> &str {
    record.open.as_ref().map_or("", |opening| opening.thread.as_str())
}

/// Returns the request ID of a message.
pub(super) fn id_of(record: &SpoolRecord) -> &str {
    match (&record.message, &record.open) {
        (Some(sent), _) => &sent.request_id,
        (None, Some(opening)) => &opening.request_id,
        (None, None) => "",
    }
}

/// Returns the conversation ID of a message, or an empty string if the message opens a
/// conversation.
fn conversation_of(record: &SpoolRecord) -> &str {
    let sent = record.message.as_ref();
    sent.map_or("", |sent| sent.conversation_id.as_str())
}

/// Returns a message's keys in the customer index and the conversation index.
fn index_keys(number: u64, record: &SpoolRecord) -> ((String, String, u64), (String, u64)) {
    let (account, customer) = customer_of(record);
    let of_customer = (account.to_owned(), customer.to_owned(), number);
    (of_customer, (conversation_of(record).to_owned(), number))
}

/// Returns the text and the attachments of a message.
fn content_of(record: &SpoolRecord) -> (&str, &[Attachment]) {
    match (&record.message, &record.open) {
        (Some(sent), _) => (&sent.text, &sent.attachments),
        (None, Some(opening)) => (&opening.text, &opening.attachments),
        (None, None) => ("", &[]),
    }
}

/// Returns the deduplication key of a message: its customer, conversation ID and request ID.
fn dedup_key(record: &SpoolRecord) -> ((&str, &str), &str, &str) {
    (customer_of(record), conversation_of(record), id_of(record))
}

fn file_name(number: u64) -> String {
    format!("{number:020}{FILE_SUFFIX}")
}

/// Parses the number from a message's file name. Rejects non-canonical names, because such a file
/// could never be deleted by number, and `u64::MAX`, because no number could follow it.
fn parse_file_name(name: &str) -> Option<u64> {
    let number = name.strip_suffix(FILE_SUFFIX)?.parse().ok()?;
    (number < u64::MAX && file_name(number) == name).then_some(number)
}

fn encode_file(message: &SpoolRecord) -> Bytes {
    let body = message.encode_to_vec();
    let mut file = BytesMut::with_capacity(CHECKSUM_BYTES + body.len());
    file.put_u32_le(crc32c::crc32c(&body));
    file.put_slice(&body);
    file.freeze()
}

/// Decodes the contents of a message file. Returns `None` if the file is corrupt.
fn decode_file(content: &[u8]) -> Option<SpoolRecord> {
    let (sum, body) = content.split_first_chunk::<CHECKSUM_BYTES>()?;
    if u32::from_le_bytes(*sum) != crc32c::crc32c(body) {
        return None;
    }
    SpoolRecord::decode(body).ok()
}

#[cfg(test)]
mod store_test;
