//! The stored records: their keys, timers and retention.
//!
//! A ticket has one index key for each *dimension* that it belongs to, such as its assignee or a
//! tag. The key continues with the status and a *position* that sorts across cells, so a view is a
//! merge of a few short range scans.
//!
//! Invariant: the IDs of a ticket's entries, notifications and outgoing messages start with
//! [`parts_prefix`], so that they can be deleted with it.

use std::sync::LazyLock;

use service_kit::{Address, DAY_MS, DataClass};

use crate::model;
use crate::stored::{
    Audience, EntryRecord, Job, Notification, Notified, Outgoing, Payouts, SavedViews, TicketRecord,
};
use crate::v1::{Ticket, TicketSource, TicketStatus};

/// The index prefix of the notifications for all supervisors.
pub(crate) const SUPERVISORS_PREFIX: &str = "supervisors\t";
/// How long a message on an external channel counts as a reply to a notification.
pub(crate) const REPLY_WINDOW_MS: u64 = 7 * DAY_MS;
/// How long a compensation without approval counts toward its customer's limit.
pub(crate) const PAYOUT_WINDOW_MS: u64 = 30 * DAY_MS;
/// The largest time that fits a position.
const TIME_MAX: u64 = 9_999_999_999_999;

/// A set of tickets that has its own index range.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Dimension<'a> {
    All,
    /// The tickets whose SLA clock runs. Their positions sort by deadline.
    Due,
    Problems,
    Breached,
    Escalated,
    AwaitingApproval,
    Assignee(&'a str),
    Customer(&'a str),
    Parent(&'a str),
    Problem(&'a str),
    Tag(&'a str),
    /// Only active tickets have this one, which saves memory.
    Department(&'a str),
    /// Only active tickets have this one.
    Type(&'a str),
}

impl Dimension<'_> {
    /// Returns the prefix of the keys of all statuses. Values contain no control characters.
    pub(crate) fn prefix(self) -> String {
        let (letter, value) = match self {
            Self::All => ('a', ""),
            Self::Due => ('w', ""),
            Self::Problems => ('q', ""),
            Self::Breached => ('b', ""),
            Self::Escalated => ('e', ""),
            Self::AwaitingApproval => ('m', ""),
            Self::Assignee(user) => ('u', user),
            Self::Customer(key) => ('c', key),
            Self::Parent(id) => ('s', id),
            Self::Problem(id) => ('p', id),
            Self::Tag(tag) => ('t', tag),
            Self::Department(key) => ('d', key),
            Self::Type(key) => ('y', key),
        };
        format!("{letter}{value}\t")
    }

    /// Returns the prefix of the keys of one status, which the position follows.
    pub(crate) fn status_prefix(self, status: TicketStatus) -> String {
        format!("{}{}", self.prefix(), status as i32)
    }

    /// Returns a ticket's position. Lists show the highest first.
    pub(crate) fn position(self, ticket: &Ticket) -> String {
        let time = match self {
            Self::Due => TIME_MAX.saturating_sub(ticket.deadline_ms()),
            _ => ticket.updated_wall_ms,
        };
        format!("{time:013}{}", ticket.ticket_id)
    }
}

/// Returns the hash that stands for an identity in keys.
pub(crate) fn customer_key(identity: &Address) -> String {
    model::hash(&[&identity.account, &identity.customer])
}

pub(crate) fn parts_prefix(ticket_id: &str) -> String {
    format!("{ticket_id}/")
}

pub(crate) fn part_id(ticket_id: &str, sequence: u32) -> String {
    format!("{ticket_id}/{sequence:010}")
}

/// Returns the index key of the tickets that an answer in this conversation resolves.
pub(crate) fn offline_key(conversation_id: &str) -> String {
    format!("o{conversation_id}\t")
}

/// Returns the index prefix of a user's notifications.
pub(crate) fn user_prefix(user: &str) -> String {
    format!("user/{user}\t")
}

impl TicketRecord {
    pub(crate) fn ticket(&self) -> &Ticket {
        static EMPTY: LazyLock<Ticket> = LazyLock::new(Ticket::default);
        self.ticket.as_ref().unwrap_or(&EMPTY)
    }

    pub(crate) fn audience(&self) -> Audience {
        let ticket = self.ticket();
        Audience {
            account: ticket.account.clone(),
            queue: ticket.queue.clone(),
            site: ticket.site.clone(),
            department: ticket.department.clone(),
            for_supervisors: ticket.source() == TicketSource::Survey,
            involved: [&self.involved[..], std::slice::from_ref(&ticket.assignee)].concat(),
        }
    }
}

service_kit::entity!(|record| TicketRecord {
    kind: "ticket",
    id: record.ticket().ticket_id.clone(),
    // With 16 tags and the unique key, a ticket has at most 31 of the 32 keys that a record may have.
    index_keys: {
        use Dimension::*;
        let ticket = record.ticket();
        let customer = customer_key(&ticket.identity());
        let optional = [
            (ticket.deadline_ms() != 0, Due),
            (ticket.problem, Problems),
            (ticket.is_breached(), Breached),
            (ticket.is_escalated(), Escalated),
            (ticket.awaits_approval(), AwaitingApproval),
            (!ticket.customer.is_empty(), Customer(&customer)),
            (!ticket.parent_id.is_empty(), Parent(&ticket.parent_id)),
            (!ticket.problem_id.is_empty(), Problem(&ticket.problem_id)),
            (ticket.is_active(), Department(&ticket.department)),
            (ticket.is_active(), Type(&ticket.r#type)),
        ];
        let optional =
            optional.into_iter().filter(|(applies, _)| *applies).map(|(_, dimension)| dimension);
        let tags = ticket.tags.iter().map(|tag| Tag(tag));
        let all = [All, Assignee(&ticket.assignee)].into_iter();
        let offline = ticket.conversation_ids.first().filter(|_| record.offline_wall_ms != 0);
        (all.chain(optional).chain(tags))
            .map(|dimension| dimension.status_prefix(ticket.status()) + &dimension.position(ticket))
            .chain(offline.map(|id| offline_key(id)))
            .chain([service_kit::REVISION_INDEX.to_owned()])
            .collect()
    },
    unique_keys: Vec::from_iter((!record.cause.is_empty()).then(|| record.cause.clone())),
    due_at_ms: record.due_wall_ms,
    expires_at_ms: match record.ticket().status() {
        TicketStatus::Closed => DataClass::Tickets.expiry(record.ticket().updated_wall_ms),
        _ => 0,
    },
});

service_kit::entity!(|record| EntryRecord {
    kind: "ticket_entry",
    id: {
        let sequence = record.entry.as_ref().map_or(0, |entry| entry.sequence);
        part_id(&record.ticket_id, sequence)
    },
    // Only public comments have an index key, which is the ticket's ID.
    index_keys: {
        let is_public = record.entry.as_ref().is_some_and(|entry| entry.public);
        Vec::from_iter(is_public.then(|| record.ticket_id.clone()))
    },
});

impl Notification {
    fn wall_ms(&self) -> u64 {
        self.notification.as_ref().map_or(0, |content| content.wall_ms)
    }
}

service_kit::entity!(|notification| Notification {
    kind: "ticket_notification",
    id: {
        let content = notification.notification.as_ref();
        content.map_or_else(String::new, |content| content.notification_id.clone())
    },
    index_keys: {
        let users = notification.users.iter().map(|user| user_prefix(user));
        let supervisors = notification.to_supervisors.then(|| SUPERVISORS_PREFIX.to_owned());
        (users.chain(supervisors))
            .map(|prefix| format!("{prefix}{:013}", notification.wall_ms()))
            .collect()
    },
    expires_at_ms: notification.wall_ms() + 30 * DAY_MS,
});

service_kit::entity!(|outgoing| Outgoing {
    kind: "ticket_outgoing",
    reserved: true,
    id: part_id(&outgoing.ticket_id, outgoing.sequence),
    due_at_ms: outgoing.due_wall_ms,
});

service_kit::entity!(|notified| Notified {
    kind: "ticket_notified",
    reserved: true,
    id: notified.customer_key.clone(),
    index_keys: vec![notified.account.clone()],
    expires_at_ms: notified.wall_ms + REPLY_WINDOW_MS,
});

service_kit::entity!(|payouts| Payouts {
    kind: "ticket_payouts",
    id: payouts.customer_key.clone(),
    expires_at_ms: payouts.days.last().map_or(0, |payout| payout.wall_ms) + PAYOUT_WINDOW_MS,
});

service_kit::entity!(|job| Job {
    kind: "ticket_job",
    reserved: true,
    id: job.id.clone(),
    due_at_ms: job.due_wall_ms,
    expires_at_ms: job.created_wall_ms + 30 * DAY_MS,
});

service_kit::entity!(|views| SavedViews { kind: "ticket_views", id: views.owner.clone() });
