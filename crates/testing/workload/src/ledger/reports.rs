//! Compares the product's reports for the week, as each site computes them, with the ledger's counts.
//!
//! The ledger gives a range for each figure. Its ends differ only by what people cannot know, such as
//! a call without an answer, or a reply that crossed the customer's next mail.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::checks::{Check, Findings};
use super::observed::{Observed, Reported, places};
use super::record::{Act, Channel, CustomerId, Outcome, Record};
use crate::admin::{Admin, items};

pub(super) const TICKETS: &str = "tickets";
const ANSWERED: &str = "answered";
const MAILS_RECEIVED: &str = "received by email";
/// The start of the name of each agent's figure.
const MAILS_HANDLED_BY: &str = "handled by email by ";

/// The lowest and the highest value that a figure can have.
#[derive(Debug, Clone, Copy, Default)]
struct Bounds {
    low: usize,
    high: usize,
}

impl Bounds {
    /// Counts something that may have happened.
    fn count(&mut self, is_certain: bool) {
        self.low += usize::from(is_certain);
        self.high += 1;
    }
}

/// Runs the reports at one site, from the given time until now.
pub(super) async fn read(admin: &Admin, site: &str, from_wall_ms: u64) -> anyhow::Result<Reported> {
    let method = "reporting.v1.ReportService/RunReport";
    let mut query = json!({"fromWallMs": from_wall_ms});
    let all = admin.call(method, json!({"query": query})).await?;
    query["groupBy"] = "REPORT_GROUPING_AGENT".into();
    query["filters"] = json!([{"property": "REPORT_GROUPING_CHANNEL", "values": ["email"]}]);
    let mail = admin.call(method, json!({"query": query})).await?;

    let value =
        |line: &Value, measure: &str| line["values"][measure].as_f64().unwrap_or(0.0) as usize;
    let mut figures = BTreeMap::from([
        (TICKETS.to_owned(), value(&all["total"], TICKETS)),
        (ANSWERED.to_owned(), value(&all["total"], ANSWERED)),
        (MAILS_RECEIVED.to_owned(), value(&mail["total"], "received")),
    ]);
    for row in items(&mail["rows"]) {
        let agent = row["key"].as_str().unwrap_or_default();
        figures.insert(format!("{MAILS_HANDLED_BY}{agent}"), value(row, "handled"));
    }
    let warnings = items(&all["gaps"]).chain(items(&all["missingSites"]));
    let warnings = warnings.map(Value::to_string).collect();
    Ok(Reported { site: site.to_owned(), figures, warnings })
}

pub(super) fn check(record: &Record, observed: &Observed, findings: &mut Findings) {
    let mut expected = mail_figures(record);
    expected.insert(TICKETS.to_owned(), tickets(record, observed));
    expected.insert(ANSWERED.to_owned(), answered_chats(record, observed));
    for report in &observed.reports {
        let mut differ = |text: String| {
            let text = format!("the report at {} has {text}", report.site);
            findings.add(Check::ReportsDiffer, observed.ended_us, text);
        };
        for name in BTreeSet::from_iter(expected.keys().chain(report.figures.keys())) {
            let Bounds { low, high } = expected.get(name).copied().unwrap_or_default();
            let figure = report.figures.get(name).copied().unwrap_or(0);
            if !(low..=high).contains(&figure) {
                differ(format!("{figure} {name}, and the ledger {low} to {high}"));
            }
        }
        for warning in &report.warnings {
            differ(format!("the warning {warning}"));
        }
        if report.figures != observed.reports[0].figures {
            differ(format!("other figures than at {}", observed.reports[0].site));
        }
    }
    findings.require(observed.reports.len(), 1, "sites' reports");
    for name in [TICKETS, ANSWERED, MAILS_RECEIVED] {
        let Bounds { low, high } = expected.get(name).copied().unwrap_or_default();
        let figure = observed.reports.first().and_then(|report| report.figures.get(name));
        let figure = figure.copied().unwrap_or(0);
        findings.require(low, 1, &format!("to {high} {name} (reported: {figure})"));
    }
}

/// Each customer who has written has a ticket. Only a chat can have further ones.
fn tickets(record: &Record, observed: &Observed) -> Bounds {
    let requests = record.messages.iter().filter(|message| message.reply.is_none());
    let acknowledged = requests.filter(|message| message.is_acknowledged());
    let low = BTreeSet::from_iter(acknowledged.map(|message| message.customer)).len();
    Bounds { low, high: observed.tickets().count().max(low) }
}

/// A chat counts each time that an agent accepts it while the customer is there.
fn answered_chats(record: &Record, observed: &Observed) -> Bounds {
    let mut attempts = BTreeMap::<&str, usize>::new();
    for action in record.actions.iter().filter(|it| it.act == Act::Accepting) {
        *attempts.entry(&action.thread).or_default() += 1;
    }
    let places = places(observed.tickets());
    let deliveries = record.deliveries();
    // The agents whose replies the customer of each ticket has seen.
    let mut chats = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (id, message) in record.messages().filter(|(_, it)| record.channel_of(it) == Channel::Chat)
    {
        let Some(timeline) = places.get(&id).and_then(|copies| copies.first()) else { continue };
        let agents = chats.entry(timeline.id()).or_default();
        let reply = message.reply.as_ref().filter(|_| deliveries.contains_key(&id));
        agents.extend(reply.map(|reply| reply.agent.as_str()));
    }
    let mut bounds = Bounds::default();
    for timeline in observed.tickets() {
        let Some(agents) = chats.get(timeline.id()) else { continue };
        let accepts: usize = timeline.threads().filter_map(|thread| attempts.get(thread)).sum();
        bounds.low += agents.len();
        bounds.high += accepts.max(agents.len());
    }
    bounds
}

/// A mail starts a wait if the previous one was answered, and the first reply to it ends that wait.
fn mail_figures(record: &Record) -> BTreeMap<String, Bounds> {
    let mut figures = BTreeMap::<String, Bounds>::new();
    // When each customer's latest reply was acknowledged, or `None` if that is unknown.
    let mut replied_us = BTreeMap::<CustomerId, Option<u64>>::new();
    let mut waiting = BTreeSet::new();
    for message in record.messages.iter().filter(|it| record.channel_of(it) == Channel::Mail) {
        if message.outcome == Outcome::Refused {
            continue;
        }
        let previous_us = replied_us.get(&message.customer).copied().unwrap_or(Some(0));
        let follows_reply = |sent_us: u64| previous_us.is_some_and(|at_us| at_us <= sent_us);
        let (name, is_certain) = if let Some(reply) = &message.reply {
            replied_us.insert(message.customer, message.acknowledged_us());
            waiting.remove(&message.customer);
            let request = &record.messages[reply.answers.0];
            (format!("{MAILS_HANDLED_BY}{}", reply.agent), follows_reply(request.sent_us))
        } else {
            let is_first = waiting.insert(message.customer);
            (MAILS_RECEIVED.to_owned(), is_first && follows_reply(message.sent_us))
        };
        figures.entry(name).or_default().count(is_certain && message.is_acknowledged());
    }
    figures
}
