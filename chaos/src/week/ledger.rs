//! The week's ledger: records what people did and saw, and judges the cluster by that.
//!
//! Customers, desks, providers, the operator and the health monitor write to a [`Ledger`] as they
//! act. A message is entered before it is sent, so that nothing can turn up that the ledger does not
//! know. Afterward, `read`, `erasure` and `reports` observe the cluster through its API and its files.
//!
//! `checks` compares the `record` with what was `observed`, and `measures` computes the times. Both are
//! pure. A check counts only if it has examined enough, and if it notices a fault that `tamper` adds to
//! the same run.

mod checks;
#[cfg(test)]
mod checks_test;
mod erasure;
mod health;
mod measures;
mod observed;
mod owners;
mod read;
mod record;
mod reports;
mod scan;
mod tamper;
mod verdict;

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use platform::Random;
use sim::checker::Checker;

use self::observed::Observed;
pub(crate) use self::read::Places;
pub(crate) use self::record::{Act, Channel, CustomerId, DeskState, MessageId, Outcome, Subject};
use self::record::{
    Action, Arrival, Customer, DeskChange, Digest, Event, Imported, Message, Outage, Record, Reply,
    SECOND_US,
};
pub use self::verdict::WeekMetrics;
use crate::run::print_event;
use crate::stored::random_image;

/// A handle to the record of a run. Its clones share the record.
#[derive(Clone)]
pub(crate) struct Ledger {
    clock: Checker,
    record: Arc<Mutex<Record>>,
    observed: Arc<Mutex<Observed>>,
}

impl Ledger {
    /// Creates an empty ledger that takes its times from `clock`.
    pub(crate) fn new(clock: &Checker) -> Self {
        Self { clock: clock.clone(), record: Arc::default(), observed: Arc::default() }
    }

    /// Returns the time since the start of the run, in microseconds.
    pub(crate) fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    /// Enters a ticket from before the week. Its customer and subject together must be unique.
    pub(crate) fn imported(&self, customer: &str, subject: &str, texts: &[&str], files: &[&[u8]]) {
        let ticket = Imported {
            customer: customer.to_owned(),
            subject: subject.to_owned(),
            texts: texts.iter().map(|text| Digest::of(text.trim().as_bytes())).collect(),
            files: files.iter().map(|file| Digest::of(file)).collect(),
        };
        self.record.lock().imported.push(ticket);
    }

    /// Enters a customer with one request, and their IDs on the channel accounts, if they have any.
    pub(crate) fn customer(&self, channel: Channel, site: &str, addresses: &[&str]) -> CustomerId {
        let addresses = addresses.iter().map(|address| (*address).to_owned()).collect();
        let mut record = self.record.lock();
        record.customers.push(Customer { channel, site: site.to_owned(), addresses });
        CustomerId(record.customers.len() - 1)
    }

    /// Enters a message that a customer is about to send.
    pub(crate) fn request(&self, customer: CustomerId) -> MessageId {
        self.add_message(customer, None)
    }

    /// Enters the reply that an agent is about to send to the last request in the text `read`.
    /// Returns `None` if the text has no request.
    pub(crate) fn reply(&self, agent: &str, read: &str) -> Option<MessageId> {
        let answers = *self.desk_saw(read).last()?;
        let customer = self.record.lock().messages[answers.0].customer;
        Some(self.add_message(customer, Some(Reply { agent: agent.to_owned(), answers })))
    }

    fn add_message(&self, customer: CustomerId, reply: Option<Reply>) -> MessageId {
        let mut record = self.record.lock();
        record.messages.push(Message {
            customer,
            reply,
            files: Vec::new(),
            sent_us: self.now_us(),
            outcome: Outcome::Unknown,
            settled_us: None,
        });
        MessageId(record.messages.len() - 1)
    }

    /// Returns the content of a new PNG file, which the message must then carry.
    pub(crate) fn attach(&self, message: MessageId, size_bytes: usize, random: &Random) -> Vec<u8> {
        let mut content = random_image(size_bytes, random);
        // The search for an erased customer finds their files by the marker.
        content.extend(message.marker().bytes());
        let digest = Digest::of(&content);
        self.record.lock().messages[message.0].files.push(digest);
        content
    }

    /// Enters what the sender of a message has learned. Until then, the outcome is unknown.
    pub(crate) fn settled(&self, message: MessageId, outcome: Outcome) {
        let message = &mut self.record.lock().messages[message.0];
        message.outcome = outcome;
        message.settled_us = Some(self.now_us());
    }

    /// Enters a message that a customer's screen shows, and returns it if it is a new copy of a
    /// reply. `copy` tells copies apart, so showing the same one again changes nothing.
    pub(crate) fn customer_saw(
        &self,
        customer: CustomerId,
        copy: &str,
        text: &str,
        files: &[&[u8]],
    ) -> Option<MessageId> {
        self.add_arrival(Some(customer), copy, text, files)
    }

    /// Like `customer_saw`, for what a mail server or a provider has delivered to an address.
    pub(crate) fn delivered(
        &self,
        address: &str,
        copy: &str,
        text: &str,
        files: &[&[u8]],
    ) -> Option<MessageId> {
        let has_address = |customer: &Customer| customer.addresses.iter().any(|it| it == address);
        let recipient = self.record.lock().customers.iter().position(has_address);
        self.add_arrival(recipient.map(CustomerId), copy, text, files)
    }

    fn add_arrival(
        &self,
        recipient: Option<CustomerId>,
        copy: &str,
        text: &str,
        files: &[&[u8]],
    ) -> Option<MessageId> {
        let files = Vec::from_iter(files.iter().map(|file| Digest::of(file)));
        let mut record = self.record.lock();
        if let Some(recipient) = recipient {
            record.received_files.extend(files.into_iter().map(|file| (recipient, file)));
        }
        let mut new_reply = None;
        for (position, id) in MessageId::all_in(text).enumerate() {
            let Some(message) = record.messages.get(id.0) else { continue };
            // A mail quotes earlier messages, which is wrong only if they are another customer's.
            let is_reply = position == 0 && message.reply.is_some();
            let is_foreign = recipient != Some(message.customer);
            let is_same = |it: &Arrival| it.message == id && it.recipient == recipient;
            let is_known = record.arrivals.iter().any(|it| is_same(it) && it.copy == copy);
            if (is_reply || is_foreign) && !is_known {
                record.arrivals.push(Arrival {
                    at_us: self.now_us(),
                    message: id,
                    recipient,
                    copy: copy.to_owned(),
                });
                new_reply = new_reply.or(is_reply.then_some(id));
            }
        }
        new_reply
    }

    /// Enters a text that a desk shows, and returns the requests in it.
    pub(crate) fn desk_saw(&self, text: &str) -> Vec<MessageId> {
        let mut record = self.record.lock();
        let is_request =
            |id: &MessageId| record.messages.get(id.0).is_some_and(|it| it.reply.is_none());
        let requests = Vec::from_iter(MessageId::all_in(text).filter(is_request));
        for request in &requests {
            record.shown_us.entry(*request).or_insert_with(|| self.now_us());
        }
        requests
    }

    /// Enters the state of an agent's desk.
    pub(crate) fn desk(&self, agent: &str, state: DeskState) {
        let mut record = self.record.lock();
        let changes = record.desks.entry(agent.to_owned()).or_default();
        // The desk of a removed agent still notices that its stream has ended.
        if changes.last().is_none_or(|last| ![state, DeskState::Removed].contains(&last.state)) {
            changes.push(DeskChange { at_us: self.now_us(), state });
        }
    }

    /// Enters what an agent does with the conversation or the ticket that has the ID `thread`.
    pub(crate) fn acted(&self, agent: &str, thread: &str, act: Act) {
        let mut record = self.record.lock();
        let agent = agent.to_owned();
        record.actions.push(Action { at_us: self.now_us(), agent, thread: thread.to_owned(), act });
    }

    /// Enters and prints the start of an event.
    pub(crate) fn event_began(&self, name: &str) {
        let began_us = self.now_us();
        print_event(began_us, &format!("{name} begins"));
        self.record.lock().events.push(Event { name: name.to_owned(), began_us, ended_us: None });
    }

    /// Enters and prints the end of the latest event with this name.
    pub(crate) fn event_ended(&self, name: &str) {
        let ended_us = self.now_us();
        print_event(ended_us, &format!("{name} ends"));
        if let Some(event) = self.record.lock().events.iter_mut().rfind(|it| it.name == name) {
            event.ended_us = Some(ended_us);
        }
    }

    /// Returns the names of the events that have ended.
    pub(crate) fn ended_events(&self) -> Vec<String> {
        let record = self.record.lock();
        let ended = record.events.iter().filter(|event| event.ended_us.is_some());
        ended.map(|event| event.name.clone()).collect()
    }

    /// Enters a time throughout which something was certainly broken.
    pub(crate) fn broken(&self, subject: Subject, during_us: Range<u64>) {
        let outage = Outage { subject, began_us: during_us.start, ended_us: during_us.end };
        self.record.lock().outages.push(outage);
    }

    /// Enters that the operator is about to request the backup that will be restored.
    pub(crate) fn backing_up(&self) {
        self.record.lock().backup_us = Some(self.now_us());
    }

    /// Returns true if a desk has just shown a mail, so that its answer is about to be sent.
    pub(crate) fn is_mail_on_a_desk(&self) -> bool {
        let record = self.record.lock();
        let since_us = self.now_us().saturating_sub(SECOND_US);
        record.shown_us.iter().any(|(id, shown_us)| {
            *shown_us >= since_us && record.channel_of(&record.messages[id.0]) == Channel::Mail
        })
    }

    /// Returns the number of requests without an answer, and of replies that have not arrived.
    pub(crate) fn outstanding(&self) -> usize {
        let record = self.record.lock();
        let deliveries = record.deliveries();
        let on_their_way = record.messages().filter(|(id, message)| {
            message.reply.is_some() && message.is_acknowledged() && !deliveries.contains_key(id)
        });
        record.unanswered().len() + on_their_way.count()
    }
}
