//! Reads the tickets, their timelines and their files through the API, at the end and after the restore.
//!
//! Each ticket is read from the replica of another site than its own. All imported tickets must be
//! listed. Those with a file and a sample of the others are also opened.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use client::api::ErrorReason;
use client::{CallError, Client, Options};
use futures::{StreamExt as _, stream};
use tickets::v1::{
    GetTicketDownloadRequest, GetTicketRequest, ListTicketsRequest, Ticket, TicketConditions,
    TicketFilter,
};
use tokio::time::{Instant, sleep};

use super::observed::{Earlier, Phase, Snapshot, Timeline};
use super::record::Digest;
use super::{Ledger, reports};
use crate::admin::{Admin, PATIENCE, POLL_INTERVAL};
use crate::env::client_deps;

/// One in this many imported tickets is opened. It is prime, so that the sample has every site's.
const SAMPLE_ONE_IN: usize = 23;
const READS_IN_FLIGHT: usize = 24;
const PAGE_TICKETS: u32 = 100;
/// The reports start this long before the first message, which a chat's opening can precede.
const REPORT_LEAD: Duration = Duration::from_secs(60);

/// The running nodes of a cluster.
pub struct Places<'a> {
    /// A connection to each of `sites`, which knows only that site's node.
    pub admins: &'a [Admin],
    pub sites: &'a [String],
    /// Each node's directory, with its data and its log.
    pub dirs: &'a [PathBuf],
}

/// Reads from one node's replicas, as a desk does.
pub(super) struct Reader<'a> {
    admin: &'a Admin,
    client: Client,
}

impl Ledger {
    /// Reads the tickets of these channel accounts, or of all if none is named.
    pub async fn read_tickets(
        &self,
        places: &Places<'_>,
        accounts: &[String],
    ) -> anyhow::Result<()> {
        self.observed.lock().ended_us = self.now_us();
        let snapshot = self.snapshot(places, accounts).await?;
        let mut observed = self.observed.lock();
        observed.end = snapshot;
        observed.was_read = true;
        Ok(())
    }

    /// Observes all tickets, the reports and the erasure, when no one writes any more.
    pub async fn read_back(&self, places: &Places<'_>) -> anyhow::Result<()> {
        self.read_tickets(places, &[]).await?;
        let first_us = self.record.lock().messages.first().context("no message was sent")?.sent_us;
        for (admin, site) in places.admins.iter().zip(places.sites) {
            let week_ms = (self.now_us() - first_us) / 1_000 + REPORT_LEAD.as_millis() as u64;
            let report = reports::read(admin, site, admin.env.clock.now_ms() - week_ms).await?;
            self.observed.lock().reports.push(report);
        }
        self.look_for_erased(Phase::EndOfWeek, places).await
    }

    /// Observes the cluster that was restored from the backup.
    pub async fn read_restored(&self, places: &Places<'_>) -> anyhow::Result<()> {
        let searching = Box::pin(self.look_for_erased_in_restored(places));
        let (snapshot, searched) = tokio::join!(self.snapshot(places, &[]), searching);
        let snapshot = snapshot?;
        self.observed.lock().restored = snapshot;
        searched
    }

    async fn snapshot(&self, places: &Places<'_>, accounts: &[String]) -> anyhow::Result<Snapshot> {
        let readers: Vec<_> = places.admins.iter().map(Reader::new).collect::<Result<_, _>>()?;
        let listed = readers.last().context("no node is running")?.list(accounts).await?;
        let (mut snapshot, wanted) = self.sort_out(listed);
        let readers = &readers;
        let reads = wanted.into_iter().map(|(position, ticket)| async move {
            let home = places.sites.iter().position(|site| *site == ticket.site).unwrap_or(0);
            (position, readers[(home + 1) % readers.len()].open(ticket).await)
        });
        let opened: Vec<_> = stream::iter(reads).buffer_unordered(READS_IN_FLIGHT).collect().await;
        for (position, timeline) in opened {
            match position {
                Some(position) => snapshot.history[position] = Earlier::Opened(Box::new(timeline)),
                None => snapshot.tickets.push(timeline),
            }
        }
        Ok(snapshot)
    }

    /// Marks the imported tickets as listed. Returns those to open, with their position if imported.
    fn sort_out(&self, listed: Vec<Ticket>) -> (Snapshot, Vec<(Option<usize>, Ticket)>) {
        let record = self.record.lock();
        let mut positions = BTreeMap::new();
        for (position, imported) in record.imported.iter().enumerate() {
            positions.insert((imported.customer.clone(), imported.subject.clone()), position);
        }
        let mut history = vec![Earlier::Missing; record.imported.len()];
        let mut wanted = Vec::new();
        for ticket in listed {
            let position = positions.remove(&(ticket.customer.clone(), ticket.subject.clone()));
            if let Some(position) = position {
                history[position] = Earlier::Listed;
            }
            let is_sampled = |position: usize| {
                position.is_multiple_of(SAMPLE_ONE_IN)
                    || !record.imported[position].files.is_empty()
            };
            if position.is_none_or(is_sampled) {
                wanted.push((position, ticket));
            }
        }
        (Snapshot { tickets: Vec::new(), history }, wanted)
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(admin: &'a Admin) -> anyhow::Result<Self> {
        let options = Options { learn_endpoints: false, local_reads: true, ..Options::default() };
        let client = Client::connect_with(admin.nodes.clone(), options, client_deps(&admin.env))?;
        Ok(Self { admin, client: client.with_token(&admin.token)? })
    }

    async fn list(&self, accounts: &[String]) -> anyhow::Result<Vec<Ticket>> {
        let conditions = TicketConditions { accounts: accounts.to_vec(), ..Default::default() };
        let conditions = (!accounts.is_empty()).then_some(conditions);
        let filter = Some(TicketFilter { conditions, oldest_first: true, ..Default::default() });
        let mut request =
            ListTicketsRequest { filter, page_size: PAGE_TICKETS, ..Default::default() };
        let mut tickets = Vec::new();
        loop {
            let page = insist(|| self.client.call(request.clone())).await?;
            anyhow::ensure!(
                page.missing_cells.is_empty(),
                "{:?} are not listed",
                page.missing_cells
            );
            tickets.extend(page.tickets);
            if page.next_page_token.is_empty() {
                return Ok(tickets);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Reads a ticket's timeline and downloads its files.
    pub(super) async fn open(&self, ticket: Ticket) -> Timeline {
        let mut timeline = Timeline { ticket, ..Timeline::default() };
        if let Err(error) = self.read_entries(&mut timeline).await {
            timeline.errors.push(format!("{error:#}"));
        }
        for path in self.file_paths(&timeline).await {
            match async { download(self.admin, &path?).await }.await {
                Ok(content) => timeline.files.push(Digest::of(&content)),
                Err(error) => timeline.errors.push(format!("{error:#}")),
            }
        }
        timeline
    }

    async fn read_entries(&self, timeline: &mut Timeline) -> anyhow::Result<()> {
        let ticket_id = timeline.id().to_owned();
        let mut request = GetTicketRequest { ticket_id, ..Default::default() };
        loop {
            let page = insist(|| self.client.call(request.clone())).await?;
            timeline.ticket = page.ticket.context("the response has no ticket")?;
            timeline.entries.splice(..0, page.entries);
            if page.next_page_token.is_empty() {
                return Ok(());
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Asks for the download of each file. The paths leave out the public name, which leads to any site.
    pub(super) async fn file_paths(&self, timeline: &Timeline) -> Vec<anyhow::Result<String>> {
        let mut paths = Vec::new();
        for entry in &timeline.entries {
            for file in &entry.attachments {
                let request = GetTicketDownloadRequest {
                    ticket_id: timeline.id().to_owned(),
                    sequence: entry.sequence,
                    attachment_id: file.id.clone(),
                    ..Default::default()
                };
                let grant = insist(|| self.client.call(request.clone())).await;
                paths.push(grant.map_err(anyhow::Error::from).and_then(|grant| {
                    let path = grant.url.splitn(4, '/').nth(3).context("the URL has no path")?;
                    Ok(format!("/{path}"))
                }));
            }
        }
        paths
    }
}

/// Downloads a file from the connection's node, and waits while that limits the rate.
pub(super) async fn download(admin: &Admin, path: &str) -> anyhow::Result<Vec<u8>> {
    let node = admin.nodes.first().context("the connection has no node")?;
    let deadline = Instant::now() + PATIENCE;
    loop {
        let result = admin.send(admin.http.get(format!("http://{node}{path}"))).await;
        let is_limited = result.as_ref().is_err_and(|error| http_status(error) == Some(429));
        if !is_limited || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the status with which a node has refused a download.
pub(super) fn http_status(error: &anyhow::Error) -> Option<u16> {
    Some(error.downcast_ref::<reqwest::Error>()?.status()?.as_u16())
}

/// Repeats a call while the node limits its rate, which lasts longer than the SDK's own attempts.
async fn insist<T, F>(call: impl Fn() -> F) -> Result<T, CallError>
where
    F: Future<Output = Result<T, CallError>>,
{
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(error) if error.reason == ErrorReason::RateLimited && Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}
