//! Follows each message: it must be in its thread's ticket once, and a reply must reach its customer.
//!
//! A message whose outcome is unknown may be missing everywhere. Once it is in a ticket or has reached
//! its customer, it counts as acknowledged. A refused message must be nowhere.

use std::collections::{BTreeMap, BTreeSet};

use tickets::v1::ReplyState;

use super::checks::{Check, Finding, Findings};
use super::observed::{Observed, Timeline, places};
use super::record::{Arrival, Channel, CustomerId, Message, MessageId, Outcome, Record, SECOND_US};

/// How far a message's first arrival can be from the failure that lost the provider's answer to it.
const IN_FLIGHT_US: u64 = 5 * SECOND_US;
/// The longest chain of merges that is followed. It ends a cycle.
const MERGES_MAX: usize = 16;

pub(super) fn check(record: &Record, observed: &Observed, findings: &mut Findings) {
    let index = Index::new(record, observed);
    for (id, message) in record.messages() {
        index.check_loss(id, message, findings);
        index.check_files(id, message, findings);
        index.check_filing(id, message, findings);
    }
    for timeline in observed.tickets() {
        index.check_copies(timeline, findings);
        index.check_sending(timeline, findings);
    }
    index.check_streams(findings);
    index.check_arrivals(findings);
    index.check_repeats(findings);
    check_unverified(record, findings);
    check_foreign_chats(record, observed, findings);
}

/// Where each message is.
struct Index<'a> {
    record: &'a Record,
    tickets: BTreeMap<&'a str, &'a Timeline>,
    places: BTreeMap<MessageId, Vec<&'a Timeline>>,
    /// The ticket of each customer's first message.
    first_tickets: BTreeMap<CustomerId, &'a Timeline>,
    deliveries: BTreeMap<MessageId, Vec<&'a Arrival>>,
    unanswered: BTreeSet<MessageId>,
}

impl<'a> Index<'a> {
    fn new(record: &'a Record, observed: &'a Observed) -> Self {
        let places = places(observed.tickets());
        let mut first_tickets = BTreeMap::new();
        for (id, timelines) in &places {
            if let Some(message) = record.messages.get(id.0) {
                first_tickets.entry(message.customer).or_insert(timelines[0]);
            }
        }
        Self {
            record,
            tickets: observed.tickets().map(|timeline| (timeline.id(), timeline)).collect(),
            places,
            first_tickets,
            deliveries: record.deliveries(),
            unanswered: record.unanswered(),
        }
    }

    /// Returns the ticket to which a message was added.
    fn ticket_of(&self, id: MessageId) -> Option<&'a Timeline> {
        self.places.get(&id)?.first().copied()
    }

    /// Returns the ticket in which a ticket continues after all merges.
    fn destination(&self, mut timeline: &'a Timeline) -> Option<&'a Timeline> {
        for _ in 0..MERGES_MAX {
            if timeline.ticket.merged_into.is_empty() {
                return Some(timeline);
            }
            timeline = self.tickets.get(timeline.ticket.merged_into.as_str()).copied()?;
        }
        None
    }

    fn continue_together(&self, one: &'a Timeline, other: &'a Timeline) -> bool {
        self.destination(one).map(Timeline::id) == self.destination(other).map(Timeline::id)
    }

    /// Returns true if any person has seen a message after its sender.
    fn was_seen(&self, id: MessageId) -> bool {
        self.deliveries.contains_key(&id) || self.record.shown_us.contains_key(&id)
    }

    fn has_own_address(&self, message: &Message, timeline: &Timeline) -> bool {
        let addresses = &self.record.customers[message.customer.0].addresses;
        addresses.is_empty() || addresses.contains(&timeline.ticket.customer)
    }

    fn add(&self, check: Check, id: MessageId, problem: &str, findings: &mut Findings) {
        let ticket = self.ticket_of(id).map_or("no ticket", Timeline::id);
        let text = format!("{} in {ticket} {problem}", self.record.describe(id));
        let at_us = self.record.messages[id.0].sent_us;
        findings.found.push(Finding { check, at_us, text, message: Some(id) });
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
        if is_reply {
            if !self.was_seen(id) {
                self.add(Check::RepliesLost, id, "has never arrived", findings);
            }
            return;
        }

        // An agent finds a request only in the ticket in which its thread continues.
        let has_request = |last: &&Timeline| {
            last.id() == timeline.id() || last.marked().any(|(copy, _)| copy == id)
        };
        let Some(last) = self.destination(timeline).filter(has_request) else {
            return self.add(Check::RequestsLost, id, "was left behind by a merge", findings);
        };
        let status = last.ticket.status();
        if message.is_acknowledged() && !last.is_open() && !self.was_seen(id) {
            self.add(Check::RequestsLost, id, &format!("is {status:?}, unseen"), findings);
        } else if self.unanswered.contains(&id) {
            let shown_us = self.record.shown_us.get(&id);
            let problem = format!("has no answer ({status:?}, shown at {shown_us:?} us)");
            self.add(Check::RequestsUnanswered, id, &problem, findings);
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
        if self.places[&id].len() > 1 {
            return self.add(Check::StoredTwice, id, "is stored twice", findings);
        }

        // A thread may use a ticket that another one has opened only after a merge into that.
        let first = self.first_tickets[&message.customer];
        let opener = timeline.messages().next().and_then(|it| self.record.messages.get(it.0));
        let is_own = opener.is_some_and(|opener| opener.customer == message.customer)
            || (first.id() != timeline.id() && self.continue_together(first, timeline));

        // A chat that has ended can continue in a new ticket, but a reply stays with its request.
        let expected = match &message.reply {
            Some(reply) => self.ticket_of(reply.answers),
            None if self.record.channel_of(message) == Channel::Chat => None,
            None => Some(first),
        };

        let problem = if message.outcome == Outcome::Refused {
            "is stored although it was refused"
        } else if !self.has_own_address(message, timeline) {
            "is in another customer's ticket"
        } else if !is_own {
            "is in another thread's ticket"
        } else if expected.is_some_and(|expected| !self.continue_together(expected, timeline)) {
            "is not in its thread's ticket"
        } else {
            return;
        };
        self.add(Check::Misdelivered, id, problem, findings);
    }

    /// Checks that a merge has copied only the customer's own messages into a ticket.
    fn check_copies(&self, timeline: &Timeline, findings: &mut Findings) {
        for (id, entry) in timeline.marked() {
            let Some(message) = self.record.messages.get(id.0) else { continue };
            if !entry.copied_from.is_empty() && !self.has_own_address(message, timeline) {
                let problem = format!("was copied into another customer's {}", timeline.id());
                self.add(Check::Misdelivered, id, &problem, findings);
            }
        }
    }

    /// Checks that a ticket's replies have arrived in its order, and that it shows them as sent.
    fn check_sending(&self, timeline: &Timeline, findings: &mut Findings) {
        let mut latest_us = 0;
        for (id, entry) in timeline.marked().filter(|(_, entry)| entry.copied_from.is_empty()) {
            let Some(copies) = self.deliveries.get(&id) else { continue };
            if copies[0].at_us < latest_us {
                self.add(Check::Reordered, id, "has arrived before an earlier reply", findings);
            }
            latest_us = latest_us.max(copies[0].at_us);

            let is_external = self.record.channel_of(&self.record.messages[id.0]) != Channel::Chat;
            let state = entry.delivery.as_ref().map(|delivery| delivery.state());
            if is_external && state != Some(ReplyState::Sent) {
                self.add(Check::NotShownAsSent, id, &format!("is shown as {state:?}"), findings);
            }
        }
    }

    fn check_streams(&self, findings: &mut Findings) {
        for id in self.record.undelivered() {
            if self.record.messages[id.0].is_acknowledged() {
                self.add(Check::Undelivered, id, "has not reached the other screen", findings);
            }
        }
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
    /// ticket again. No other second copy is allowed.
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
                let check = if is_excused { Check::Repeated } else { Check::ArrivedTwice };
                let problem = format!("has arrived at {} and {} us", pair[0].at_us, pair[1].at_us);
                self.add(check, *id, &problem, findings);
            }
        }
    }
}

fn check_unverified(record: &Record, findings: &mut Findings) {
    for receipt in &record.receipts {
        if record.unverified.contains(&receipt.address) {
            let text = format!("the unverified address {} has got a message", receipt.address);
            findings.add(Check::Misdelivered, receipt.at_us, text);
        }
    }
}

fn check_foreign_chats(record: &Record, observed: &Observed, findings: &mut Findings) {
    let linked = BTreeSet::from_iter(observed.tickets().flat_map(Timeline::threads));
    for chat in &record.foreign_chats {
        if !linked.contains(chat.as_str()) {
            let text = format!("the chat {chat} has no ticket");
            findings.add(Check::RequestsLost, observed.ended_us, text);
        }
    }
}
