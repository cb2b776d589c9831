//! The stored records: their keys, timers and retention.
//!
//! A ticket has one index key for each *dimension* that it belongs to, such as its assignee or a
//! tag. The key continues with the status and a *position* that sorts across cells, so a view is a
//! merge of a few short range scans. A dimension that can be large also has a *segment* before the
//! position, so that a view skips the queues and accounts that it does not show.
//!
//! Invariant: the IDs of a ticket's entries, notifications and merge cursors start with
//! [`parts_prefix`], so that they can be deleted with it.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use customers::GivenAddress;
use kit::block_list::without_alias;
use kit::{Address, DAY_MS, DataClass, Entity, Order, Scan};

use crate::CustomerAccess;
use crate::model::policy;
use crate::model::state::TicketState;
use crate::stored::{
    Audience, CopyCursor, DeletedTicket, DeletionHorizon, EntryRecord, EnvelopeRecord, Exchange,
    ExternalIdReservation, Followers, Job, JobKind, LatestTicket, MailThread, MergeCursor,
    Notification, Payouts, RedactionJob, ReplyAddress, Rescan, Restatement, SavedViews, Signature,
    SignatureTemplate, SyncTask, TicketRecord,
};
use crate::v1::{
    ActorKind, EntryKind, NotificationKind, ReplyDelivery, ReplyState, Ticket, TicketEntry,
    TicketSource, TicketStatus,
};

/// The index prefix of the notifications for all supervisors.
pub const SUPERVISORS_PREFIX: &str = "supervisors\t";
/// The ID of a record that exists once in each cell.
pub const SINGLETON_ID: &str = "cell";
/// How long a compensation without approval counts toward its customer's limit.
pub const PAYOUT_WINDOW_MS: u64 = 30 * DAY_MS;
/// The largest time that fits a position.
pub(crate) const TIME_MAX: u64 = 9_999_999_999_999;
/// Added to the time in the position of a waiting live chat. Other times are below it.
pub(crate) const PINNED_TIME: u64 = TIME_MAX / 2;
/// The character with which a segment starts.
pub(crate) const SEGMENT_MARK: char = '~';
/// The length of a segment after its mark.
pub(crate) const SEGMENT_DIGITS: usize = 12;
/// The number of a record's 32 keys that dimensions may take. With 16 tags, they need at most 29.
const DIMENSION_KEYS_MAX: usize = 29;
const _: () = assert!(DIMENSION_KEYS_MAX < records::limits::INDEX_KEYS_MAX);
/// The number of users other than the assignee whose lists have a ticket in a hidden segment.
const INVOLVED_KEYS_MAX: usize = 8;

/// The number of recipients for which an entry has a key each. Its other keys need five places.
const RECIPIENT_KEYS_MAX: usize = records::limits::INDEX_KEYS_MAX - 5;
/// The index key of the mails that have more recipients than that.
const MANY_RECIPIENTS_KEY: &str = "c*";

/// A set of tickets that has its own index range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dimension<'a> {
    /// All tickets. Their positions sort by the latest change.
    All,
    /// All tickets. Their positions sort by age.
    Oldest,
    /// The tickets whose SLA clock runs. Their positions sort by deadline.
    Due,
    /// The tickets that [wait for staff](Ticket::waits_for_staff). Their positions sort by that wait.
    Waiting,
    /// The tickets that are problems.
    Problems,
    /// The tickets that have missed a deadline.
    Breached,
    /// The tickets that were escalated.
    Escalated,
    /// The tickets with a compensation that awaits approval.
    AwaitingApproval,
    /// The tickets that are marked as spam.
    Spam,
    /// Unassigned tickets do not have this one. They are in segments of their own.
    Assignee(&'a str),
    /// One of the users other than the assignee who were most recently involved.
    Involved(&'a str),
    /// The tickets of the identity with this [`customer_key`].
    Customer(&'a str),
    /// The sub-tasks of a ticket.
    Parent(&'a str),
    /// The tickets that are linked to a problem.
    Problem(&'a str),
    /// The tickets that have a tag.
    Tag(&'a str),
    /// Only active tickets have this one, which saves space.
    Type(&'a str),
}

impl Dimension<'_> {
    /// Returns the prefix of the keys of all statuses. Values contain no control characters.
    pub fn prefix(self) -> String {
        let (letter, value) = match self {
            Self::All => ('a', ""),
            Self::Oldest => ('l', ""),
            Self::Due => ('w', ""),
            Self::Waiting => ('g', ""),
            Self::Problems => ('q', ""),
            Self::Breached => ('b', ""),
            Self::Escalated => ('e', ""),
            Self::AwaitingApproval => ('m', ""),
            Self::Spam => ('z', ""),
            Self::Assignee(user) => ('u', user),
            Self::Involved(user) => ('i', user),
            Self::Customer(key) => ('c', key),
            Self::Parent(id) => ('s', id),
            Self::Problem(id) => ('p', id),
            Self::Tag(tag) => ('t', tag),
            Self::Type(key) => ('y', key),
        };
        format!("{letter}{value}\t")
    }

    /// Returns the prefix of the keys of one status, which the segment or the position follows.
    pub fn status_prefix(self, status: TicketStatus) -> String {
        format!("{}{}", self.prefix(), status as i32)
    }

    /// Returns true if the keys have a segment. A backlog can be in these dimensions as a whole.
    pub(crate) fn has_segments(self) -> bool {
        use Dimension::{All, Breached, Due, Escalated, Oldest, Spam, Tag, Type, Waiting};
        matches!(
            self,
            All | Oldest | Due | Waiting | Breached | Escalated | Spam | Tag(_) | Type(_)
        )
    }

    /// Returns a ticket's position. Lists show the highest first.
    pub fn position(self, ticket: &Ticket) -> String {
        let pinned = if is_waiting_chat(ticket) { PINNED_TIME } else { 0 };
        let time = match self {
            Self::Due => TIME_MAX.saturating_sub(ticket.deadline_ms()),
            Self::Waiting => TIME_MAX.saturating_sub(ticket.waiting_since_wall_ms),
            Self::Oldest => pinned + PINNED_TIME.saturating_sub(ticket.created_wall_ms),
            _ => pinned + ticket.updated_wall_ms.min(PINNED_TIME),
        };
        format!("{time:013}{}", ticket.ticket_id)
    }
}

/// Returns true if a ticket comes first in the inbox.
pub(crate) fn is_waiting_chat(ticket: &Ticket) -> bool {
    ticket.live && ticket.is_unassigned() && !ticket.with_bot
}

/// Returns the position that a ticket has in [`Dimension::Oldest`] unless it is a waiting chat.
pub(crate) fn position_by_age(ticket: &Ticket) -> String {
    format!("{:013}{}", PINNED_TIME.saturating_sub(ticket.created_wall_ms), ticket.ticket_id)
}

impl Audience {
    /// Returns a text that is equal for audiences that differ only in who is involved.
    pub fn key(&self) -> String {
        let Self { account, queue, site, for_supervisors, involved: _ } = self;
        format!("{account}\0{queue}\0{site}\0{for_supervisors}")
    }
}

/// Returns a ticket's segment: a hash of its audience, and of the values that
/// `Criteria::may_pass_in_segment` tests.
fn segment(record: &TicketRecord) -> String {
    let ticket = record.ticket();
    let Ticket { channel, released, with_bot, .. } = ticket;
    let values = format!("{channel} {} {released} {with_bot}", ticket.assignee.is_empty());
    let hash = policy::hash(&[&record.audience().key(), &values]);
    format!("{SEGMENT_MARK}{}", &hash[..SEGMENT_DIGITS])
}

/// Returns a ticket's index keys for all of its dimensions.
fn dimension_keys(record: &TicketRecord) -> Vec<String> {
    let ticket = record.ticket();
    let customer = customer_key(&ticket.identity());
    let optional = [
        (ticket.deadline_ms() != 0, Dimension::Due),
        (ticket.waits_for_staff(), Dimension::Waiting),
        (ticket.problem, Dimension::Problems),
        (ticket.spam, Dimension::Spam),
        (ticket.is_breached(), Dimension::Breached),
        (ticket.is_escalated(), Dimension::Escalated),
        (ticket.awaits_approval(), Dimension::AwaitingApproval),
        (!ticket.assignee.is_empty(), Dimension::Assignee(&ticket.assignee)),
        (!ticket.customer.is_empty(), Dimension::Customer(&customer)),
        (!ticket.parent_id.is_empty(), Dimension::Parent(&ticket.parent_id)),
        (!ticket.problem_id.is_empty(), Dimension::Problem(&ticket.problem_id)),
        (ticket.is_active(), Dimension::Type(&ticket.r#type)),
    ];
    let applicable = optional.into_iter().filter(|(applies, _)| *applies);
    let mut dimensions = vec![Dimension::All, Dimension::Oldest];
    dimensions.extend(applicable.map(|(_, dimension)| dimension));
    dimensions.extend(ticket.tags.iter().map(|tag| Dimension::Tag(tag)));
    let rare_keys =
        [ticket.spam, !ticket.external_id.is_empty(), !record.address_keys().is_empty()];
    let taken = dimensions.len() + rare_keys.into_iter().filter(|has_key| *has_key).count();
    let room = DIMENSION_KEYS_MAX.saturating_sub(taken).min(INVOLVED_KEYS_MAX);
    let others = record.involved.iter().rev().filter(|user| {
        // The assignee has a key already.
        !user.is_empty() && **user != ticket.assignee
    });
    dimensions.extend(others.take(room).map(|user| Dimension::Involved(user)));
    let segment = segment(record);
    let mut keys = Vec::new();
    for dimension in dimensions {
        let prefix = dimension.status_prefix(ticket.status());
        let segment = if dimension.has_segments() { segment.as_str() } else { "" };
        keys.push(format!("{prefix}{segment}{}", dimension.position(ticket)));
    }
    keys
}

/// Returns the hash that stands for an identity in keys.
pub fn customer_key(identity: &Address) -> String {
    policy::hash(&[&identity.account, &identity.customer])
}

/// Returns the prefix of the IDs of the records that are deleted with a ticket.
pub fn parts_prefix(ticket_id: &str) -> String {
    format!("{ticket_id}/")
}

/// Selects a ticket's parts of one kind.
pub fn parts<E: Entity>(ticket_id: &str) -> Scan {
    Scan::prefix(E::KIND, Order::Id, &parts_prefix(ticket_id))
}

/// Selects a ticket's entries, starting at `sequence`.
pub fn entries_from(ticket_id: &str, sequence: u32) -> Scan {
    Scan { start: part_id(ticket_id, sequence), ..parts::<EntryRecord>(ticket_id) }
}

/// Selects a ticket's entries, newest first.
pub fn newest_entries(ticket_id: &str, limit: u32) -> Scan {
    Scan { reverse: true, limit, ..parts::<EntryRecord>(ticket_id) }
}

/// Returns the ID of a ticket's part. Such IDs sort by sequence.
pub fn part_id(ticket_id: &str, sequence: u32) -> String {
    format!("{ticket_id}/{sequence:010}")
}

/// Returns the unique key of the ticket that a customer has for a cause.
pub fn cause_key(customer: &Address, cause: &str) -> String {
    format!("k{}", policy::hash(&[&customer.account, &customer.customer, cause]))
}

/// Returns the index key of the ticket that has an external ID.
pub fn external_key(external_id: &str) -> String {
    format!("n{}", policy::hash(&[external_id]))
}

/// Returns a scan of an identity's tickets, in the order of their statuses.
pub(crate) fn tickets_of(identity: &Address) -> Scan {
    let prefix = Dimension::Customer(&customer_key(identity)).prefix();
    Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix)
}

/// Returns the ID of the envelope of a customer's message.
pub fn envelope_id(customer: &Address, message_id: &str) -> String {
    format!("{}/{message_id}", customer_key(customer))
}

/// Returns the index key of a message's entry. The customer and staff choose their IDs separately.
pub fn message_key(ticket_id: &str, author: ActorKind, message_id: &str) -> String {
    format!("m{ticket_id}/{}/{message_id}", author as i32)
}

/// Returns the index key of the entries and the envelopes of mails with this Message-ID.
pub fn mail_key(mail_id: &str) -> String {
    format!("r{}", policy::hash(&[mail_id]))
}

/// Returns the index key of a customer's entries in the tickets of other identities.
pub fn owner_key(owner: &Address) -> String {
    format!("o{}", customer_key(owner))
}

/// Returns the index key of the mails that were received from a normalized address.
pub fn sender_key(address: &str) -> String {
    format!("f{}", policy::hash(&[address]))
}

/// Returns the index key of the tickets that were marked as spam with an entry of the block list.
pub fn spam_key(block_id: &str) -> String {
    format!("x{block_id}")
}

/// Returns the index key of the tickets of the addresses that are aliases of `base`.
pub fn alias_key(base: &Address) -> String {
    format!("v{}", customer_key(base))
}

/// Returns the address that an identity is an alias of, or the identity itself.
pub fn base_of(identity: &Address) -> Address {
    Address { account: identity.account.clone(), customer: without_alias(&identity.customer) }
}

/// Returns the index key of the mails that name a normalized address as a recipient, or for replies.
pub fn recipient_key(address: &str) -> String {
    format!("c{}", policy::hash(&[address]))
}

/// Returns the index keys of the entries that can have a [`recipient_key`]'s address.
pub fn received_keys(address: &str) -> [String; 2] {
    [recipient_key(address), MANY_RECIPIENTS_KEY.to_owned()]
}

/// Returns the index prefix of a user's notifications.
pub fn user_prefix(user: &str) -> String {
    format!("user/{user}\t")
}

/// Returns the index prefix of the tickets that a user follows.
pub(crate) fn follower_prefix(user: &str) -> String {
    format!("{user}\t")
}

/// Returns the index prefix of the notifications that mention a user.
pub(crate) fn mention_prefix(user: &str) -> String {
    format!("mention/{user}\t")
}

/// Returns the index key of the notifications for a ticket's mentions.
pub(crate) fn mentions_key(ticket_id: &str) -> String {
    format!("mentions/{ticket_id}")
}

impl TicketRecord {
    /// Returns the ticket's public values.
    pub fn ticket(&self) -> &Ticket {
        static EMPTY: LazyLock<Ticket> = LazyLock::new(Ticket::default);
        self.ticket.as_ref().unwrap_or(&EMPTY)
    }

    /// Returns the ticket's states and its conversations.
    pub fn state(&self) -> TicketState {
        self.routing.clone().unwrap_or_default().into()
    }

    /// Returns where the exchange with the customer stands.
    pub fn exchange(&self) -> &Exchange {
        static EMPTY: LazyLock<Exchange> = LazyLock::new(Exchange::default);
        self.exchange.as_ref().unwrap_or(&EMPTY)
    }

    /// Returns the mail thread, which is empty for a ticket without mail.
    pub fn mail(&self) -> &MailThread {
        static EMPTY: LazyLock<MailThread> = LazyLock::new(MailThread::default);
        self.mail.as_ref().unwrap_or(&EMPTY)
    }

    /// Returns the `OpenRequest.thread` with which a new conversation joins the ticket.
    pub fn thread_key(&self) -> String {
        let state = self.state();
        match state.thread() {
            Some(thread) => thread.to_owned(),
            None => format!("{}{}", policy::TICKET_THREAD, self.ticket().ticket_id),
        }
    }

    /// Returns the values that decide which staff see the ticket.
    pub fn audience(&self) -> Audience {
        self.audience_of(self.ticket())
    }

    /// Like [`Self::audience`], while an edit holds the ticket outside the record.
    pub fn audience_of(&self, ticket: &Ticket) -> Audience {
        Audience {
            account: ticket.account.clone(),
            queue: ticket.queue.clone(),
            site: ticket.site.clone(),
            for_supervisors: ticket.source() == TicketSource::Survey,
            involved: [&self.involved[..], std::slice::from_ref(&ticket.assignee)].concat(),
        }
    }

    /// Returns who may see the ticket's customer and act for them.
    pub fn customer_access(&self) -> CustomerAccess {
        if !self.shows_customer {
            CustomerAccess::None
        } else if self.staff_creator.is_empty() {
            CustomerAccess::FromCustomer
        } else {
            CustomerAccess::FromStaff(self.staff_creator.clone())
        }
    }

    /// Returns true if someone has written in it, but no one who is proven to be its customer.
    pub fn is_only_claimed(&self) -> bool {
        !self.shows_customer && self.exchange().customer_sequence != 0
    }

    /// Returns true if its address was erased or is in doubt, and its customer has not given it another.
    pub fn has_lost_address(&self) -> bool {
        (self.has_erased_address || !self.doubtful_address.is_empty())
            && self.ticket().reply_email.is_empty()
    }

    /// Returns true if an inbound mail has started it.
    pub fn began_with_mail(&self) -> bool {
        self.state().thread().is_some_and(|thread| thread.starts_with("mail:"))
    }

    /// Notes that the customer has made the request, or has written in it.
    pub fn mark_requested(&mut self) {
        self.shows_customer = true;
        self.staff_creator.clear();
    }
}

impl GivenAddress for TicketRecord {
    fn given_addresses(&self) -> Vec<&str> {
        let own = &self.ticket().reply_email;
        vec![if own.is_empty() { self.doubtful_address.as_str() } else { own.as_str() }]
    }
}

kit::entity!(|record| TicketRecord {
    kind: "ticket",
    id: record.ticket().ticket_id.clone(),
    index_keys: {
        let mut keys = dimension_keys(record);
        keys.extend(record.spam.as_ref().map(|mark| spam_key(&mark.block_id)));
        let identity = record.ticket().identity();
        let base = base_of(&identity);
        let is_request = record.shows_customer || record.is_only_claimed();
        keys.extend((is_request && base != identity).then(|| alias_key(&base)));
        let external_id = &record.ticket().external_id;
        keys.extend((!external_id.is_empty()).then(|| external_key(external_id)));
        keys.push(kit::REVISION_INDEX.to_owned());
        keys.extend(record.address_keys());
        keys
    },
    unique_keys: Vec::from_iter((!record.cause.is_empty()).then(|| record.cause.clone())),
    due_at_ms: record.due_wall_ms,
    expires_at_ms: match record.ticket().resolved_wall_ms {
        0 => 0,
        resolved_wall_ms => DataClass::Tickets.expiry(resolved_wall_ms),
    },
});

kit::entity!(|deleted| DeletedTicket {
    kind: "ticket_deletion",
    reserved: true,
    id: deleted.ticket_id.clone(),
    index_keys: vec![kit::REVISION_INDEX.to_owned()],
});

kit::entity!(|horizon| DeletionHorizon {
    kind: "ticket_deletion_horizon",
    reserved: true,
    id: SINGLETON_ID.to_owned(),
    due_at_ms: horizon.due_wall_ms,
});

kit::entity!(|reservation| ExternalIdReservation {
    kind: "ticket_external_id",
    reserved: true,
    id: reservation.key.clone(),
    expires_at_ms: reservation.expires_wall_ms,
});

impl EntryRecord {
    /// Creates a comment that has no ticket, position, actor or time yet.
    pub fn comment(text: &str, is_public: bool) -> Self {
        let entry = TicketEntry {
            kind: EntryKind::Comment.into(),
            text: text.to_owned(),
            public: is_public,
            ..TicketEntry::default()
        };
        Self { entry: Some(entry), ..Self::default() }
    }

    /// Returns the entry's public values.
    pub fn entry(&self) -> &TicketEntry {
        static EMPTY: LazyLock<TicketEntry> = LazyLock::new(TicketEntry::default);
        self.entry.as_ref().unwrap_or(&EMPTY)
    }

    /// Returns the entry's public values for a change.
    pub fn entry_mut(&mut self) -> &mut TicketEntry {
        self.entry.get_or_insert_default()
    }

    /// Returns the customer who owns the entry's files.
    pub fn owner_in(&self, ticket: &Ticket) -> Address {
        match self.owner.clone() {
            Some(owner) => Address { account: owner.account, customer: owner.customer },
            None => ticket.identity(),
        }
    }

    /// Points the entry's relation at an earlier entry of the same ticket.
    pub fn refer_to(&mut self, earlier: &TicketEntry) {
        if let Some(relation) = &mut self.entry_mut().relation {
            relation.sequence = earlier.sequence;
            relation.excerpt = earlier.excerpt();
        }
    }

    /// Returns the key under which an answer finds this mail. A copy leaves that to its original.
    fn mail_key(&self) -> Option<String> {
        let mail = self.mail.as_ref().filter(|_| self.entry().copied_from.is_empty())?;
        (!mail.mail_id.is_empty()).then(|| mail_key(&mail.mail_id))
    }

    /// Returns the state of the delivery, or `Unspecified` if there is none.
    pub fn reply_state(&self) -> ReplyState {
        self.entry().delivery.as_ref().map_or(ReplyState::Unspecified, ReplyDelivery::state)
    }

    /// Returns the IDs of the entry's files, including a mail's HTML and its original.
    pub fn file_ids(&self) -> BTreeSet<&String> {
        let mut ids = BTreeSet::from_iter(self.entry().attachments.iter().map(|file| &file.id));
        if let Some(mail) = &self.mail {
            ids.extend([&mail.html_file_id, &mail.original_file_id]);
        }
        ids.retain(|id| !id.is_empty());
        ids
    }
}

impl GivenAddress for EntryRecord {
    fn given_addresses(&self) -> Vec<&str> {
        let Some(mail) = &self.entry().mail else {
            return Vec::new();
        };
        let recipients = mail.to.iter().chain(&mail.cc).chain(&mail.bcc).chain(&mail.reply_to);
        recipients.map(|mailbox| mailbox.address.as_str()).collect()
    }

    fn address_keys(&self) -> Vec<String> {
        let keys = BTreeSet::from_iter(self.given_addresses().into_iter().map(recipient_key));
        if keys.len() > RECIPIENT_KEYS_MAX {
            return vec![MANY_RECIPIENTS_KEY.to_owned()];
        }
        Vec::from_iter(keys)
    }
}

kit::entity!(|record| EntryRecord {
    kind: "ticket_entry",
    id: part_id(&record.ticket_id, record.entry().sequence),
    index_keys: {
        let entry = record.entry();
        let id = &record.ticket_id;
        let inbound = entry.mail.as_ref().filter(|_| entry.actor_kind() == ActorKind::Customer);
        let keys = [
            // The customer reads only this index.
            entry.public.then(|| id.clone()),
            (!entry.message_id.is_empty())
                .then(|| message_key(id, entry.actor_kind(), &entry.message_id)),
            record.mail_key(),
            inbound.and_then(|mail| mail.from.as_ref()).map(|from| sender_key(&from.address)),
            record.owner.is_some().then(|| owner_key(&record.owner_in(&Ticket::default()))),
        ];
        keys.into_iter().flatten().chain(record.address_keys()).collect()
    },
});

kit::entity!(|envelope| EnvelopeRecord {
    kind: "ticket_envelope",
    reserved: true,
    id: envelope.id.clone(),
    index_keys: Vec::from_iter(envelope.content.as_ref().and_then(EntryRecord::mail_key)),
    expires_at_ms: envelope.expires_wall_ms,
});

kit::entity!(|cursor| CopyCursor {
    kind: "ticket_cursor",
    reserved: true,
    id: cursor.conversation_id.clone(),
    expires_at_ms: cursor.expires_wall_ms,
});

kit::entity!(|sync_task| SyncTask {
    kind: "ticket_wake",
    reserved: true,
    id: sync_task.conversation_id.clone(),
    due_at_ms: sync_task.due_wall_ms,
});

kit::entity!(|rescan| Rescan {
    kind: "ticket_rescan",
    reserved: true,
    id: SINGLETON_ID.to_owned(),
    due_at_ms: rescan.due_wall_ms,
});

kit::entity!(|restatement| Restatement {
    kind: "ticket_restatement",
    reserved: true,
    id: restatement.id.clone(),
    due_at_ms: restatement.due_wall_ms,
});

kit::entity!(|cursor| MergeCursor { kind: "ticket_merge", id: cursor.id.clone() });

kit::entity!(|followers| Followers {
    kind: "ticket_followers",
    id: parts_prefix(&followers.ticket_id),
    index_keys: {
        let prefixes = followers.users.iter().map(|user| follower_prefix(user));
        prefixes.map(|prefix| format!("{prefix}{:013}", followers.wall_ms)).collect()
    },
});

kit::entity!(|latest| LatestTicket { kind: "ticket_latest", id: latest.customer_key.clone() });

kit::entity!(|template| SignatureTemplate {
    kind: "mailbox_signature",
    id: template.account.clone(),
});

kit::entity!(|signature| Signature { kind: "ticket_signature", id: signature.user.clone() });

impl Notification {
    fn wall_ms(&self) -> u64 {
        self.notification.as_ref().map_or(0, |content| content.wall_ms)
    }
}

kit::entity!(|notification| Notification {
    kind: "ticket_notification",
    id: {
        let content = notification.notification.as_ref();
        content.map_or_else(String::new, |content| content.notification_id.clone())
    },
    index_keys: {
        let is_listed = !notification.is_unlisted;
        let users = notification.users.iter().filter(|_| is_listed).map(|user| user_prefix(user));
        let supervisors = notification.to_supervisors.then(|| SUPERVISORS_PREFIX.to_owned());
        // A note mentions at most 10 users, so each can have a second key.
        let content = notification.notification.as_ref().filter(|_| is_listed);
        let mention = content.filter(|content| content.kind() == NotificationKind::Mention);
        let mentioned = notification.users.iter().filter(|_| mention.is_some());
        (users.chain(supervisors).chain(mentioned.map(|user| mention_prefix(user))))
            .map(|prefix| format!("{prefix}{:013}", notification.wall_ms()))
            .chain(mention.map(|content| mentions_key(&content.ticket_id)))
            .collect()
    },
    expires_at_ms: notification.wall_ms() + 30 * DAY_MS,
});

kit::entity!(|payouts| Payouts {
    kind: "ticket_payouts",
    id: payouts.customer_key.clone(),
    expires_at_ms: payouts.days.last().map_or(0, |payout| payout.wall_ms) + PAYOUT_WINDOW_MS,
});

impl ReplyAddress {
    /// Returns the customer whose address this is.
    pub fn identity(&self) -> Address {
        let owner = self.owner.clone().unwrap_or_default();
        Address { account: owner.account, customer: owner.customer }
    }
}

impl GivenAddress for ReplyAddress {
    fn given_addresses(&self) -> Vec<&str> {
        let others = self.others.iter().map(|other| other.address.as_str());
        others.chain([self.address()]).collect()
    }
}

kit::entity!(|record| ReplyAddress {
    kind: "ticket_reply_address",
    id: customer_key(&record.identity()),
    index_keys: record.address_keys(),
    expires_at_ms: match record.last_link_expiry_ms() {
        Some(expires_wall_ms) => expires_wall_ms,
        None => DataClass::Tickets.expiry(record.used_wall_ms),
    },
});

impl Job {
    /// Returns a job that is due at once.
    pub fn new(id: String, kind: JobKind, subject: String, now_ms: u64) -> Self {
        let kind = kind.into();
        Self { id, kind, subject, due_wall_ms: now_ms, created_wall_ms: now_ms, ..Self::default() }
    }

    /// Returns the job that makes a ticket's conversations follow it.
    pub fn follow(ticket_id: &str, now_ms: u64) -> Self {
        let id = format!("{}follow", parts_prefix(ticket_id));
        Self::new(id, JobKind::FollowTicket, ticket_id.to_owned(), now_ms)
    }

    /// Returns the job that copies a merged ticket's entries to the remaining ticket.
    pub fn merge(ticket_id: &str, now_ms: u64) -> Self {
        let id = format!("{}merge", parts_prefix(ticket_id));
        Self::new(id, JobKind::Merge, ticket_id.to_owned(), now_ms)
    }
}

kit::entity!(|job| Job {
    kind: "ticket_job",
    reserved: true,
    id: job.id.clone(),
    due_at_ms: job.due_wall_ms,
    // A ticket would be left half changed without these. They end when it is deleted.
    expires_at_ms: match job.kind() {
        JobKind::FollowTicket | JobKind::Merge => 0,
        _ => job.created_wall_ms + 30 * DAY_MS,
    },
});

kit::entity!(|job| RedactionJob {
    kind: kit::redaction::REDACTION_JOB,
    reserved: true,
    id: job.id.clone(),
    due_at_ms: job.due_wall_ms,
});

kit::entity!(|views| SavedViews { kind: "ticket_views", id: views.owner.clone() });

/// What `Exchange.customer_item` stores for a message that no transcript of the ticket has.
const NOT_IN_TRANSCRIPT: u64 = u64::MAX;

impl Exchange {
    /// Returns the item that the customer's latest message is in this conversation, if it is one.
    pub fn customer_item_in(&self, conversation_id: &str) -> Option<u64> {
        let is_here =
            !conversation_id.is_empty() && self.customer_conversation_id == conversation_id;
        (is_here && self.customer_item != NOT_IN_TRANSCRIPT).then_some(self.customer_item)
    }

    /// Makes an entry the customer's latest message.
    pub fn note_customer_message(&mut self, entry: &TicketEntry) {
        self.set_last_author(ActorKind::Customer);
        self.customer_sequence = entry.sequence;
        self.customer_conversation_id.clone_from(&entry.conversation_id);
        self.customer_item = entry.conversation_sequence;
    }

    /// Lets the entry of a merge stand for the merged ticket's question. That is in no transcript
    /// here, so no position in a stream counts as having seen it.
    pub fn note_merged_question(&mut self, sequence: u32) {
        self.customer_sequence = sequence;
        self.customer_item = NOT_IN_TRANSCRIPT;
    }

    /// Returns true if the customer has the last word, and staff have never replied.
    pub fn has_never_been_answered(&self) -> bool {
        self.last_author() == ActorKind::Customer
            && self.customer_sequence != 0
            && self.reply_sequence == 0
    }
}

impl Restatement {
    /// Returns a restatement that is due at once.
    pub fn of(id: &str) -> Self {
        Self { id: id.to_owned(), due_wall_ms: 1, ..Self::default() }
    }
}
