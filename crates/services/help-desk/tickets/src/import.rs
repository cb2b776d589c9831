//! Writes threads from another help desk as tickets, by the rules in `imported`.
//!
//! Invariant: this is the one writer that does not finish an [`Edit`](crate::edit::Edit). It emits no
//! event and stores no notification, job or outgoing message, so no rule, SLA, survey, webhook or
//! report sees the history. Only an unresolved ticket is restated, so that it joins the backlog.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use prost::Message as _;
use proto_api::v1::{Attachment, Refusal};
use requests::customer_records::identity_id;
use requests::errors::{internal, no_routing_config};
use service_kit::erasures::Tombstone;
use service_kit::portable::{
    Exported, File, ImportRun, Item, Message, Outcome, Portable, Status, Thread, Verdict,
    commit_together, permanent_problem,
};
use service_kit::{
    Address, ChannelInfo, DAY_MS, DataClass, Entity as _, Retention, Scan, Stored, Transaction,
    contended, truncate,
};
use ticket_records::entities::{mail_key, parts};
use ticket_records::model::Policy;
use tokio::sync::Semaphore;

use crate::Service;
use crate::imported::{comment, creation, first_record, import_key, take_values};
use crate::link::{FILES_MAX, Located, MAIL_ID_BYTES_MAX, NAMESAKES_MAX};
use crate::sla::plan_import;
use crate::stored::{EntryRecord, Restatement, TicketRecord};
use crate::v1::{EntryKind, Ticket, TicketAttachment, TicketChannel, TicketStatus};

const CONCURRENT_THREADS: usize = 64;
/// The number of files that a batch holds in memory, besides those of its items.
const CONCURRENT_FILES: usize = 8;
/// The size at which the entries of a transaction end. One more entry and the ticket still fit.
const ENTRIES_BYTES_MAX: usize = 512 * 1024;
const _: () = assert!(ENTRIES_BYTES_MAX < records::limits::TXN_BYTES_MAX as usize);
/// An upper bound on what a record's ID or index key adds to a transaction.
const KEY_BYTES: usize = 256;

/// What the threads of one batch share.
struct Batch<'a> {
    run: &'a dyn ImportRun,
    policy: Policy,
    /// A thread that was resolved until this time is past its retention period.
    expired_until_ms: u64,
    transfers: Semaphore,
    /// The existing tickets that the current round changes. Several threads can lead to one ticket,
    /// and all but the first wait for a later round.
    claimed: Mutex<BTreeSet<String>>,
}

/// A thread's outcome, and the transaction that completes it.
type Prepared = (Outcome, Option<(u32, Transaction)>);

/// What an earlier import has left in a ticket.
#[derive(Default)]
struct Timeline {
    /// The IDs that the imported comments have at the source.
    source_ids: BTreeSet<String>,
    /// The time of the latest comment, in Unix milliseconds.
    latest_ms: u64,
    /// The comments, until they exceed one transaction.
    comments: Vec<EntryRecord>,
    bytes: usize,
}

/// Returns the text with which a skipped file is listed. It has only the extension of the file's
/// name, because an erasure does not reach the list.
fn about(file: &File, problem: &str) -> String {
    match file.name.rsplit_once('.') {
        Some((_, extension)) => format!("*.{}: {problem}", truncate(extension, 8)),
        None => problem.to_owned(),
    }
}

fn stored_bytes(content: &EntryRecord) -> usize {
    content.encoded_len() + (content.index_keys().len() + 1) * KEY_BYTES
}

impl Timeline {
    /// Returns the entries to append. If the new ones are older, as in a mailbox that starts with its
    /// latest mail, an untouched timeline is written again in the order of time.
    fn arrange(&mut self, record: &mut TicketRecord, new: Vec<EntryRecord>) -> Vec<EntryRecord> {
        let is_late = new.iter().any(|content| content.entry().wall_ms < self.latest_ms);
        let fits = self.bytes + new.iter().map(stored_bytes).sum::<usize>() < ENTRIES_BYTES_MAX;
        let mut entries = new;
        if is_late && fits && record.is_untouched_import() {
            self.comments.append(&mut entries);
            entries = std::mem::take(&mut self.comments);
            entries.sort_by_key(|content| content.entry().wall_ms);
            self.latest_ms = 0;
            record.restart_timeline();
        }
        if record.last_sequence == 0 {
            entries.insert(0, creation(record.ticket().created_wall_ms));
        }
        entries
    }
}

impl Service {
    /// Returns the cell for a thread's new ticket.
    fn cell_of_thread(&self, thread: &Thread) -> Result<u32, Refusal> {
        let cluster = &self.context.cluster;
        match thread.customer.address.as_str() {
            "" => cluster.first_cell().ok_or_else(no_routing_config),
            customer => cluster.cell_for_customer(&thread.customer.account, customer),
        }
    }

    /// Returns the ticket that an import has created for a thread. Without one, it returns the
    /// customer's ticket that has the thread's first mail, or the mail that this one answers.
    async fn find_imported(
        &self,
        batch: &Batch<'_>,
        thread: &Thread,
    ) -> Result<Option<Located>, Refusal> {
        let cells = match thread.customer.address.as_str() {
            "" => vec![self.cell_of_thread(thread)?],
            _ => self.context.cluster.account_cells(&thread.customer.account)?,
        };
        let key = import_key(thread);
        for cell in cells {
            if let Some(found) = self.context.store.find::<TicketRecord>(cell, &key).await? {
                return Ok(Some((cell, found)));
            }
        }
        let Some(first) = thread.messages.first().filter(|_| !batch.run.is_export()) else {
            return Ok(None);
        };
        let Some(mail) = &first.mail else { return Ok(None) };
        let customer = thread.customer.to_address();
        let same = self.ticket_with_mail(&customer, &mail.message_id, Some(first)).await?;
        match (same, mail.references.last()) {
            (None, Some(answered)) => self.ticket_with_mail(&customer, answered, None).await,
            (same, _) => Ok(same),
        }
    }

    /// Returns a customer's ticket that has a mail with this Message-ID. Some programs repeat their
    /// IDs, so an imported mail counts as the `same` message only if its ID at the source is equal.
    async fn ticket_with_mail(
        &self,
        customer: &Address,
        mail_id: &str,
        same: Option<&Message>,
    ) -> Result<Option<Located>, Refusal> {
        if mail_id.is_empty() {
            return Ok(None);
        }
        let key = mail_key(mail_id);
        for cell in self.cells_of(customer)? {
            let scan = Scan { limit: NAMESAKES_MAX, ..Scan::index_key(EntryRecord::KIND, &key) };
            for stored in self.context.store.scan::<EntryRecord>(cell, scan).await?.items {
                let source_id = &stored.value.source_id;
                if !source_id.is_empty() && same.is_some_and(|same| same.id != *source_id) {
                    continue;
                }
                if let Some(found) = self.find(&stored.value.ticket_id).await?
                    && found.1.value.ticket().identity() == *customer
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Returns the messages that neither the thread's ticket nor another one of its customer has.
    async fn missing_messages<'a>(
        &self,
        batch: &Batch<'_>,
        thread: &'a Thread,
        timeline: &mut Timeline,
    ) -> Result<Vec<&'a Message>, Refusal> {
        let customer = thread.customer.to_address();
        let mut missing = Vec::new();
        for message in &thread.messages {
            if !timeline.source_ids.insert(message.id.clone()) {
                continue;
            }
            if let Some(mail) = &message.mail
                && !batch.run.is_export()
                && self
                    .ticket_with_mail(&customer, &mail.message_id, Some(message))
                    .await?
                    .is_some()
            {
                continue;
            }
            missing.push(message);
        }
        Ok(missing)
    }

    /// Reads a ticket's comments, and adds the thread's files that an earlier import has left out.
    async fn imported_timeline(
        &self,
        batch: &Batch<'_>,
        cell: u32,
        ticket: &Ticket,
        thread: &Thread,
        outcome: &mut Outcome,
    ) -> Result<Timeline, Refusal> {
        let store = &self.context.store;
        let scan = parts::<EntryRecord>(&ticket.ticket_id);
        let mut pages = store.pages(cell, scan);
        let mut timeline = Timeline::default();
        while let Some(page) = pages.next_page::<EntryRecord>().await? {
            for read in page {
                if read.value.entry().kind() != EntryKind::Comment {
                    continue;
                }
                let mut content = read.value.clone();
                if !content.missing_files.is_empty()
                    && let Some(message) =
                        thread.messages.iter().find(|message| message.id == content.source_id)
                {
                    self.import_files(batch, ticket, message, &mut content, outcome).await?;
                    if content != read.value {
                        let mut writes = Transaction::default();
                        writes.update(&read, &content);
                        store.commit(cell, writes).await?.ok_or_else(contended)?;
                    }
                }
                timeline.source_ids.insert(content.source_id.clone());
                timeline.latest_ms = timeline.latest_ms.max(content.entry().wall_ms);
                timeline.bytes += stored_bytes(&content);
                if timeline.bytes < ENTRIES_BYTES_MAX {
                    timeline.comments.push(content);
                }
            }
        }
        Ok(timeline)
    }

    async fn import_file(
        &self,
        batch: &Batch<'_>,
        ticket: &Ticket,
        file: &File,
    ) -> Result<TicketAttachment, Refusal> {
        let _permit = batch.transfers.acquire().await;
        let owner = ticket.identity();
        let bytes = batch.run.content(file).await?;
        let files = self.context.links.files.get()?;
        let stored = files.put(&owner, &file.name, bytes).await?;
        self.context.links.kept_files.get()?.keep(&owner, &stored.id, &ticket.ticket_id).await?;
        Ok(TicketAttachment {
            content_id: truncate(&file.reference, MAIL_ID_BYTES_MAX).to_owned(),
            ..TicketAttachment::from_file(stored)
        })
    }

    /// Counts a file as storing it would. One that an API has is neither fetched nor checked.
    async fn count_file(&self, file: &File, outcome: &mut Outcome) -> Result<(), Refusal> {
        let files = self.context.links.files.get()?;
        if file.url.is_empty()
            && let Err(refused) = files.check(&file.name, &file.data).await
        {
            outcome.skipped_files.push(about(file, &permanent_problem(refused)?));
        } else {
            outcome.files += 1;
        }
        Ok(())
    }

    /// Stores the files that an entry lists as missing. Those that fail stay in that list.
    async fn import_files(
        &self,
        batch: &Batch<'_>,
        ticket: &Ticket,
        message: &Message,
        content: &mut EntryRecord,
        outcome: &mut Outcome,
    ) -> Result<(), Refusal> {
        if batch.run.is_dry() {
            for position in &content.missing_files {
                if let Some(file) = message.files.get(*position as usize) {
                    self.count_file(file, outcome).await?;
                }
            }
            return Ok(());
        }
        for position in std::mem::take(&mut content.missing_files) {
            let Some(file) = message.files.get(position as usize) else { continue };
            match self.import_file(batch, ticket, file).await {
                Ok(stored) => {
                    content.entry_mut().attachments.push(stored);
                    outcome.files += 1;
                }
                Err(refused) => {
                    outcome.skipped_files.push(about(file, &permanent_problem(refused)?));
                    content.missing_files.push(position);
                }
            }
        }
        Ok(())
    }

    async fn import_html(&self, ticket: &Ticket, html: String) -> Result<Attachment, Refusal> {
        let sanitize = move || channel_adapter::html::sanitize(&html);
        let clean = Bytes::from(self.context.env.compute.run(sanitize).await);
        let owner = ticket.identity();
        let stored = self.context.links.files.get()?.put_mail(&owner, "mail.html", clean).await?;
        self.context.links.kept_files.get()?.keep(&owner, &stored.id, &ticket.ticket_id).await
    }

    /// Returns a message's entry, after storing its files.
    async fn import_message(
        &self,
        batch: &Batch<'_>,
        ticket: &Ticket,
        message: &Message,
        outcome: &mut Outcome,
    ) -> Result<EntryRecord, Refusal> {
        let mut content = comment(message, &ticket.customer);
        content.missing_files.extend(0..message.files.len().min(FILES_MAX) as u32);
        self.import_files(batch, ticket, message, &mut content, outcome).await?;
        let problem = format!("a message has at most {FILES_MAX} files");
        outcome
            .skipped_files
            .extend(message.files.iter().skip(FILES_MAX).map(|file| about(file, &problem)));
        if let Some(mail) = message.mail.as_ref().filter(|mail| !mail.html.is_empty())
            && content.mail.is_some()
        {
            match self.import_html(ticket, mail.html.clone()).await {
                Ok(stored) => {
                    content.mail.get_or_insert_default().html_file_id = stored.id;
                    content.entry_mut().mail.get_or_insert_default().has_html = true;
                }
                Err(refused) => outcome.omissions.push(permanent_problem(refused)?),
            }
        }
        Ok(content)
    }

    /// Adds entries to a ticket. It commits what exceeds one transaction, and returns the rest.
    async fn append_imported(
        &self,
        policy: &Policy,
        cell: u32,
        mut read: Option<Stored<TicketRecord>>,
        mut record: TicketRecord,
        entries: Vec<EntryRecord>,
        latest_ms: u64,
    ) -> Result<Transaction, Refusal> {
        let ticket = record.ticket.get_or_insert_default();
        ticket.revision = if read.is_some() { policy.era.next(ticket.revision) } else { 1 };
        let tombstone = identity_id(&ticket.account, &ticket.customer);
        let mut writes = Transaction::default();
        let mut bytes = 0;
        for mut content in entries {
            if bytes > ENTRIES_BYTES_MAX + KEY_BYTES * 2 {
                writes.create_or_update(read.as_ref(), &record);
                writes.require_absent::<Tombstone>(&tombstone);
                let committed =
                    self.context.store.commit(cell, std::mem::take(&mut writes)).await?;
                let revision = committed.ok_or_else(contended)?;
                read = Some(Stored { value: record.clone(), revision });
                bytes = 0;
            }
            bytes += stored_bytes(&content);
            let is_latest = content.entry().wall_ms >= latest_ms;
            record.append(policy, &mut content, is_latest);
            writes.put(&content);
        }
        plan_import(&mut record, policy);
        writes.create_or_update(read.as_ref(), &record);
        writes.require_absent::<Tombstone>(&tombstone);
        Ok(writes)
    }

    async fn prepare_thread(
        &self,
        batch: &Batch<'_>,
        thread: &Thread,
        found: Option<Located>,
    ) -> Result<Prepared, Refusal> {
        let policy = &batch.policy;
        let mut outcome = Outcome::default();
        let (cell, read, mut timeline) = match found {
            Some((cell, found)) => {
                let ticket = found.value.ticket();
                let timeline =
                    self.imported_timeline(batch, cell, ticket, thread, &mut outcome).await?;
                (cell, Some(found), timeline)
            }
            None if batch.has_expired(thread) => return Ok((Outcome::of(Verdict::Expired), None)),
            None => {
                outcome.verdict = Verdict::Added;
                (self.cell_of_thread(thread)?, None, Timeline::default())
            }
        };
        let known = read.as_ref().map(|read| read.value.clone());
        let mut record = known.unwrap_or_else(|| first_record(policy, thread));
        let missing = self.missing_messages(batch, thread, &mut timeline).await?;
        if record.ticket().status() == TicketStatus::Merged && !missing.is_empty() {
            let problem = format!("it has new messages, but {} is merged", record.id());
            return Ok((Outcome::of(Verdict::Invalid(problem)), None));
        }
        if record.is_untouched_import() {
            outcome.omissions = take_values(&mut record, policy, thread);
        }
        outcome.messages = missing.len() as u64;
        if batch.run.is_dry() {
            for message in missing {
                for file in &message.files {
                    self.count_file(file, &mut outcome).await?;
                }
            }
            return Ok((outcome, None));
        }
        if missing.is_empty() && read.as_ref().is_some_and(|read| read.value == record) {
            return Ok((outcome, None));
        }
        if read.is_none() {
            self.number_imported(policy, cell, record.ticket.get_or_insert_default()).await?;
        }
        let mut new = Vec::new();
        for message in missing {
            new.push(self.import_message(batch, record.ticket(), message, &mut outcome).await?);
        }
        let entries = timeline.arrange(&mut record, new);
        let was_active = read.as_ref().is_some_and(|read| read.value.ticket().is_active());
        let is_reported = was_active || record.ticket().is_active();
        let restatement = Restatement::of(&record.id());
        let mut writes =
            self.append_imported(policy, cell, read, record, entries, timeline.latest_ms).await?;
        if is_reported {
            writes.put(&restatement);
        }
        Ok((outcome, Some((cell, writes))))
    }

    /// Gives a new ticket its ID, and the channel on which it is answered.
    async fn number_imported(
        &self,
        policy: &Policy,
        cell: u32,
        ticket: &mut Ticket,
    ) -> Result<(), Refusal> {
        ticket.ticket_id = self.next_id(cell).await?;
        if !ticket.problem {
            let adapter = self.context.links.channels.get()?.info(&ticket.account);
            // The mailbox of an account whose type is `email` or `email-NAME` can be connected later.
            let is_email = (policy.account(&ticket.account))
                .is_some_and(|account| account.channel.as_str().split('-').next() == Some("email"));
            let awaited = is_email.then(|| ChannelInfo { is_email, ..ChannelInfo::default() });
            ticket.connect(adapter.or(awaited).as_ref(), TicketChannel::Unspecified);
        }
        Ok(())
    }

    /// Returns `None` if the thread must wait for a later round.
    async fn prepare_unclaimed(
        &self,
        batch: &Batch<'_>,
        thread: &Thread,
    ) -> Result<Option<Prepared>, Refusal> {
        if let Some(id) = thread.id.strip_prefix(&self.export_prefix())
            && self.find(id).await?.is_some()
        {
            return Ok(Some((Outcome::of(Verdict::Existing), None)));
        }
        let found = self.find_imported(batch, thread).await?;
        if found.as_ref().is_some_and(|(_, read)| !batch.claimed.lock().insert(read.value.id())) {
            return Ok(None);
        }
        self.prepare_thread(batch, thread, found).await.map(Some)
    }

    async fn prepare_item(
        &self,
        batch: &Batch<'_>,
        item: &Item,
    ) -> Result<Option<Prepared>, Refusal> {
        let Item::Thread(thread) = item else {
            return Err(internal("the item is not a thread"));
        };
        match Box::pin(self.prepare_unclaimed(batch, thread)).await {
            Ok(prepared) => Ok(prepared),
            Err(refused) => Ok(Some((Outcome::of_refusal(refused)?, None))),
        }
    }
}

impl Batch<'_> {
    fn has_expired(&self, thread: &Thread) -> bool {
        thread.status == Status::Resolved && thread.resolved_ms <= self.expired_until_ms
    }
}

#[async_trait::async_trait]
impl Portable for Service {
    async fn import(&self, items: &[Item], run: &dyn ImportRun) -> Result<Vec<Outcome>, Refusal> {
        let store = &self.context.store;
        let retention = store.settings::<Retention>(Retention::ID).await?.value;
        let period_ms = retention.days(DataClass::Tickets).map(|days| u64::from(days) * DAY_MS);
        let policy = self.policy()?;
        let batch = Batch {
            run,
            expired_until_ms: policy.now_ms.saturating_sub(period_ms.unwrap_or(u64::MAX)),
            policy,
            transfers: Semaphore::new(CONCURRENT_FILES),
            claimed: Mutex::default(),
        };
        let mut outcomes = vec![Outcome::default(); items.len()];
        let mut waiting = Vec::from_iter(0..items.len());
        while !waiting.is_empty() {
            let round = std::mem::take(&mut waiting);
            batch.claimed.lock().clear();
            let mut threads = Vec::new();
            for position in &round {
                threads.push(self.prepare_item(&batch, &items[*position]));
            }
            let results: Vec<Option<Prepared>> =
                stream::iter(threads).buffered(CONCURRENT_THREADS).try_collect().await?;
            let mut transactions = Vec::new();
            for (position, result) in round.into_iter().zip(results) {
                let Some((outcome, writes)) = result else {
                    waiting.push(position);
                    continue;
                };
                outcomes[position] = outcome;
                transactions.extend(writes);
            }
            commit_together(store, transactions).await?;
        }
        Ok(outcomes)
    }

    async fn export(&self, cursor: &str, excluded: &BTreeSet<String>) -> Result<Exported, Refusal> {
        self.export_threads(cursor, excluded).await
    }
}
