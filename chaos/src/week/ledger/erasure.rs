//! Looks for the erased customer: through the API at every site, in exports, and in the nodes' files.
//!
//! Every probe also runs before the erasure, when it must find them. A probe of all customers' data
//! must also find other customers each time.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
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
use crate::run::print_event;

const SEARCH: &str = "tickets.v1.TicketService/SearchTickets";
/// A shorter address, such as a messenger's number, occurs in a node's files by chance.
const ADDRESS_BYTES_MIN: usize = 12;
/// The time for a restored cluster to repeat the erasure, for which it can scan all tickets, or to purge.
const RESTORED_PATIENCE: Duration = Duration::from_secs(180);

/// The name of each place in the API, and what it has of the customer.
type Answers = Vec<(String, Vec<String>)>;

impl Ledger {
    /// Finds a customer with every probe, and returns the ID of their profile.
    pub(crate) async fn before_erasure(
        &self,
        customer: CustomerId,
        places: &Places<'_>,
    ) -> anyhow::Result<String> {
        let admin = places.admins.first().context("no node is running")?;
        let erased = self.identify(customer, admin).await?;
        let profile_id = erased.profile_id.clone();
        // Each node has its own search index, which follows the records.
        let is_known = |answers: &Answers| answers.iter().all(|(_, traces)| !traces.is_empty());
        for admin in places.admins {
            settle(async || ask_api(admin, &erased).await, is_known).await?;
        }
        self.observed.lock().erased = Some(erased);
        self.look_for_erased(Phase::BeforeErasure, places).await?;
        Ok(profile_id)
    }

    /// Looks for the customer once every node has completed the purge.
    pub(crate) async fn after_purge(&self, places: &Places<'_>) -> anyhow::Result<()> {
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
        let found = settle(search, |found| found["matches"][0].is_object()).await?;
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
        for admin in places.admins {
            for (place, traces) in ask_api(admin, &erased).await? {
                self.add_probe(phase, format!("{place} at {:?}", admin.nodes), traces, false);
            }
        }
        // The harness must keep running meanwhile.
        let compute = Compute::threads(1)?;
        for path in places.dirs {
            let mut scan = Scan::new(&erased.words)?;
            let root = path.clone();
            let scan = compute.run(move || scan.search_path(&root).map(|()| scan)).await?;
            // A log must never have a customer's words, so there is nothing to find before.
            if path.is_dir() || phase != Phase::BeforeErasure {
                let is_blind = path.is_dir() && scan.other_markers == 0;
                let traces = Vec::from_iter(scan.traces);
                self.add_probe(phase, path.display().to_string(), traces, is_blind);
            }
        }
        Ok(())
    }

    /// Waits until a restored cluster has repeated the erasure and purged, and looks for the customer.
    pub(super) async fn look_for_erased_in_restored(
        &self,
        places: &Places<'_>,
    ) -> anyhow::Result<()> {
        let Some(erased) = self.observed.lock().erased.clone() else { return Ok(()) };
        let admin = places.admins.first().context("no node is running")?;
        let is_unknown = |answers: &Answers| answers.iter().all(|(_, traces)| traces.is_empty());
        settle_within(RESTORED_PATIENCE, async || ask_api(admin, &erased).await, is_unknown)
            .await?;
        let purge = async || {
            admin.change("retention.v1.RetentionService/StartPurge", json!({})).await?;
            admin.call("retention.v1.RetentionService/GetPurgeStatus", json!({})).await
        };
        let is_purged =
            |status: &Value| status["completed"] == status["started"] && status["dueWallMs"] == "0";
        let status = settle_within(RESTORED_PATIENCE, purge, is_purged).await?;
        ensure!(is_purged(&status), "the restored cluster does not purge: {status}");
        print_event(self.now_us(), "the restored cluster has purged");
        self.look_for_erased(Phase::Restored, places).await?;

        let scan = search_export(admin, &erased).await?;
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
            let response = admin.find(method, request).await?.to_string();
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
