//! Compares the tickets with what the customers wrote and what the mail server received.
//!
//! All functions are pure.

use std::collections::{BTreeMap, BTreeSet};

use super::log::{Log, address};
use super::tickets::{Entry, Timeline};

/// The number of findings that are described.
const EXAMPLES_MAX: usize = 10;
/// The longest chain of merges that is followed. It ends a cycle.
const MERGES_MAX: usize = 16;

/// The result of a comparison. See `InboxMetrics`.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) requests_lost: usize,
    pub(super) replies_lost: usize,
    pub(super) misfiled: usize,
    /// Extra copies of mails and replies that no merge has made.
    pub(super) duplicates: usize,
    pub(super) examples: Vec<String>,
}

impl Findings {
    pub(super) fn is_clean(&self) -> bool {
        self.requests_lost + self.replies_lost + self.misfiled + self.duplicates == 0
    }

    fn describe(&mut self, example: String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(example);
        }
    }
}

/// Where a mail or a reply is.
#[derive(Default)]
struct Places<'a> {
    /// The tickets that it was added to. There must be exactly one.
    originals: Vec<&'a Timeline>,
    /// Those, and the tickets into which merges have copied it.
    all: Vec<&'a Timeline>,
}

/// The tickets, and the places of each mail and reply by its number.
#[derive(Default)]
struct Index<'a> {
    tickets: BTreeMap<&'a str, &'a Timeline>,
    mails: BTreeMap<usize, Places<'a>>,
    replies: BTreeMap<usize, Places<'a>>,
}

fn id(timeline: &Timeline) -> &str {
    &timeline.ticket.ticket_id
}

impl<'a> Places<'a> {
    fn add(&mut self, timeline: &'a Timeline, entry: &Entry) {
        self.all.push(timeline);
        if entry.copied_from.is_empty() {
            self.originals.push(timeline);
        }
    }
}

impl<'a> Index<'a> {
    fn new(timelines: &'a [Timeline]) -> Self {
        let mut index = Self::default();
        for timeline in timelines {
            index.tickets.insert(id(timeline), timeline);
            for entry in &timeline.entries {
                if let Some(number) = entry.mail() {
                    index.mails.entry(number).or_default().add(timeline, entry);
                } else if let Some(number) = entry.reply() {
                    index.replies.entry(number).or_default().add(timeline, entry);
                }
            }
        }
        index
    }

    /// Returns the ticket that a mail was added to.
    fn origin(&self, mail: usize) -> Option<&'a Timeline> {
        self.mails.get(&mail)?.originals.first().copied()
    }

    /// Returns the ticket in which a mail's ticket continues after all merges.
    fn destination(&self, mail: usize) -> Option<&'a Timeline> {
        let mut timeline = self.origin(mail)?;
        for _ in 0..MERGES_MAX {
            if timeline.ticket.merged_into.is_empty() {
                return Some(timeline);
            }
            timeline = self.tickets.get(timeline.ticket.merged_into.as_str()).copied()?;
        }
        None
    }

    /// Returns why no agent will find a mail, or `None` if one will or has.
    fn loss(&self, log: &Log, mail: usize) -> Option<&'static str> {
        let Some(last) = self.destination(mail) else {
            return Some("is in no ticket");
        };
        if !last.entries.iter().any(|entry| entry.mail() == Some(mail)) {
            return Some("was left behind by a merge");
        }
        let is_buried = !last.ticket.is_open() && !log.decided.contains(&mail);
        is_buried.then_some("was put aside unseen")
    }

    /// Returns why a mail of this thread is in the wrong ticket, if it is.
    fn misfiling(&self, mail: usize, thread: usize) -> Option<&'static str> {
        let customer = address(thread);
        if self.mails.get(&mail)?.all.iter().any(|found| found.ticket.customer != customer) {
            return Some("is in another customer's ticket");
        }
        if id(self.destination(mail)?) != id(self.destination(thread)?) {
            return Some("is not in its thread's ticket");
        }
        let mut originals = self.origin(mail)?.entries.iter();
        let first = originals.find(|entry| entry.copied_from.is_empty() && entry.mail().is_some());
        let has_joined = mail == thread && first?.mail() != Some(mail);
        has_joined.then_some("has joined another thread's ticket")
    }

    fn check_mails(&self, log: &Log, findings: &mut Findings) {
        for (number, mail) in log.mails.iter().enumerate() {
            let origin = self.origin(number).map_or("no ticket", id);
            if let Some(problem) = self.loss(log, number) {
                findings.requests_lost += 1;
                findings.describe(format!("mail {number} ({origin}) {problem}"));
            }
            if let Some(problem) = self.misfiling(number, mail.thread) {
                findings.misfiled += 1;
                findings.describe(format!("mail {number} ({origin}) {problem}"));
            }
        }
    }

    fn check_replies(&self, log: &Log, findings: &mut Findings) {
        for (number, reply) in log.replies.iter().enumerate() {
            let ticket_id = &reply.ticket_id;
            let places = self.replies.get(&number).map_or(&[][..], |found| &found.originals[..]);
            let arrivals = Vec::from_iter(log.received.iter().filter(|mail| mail.reply == number));
            let is_stored = !places.is_empty();
            let has_arrived = !arrivals.is_empty();
            let has_happened = reply.is_acknowledged || is_stored || has_arrived;
            if has_happened && !(is_stored && has_arrived) {
                findings.replies_lost += 1;
                let problem = if is_stored { "never arrived" } else { "is in no ticket" };
                findings.describe(format!("reply {number} to {ticket_id} {problem}"));
            }
            let customer = [address(reply.thread)];
            if places.iter().any(|found| found.ticket.ticket_id != *ticket_id)
                || arrivals.iter().any(|mail| mail.recipients != customer)
            {
                findings.misfiled += 1;
                findings.describe(format!("reply {number} to {ticket_id} went elsewhere"));
            }
        }
    }
}

/// Compares all tickets with the log, and with the conversation IDs of the live chats.
pub(super) fn compare(log: &Log, chats: &[String], timelines: &[Timeline]) -> Findings {
    let index = Index::new(timelines);
    let mut findings = Findings::default();
    index.check_mails(log, &mut findings);
    index.check_replies(log, &mut findings);
    for places in index.mails.values().chain(index.replies.values()) {
        findings.duplicates += places.originals.len().saturating_sub(1);
    }
    let linked = timelines.iter().flat_map(|timeline| &timeline.ticket.conversation_ids);
    let linked = BTreeSet::from_iter(linked);
    for chat in chats {
        if !linked.contains(&chat) {
            findings.requests_lost += 1;
            findings.describe(format!("the chat {chat} has no ticket"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::log::{Mail, Received, Reply};
    use crate::inbox::tickets::Ticket;

    /// A run in which nothing went wrong. The first customer's threads 0 and 1 are merged, and mail 3
    /// follows up on thread 1. The second customer's thread 2 is answered and resolved.
    struct Run {
        log: Log,
        timelines: Vec<Timeline>,
    }

    fn entry(text: &str, copied_from: &str) -> Entry {
        Entry { text: text.to_owned(), copied_from: copied_from.to_owned() }
    }

    fn timeline(thread: usize, status: &str, entries: Vec<Entry>) -> Timeline {
        let ticket = Ticket {
            ticket_id: format!("T{thread}"),
            customer: address(thread),
            status: format!("TICKET_STATUS_{status}"),
            conversation_ids: vec![format!("c{thread}")],
            ..Ticket::default()
        };
        Timeline { ticket, entries }
    }

    /// Returns the lost requests, lost replies, misfiled messages and duplicates after a change.
    fn counts(change: impl FnOnce(&mut Run)) -> [usize; 4] {
        let mut log = Log::with_backlog(3);
        log.mails.push(Mail::follow_up(1));
        log.decided.insert(2);
        log.replies.push(Reply { ticket_id: "T2".to_owned(), thread: 2, is_acknowledged: true });
        let recipients = vec![address(2)];
        log.received.push(Received { reply: 0, recipients, message_id: String::new() });
        let kept = vec![entry("Request 0", ""), entry("Request 1", "T1"), entry("Request 3", "")];
        let mut timelines = vec![
            timeline(0, "OPEN", kept),
            timeline(1, "MERGED", vec![entry("Request 1", "")]),
            timeline(2, "RESOLVED", vec![entry("Request 2", ""), entry("Reply 0", "")]),
        ];
        timelines[1].ticket.merged_into = "T0".to_owned();
        let mut run = Run { log, timelines };
        change(&mut run);
        let found = compare(&run.log, &["c2".to_owned()], &run.timelines);
        [found.requests_lost, found.replies_lost, found.misfiled, found.duplicates]
    }

    #[test]
    fn merged_and_answered_requests_are_in_order() {
        assert_eq!(counts(|_| {}), [0; 4]);
    }

    #[test]
    fn request_is_lost_if_it_is_missing_left_behind_or_put_aside_unseen() {
        assert_eq!(counts(|run| run.log.mails.push(Mail::first(4))), [1, 0, 0, 0]);
        assert_eq!(counts(|run| run.timelines[0].entries[1].text.clear()), [1, 0, 0, 0]);
        assert_eq!(counts(|run| run.log.decided.clear()), [1, 0, 0, 0]);
        assert_eq!(counts(|run| run.timelines[2].ticket.conversation_ids.clear()), [1, 0, 0, 0]);
    }

    #[test]
    fn requests_in_a_cycle_of_merges_are_lost() {
        let merge_back = |run: &mut Run| run.timelines[0].ticket.merged_into.push_str("T1");
        assert_eq!(counts(merge_back), [3, 0, 0, 0]);
    }

    #[test]
    fn reply_is_lost_unless_it_is_in_its_ticket_and_has_arrived() {
        assert_eq!(counts(|run| run.log.received.clear()), [0, 1, 0, 0]);
        assert_eq!(counts(|run| run.timelines[2].entries.truncate(1)), [0, 1, 0, 0]);
        let refuse = |run: &mut Run| {
            run.log.replies[0].is_acknowledged = false;
            run.log.received.clear();
            run.timelines[2].entries.truncate(1);
        };
        assert_eq!(counts(refuse), [0; 4]);
    }

    #[test]
    fn message_in_the_wrong_ticket_or_to_the_wrong_customer_is_misfiled() {
        let leak = |run: &mut Run| run.timelines[2].entries.push(entry("Request 0", "T0"));
        let detach_follow_up = |run: &mut Run| {
            let moved = run.timelines[0].entries.split_off(2);
            run.timelines.push(timeline(0, "NEW", moved));
            run.timelines[3].ticket.ticket_id = "T3".to_owned();
        };
        let join_threads = |run: &mut Run| {
            run.timelines[0].entries[1].copied_from.clear();
            run.timelines[1].entries.clear();
        };
        assert_eq!(counts(leak), [0, 0, 1, 0]);
        assert_eq!(counts(detach_follow_up), [0, 0, 1, 0]);
        assert_eq!(counts(join_threads), [0, 0, 1, 0]);
        assert_eq!(counts(|run| run.log.replies[0].ticket_id.push('0')), [0, 0, 1, 0]);
        assert_eq!(counts(|run| run.log.received[0].recipients[0] = address(0)), [0, 0, 1, 0]);
    }

    #[test]
    fn mail_that_is_stored_twice_is_a_duplicate() {
        let repeat = |run: &mut Run| run.timelines[0].entries.push(entry("Request 3", ""));
        assert_eq!(counts(repeat), [0, 0, 0, 1]);
    }
}
