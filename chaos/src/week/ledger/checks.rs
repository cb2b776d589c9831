//! Compares what people did and saw with what the cluster has. All functions are pure.
//!
//! A message whose outcome is unknown may be missing everywhere. Once it is in a ticket or has reached
//! its customer, it counts as acknowledged. A refused message must be nowhere.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::{Earlier, Observed, Snapshot, Timeline, places};
use super::record::{Arrival, Channel, Digest, Message, MessageId, Outcome, Record, SECOND_US};
use super::{erasure, health, owners, reports};

/// The fewest requests, and the fewest replies, that a run must have on each channel.
const MESSAGES_MIN: usize = 3;
/// How far a message's first arrival can be from the failure that lost the provider's answer to it.
const IN_FLIGHT_US: u64 = 5 * SECOND_US;

/// A kind of finding. Each is a metric, which `chaos/README.md` defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    RequestsLost,
    RequestsUnanswered,
    RepliesLost,
    FilesLost,
    RecordsLost,
    Misdelivered,
    OwnersChanged,
    ErasedFound,
    FalseHealthy,
    ReportsDiffer,
    NotRestored,
    /// The only kind that is allowed: a second copy that the outbox sent because a node failed.
    Repeated,
}

#[derive(Debug, Clone)]
pub(super) struct Finding {
    pub(super) check: Check,
    pub(super) at_us: u64,
    pub(super) text: String,
}

/// The result of all checks.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) found: Vec<Finding>,
    /// How much the checks have examined.
    pub(super) examined: Vec<String>,
    /// Why a check proves nothing in this run.
    pub(super) vacuous: Vec<String>,
}

impl Findings {
    pub(super) fn add(&mut self, check: Check, at_us: u64, text: String) {
        self.found.push(Finding { check, at_us, text });
    }

    pub(super) fn count(&self, check: Check) -> usize {
        self.found.iter().filter(|finding| finding.check == check).count()
    }

    /// Notes that a check has examined `count` things, of which it needs `minimum`.
    pub(super) fn require(&mut self, count: usize, minimum: usize, what: &str) {
        if count < minimum {
            self.vacuous.push(format!("the ledger has {count} {what}, and needs {minimum}"));
        }
        self.examined.push(format!("{count} {what}"));
    }
}

/// Runs every check.
pub(super) fn audit(record: &Record, observed: &Observed) -> Findings {
    let mut findings = Findings::default();
    let index = Index {
        record,
        places: places(observed.tickets()),
        deliveries: record.deliveries(),
        unanswered: record.unanswered(),
    };
    for (id, message) in record.messages() {
        index.check_loss(id, message, &mut findings);
        index.check_files(id, message, &mut findings);
        index.check_filing(id, message, &mut findings);
    }
    index.check_arrivals(&mut findings);
    index.check_repeats(&mut findings);
    require_messages(record, &mut findings);
    for (check, text) in history_losses(record, &observed.end) {
        findings.add(check, observed.ended_us, text);
    }
    let opened = observed.end.history.iter().filter(|it| matches!(it, Earlier::Opened(_)));
    findings.require(record.imported.len(), 1, "imported tickets");
    findings.require(opened.count(), 1, "imported tickets that were compared by content");
    check_restore(record, observed, &mut findings);
    owners::check(record, observed, &mut findings);
    erasure::check(observed, &mut findings);
    health::check(record, &mut findings);
    reports::check(record, observed, &mut findings);
    findings
}

/// Where each message is.
struct Index<'a> {
    record: &'a Record,
    places: BTreeMap<MessageId, Vec<&'a Timeline>>,
    deliveries: BTreeMap<MessageId, Vec<&'a Arrival>>,
    unanswered: BTreeSet<MessageId>,
}

impl Index<'_> {
    fn ticket_of(&self, id: MessageId) -> Option<&Timeline> {
        self.places.get(&id)?.first().copied()
    }

    /// Returns true if any person has seen a message after its sender.
    fn was_seen(&self, id: MessageId) -> bool {
        self.deliveries.contains_key(&id) || self.record.shown_us.contains_key(&id)
    }

    fn add(&self, check: Check, id: MessageId, problem: &str, findings: &mut Findings) {
        let ticket = self.ticket_of(id).map_or("no ticket", Timeline::id);
        let text = format!("{} in {ticket} {problem}", self.record.describe(id));
        findings.add(check, self.record.messages[id.0].sent_us, text);
    }

    fn check_loss(&self, id: MessageId, message: &Message, findings: &mut Findings) {
        let is_reply = message.reply.is_some();
        let Some(timeline) = self.ticket_of(id) else {
            if message.is_acknowledged() || self.was_seen(id) {
                let check = if is_reply { Check::RepliesLost } else { Check::RequestsLost };
                self.add(check, id, "is missing", findings);
            }
            return;
        };
        if is_reply && !self.was_seen(id) {
            self.add(Check::RepliesLost, id, "has never arrived", findings);
        } else if self.unanswered.contains(&id) {
            let status = timeline.ticket.status();
            if timeline.is_open() || self.was_seen(id) {
                let shown_us = self.record.shown_us.get(&id);
                let problem = format!("has no answer ({status:?}, shown at {shown_us:?} us)");
                self.add(Check::RequestsUnanswered, id, &problem, findings);
            } else {
                self.add(Check::RequestsLost, id, &format!("is {status:?}, unseen"), findings);
            }
        }
    }

    fn check_files(&self, id: MessageId, message: &Message, findings: &mut Findings) {
        let timeline = self.ticket_of(id);
        if timeline.is_none() && !message.is_acknowledged() {
            return;
        }
        for file in &message.files {
            let is_received = self.record.received_files.contains(&(message.customer, *file));
            if !timeline.is_some_and(|timeline| timeline.files.contains(file)) {
                let errors = timeline.map(|timeline| &timeline.errors);
                self.add(Check::FilesLost, id, &format!("lacks its file: {errors:?}"), findings);
            } else if message.reply.is_some() && !is_received {
                self.add(Check::FilesLost, id, "has a file that has not arrived", findings);
            }
        }
    }

    fn check_filing(&self, id: MessageId, message: &Message, findings: &mut Findings) {
        let Some(timeline) = self.ticket_of(id) else { return };
        let messages = &self.record.messages;
        let customer = &self.record.customers[message.customer.0];
        let has_own_address =
            customer.addresses.is_empty() || customer.addresses.contains(&timeline.ticket.customer);
        let opener = timeline.messages().next().and_then(|first| messages.get(first.0));
        let is_own = has_own_address && opener.is_some_and(|it| it.customer == message.customer);
        // A chat that has ended can continue in a new ticket, but a reply stays with its request.
        let first_of_thread = || {
            let mut thread = self.record.messages().filter(|it| it.1.customer == message.customer);
            thread.find_map(|(id, _)| self.ticket_of(id))
        };
        let expected = match &message.reply {
            Some(reply) => self.ticket_of(reply.answers),
            None if customer.channel == Channel::Chat => None,
            None => first_of_thread(),
        };
        let problem = if message.outcome == Outcome::Refused {
            "is stored although it was refused"
        } else if self.places[&id].len() > 1 {
            "is stored twice"
        } else if !is_own {
            "is in another customer's ticket"
        } else if expected.is_some_and(|expected| expected.id() != timeline.id()) {
            "is not in its thread's ticket"
        } else {
            return;
        };
        self.add(Check::Misdelivered, id, problem, findings);
    }

    fn check_arrivals(&self, findings: &mut Findings) {
        for arrival in &self.record.arrivals {
            if arrival.recipient != Some(self.record.messages[arrival.message.0].customer) {
                let problem = format!("has reached {:?}", arrival.recipient);
                self.add(Check::Misdelivered, arrival.message, &problem, findings);
            }
        }
        for (id, message) in self.record.messages().filter(|(_, it)| !it.files.is_empty()) {
            for (recipient, file) in &self.record.received_files {
                if *recipient != message.customer && message.files.contains(file) {
                    let problem = format!("has a file that has reached {recipient:?}");
                    self.add(Check::Misdelivered, id, &problem, findings);
                }
            }
        }
    }

    /// A provider's answer can be lost with the sending node. The outbox then sends one message of the
    /// ticket again. Any other second copy is misdelivered.
    fn check_repeats(&self, findings: &mut Findings) {
        let mut excused = BTreeSet::new();
        for (id, copies) in &self.deliveries {
            let message = &self.record.messages[id.0];
            let is_external = self.record.channel_of(message) != Channel::Chat;
            for pair in copies.windows(2) {
                let mut failures_us = self.record.outages.iter().map(|outage| outage.began_us);
                let is_excused = is_external
                    && failures_us.any(|failure_us| {
                        failure_us.abs_diff(pair[0].at_us) <= IN_FLIGHT_US
                            && excused.insert((message.customer, failure_us))
                    });
                let check = if is_excused { Check::Repeated } else { Check::Misdelivered };
                let problem = format!("has arrived at {} and {} us", pair[0].at_us, pair[1].at_us);
                self.add(check, *id, &problem, findings);
            }
        }
    }
}

fn require_messages(record: &Record, findings: &mut Findings) {
    for (kind, is_reply) in [("requests", false), ("replies", true)] {
        let acknowledged = record.messages.iter().filter(|message| message.is_acknowledged());
        let messages = acknowledged.filter(|message| message.reply.is_some() == is_reply);
        for channel in [Channel::Chat, Channel::Mail, Channel::Messenger] {
            let count = messages.clone().filter(|it| record.channel_of(it) == channel).count();
            findings.require(count, MESSAGES_MIN, &format!("{kind} by {channel:?}"));
        }
        let files = messages.map(|message| message.files.len()).sum();
        findings.require(files, 1, &format!("files in {kind}"));
    }
}

/// Describes each imported ticket and file that is missing or different.
fn history_losses(record: &Record, snapshot: &Snapshot) -> Vec<(Check, String)> {
    let mut losses = Vec::new();
    for (imported, earlier) in record.imported.iter().zip(&snapshot.history) {
        let name = format!("imported ticket \"{}\"", imported.subject);
        match earlier {
            Earlier::Missing => losses.push((Check::RecordsLost, format!("{name} is not listed"))),
            Earlier::Listed => {}
            Earlier::Opened(timeline) => {
                let name = format!("{name} ({}, {:?})", timeline.id(), timeline.errors);
                let texts = timeline.comments().map(|it| Digest::of(it.text.trim().as_bytes()));
                if !texts.eq(imported.texts.iter().copied()) {
                    losses.push((Check::RecordsLost, format!("{name} has changed")));
                }
                if timeline.files != imported.files {
                    losses.push((Check::FilesLost, format!("{name} lacks its file")));
                }
            }
        }
    }
    losses
}

/// Returns the messages that the cluster certainly had when the backup was requested.
///
/// A mail server's or a provider's acknowledgment is not the cluster's, so such a request counts from
/// when a desk showed it.
pub(super) fn backed_up(record: &Record, observed: &Observed) -> Vec<MessageId> {
    let erased = observed.erased.as_ref().map(|erased| erased.customer);
    let kept = record.messages().filter(|(_, message)| Some(message.customer) != erased);
    let before_backup = kept.filter(|(id, message)| {
        let is_direct = message.reply.is_some() || record.channel_of(message) == Channel::Chat;
        let shown_us = record.shown_us.get(id).copied();
        let stored_us = if is_direct { message.acknowledged_us() } else { shown_us };
        stored_us.is_some() && stored_us < record.backup_us
    });
    before_backup.map(|(id, _)| id).collect()
}

fn check_restore(record: &Record, observed: &Observed, findings: &mut Findings) {
    let places = places(observed.restored.tickets.iter());
    let expected = backed_up(record, observed);
    for id in &expected {
        let message = &record.messages[id.0];
        let problem = match places.get(id).map(Vec::as_slice) {
            None => "is not in the restored cluster".to_owned(),
            Some([timeline]) if message.files.iter().all(|it| timeline.files.contains(it)) => {
                continue;
            }
            Some([timeline]) => format!("is restored without its file: {:?}", timeline.errors),
            Some(_) => "is restored twice".to_owned(),
        };
        let text = format!("{} {problem}", record.describe(*id));
        findings.add(Check::NotRestored, message.sent_us, text);
    }
    for (_, text) in history_losses(record, &observed.restored) {
        findings.add(Check::NotRestored, observed.ended_us, format!("after the restore, {text}"));
    }
    findings.require(expected.len(), MESSAGES_MIN, "messages from before the backup");
    findings.require(observed.restored.history.len(), 1, "imported tickets to restore");
}
