//! Tests of `requests_answered` on made-up snapshots.

use kit::Address;
use tickets::v1::{
    ActorKind, EntryKind, FieldChange, ReplyDelivery, ReplyState, Ticket, TicketChannel,
    TicketEntry, TicketStatus,
};

use super::requests_answered::{
    Arrival, InboxFacts, InboxSnapshot, MESSAGE_RULE, REPLY_RULE, REQUEST_RULE, Timeline,
    check_always, check_settled,
};

const ID: &str = "T1-1001";
const CLERK: &str = "clerk";

fn customer(name: &str) -> Address {
    Address { account: "mailbox".to_owned(), customer: name.to_owned() }
}

/// One ticket, and the facts about it.
struct Story {
    facts: InboxFacts,
    snapshot: InboxSnapshot,
}

impl Story {
    /// Starts with Ann's question, which waits in its views and in a conversation.
    fn new() -> Self {
        let ticket = Ticket {
            ticket_id: ID.to_owned(),
            account: "mailbox".to_owned(),
            customer: "ann".to_owned(),
            status: TicketStatus::New.into(),
            channel: TicketChannel::Email.into(),
            conversation_id: "c1-5".to_owned(),
            ..Ticket::default()
        };
        let snapshot = InboxSnapshot {
            timelines: [(ID.to_owned(), Timeline { ticket, entries: Vec::new() })].into(),
            active: [ID.to_owned()].into(),
            unassigned: [ID.to_owned()].into(),
            conversations: ["c1-5".to_owned()].into(),
            ..InboxSnapshot::default()
        };
        let facts = InboxFacts { staff: [CLERK.to_owned()].into(), ..InboxFacts::default() };
        let mut story = Self { facts, snapshot };
        story.ask("question");
        story
    }

    fn timeline(&mut self) -> &mut Timeline {
        self.snapshot.timelines.get_mut(ID).unwrap()
    }

    fn add(&mut self, kind: EntryKind, by: ActorKind, text: &str) -> &mut TicketEntry {
        let entries = &mut self.timeline().entries;
        let sequence = entries.len() as u32 + 1;
        entries.push(TicketEntry {
            sequence,
            kind: kind.into(),
            actor_kind: by.into(),
            actor: if by == ActorKind::Staff { CLERK } else { "" }.to_owned(),
            text: text.to_owned(),
            public: kind == EntryKind::Comment,
            ..TicketEntry::default()
        });
        entries.last_mut().unwrap()
    }

    fn ask(&mut self, text: &str) {
        self.facts.messages.insert(text.to_owned(), customer("ann"));
        self.add(EntryKind::Comment, ActorKind::Customer, text);
    }

    fn reply(&mut self, text: &str, state: ReplyState, reason: &str) {
        let delivery =
            ReplyDelivery { state: state.into(), reason: reason.to_owned(), ..Default::default() };
        self.add(EntryKind::Comment, ActorKind::Staff, text).delivery = Some(delivery);
    }

    fn arrive(&mut self, text: &str, recipient: &str, key: &str) {
        let recipient = customer(recipient);
        self.facts.arrivals.push(Arrival { recipient, key: key.to_owned(), text: text.to_owned() });
    }

    fn end_conversation(&mut self) {
        self.timeline().ticket.conversation_id.clear();
        self.snapshot.conversations.clear();
    }

    /// Resolves the ticket after its first `seen` entries were read.
    fn resolve(&mut self, by: ActorKind, seen: u32) {
        self.facts.decisions.insert((ID.to_owned(), seen));
        let to = "resolved".to_owned();
        let change = FieldChange { field: "status".to_owned(), from: "open".to_owned(), to };
        self.add(EntryKind::Changed, by, "").changes.push(change);
        self.timeline().ticket.set_status(TicketStatus::Resolved);
        self.end_conversation();
    }

    /// Returns the rule that is broken permanently, if any.
    fn broken(&self) -> Option<&'static str> {
        check_always(&self.facts, &self.snapshot).err().map(|(rule, _)| rule)
    }

    /// Returns the rule that does not hold yet, if any.
    fn unsettled(&self) -> Option<&'static str> {
        assert_eq!(self.broken(), None);
        check_settled(&self.facts, &self.snapshot).err().map(|(rule, _)| rule)
    }
}

#[test]
fn accepts_a_request_that_waits_or_is_answered() {
    let mut story = Story::new();
    assert_eq!(story.unsettled(), None);
    story.reply("answer", ReplyState::Sent, "");
    story.arrive("answer", "ann", "a");
    story.arrive("answer", "ann", "a");
    story.resolve(ActorKind::Staff, 1);
    assert_eq!(story.unsettled(), None);
}

#[test]
fn message_must_be_in_a_timeline_or_suspended() {
    let mut story = Story::new();
    story.facts.messages.insert("spam".to_owned(), customer("ann"));
    assert_eq!(story.unsettled(), Some(MESSAGE_RULE));
    story.snapshot.suspended.insert("spam".to_owned());
    assert_eq!(story.unsettled(), None);
    story.ask("spam");
    assert_eq!(story.unsettled(), Some(MESSAGE_RULE));
}

#[test]
fn detects_doubled_or_misfiled_message() {
    let mut doubled = Story::new();
    doubled.ask("question");
    assert_eq!(doubled.broken(), Some(MESSAGE_RULE));
    let mut misfiled = Story::new();
    misfiled.facts.messages.insert("question".to_owned(), customer("bob"));
    assert_eq!(misfiled.broken(), Some(MESSAGE_RULE));
}

#[test]
fn merged_ticket_needs_its_copies() {
    let mut story = Story::new();
    let mut remaining = story.timeline().clone();
    remaining.ticket.ticket_id = "T1-1002".to_owned();
    remaining.entries[0].copied_from = ID.to_owned();
    story.snapshot.active.insert("T1-1002".to_owned());
    story.snapshot.unassigned.insert("T1-1002".to_owned());
    story.snapshot.timelines.insert("T1-1002".to_owned(), remaining);
    let merged = &mut story.timeline().ticket;
    merged.set_status(TicketStatus::Merged);
    merged.merged_into = "T1-1002".to_owned();
    merged.conversation_id.clear();
    assert_eq!(story.unsettled(), None);
    story.ask("one more thing");
    assert_eq!(story.unsettled(), Some(REQUEST_RULE));
}

#[test]
fn detects_resolution_that_buries_a_message() {
    for (by, seen) in [(ActorKind::Staff, 1), (ActorKind::Staff, 3), (ActorKind::System, 2)] {
        let mut story = Story::new();
        story.ask("one more thing");
        story.resolve(by, seen);
        assert_eq!(story.broken(), Some(REQUEST_RULE), "{by:?} after entry {seen}");
    }
}

#[test]
fn detects_message_that_does_not_reopen_its_ticket() {
    let mut story = Story::new();
    story.resolve(ActorKind::Staff, 1);
    story.ask("one more thing");
    assert_eq!(story.broken(), Some(REQUEST_RULE));
}

#[test]
fn detects_hidden_ticket() {
    let changes: [fn(&mut Story); 3] = [
        |story| story.snapshot.active.clear(),
        |story| story.snapshot.unassigned.clear(),
        |story| {
            story.resolve(ActorKind::Staff, 1);
            story.timeline().ticket.set_status(TicketStatus::Snoozed);
        },
    ];
    for hide in changes {
        let mut story = Story::new();
        hide(&mut story);
        assert_eq!(story.unsettled(), Some(REQUEST_RULE));
    }
}

#[test]
fn open_ticket_needs_a_conversation_unless_it_is_assigned_and_answered() {
    let mut story = Story::new();
    story.end_conversation();
    assert_eq!(story.unsettled(), Some(REQUEST_RULE));
    story.timeline().ticket.assignee = CLERK.to_owned();
    assert_eq!(story.unsettled(), Some(REQUEST_RULE));
    story.reply("answer", ReplyState::Sent, "");
    story.arrive("answer", "ann", "a");
    assert_eq!(story.unsettled(), None);
    story.ask("one more thing");
    assert_eq!(story.unsettled(), Some(REQUEST_RULE));
}

#[test]
fn detects_conversation_that_no_open_ticket_has() {
    let mut story = Story::new();
    story.snapshot.conversations.insert("c1-9".to_owned());
    assert_eq!(story.unsettled(), Some(REQUEST_RULE));
}

#[test]
fn reply_may_wait_only_for_its_customer() {
    for (state, reason, expected) in [
        (ReplyState::Held, "the reply window is closed", None),
        (ReplyState::Failed, "refused", None),
        (ReplyState::Canceled, "", None),
        (ReplyState::Held, "the channel account is down", Some(REPLY_RULE)),
        (ReplyState::Queued, "", Some(REPLY_RULE)),
        (ReplyState::Unspecified, "", Some(REPLY_RULE)),
    ] {
        let mut story = Story::new();
        story.reply("answer", state, reason);
        assert_eq!(story.unsettled(), expected, "{state:?}");
    }
}

#[test]
fn detects_replies_that_contradict_the_provider() {
    let cases: [&[(&str, &str, &str)]; 5] = [
        &[("one", "ann", "a")],
        &[("two", "ann", "b"), ("one", "ann", "a")],
        &[("one", "ann", "a"), ("two", "bob", "b")],
        &[("one", "ann", "a"), ("two", "ann", "b"), ("two", "ann", "c")],
        &[("one", "ann", "a"), ("two", "ann", "b"), ("undone", "ann", "c")],
    ];
    for arrivals in cases {
        let mut story = Story::new();
        story.reply("one", ReplyState::Sent, "");
        story.reply("two", ReplyState::Sent, "");
        story.reply("undone", ReplyState::Canceled, "");
        for (text, recipient, key) in arrivals {
            story.arrive(text, recipient, key);
        }
        assert_eq!(story.broken(), Some(REPLY_RULE), "{arrivals:?}");
    }
}
