//! A fake ticket service, which follows the fake engine at once.

use std::collections::BTreeMap;

use kit::{Address, Transaction, has_ended};
use ports::requests::errors::quorum_lost;
use proto_api::v1::{ConversationSummary, Principal, Refusal};

use crate::fixture_test::World;
use crate::{ChannelChange, Delivery, Envelope, StaffMail, Thread, Threads};

/// The address of the only staff user who has one.
pub(crate) const STAFF_ADDRESS: &str = "sam@acme.example";

/// A ticket that is active exactly while its latest conversation is open.
#[derive(Default)]
pub(crate) struct Ticket {
    pub(crate) id: String,
    cell: u32,
    pub(crate) customer: Address,
    pub(crate) key: String,
    pub(crate) participants: Vec<String>,
    conversation_id: String,
    last_sequence: u32,
    /// The latest reported state of each entry.
    pub(crate) states: BTreeMap<u32, Delivery>,
    /// The texts that were added quietly.
    pub(crate) quiet: Vec<String>,
    /// The texts that staff have sent from a mail program.
    pub(crate) staff_mails: Vec<String>,
    /// For each suspended answer, whether it may be a request.
    pub(crate) suspensions: Vec<bool>,
    /// The confirmed address to which its replies are mailed.
    pub(crate) reply_email: String,
    /// The one user who sees it.
    pub(crate) reader: String,
    /// Why its channel has changed.
    pub(crate) causes: Vec<&'static str>,
}

impl Ticket {
    pub(crate) fn next_sequence(&mut self) -> u32 {
        self.last_sequence += 1;
        self.last_sequence
    }
}

impl World {
    pub(crate) fn ticket<T>(&self, id: &str, change: impl FnOnce(&mut Ticket) -> T) -> T {
        change(self.tickets.lock().iter_mut().find(|ticket| ticket.id == id).unwrap())
    }

    /// Gives a conversation the ticket of its customer and thread, which is created if necessary.
    pub(crate) fn sync(&self, cell: u32, conversation: &ConversationSummary) {
        let customer = Address::of(conversation);
        let key = conversation.thread.clone();
        let conversation_id = conversation.conversation_id.clone();
        let mut all = self.tickets.lock();
        match all.iter().position(|ticket| ticket.customer == customer && ticket.key == key) {
            Some(position) => all[position].conversation_id = conversation_id,
            None => {
                let id = format!("T{cell}-{}", all.len() + 1);
                all.push(Ticket { id, cell, customer, key, conversation_id, ..Ticket::default() });
            }
        }
    }

    fn find_thread(&self, is_wanted: impl Fn(&Ticket) -> bool) -> Result<Option<Thread>, Refusal> {
        let all = self.tickets.lock();
        let found = all.iter().rfind(|ticket| is_wanted(ticket));
        let Some(ticket) = found.filter(|_| !*self.hides_tickets.lock()) else {
            return Ok(None);
        };
        if !ports::RecordReplica::is_leader(self.group(ticket.cell)) {
            return Err(quorum_lost());
        }
        let is_open = !has_ended(self.summary(&ticket.conversation_id).state());
        Ok(Some(Thread {
            ticket_id: ticket.id.clone(),
            cell: ticket.cell,
            customer: ticket.customer.clone(),
            key: ticket.key.clone(),
            conversation_id: ticket.conversation_id.clone(),
            is_conversation_open: is_open,
            queue: "city-zh".to_owned(),
            participants: ticket.participants.clone(),
            reply_email: ticket.reply_email.clone(),
            is_active: is_open,
            ..Thread::default()
        }))
    }
}

#[dyn_async::dyn_async]
impl Threads for World {
    async fn thread(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        self.find_thread(|ticket| ticket.id == id)
    }

    async fn thread_of_conversation(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        self.find_thread(|ticket| ticket.conversation_id == id)
    }

    async fn thread_of_key(
        &self,
        customer: &Address,
        key: &str,
    ) -> Result<Option<Thread>, Refusal> {
        self.find_thread(|ticket| ticket.customer == *customer && ticket.key == key)
    }

    async fn latest_thread(&self, customer: &Address) -> Result<Option<Thread>, Refusal> {
        let has_synced = !*self.sync_lags.lock();
        self.find_thread(|ticket| has_synced && ticket.customer == *customer)
    }

    /// Knows only the first mail of each ticket.
    async fn thread_of_mail(
        &self,
        sender: &Address,
        message_ids: &[String],
    ) -> Result<Option<Thread>, Refusal> {
        let mut keys = Vec::new();
        for envelope in self.envelopes.lock().iter() {
            if envelope.mail.as_ref().is_some_and(|mail| message_ids.contains(&mail.message_id)) {
                keys.push(format!("mail:{}", envelope.message_id));
            }
        }
        self.find_thread(|ticket| ticket.customer == *sender && keys.contains(&ticket.key))
    }

    async fn thread_of_staff_mail(&self, mail: &StaffMail) -> Result<Option<Thread>, Refusal> {
        self.find_thread(|ticket| {
            mail.sender.customer == STAFF_ADDRESS
                && mail.ticket_ids.contains(&ticket.id)
                && mail.recipients.contains(&ticket.customer.customer)
        })
    }

    async fn add_staff_reply(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal> {
        self.ticket(id, |ticket| ticket.staff_mails.push(envelope.text.clone()));
        Ok(())
    }

    async fn note_suspended(&self, id: &str, may_be_request: bool) -> Result<(), Refusal> {
        self.ticket(id, |ticket| ticket.suspensions.push(may_be_request));
        Ok(())
    }

    async fn is_visible(&self, id: &str, caller: &Principal) -> Result<Option<bool>, Refusal> {
        Ok(Some(self.ticket(id, |ticket| ticket.reader == caller.name)))
    }

    fn attach_envelope(&self, _: &mut Transaction, _: &Address, envelope: &Envelope) {
        self.envelopes.lock().push(envelope.clone());
    }

    async fn add_without_reopening(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal> {
        self.ticket(id, |ticket| {
            if !ticket.quiet.contains(&envelope.text) {
                ticket.quiet.push(envelope.text.clone());
            }
        });
        Ok(())
    }

    async fn add_sent(
        &self,
        _: &mut kit::Transaction,
        id: &str,
        _: &str,
        _: &str,
        _: &str,
    ) -> Result<u32, Refusal> {
        Ok(self.ticket(id, Ticket::next_sequence))
    }

    async fn report_delivery(
        &self,
        id: &str,
        sequence: u32,
        delivery: &Delivery,
        _: Option<(u32, &kit::Transaction)>,
    ) -> Result<bool, Refusal> {
        if id.starts_with(crate::CONFIRMATION_THREAD_PREFIX) {
            if matches!(delivery, Delivery::Failed(_) | Delivery::Skipped(_)) {
                self.failed_links.lock().push(id.to_owned());
            }
            return Ok(false);
        }
        self.ticket(id, |ticket| {
            let is_older = matches!(delivery, Delivery::Held(_) | Delivery::Sent)
                && !matches!(
                    ticket.states.get(&sequence),
                    None | Some(Delivery::Held(_) | Delivery::Sent)
                );
            if !is_older {
                ticket.states.insert(sequence, delivery.clone());
            }
        });
        Ok(false)
    }

    async fn change_channel(
        &self,
        _: &mut kit::Transaction,
        id: &str,
        changes: &[ChannelChange],
    ) -> Result<(), Refusal> {
        self.ticket(id, |ticket| {
            for change in changes {
                if change.version as usize > ticket.causes.len() {
                    ticket.causes.push(change.cause);
                }
            }
        });
        Ok(())
    }
}
