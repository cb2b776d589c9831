//! Looks for the erased customer: through the API at every site, in exports, and in the nodes' files.
//!
//! Every probe also runs before the erasure, when it must find them. A probe of all customers' data
//! must also find other customers each time.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::try_join_all;
use platform::Compute;
use serde_json::{Value, json};
use tickets::v1::Ticket;

use super::Ledger;
use super::checks::{Check, Findings};
use super::observed::{Erased, Observed, Phase, Probe, Timeline};
use super::read::{Places, Reader, download, http_status};
use super::record::{CustomerId, MessageId, Record};
use super::scan::Scan;
use crate::admin::{Admin, settle, settle_within};
use crate::print_event;

const SEARCH: &str = "tickets.v1.TicketService/SearchTickets";
/// A shorter address, such as a messenger's number, occurs in a node's files by chance.
const ADDRESS_BYTES_MIN: usize = 12;
/// The time for work that can read all tickets: to index them, to repeat an erasure, or to purge.
const BULK_PATIENCE: Duration = Duration::from_secs(180);
/// The last imported tickets, which together are in every cell.
const LAST_IMPORTED: usize = 6;

/// The name of each place in the API, and what it has of the customer.
type Answers = Vec<(String, Vec<String>)>;

impl Ledger {
    /// Waits until a node's search finds the last imported tickets.
    pub async fn wait_until_indexed(&self, admin: &Admin) -> anyhow::Result<()> {
        let queries = {
            let record = self.record.lock();
            let last = record.imported.iter().rev().take(LAST_IMPORTED);
            Vec::from_iter(last.map(|ticket| json!({"query": ticket.subject})))
        };
        for query in queries {
            let search = async || admin.call(SEARCH, query.clone()).await;
            let found = settle_within(BULK_PATIENCE, search, has_match).await?;
            ensure!(has_match(&found), "{:?} answers {query} with {found}", admin.nodes);
        }
        Ok(())
    }

    /// Finds a customer with every probe, and returns the ID of their profile.
    pub async fn before_erasure(
        &self,
        customer: CustomerId,
        places: &Places<'_>,
    ) -> anyhow::Result<String> {
        let admin = places.admins.first().context("no node is running")?;
        let erased = self.identify(customer, admin).await?;
        let profile_id = erased.profile_id.clone();
        print_event(self.now_us(), "the search has found the customer's ticket");
        self.observed.lock().erased = Some(erased);
        self.look_for_erased(Phase::BeforeErasure, places).await?;
        Ok(profile_id)
    }

    /// Looks for the customer once every node has completed the purge.
    pub async fn after_purge(&self, places: &Places<'_>) -> anyhow::Result<()> {
        self.look_for_erased(Phase::AfterPurge, places).await
    }

    async fn identify(&self, customer: CustomerId, admin: &Admin) -> anyhow::Result<Erased> {
        let own = |record: &Record| {
            let own = record.messages().filter(|(_, message)| message.customer == customer);
            Vec::from_iter(own.map(|(id, _)| id.marker()))
        };
        let mut words = own(&self.record.lock());
        let query = json!({"query": words.first().context("the customer has not written")?});
        let search = async || admin.call(SEARCH, query.clone()).await;
        let found = settle(search, has_match).await?;
        let ticket_id = found["matches"][0]["ticket"]["ticketId"].as_str();
        let ticket_id = ticket_id.with_context(|| format!("no ticket matches {query}"))?.to_owned();
        let reader = Reader::new(admin)?;
        let timeline = reader.open(Ticket { ticket_id, ..Ticket::default() }).await;
        ensure!(timeline.errors.is_empty(), "cannot read {}: {:?}", timeline.id(), timeline.errors);
        let file_paths =
            reader.file_paths(&timeline).await.into_iter().collect::<Result<_, _>>()?;

        let Ticket { account, customer: address, .. } = &timeline.ticket;
        let identity = json!({"identity": {"account": account, "address": address}});
        let profile = admin.call("customers.v1.CustomerService/GetCustomer", identity).await?;
        let profile_id =
            profile["customer"]["customerId"].as_str().context("no profile")?.to_owned();
        words.extend((address.len() >= ADDRESS_BYTES_MIN).then(|| address.clone()));
        Ok(Erased { customer, profile_id, tickets: vec![timeline], file_paths, words })
    }

    pub(super) async fn look_for_erased(
        &self,
        phase: Phase,
        places: &Places<'_>,
    ) -> anyhow::Result<()> {
        let Some(erased) = self.observed.lock().erased.clone() else { return Ok(()) };
        let asking = places.admins.iter().map(|admin| self.probe_api(phase, admin, &erased));
        tokio::try_join!(try_join_all(asking), self.probe_files(phase, places.dirs, &erased))?;
        Ok(())
    }

    async fn probe_api(&self, phase: Phase, admin: &Admin, erased: &Erased) -> anyhow::Result<()> {
        // Each node has its own search index, which follows the records.
        let is_final = |answers: &Answers| {
            phase != Phase::BeforeErasure || answers.iter().all(|(_, traces)| !traces.is_empty())
        };
        for (place, traces) in settle(async || ask_api(admin, erased).await, is_final).await? {
            self.add_probe(phase, format!("{place} at {:?}", admin.nodes), traces, false);
        }
        print_event(self.now_us(), &format!("{phase:?}: the API at {:?} was asked", admin.nodes));
        Ok(())
    }

    async fn probe_files(
        &self,
        phase: Phase,
        dirs: &[PathBuf],
        erased: &Erased,
    ) -> anyhow::Result<()> {
        // The harness must keep running meanwhile.
        let compute = Compute::threads(1)?;
        for path in dirs {
            let mut scan = Scan::new(&erased.words)?;
            let root = path.clone();
            let scan = compute.run(move || scan.search_path(&root).map(|()| scan)).await?;
            let is_blind = scan.other_markers == 0;
            let traces = Vec::from_iter(scan.traces);
            self.add_probe(phase, path.display().to_string(), traces, is_blind);
        }
        print_event(self.now_us(), &format!("{phase:?}: the nodes' files were searched"));
        Ok(())
    }

    /// Waits until a restored cluster has repeated the erasure and purged, and looks for the customer.
    pub(super) async fn look_for_erased_in_restored(
        &self,
        places: &Places<'_>,
    ) -> anyhow::Result<()> {
        let Some(erased) = self.observed.lock().erased.clone() else { return Ok(()) };
        let admin = places.admins.first().context("no node is running")?;
        self.wait_until_indexed(admin).await?;
        let is_unknown = |answers: &Answers| answers.iter().all(|(_, traces)| traces.is_empty());
        settle_within(BULK_PATIENCE, async || ask_api(admin, &erased).await, is_unknown).await?;
        print_event(self.now_us(), "the restored cluster has indexed, and repeated the erasure");
        tokio::try_join!(self.purge_restored(admin, places), self.probe_export(admin, &erased))?;
        Ok(())
    }

    async fn purge_restored(&self, admin: &Admin, places: &Places<'_>) -> anyhow::Result<()> {
        let purge = async || {
            admin.change("retention.v1.RetentionService/StartPurge", json!({})).await?;
            admin.call("retention.v1.RetentionService/GetPurgeStatus", json!({})).await
        };
        let is_purged =
            |status: &Value| status["completed"] == status["started"] && status["dueWallMs"] == "0";
        let status = settle_within(BULK_PATIENCE, purge, is_purged).await?;
        ensure!(is_purged(&status), "the restored cluster does not purge: {status}");
        print_event(self.now_us(), "the restored cluster has purged");
        self.look_for_erased(Phase::Restored, places).await
    }

    async fn probe_export(&self, admin: &Admin, erased: &Erased) -> anyhow::Result<()> {
        let scan = search_export(admin, erased).await?;
        print_event(self.now_us(), "the export was searched");
        let place = "the export of everything".to_owned();
        let is_blind = scan.other_markers == 0;
        self.add_probe(Phase::Restored, place, Vec::from_iter(scan.traces), is_blind);
        Ok(())
    }

    fn add_probe(&self, phase: Phase, place: String, traces: Vec<String>, is_blind: bool) {
        let probe = Probe { at_us: self.now_us(), phase, place, traces, is_blind };
        self.observed.lock().probes.push(probe);
    }
}

fn has_match(found: &Value) -> bool {
    found["matches"][0].is_object()
}

/// Returns the calls that answer with something of the customer as long as they exist.
fn calls(erased: &Erased, timeline: &Timeline) -> Vec<(&'static str, Value)> {
    let Ticket { ticket_id, account, customer, .. } = &timeline.ticket;
    let profile = json!({"customerId": erased.profile_id});
    let filter = json!({"account": account, "customer": customer});
    let mut calls = vec![
        ("tickets.v1.TicketService/GetTicket", json!({"ticketId": ticket_id})),
        ("tickets.v1.TicketService/ListTickets", json!({"filter": filter})),
        (SEARCH, json!({"query": timeline.messages().next().map(MessageId::marker)})),
        ("customers.v1.CustomerService/GetCustomer", profile.clone()),
        ("customers.v1.CustomerService/ExportCustomer", profile),
    ];
    for id in timeline.ticket.conversation_ids.iter().take(1) {
        calls.push(("api.v1.SupervisorService/GetTranscript", json!({"conversationId": id})));
    }
    calls
}

async fn ask_api(admin: &Admin, erased: &Erased) -> anyhow::Result<Answers> {
    let mut answers = Answers::new();
    for timeline in &erased.tickets {
        let ids = [timeline.id(), &erased.profile_id].map(|id| format!("\"{id}\""));
        for (method, request) in calls(erased, timeline) {
            // An answer that leaves a cell out does not show that the customer is gone.
            let is_complete = |response: &Value| response["missingCells"][0].is_null();
            let find = async || admin.find(method, request.clone()).await;
            let response = settle(find, is_complete).await?;
            ensure!(is_complete(&response), "{method} leaves out {}", response["missingCells"]);
            let response = response.to_string();
            let words = erased.words.iter().chain(&ids);
            let traces = words.filter(|word| response.contains(word.as_str())).cloned();
            answers.push((method.to_owned(), traces.collect()));
        }
    }
    for path in &erased.file_paths {
        let traces = match download(admin, path).await {
            Ok(content) => vec![format!("{} bytes", content.len())],
            Err(error) if matches!(http_status(&error), Some(400..500)) => Vec::new(),
            Err(error) => return Err(error),
        };
        answers.push(("the link to a file".to_owned(), traces));
    }
    Ok(answers)
}

async fn search_export(admin: &Admin, erased: &Erased) -> anyhow::Result<Scan> {
    let started = admin.change("migration.v1.MigrationService/StartExport", json!({})).await?;
    let mut token = started["pageToken"].clone();
    let mut export = Vec::new();
    while token != "" {
        let request = json!({"pageToken": token});
        let part = admin.call("migration.v1.MigrationService/ReadExport", request).await?;
        STANDARD.decode_vec(part["data"].as_str().unwrap_or_default(), &mut export)?;
        token = part["nextPageToken"].clone();
    }
    let mut scan = Scan::new(&erased.words)?;
    scan.search("the file", &export);
    Ok(scan)
}

pub(super) fn check(observed: &Observed, findings: &mut Findings) {
    for Probe { at_us, phase, place, traces, is_blind } in &observed.probes {
        let is_before = *phase == Phase::BeforeErasure;
        if *is_blind || (is_before && traces.is_empty()) {
            findings.vacuous.push(format!("{phase:?}, the probe of {place} finds no customer"));
        }
        if !is_before && !traces.is_empty() {
            findings.add(Check::ErasedFound, *at_us, format!("{phase:?}, {place} has {traces:?}"));
        }
    }
    for phase in [Phase::BeforeErasure, Phase::AfterPurge, Phase::EndOfWeek, Phase::Restored] {
        let count = observed.probes.iter().filter(|probe| probe.phase == phase).count();
        findings.require(count, 1, &format!("probes for the erased customer ({phase:?})"));
    }
    let files = observed.erased.as_ref().map_or(0, |erased| erased.file_paths.len());
    findings.require(files, 1, "erased files");
}
