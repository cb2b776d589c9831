//! The tickets, files and archived chats with which a scenario starts, and how they are read back.
//!
//! Everything goes through the public API, in few large items, so that a debug build can store
//! hundreds of MiB. An item's content follows from its number, so the harness keeps no texts.

use std::cell::Cell;
use std::io::{BufWriter, Write as _};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use client::Client;
use client::api::{self, transcript_item::Content};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use platform::Random;
use tickets::v1::{EntryKind, GetTicketRequest};
use tokio::time::{Instant, timeout_at};
use workload::admin::Admin;

use crate::stored::{Stored, upload};

/// Bytes in one MiB.
pub(crate) const MIB: usize = 1 << 20;
/// The size of every message, which is nearly the largest that the API accepts.
const TEXT_BYTES: usize = 60 << 10;
/// The messages of a ticket. Together they fit in one response.
const TICKET_MESSAGES: usize = 15;
const CHAT_MESSAGES: usize = 4;
/// The size of a file. Nodes copy it in several chunks.
const FILE_BYTES: usize = 2 * MIB;
/// The files and the archived chats each have half the size of the tickets, up to this limit.
const SIDE_BYTES_MAX: usize = 32 * MIB;
/// The number of different texts.
const TEXTS: usize = MIB;
/// The distance between the starts of consecutive texts. It is odd, so every start is used in turn.
const TEXT_STRIDE: usize = TEXT_BYTES + 1;
/// The items that are stored or read at once. More would exceed a call's deadline on a slow machine.
const ITEMS_IN_FLIGHT: usize = 4;
const CUSTOMER_PREFIX: &str = "imported-";

/// What a cluster has acknowledged before the load began.
pub(crate) struct InitialData {
    /// Random words, of which every text is a slice.
    words: String,
    pub(crate) ticket_count: usize,
    side_bytes: usize,
    /// The ID of each ticket, by its number.
    tickets: Vec<String>,
    /// The ID of each chat, by its number.
    chats: Vec<String>,
    files: Vec<Stored>,
}

/// Why each item that could not be read back counts as lost.
pub(crate) struct Losses {
    /// The tickets and chats.
    pub(crate) records: Vec<String>,
    pub(crate) files: Vec<String>,
}

impl InitialData {
    /// Plans at least `ticket_mib` MiB of tickets, and stores nothing yet.
    pub(crate) fn new(ticket_mib: usize, random: &Random) -> Self {
        const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz,,,...";
        let mut noise = vec![0; TEXTS + TEXT_BYTES];
        random.fill(&mut noise);
        let letter = |byte: u8| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]);
        Self {
            words: noise.into_iter().map(letter).collect(),
            ticket_count: (ticket_mib * MIB).div_ceil(TICKET_MESSAGES * TEXT_BYTES),
            side_bytes: (ticket_mib * MIB / 2).min(SIDE_BYTES_MAX),
            tickets: Vec::new(),
            chats: Vec::new(),
            files: Vec::new(),
        }
    }

    /// Returns the texts of the ticket or chat with this number.
    fn texts(&self, number: usize, count: usize) -> impl Iterator<Item = &str> {
        let positions = number * count..(number + 1) * count;
        positions.map(|position| &self.words[position * TEXT_STRIDE % TEXTS..][..TEXT_BYTES])
    }

    /// Returns the size of the tickets' texts, which is a lower bound on the size of the records.
    pub(crate) fn ticket_bytes(&self) -> u64 {
        (self.ticket_count * TICKET_MESSAGES * TEXT_BYTES) as u64
    }

    /// Returns the least number of chats that reach the archive at once.
    pub(crate) fn archived_chats(&self) -> usize {
        self.side_bytes / (CHAT_MESSAGES * TEXT_BYTES)
    }

    /// Describes the stored data for the report.
    pub(crate) fn summary(&self) -> String {
        format!(
            "{} tickets ({} MiB), {} files and {} chats (at least {} of them archived)",
            self.tickets.len(),
            self.ticket_bytes() / MIB as u64,
            self.files.len(),
            self.chats.len(),
            self.archived_chats()
        )
    }

    /// Writes some tickets as a file for `antiphon import`. Every site gets some, and the first site,
    /// whose cell the faults target, gets most.
    pub(crate) fn write_export(
        &self,
        path: &Path,
        sites: &[String],
        numbers: Range<usize>,
    ) -> anyhow::Result<()> {
        let mut file = BufWriter::new(std::fs::File::create(path)?);
        writeln!(file, r#"{{"antiphon_export":1}}"#)?;
        for number in numbers {
            let site = sites.get(number % (2 * sites.len())).unwrap_or(&sites[0]);
            let customer =
                format!(r#"{{"account":"web-{site}","address":"{CUSTOMER_PREFIX}{number}"}}"#);
            // The texts need no escaping, on which a serializer would spend most of the time.
            let texts = self.texts(number, TICKET_MESSAGES);
            let messages = Vec::from_iter(texts.map(|text| format!(r#"{{"text":"{text}"}}"#)));
            let messages = messages.join(",");
            let fields = format!(r#""id":"{number}","subject":"Order","customer":{customer}"#);
            let fields = format!(r#"{fields},"status":"resolved""#);
            writeln!(file, r#"{{"thread":{{{fields},"messages":[{messages}]}}}}"#)?;
        }
        writeln!(file, r#"{{"end":true}}"#)?;
        Ok(file.flush()?)
    }

    /// Looks up the IDs that the import has given to the tickets.
    pub(crate) async fn find_tickets(&mut self, admin: &Admin) -> anyhow::Result<()> {
        let listed = admin.all_tickets().await?;
        for number in 0..self.ticket_count {
            let customer = format!("{CUSTOMER_PREFIX}{number}");
            let ticket = listed.iter().find(|ticket| ticket["customer"] == customer);
            let ticket = ticket.with_context(|| format!("the import left out {customer}"))?;
            self.tickets
                .push(ticket["ticketId"].as_str().context("a ticket has no ID")?.to_owned());
        }
        Ok(())
    }

    /// Stores ended chats at `site`. The first ones each have a file.
    ///
    /// A chat is archived ten minutes after its end, unless the ended chats exceed their share of the
    /// cell's state. Further chats therefore fill that share, which also makes the snapshot large.
    pub(crate) async fn store_chats(
        &mut self,
        client: &Client,
        admin: &Admin,
        site: &str,
    ) -> anyhow::Result<()> {
        let lingering_bytes = acd::archive::LINGERING_BYTES_MAX as usize;
        let count = self.archived_chats() + lingering_bytes.div_ceil(CHAT_MESSAGES * TEXT_BYTES);
        let chats = (0..count).map(|number| self.store_chat(client, admin, site, number));
        let stored: Vec<_> = stream::iter(chats).buffered(ITEMS_IN_FLIGHT).try_collect().await?;
        for (id, file) in stored {
            self.chats.push(id);
            self.files.extend(file);
        }
        Ok(())
    }

    async fn store_chat(
        &self,
        client: &Client,
        admin: &Admin,
        site: &str,
        number: usize,
    ) -> anyhow::Result<(String, Option<Stored>)> {
        let open = api::OpenRequest {
            account: format!("web-{site}"),
            customer: format!("earlier-{number}"),
            language: "de".to_owned(),
            // Otherwise the unanswered chat would become a request for the agents of the load.
            synthetic: true,
            ..Default::default()
        };
        let id = client.call(open).await?.conversation_id;
        let mut file = None;
        if number < self.side_bytes / FILE_BYTES {
            file = Some(upload(admin, &id, FILE_BYTES, number).await?);
        }
        let mut attachments = Vec::from_iter(file.as_ref().and_then(Stored::attachment));
        for text in self.texts(number, CHAT_MESSAGES) {
            let send = api::SendRequest {
                conversation_id: id.clone(),
                text: text.to_owned(),
                attachments: std::mem::take(&mut attachments),
                ..Default::default()
            };
            client.call(send).await?;
        }
        let close = api::CloseRequest { conversation_id: id.clone(), ..Default::default() };
        client.call(close).await?;
        Ok((id, file))
    }

    /// Reads every item and compares its content. It gives up after `patience` without a success.
    pub(crate) async fn read_back(
        &self,
        client: &Client,
        admin: &Admin,
        patience: Duration,
    ) -> Losses {
        let tickets = (0..self.tickets.len()).map(|number| self.has_ticket(client, number));
        let chats = (0..self.chats.len()).map(|number| self.has_chat(client, number));
        let files = self.files.iter().enumerate().map(|(turn, file)| file.is_in(admin, turn));
        let mut records = losses("ticket", tickets, patience).await;
        records.extend(losses("chat", chats, patience).await);
        Losses { records, files: losses("file", files, patience).await }
    }

    async fn has_ticket(&self, client: &Client, number: usize) -> anyhow::Result<bool> {
        let ticket_id = self.tickets[number].clone();
        let found = client.call(GetTicketRequest { ticket_id, ..Default::default() }).await?;
        let comments = found.entries.iter().filter(|entry| entry.kind() == EntryKind::Comment);
        Ok(comments.map(|entry| entry.text.as_str()).eq(self.texts(number, TICKET_MESSAGES)))
    }

    async fn has_chat(&self, client: &Client, number: usize) -> anyhow::Result<bool> {
        let found = client.supervisor().transcript(&self.chats[number]).await?;
        let texts = found.items.iter().filter_map(|item| match &item.content {
            Some(Content::Message(message)) => Some(message.text.as_str()),
            _ => None,
        });
        Ok(texts.eq(self.texts(number, CHAT_MESSAGES)))
    }
}

/// Runs `comparisons`, and describes each that fails, finds a difference or does not end in time.
async fn losses(
    kind: &str,
    comparisons: impl Iterator<Item = impl Future<Output = anyhow::Result<bool>>>,
    patience: Duration,
) -> Vec<String> {
    let deadline = &Cell::new(Instant::now() + patience);
    let findings = comparisons.enumerate().map(|(number, comparison)| async move {
        match timeout_at(deadline.get(), comparison).await {
            Ok(Ok(true)) => {
                deadline.set(Instant::now() + patience);
                None
            }
            Ok(Ok(false)) => Some(format!("{kind} {number} has changed")),
            Ok(Err(error)) => Some(format!("{kind} {number} cannot be read: {error:#}")),
            Err(_) => Some(format!("{kind} {number} was not read within {patience:?}")),
        }
    });
    stream::iter(findings).buffered(ITEMS_IN_FLIGHT).filter_map(std::future::ready).collect().await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::{err, ok, pending};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changed_unreadable_and_unanswered_items_count_as_lost() {
        let missing = err(anyhow::anyhow!("not found"));
        let comparisons = [ok(true).boxed(), ok(false).boxed(), missing.boxed(), pending().boxed()];
        let lost = losses("file", comparisons.into_iter(), Duration::from_secs(1)).await;
        let expected = [
            "file 1 has changed",
            "file 2 cannot be read: not found",
            "file 3 was not read within 1s",
        ];
        assert_eq!(lost, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_reads_that_keep_succeeding_lose_nothing() {
        let comparisons = (0..100).map(|_| async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            anyhow::Ok(true)
        });
        assert!(losses("file", comparisons, Duration::from_secs(3)).await.is_empty());
    }
}
