//! Finds the ticket in which a message continues, and lets the channels reach it as [`Threads`].

use std::collections::BTreeSet;

use channels::mail_fields::is_own;
use channels::{ChannelChange, Delivery, Envelope, MessageRelation, StaffMail, Thread, Threads};
use kit::{
    Address, DAY_MS, Entity as _, MINUTE_MS, Scan, Stored, Transaction, ask_groups, not_allowed,
    retry_on_conflict, truncate,
};
use ports::requests::errors::{RefusalExt as _, refusal};
use ports::requests::limits;
use proto_api::v1::{ConversationSummary, ErrorReason, Principal, Refusal};

use crate::Tickets;
use crate::conversation::current::CatchUp;
use crate::edit::{Actor, Edit};
use crate::model::check::SUBJECT_BYTES_MAX;
use crate::model::entities::{customer_key, envelope_id, mail_key, message_key, part_id};
use crate::model::policy::one_line;
use crate::model::start::{MAIL_ID_BYTES_MAX, mail_of};
use crate::stored::{EntryRecord, EnvelopeRecord, LatestTicket, ReplyAddress, TicketRecord};
use crate::v1::{
    self, ActorKind, EntryKind, FieldChange, Mailbox, Reach, Relation, RelationKind, ReplyState,
    TicketAttachment, TicketChannel,
};

/// For how long after its resolution a ticket takes a messenger's next message.
pub(crate) const JOIN_WINDOW_MS: u64 = 7 * DAY_MS;
/// The longest chain of merges that is followed.
pub(crate) const REDIRECTS_MAX: usize = 16;
/// The number of a mail's references that are looked up, besides the first.
const LOOKED_UP_REFERENCES: usize = 4;
/// The number of mails with one Message-ID that are examined. Anyone can repeat an ID.
pub(crate) const NAMESAKES_MAX: u32 = 10;
/// For how long an answer waits for the ticket of the mail that it refers to.
const COPY_WAIT_MS: u64 = 10 * MINUTE_MS;
/// The files of one entry, with which it still fits one record.
pub(crate) const FILES_MAX: usize = 100;

/// A ticket and its cell.
pub(crate) type Located = (u32, Stored<TicketRecord>);

/// Converts an envelope to the entry that it becomes.
pub(crate) fn entry_of(envelope: &Envelope, is_quiet: bool) -> EntryRecord {
    let mut content = EntryRecord::comment(truncate(&envelope.text, limits::TEXT_BYTES_MAX), true);
    content.is_quiet = is_quiet;
    if let Some(mail) = &envelope.mail {
        let (headers, parts) = mail_of(mail, is_quiet);
        content.entry_mut().mail = Some(headers);
        content.mail = Some(parts);
    }
    if let Some(relation) = &envelope.relation {
        let (kind, earlier) = match relation {
            MessageRelation::Quote(earlier) => (RelationKind::Quote, earlier),
            MessageRelation::Edit(earlier) => (RelationKind::Edit, earlier),
            MessageRelation::Deletion(earlier) => (RelationKind::Deletion, earlier),
            MessageRelation::Reaction(earlier) => (RelationKind::Reaction, earlier),
        };
        let (ticket_id, sequence) = earlier.entry.clone().unwrap_or_default();
        content.earlier_message_id.clone_from(&earlier.message_id);
        content.earlier_ticket_id = ticket_id;
        let excerpt = one_line(&earlier.excerpt, SUBJECT_BYTES_MAX);
        content.entry_mut().relation = Some(Relation { kind: kind.into(), sequence, excerpt });
    }
    let entry = content.entry_mut();
    entry.message_id.clone_from(&envelope.message_id);
    for file in envelope.files.iter().take(FILES_MAX) {
        entry.attachments.push(TicketAttachment {
            content_id: truncate(&file.content_id, MAIL_ID_BYTES_MAX).to_owned(),
            ..TicketAttachment::from_file(file.attachment.clone())
        });
    }
    content
}

/// Returns the index keys of the mails that are looked up among a mail's references.
pub(crate) fn reference_keys(message_ids: &[String]) -> Vec<String> {
    let Some((first, later)) = message_ids.split_first() else {
        return Vec::new();
    };
    let wanted = later.iter().rev().take(LOOKED_UP_REFERENCES).chain([first]);
    wanted.map(|id| mail_key(id)).collect()
}

/// Returns the refusal for a mail that answers one whose ticket is not known yet.
pub(crate) fn earlier_mail_pending() -> Refusal {
    let message = "the mail refers to an earlier one that has not reached its ticket yet; retry \
                   after a short delay";
    refusal(ErrorReason::EarlierMailPending, message).retry(limits::RETRY_QUORUM_MS)
}

/// Returns true if a mail without proof went to `person` too. That makes them no participant, but
/// their answer to it belongs in its ticket.
fn is_copied(mail: &EntryRecord, person: &Address) -> bool {
    let headers = mail.entry().mail.as_ref();
    let unproven = headers.filter(|headers| headers.warning() == v1::SenderWarning::Unproven);
    unproven.is_some_and(|headers| headers.includes(&person.customer))
}

impl Tickets {
    /// Returns a ticket if it exists, without an access check.
    pub(crate) async fn find(&self, id: &str) -> Result<Option<Located>, Refusal> {
        use ErrorReason::{FieldInvalid, NotFound};
        match self.read(id).await {
            Ok(found) => Ok(Some(found)),
            Err(refused) if matches!(refused.reason(), NotFound | FieldInvalid) => Ok(None),
            Err(refused) => Err(refused),
        }
    }

    /// Returns the cells that can have a customer's tickets.
    pub(crate) fn cells_of(&self, customer: &Address) -> Result<BTreeSet<u32>, Refusal> {
        Ok(BTreeSet::from_iter(self.context.cluster.account_cells(&customer.account)?))
    }

    /// Returns a ticket's entry.
    pub(crate) async fn entry(
        &self,
        cell: u32,
        ticket_id: &str,
        sequence: u32,
    ) -> Result<Option<Stored<EntryRecord>>, Refusal> {
        self.context.store.get(cell, &part_id(ticket_id, sequence)).await
    }

    /// Returns a ticket's entry for a message that the customer or staff sent with this ID.
    pub(crate) async fn message(
        &self,
        cell: u32,
        ticket_id: &str,
        author: ActorKind,
        message_id: &str,
    ) -> Result<Option<EntryRecord>, Refusal> {
        let key = message_key(ticket_id, author, message_id);
        let found = self.context.store.find::<EntryRecord>(cell, &key).await?;
        Ok(found.map(|found| found.value))
    }

    /// Marks an inbound mail that is not from the ticket's customer or a verified address of theirs.
    pub(crate) async fn identify_sender(
        &self,
        ticket: &v1::Ticket,
        content: &mut EntryRecord,
    ) -> Result<(), Refusal> {
        let Some(headers) = &mut content.entry_mut().mail else {
            return Ok(());
        };
        let sender = headers.sender().to_owned();
        let is_confirmed = ticket.reach() == Reach::Email && sender == ticket.reply_email;
        if sender != ticket.customer && !is_confirmed {
            let identity = ticket.identity();
            let verified = Box::pin(self.verified_identities(&identity)).await?;
            headers.from_participant = verified.iter().all(|other| other.customer != sender);
        }
        Ok(())
    }

    /// Resolves the relation of an entry that a ticket is about to get.
    pub(crate) async fn resolve_relation(
        &self,
        cell: u32,
        ticket: &v1::Ticket,
        content: &mut EntryRecord,
    ) -> Result<(), Refusal> {
        let id = &ticket.ticket_id;
        let Some(relation) = &mut content.entry_mut().relation else {
            return Ok(());
        };
        let sequence = std::mem::take(&mut relation.sequence);
        let earlier = if std::mem::take(&mut content.earlier_ticket_id) == *id {
            self.entry(cell, id, sequence).await?.map(|found| found.value)
        } else {
            self.message(cell, id, ActorKind::Customer, &content.earlier_message_id).await?
        };
        if let Some(earlier) = earlier {
            content.refer_to(earlier.entry());
        }
        Ok(())
    }

    /// Returns the ticket in which a ticket's customer continues.
    pub(crate) async fn destination(&self, mut located: Located) -> Result<Located, Refusal> {
        for _ in 0..REDIRECTS_MAX {
            let record = &located.1.value;
            if !record.redirects {
                break;
            }
            match self.find(&record.ticket().merged_into).await? {
                Some(next) => located = next,
                None => break,
            }
        }
        Ok(located)
    }

    /// Returns the ticket that a message on a messenger joins at `wall_ms`.
    pub(crate) async fn latest_ticket(
        &self,
        customer: &Address,
        wall_ms: u64,
    ) -> Result<Option<Located>, Refusal> {
        let key = customer_key(customer);
        let mut candidates = Vec::new();
        for cell in self.cells_of(customer)? {
            if let Some(latest) = self.context.store.get::<LatestTicket>(cell, &key).await?
                && let Some(found) = self.find(&latest.value.ticket_id).await?
                // An import can have given the ticket to another customer.
                && found.1.value.ticket().identity() == *customer
            {
                candidates.push(self.destination(found).await?);
            }
        }
        candidates.retain(|(_, found)| {
            let ticket = found.value.ticket();
            ticket.is_active() || wall_ms <= ticket.resolved_wall_ms + JOIN_WINDOW_MS
        });
        Ok(candidates.into_iter().max_by_key(|(_, found)| found.value.public_wall_ms))
    }

    /// Returns the addresses and aliases of all mailboxes.
    pub(crate) fn own_addresses(&self) -> Result<Vec<String>, Refusal> {
        Ok(self.channels.own_addresses())
    }

    /// Returns the address from which a ticket's mails leave, if it is known.
    pub(crate) fn sender_address(&self, record: &TicketRecord) -> Option<Mailbox> {
        let channel = self.channels.info(&record.ticket().account)?;
        let alias = channel.aliases.into_iter().find(|alias| *alias == record.mail().alias);
        let address = alias.unwrap_or(channel.public_address);
        (!address.is_empty()).then(|| Mailbox { address, name: String::new() })
    }

    fn participants(&self, record: &TicketRecord) -> Result<Vec<String>, Refusal> {
        let own = self.own_addresses()?;
        let mail = record.mail.iter();
        let all = mail.flat_map(|mail| {
            mail.participants.iter().chain(&mail.third_parties).chain(&mail.merged_senders)
        });
        let mut others = BTreeSet::from_iter(all.filter(|other| !is_own(other, &own)).cloned());
        if record.ticket().reach() == Reach::Email {
            others.insert(record.ticket().reply_email.clone());
        }
        Ok(Vec::from_iter(others))
    }

    fn to_thread(&self, cell: u32, found: Stored<TicketRecord>) -> Result<Thread, Refusal> {
        let record = &found.value;
        let ticket = record.ticket();
        let is_open = !ticket.conversation_id.is_empty();
        let state = record.state();
        let latest = state.latest_conversation_id().unwrap_or_default();
        // The bot also gets the next question after one that it answered.
        let was_left_to_bot =
            !ticket.is_active() && record.exchange().last_author() == ActorKind::Bot;
        let is_mailed = ticket.reach() == Reach::Email;
        Ok(Thread {
            ticket_id: ticket.ticket_id.clone(),
            cell,
            customer: ticket.identity(),
            language: ticket.language.clone(),
            key: record.thread_key(),
            conversation_id: if is_open { ticket.conversation_id.as_str() } else { latest }
                .to_owned(),
            is_conversation_open: is_open,
            queue: ticket.queue.clone(),
            skips_bot: !was_left_to_bot || !ticket.assignee.is_empty(),
            participants: self.participants(record)?,
            proposed_copies: record.mail().proposed_copies.clone(),
            reply_email: if is_mailed { ticket.reply_email.clone() } else { String::new() },
            is_active: ticket.is_active(),
            is_internal: ticket.internal,
        })
    }

    /// Returns a cell's mails that have one of these index keys.
    pub(crate) async fn mails_with(
        &self,
        cell: u32,
        keys: &[String],
    ) -> Result<Vec<EntryRecord>, Refusal> {
        let mut mails = Vec::new();
        for key in keys {
            let scan = Scan { limit: NAMESAKES_MAX, ..Scan::index_key(EntryRecord::KIND, key) };
            let page = self.context.store.scan::<EntryRecord>(cell, scan).await?;
            mails.extend(page.items.into_iter().map(|found| found.value));
        }
        Ok(mails)
    }

    /// Returns the recent mails with these index keys that are not copied yet, in the cells of a
    /// sender's account.
    pub(crate) async fn uncopied_mails(
        &self,
        sender: &Address,
        keys: &[String],
    ) -> Result<Vec<EnvelopeRecord>, Refusal> {
        let mut mails = Vec::new();
        for cell in self.cells_of(sender)? {
            for key in keys {
                let found = self.context.store.find::<EnvelopeRecord>(cell, key).await?;
                mails.extend(found.map(|found| found.value));
            }
        }
        mails.retain(|mail| self.context.now_ms() < mail.wall_ms + COPY_WAIT_MS);
        Ok(mails)
    }

    /// Adds an entry unless the ticket has the author's message with its ID, and returns its sequence
    /// number.
    pub(crate) async fn add_once(
        &self,
        id: &str,
        actor: Actor,
        mut content: EntryRecord,
    ) -> Result<u32, Refusal> {
        let (cell, found) = self.read(id).await?;
        let ticket = found.value.ticket();
        // The message that it refers to may not be copied yet.
        let is_staff_mail = actor.kind == ActorKind::Staff && content.mail.is_some();
        let is_from_app = actor.kind == ActorKind::Staff && actor.user.is_empty();
        if content.entry().relation.is_some() || is_staff_mail || is_from_app {
            self.up_to_date(&found, CatchUp::Always).await?;
        }
        self.keep_existing(&ticket.identity(), &content, &ticket.ticket_id).await?;
        self.resolve_relation(cell, ticket, &mut content).await?;
        if actor.kind == ActorKind::Customer {
            self.identify_sender(ticket, &mut content).await?;
        }
        let id = found.value.id();
        let message_id = content.entry().message_id.clone();
        retry_on_conflict!({
            let (_, found) = self.read(&id).await?;
            if let Some(earlier) = self.message(cell, &id, actor.kind, &message_id).await? {
                return Ok(earlier.entry().sequence);
            }
            let policy = self.policy()?;
            let mut edit = Edit::new(&policy, found, actor.clone());
            match actor.kind {
                ActorKind::Customer => edit.receive(content.clone()),
                _ if is_staff_mail => edit.take_staff_mail(content.clone()),
                _ if is_from_app => edit.take_app_reply(content.clone()),
                _ => edit.respond(content.clone()),
            }
            let sequence = edit.record.last_sequence;
            let (writes, _) = self.finish(edit)?;
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(sequence);
            }
        })
    }
}

#[dyn_async::dyn_async]
impl Threads for Tickets {
    async fn thread(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        match self.find(id).await? {
            Some(found) => {
                let (cell, found) = self.destination(found).await?;
                self.to_thread(cell, found).map(Some)
            }
            None => Ok(None),
        }
    }

    async fn thread_of_conversation(&self, id: &str) -> Result<Option<Thread>, Refusal> {
        match self.ticket_of(id).await? {
            Some(ticket_id) => self.thread(&ticket_id).await,
            None => Ok(None),
        }
    }

    async fn thread_of_key(
        &self,
        customer: &Address,
        key: &str,
    ) -> Result<Option<Thread>, Refusal> {
        let conversation = ConversationSummary {
            account: customer.account.clone(),
            customer: customer.customer.clone(),
            thread: key.to_owned(),
            ..ConversationSummary::default()
        };
        let home = self.context.cluster.cell_for_customer(&customer.account, &customer.customer)?;
        let Some(found) = self.joined_ticket(&conversation, home, None).await? else {
            return Ok(None);
        };
        let (cell, found) = self.destination(found).await?;
        self.to_thread(cell, found).map(Some)
    }

    async fn latest_thread(&self, customer: &Address) -> Result<Option<Thread>, Refusal> {
        let found = self.latest_ticket(customer, self.context.now_ms()).await?;
        found.map(|(cell, found)| self.to_thread(cell, found)).transpose()
    }

    async fn thread_of_mail(
        &self,
        sender: &Address,
        message_ids: &[String],
    ) -> Result<Option<Thread>, Refusal> {
        let keys = reference_keys(message_ids);
        if keys.is_empty() {
            return Ok(None);
        }

        // This is read first, because a copy replaces the envelope with the entry.
        let own_prefix = envelope_id(sender, "");
        let awaits_copy = self.uncopied_mails(sender, &keys).await?.iter().any(|mail| {
            let headers = mail.content.as_ref().and_then(|content| content.entry().mail.as_ref());
            mail.id.starts_with(&own_prefix)
                || headers.is_some_and(|headers| {
                    !headers.is_doubtful() && headers.includes(&sender.customer)
                })
        });

        // A participant's mail belongs to a ticket in the cell of that ticket's customer.
        let cells = self.context.store.cells();
        let answers = ask_groups(&cells, |cell| self.mails_with(cell, &keys)).await;
        let policy = self.policy()?;
        // The sender's own ticket comes first. Anyone can repeat a Message-ID, and name them in Cc.
        let mut chosen = None;
        let mails = answers.found.concat();
        let mut seen = BTreeSet::new();
        for id in mails.iter().map(|mail| &mail.ticket_id) {
            if !seen.insert(id) {
                continue;
            }
            let Some(found) = self.find(id).await? else { continue };
            let record = &found.1.value;
            let ticket = record.ticket();
            if !policy.has_same_residency(&ticket.account, &sender.account) {
                continue;
            }
            if ticket.customer == sender.customer {
                chosen = Some(found);
                break;
            }
            let takes_part = self.participants(record)?.contains(&sender.customer)
                || mails.iter().any(|mail| mail.ticket_id == *id && is_copied(mail, sender));
            if chosen.is_none() && takes_part {
                chosen = Some(found);
            }
        }
        if let Some(found) = chosen {
            let (cell, found) = self.destination(found).await?;
            return self.to_thread(cell, found).map(Some);
        }
        answers.require_all()?;
        if awaits_copy { Err(earlier_mail_pending()) } else { Ok(None) }
    }

    async fn thread_of_staff_mail(&self, mail: &StaffMail) -> Result<Option<Thread>, Refusal> {
        let found = self.answered_by_staff(mail).await?;
        found.map(|(cell, found)| self.to_thread(cell, found)).transpose()
    }

    async fn add_staff_reply(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal> {
        let Some(mail) = &envelope.mail else {
            let (_, found) = self.read(id).await?;
            let channel = self.channels.info(&found.value.ticket().account).unwrap_or_default();
            let actor = Actor::in_app(&channel.display_name);
            return self.add_once(id, actor, entry_of(envelope, false)).await.map(drop);
        };
        let user = self.user_with_email(&mail.from.address)?;
        let user = user.ok_or_else(|| not_allowed("its sender is no longer a staff user"))?;
        let actor = Actor::staff(&user.name, &self.policy()?);
        self.add_once(id, actor, entry_of(envelope, false)).await.map(drop)
    }

    async fn note_suspended(&self, id: &str, may_be_request: bool) -> Result<(), Refusal> {
        let note = |edit: &mut Edit| Ok(edit.note_suspended(may_be_request));
        self.change_as(Actor::system(), id, note).await
    }

    async fn is_visible(&self, id: &str, caller: &Principal) -> Result<Option<bool>, Refusal> {
        let Some(found) = self.find(id).await? else {
            return Ok(None);
        };
        let (_, found) = self.destination(found).await?;
        Ok(Some(self.policy()?.shows(caller, &found.value)))
    }

    fn attach_envelope(&self, writes: &mut Transaction, customer: &Address, envelope: &Envelope) {
        writes.overwrite(&EnvelopeRecord {
            id: envelope_id(customer, &envelope.message_id),
            content: Some(entry_of(envelope, false)),
            wall_ms: self.context.now_ms(),
            expires_wall_ms: self.context.expiry_after_archive_ms(0),
        });
    }

    async fn add_without_reopening(&self, id: &str, envelope: &Envelope) -> Result<(), Refusal> {
        self.add_once(id, Actor::customer(), entry_of(envelope, true)).await.map(drop)
    }

    async fn add_sent(
        &self,
        writes: &mut Transaction,
        id: &str,
        message_id: &str,
        user: &str,
        text: &str,
    ) -> Result<u32, Refusal> {
        let (cell, found) = self.read(id).await?;
        let id = found.value.id();
        if let Some(earlier) = self.message(cell, &id, ActorKind::Staff, message_id).await? {
            return Ok(earlier.entry().sequence);
        }

        let mut content = EntryRecord::comment(truncate(text, limits::TEXT_BYTES_MAX), true);
        let entry = content.entry_mut();
        message_id.clone_into(&mut entry.message_id);
        entry.delivery.get_or_insert_default().set_state(ReplyState::Queued);
        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::staff(user, &policy));
        edit.respond(content);
        let sequence = edit.record.last_sequence;
        writes.append(self.finish(edit)?.0);
        Ok(sequence)
    }

    async fn report_delivery(
        &self,
        id: &str,
        sequence: u32,
        delivery: &Delivery,
        along: Option<(u32, &Transaction)>,
    ) -> Result<bool, Refusal> {
        if let Some(record_id) = ReplyAddress::id_in_thread(id) {
            return self.record_link_delivery(record_id, id, delivery).await.map(|()| false);
        }
        self.record_delivery(id, sequence, delivery, along).await
    }

    async fn change_channel(
        &self,
        writes: &mut Transaction,
        id: &str,
        changes: &[ChannelChange],
    ) -> Result<(), Refusal> {
        let Some((_, found)) = self.find(id).await? else {
            return Ok(());
        };
        let known_version = found.value.channel_version;
        if changes.iter().all(|change| change.version <= known_version) {
            return Ok(());
        }

        let policy = self.policy()?;
        let mut edit = Edit::new(&policy, found, Actor::system());
        for change in changes.iter().filter(|change| change.version > known_version) {
            edit.change_channel(change);
        }
        writes.append(self.finish(edit)?.0);
        Ok(())
    }
}

impl Edit<'_> {
    fn change_channel(&mut self, change: &ChannelChange) {
        self.record.channel_version = change.version;
        self.record.reply_account.clone_from(&change.to_account);
        let ticket = &mut self.ticket;
        let is_in_widget = change.to_account.is_empty();
        let is_plain_chat = is_in_widget && ticket.channel() == TicketChannel::Chat;
        ticket.channel_name = if is_plain_chat { String::new() } else { change.to.clone() };
        if !is_in_widget {
            ticket.set_reach(Reach::Channel);
        } else if ticket.reach() == Reach::Channel {
            ticket.set_reach(Reach::WidgetOnly);
        }

        let entry = self.log(EntryKind::ChannelChanged, change.cause);
        let to = if is_in_widget { "" } else { change.to.as_str() };
        entry.changes.push(FieldChange::new("channel", &change.from, to));
        if !change.by.is_empty() {
            entry.set_actor_kind(ActorKind::Staff);
            entry.actor_name.clone_from(&change.by);
        }
    }
}
