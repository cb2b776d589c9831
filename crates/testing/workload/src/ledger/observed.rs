//! What the ledger's readers have found in the cluster, as plain data.

use std::collections::BTreeMap;

use client::api::ConversationSummary;
use tickets::v1::{EntryKind, Ticket, TicketEntry, TicketStatus};

use super::record::{CustomerId, Digest, MessageId};

/// A ticket with its whole timeline.
#[derive(Debug, Clone, Default)]
pub(super) struct Timeline {
    pub(super) ticket: Ticket,
    pub(super) entries: Vec<TicketEntry>,
    /// The content of each file that could be downloaded.
    pub(super) files: Vec<Digest>,
    /// Why the timeline or a file could not be read.
    pub(super) errors: Vec<String>,
}

/// What has become of a ticket from before the run.
#[derive(Debug, Clone, Default)]
pub(super) enum Earlier {
    #[default]
    Missing,
    /// It is in the list of all tickets, and is not in the sample that was opened.
    Listed,
    Opened(Box<Timeline>),
}

/// The tickets of a cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Snapshot {
    /// The tickets that were not imported.
    pub(super) tickets: Vec<Timeline>,
    /// In the order of `Record::imported`.
    pub(super) history: Vec<Earlier>,
}

/// The customer who was erased, as the cluster had them just before.
#[derive(Debug, Clone)]
pub(super) struct Erased {
    pub(super) customer: CustomerId,
    pub(super) profile_id: String,
    pub(super) tickets: Vec<Timeline>,
    /// The paths from which their files could be downloaded.
    pub(super) file_paths: Vec<String>,
    /// The words that no other customer has: their markers, and their address if it is distinctive.
    pub(super) words: Vec<String>,
}

/// When the erased customer was looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    BeforeErasure,
    AfterPurge,
    EndOfWeek,
    Restored,
}

/// One search for the erased customer.
#[derive(Debug, Clone)]
pub(super) struct Probe {
    pub(super) at_us: u64,
    pub(super) phase: Phase,
    pub(super) place: String,
    /// What it found of the customer.
    pub(super) traces: Vec<String>,
    /// True if it should have found other customers' markers, and found none.
    pub(super) is_blind: bool,
}

/// What the reports of one site say.
#[derive(Debug, Clone, Default)]
pub(super) struct Reported {
    pub(super) site: String,
    pub(super) figures: BTreeMap<String, usize>,
    /// The gaps and missing sites that the reports name.
    pub(super) warnings: Vec<String>,
}

/// The open conversations at one time, by ID.
pub(super) type Conversations = BTreeMap<String, ConversationSummary>;

/// Everything that was read.
#[derive(Debug, Clone, Default)]
pub(super) struct Observed {
    /// When the final reads began.
    pub(super) ended_us: u64,
    /// False until `end` has been read.
    pub(super) was_read: bool,
    pub(super) end: Snapshot,
    pub(super) restored: Snapshot,
    pub(super) erased: Option<Erased>,
    pub(super) probes: Vec<Probe>,
    pub(super) reports: Vec<Reported>,
    /// In the order of time.
    pub(super) conversations: Vec<Conversations>,
}

impl Observed {
    /// Returns the tickets of the run, with the erased ones as they last were.
    pub(super) fn tickets(&self) -> impl Iterator<Item = &Timeline> {
        let erased = self.erased.iter().flat_map(|erased| &erased.tickets);
        self.end.tickets.iter().chain(erased)
    }
}

impl Timeline {
    pub(super) fn id(&self) -> &str {
        &self.ticket.ticket_id
    }

    /// Returns true if the ticket is in Unassigned, or in its assignee's Mine.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.ticket.status(), TicketStatus::New | TicketStatus::Open)
    }

    pub(super) fn comments(&self) -> impl Iterator<Item = &TicketEntry> {
        self.entries.iter().filter(|entry| entry.kind() == EntryKind::Comment)
    }

    /// Returns each comment that is a message. Further markers in a comment are quotations.
    pub(super) fn marked(&self) -> impl Iterator<Item = (MessageId, &TicketEntry)> {
        self.comments().filter_map(|entry| Some((MessageId::all_in(&entry.text).next()?, entry)))
    }

    /// Returns the messages that were added to this ticket, and not copied into it by a merge.
    pub(super) fn messages(&self) -> impl Iterator<Item = MessageId> {
        self.marked().filter(|(_, entry)| entry.copied_from.is_empty()).map(|(id, _)| id)
    }

    /// Returns the IDs by which a desk can know the ticket: its own, and those of its conversations.
    pub(super) fn threads(&self) -> impl Iterator<Item = &str> {
        self.ticket.conversation_ids.iter().map(String::as_str).chain([self.id()])
    }
}

/// Returns the tickets to which each message was added. There must be exactly one.
pub(super) fn places<'a>(
    tickets: impl Iterator<Item = &'a Timeline>,
) -> BTreeMap<MessageId, Vec<&'a Timeline>> {
    let mut places = BTreeMap::<MessageId, Vec<&Timeline>>::new();
    for timeline in tickets {
        for message in timeline.messages() {
            places.entry(message).or_default().push(timeline);
        }
    }
    places
}
