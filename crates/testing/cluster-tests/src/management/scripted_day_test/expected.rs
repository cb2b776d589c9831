//! Computes each measure from the script's notes, as `docs/reference/measures.md` defines it.
//!
//! Invariant: this uses none of the product's rules, including its opening hours and percentiles.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Range, RangeInclusive};

use kit::{DAY_MS, HOUR_MS};

/// The end of a period that is not over.
pub(super) const OPEN: u64 = u64::MAX;
/// How far a chat's times can be from the script's, which reads the clock after each commit.
pub(super) const CHAT_TOLERANCE_MS: u64 = 1_000;
/// The same for tickets and mail, which pass through a mailbox and background jobs.
pub(super) const MAIL_TOLERANCE_MS: u64 = 3_000;
const CHAT_TARGET_MS: u64 = 20_000;
/// The target for a reply to a mail, which is also that of the default SLA.
const MAIL_TARGET_MS: u64 = DAY_MS;
/// The opening hours of the queue `mail`, in milliseconds since midnight UTC.
const OFFICE_MS: Range<u64> = 9 * HOUR_MS..18 * HOUR_MS;
/// The share of an agent's capacity that a chat takes.
const CHAT_LOAD: f64 = 0.25;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Chat,
    Bot,
    Mail,
    /// The conversation that follows a snooze, in which the customer has not written.
    Resumed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Ending {
    #[default]
    Closed,
    Abandoned,
    Transferred,
    HandedOff,
}

/// What happened in one segment. Times are in Unix milliseconds.
#[derive(Debug, Clone, Default)]
pub(super) struct Visit {
    pub(super) conversation_id: String,
    pub(super) customer: &'static str,
    pub(super) kind: Kind,
    pub(super) queue: &'static str,
    pub(super) agent: &'static str,
    /// True if the customer started a conversation with it.
    pub(super) is_first: bool,
    pub(super) started_ms: u64,
    /// When an agent accepted a chat.
    pub(super) accepted_ms: Option<u64>,
    pub(super) replied_ms: Option<u64>,
    /// When a mail that was snoozed without a reply got one.
    pub(super) answered_later_ms: Option<u64>,
    pub(super) ended_ms: Option<u64>,
    pub(super) ending: Ending,
    pub(super) wrap_up_ms: u64,
}

/// What happened to one ticket.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) queue: &'static str,
    pub(super) agent: &'static str,
    pub(super) is_mail: bool,
    /// The periods in which it was unresolved.
    pub(super) periods: Vec<Range<u64>>,
    /// When a mail got its first reply.
    pub(super) replied_ms: Option<u64>,
}

/// The script's notes, each kind in the order of time.
#[derive(Default)]
pub(super) struct Log {
    pub(super) visits: Vec<Visit>,
    pub(super) requests: Vec<Request>,
    /// The scores, by conversation.
    pub(super) ratings: Vec<(String, u32)>,
    /// The periods in which an agent was ready.
    pub(super) ready: Vec<(&'static str, Range<u64>)>,
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visits.iter().try_for_each(|visit| writeln!(f, "{visit:?}"))?;
        self.requests.iter().try_for_each(|request| writeln!(f, "{request:?}"))
    }
}

/// The time in which mail waits. The queues of chats are always open.
#[derive(Debug, Clone, Copy)]
pub(super) enum Time {
    Business,
    Calendar,
}

fn overlap_ms(a: &Range<u64>, b: &Range<u64>) -> u64 {
    a.end.min(b.end).saturating_sub(a.start.max(b.start))
}

/// Returns the opening hours of each day, from the one that contains `from_ms`.
fn openings(from_ms: u64) -> impl Iterator<Item = Range<u64>> {
    (from_ms / DAY_MS..).map(|day| day * DAY_MS + OFFICE_MS.start..day * DAY_MS + OFFICE_MS.end)
}

impl Time {
    pub(super) fn between(self, from_ms: u64, to_ms: u64) -> u64 {
        let open = openings(from_ms).take_while(|open| open.start < to_ms);
        match self {
            Self::Business => open.map(|open| overlap_ms(&open, &(from_ms..to_ms))).sum(),
            Self::Calendar => to_ms - from_ms,
        }
    }

    /// Returns when the reply to a mail is due.
    pub(super) fn due_ms(arrived_ms: u64) -> u64 {
        let used_ms = |end_ms: u64| Self::Business.between(arrived_ms, end_ms);
        let mut closings = openings(arrived_ms).map(|open| open.end);
        let closing_ms = closings.find(|end| used_ms(*end) >= MAIL_TARGET_MS);
        let closing_ms = closing_ms.unwrap();
        closing_ms - (used_ms(closing_ms) - MAIL_TARGET_MS)
    }

    /// Returns whether a mail's reply was in time. Without one, it counts only if it is late at `end_ms`.
    fn is_in_time(arrived_ms: u64, replied_ms: Option<u64>, end_ms: u64) -> Option<bool> {
        let is_in_time = replied_ms.unwrap_or(end_ms) <= Self::due_ms(arrived_ms);
        (replied_ms.is_some() || !is_in_time).then_some(is_in_time)
    }
}

impl Visit {
    /// Returns when the customer of a mail got their reply.
    pub(super) fn answered_ms(&self) -> Option<u64> {
        self.replied_ms.or(self.answered_later_ms)
    }

    /// Returns the author of that reply. Only Cy answers mail.
    pub(super) fn answerer(&self) -> &'static str {
        if self.answered_ms().is_some() { "cy" } else { "" }
    }

    /// Returns how long an answered chat waited.
    pub(super) fn wait_ms(&self) -> Option<u64> {
        Some(self.accepted_ms? - self.started_ms)
    }

    pub(super) fn reply_ms(&self) -> Option<u64> {
        Some(self.replied_ms? - self.accepted_ms?)
    }

    fn work(&self) -> Option<Range<u64>> {
        Some(self.accepted_ms?..self.ended_ms? + self.wrap_up_ms)
    }

    pub(super) fn handle_ms(&self) -> Option<u64> {
        self.work().map(|work| work.end - work.start)
    }

    /// Returns whether it met the service level, or `None` if it does not count.
    pub(super) fn is_in_time(&self, now_ms: u64) -> Option<bool> {
        let end_ms = self.ended_ms.unwrap_or(now_ms);
        match (self.kind, self.wait_ms()) {
            (Kind::Chat, Some(wait_ms)) => Some(wait_ms <= CHAT_TARGET_MS),
            // By default, an abandon counts only if it is late.
            (Kind::Chat, None) => (end_ms - self.started_ms > CHAT_TARGET_MS).then_some(false),
            (Kind::Mail, _) => Time::is_in_time(self.started_ms, self.answered_ms(), now_ms),
            (Kind::Bot | Kind::Resumed, _) => None,
        }
    }
}

impl Request {
    pub(super) fn created_ms(&self) -> u64 {
        self.periods[0].start
    }

    pub(super) fn last_period(&self) -> &Range<u64> {
        self.periods.last().unwrap()
    }

    /// Returns the resolution time of a mail that is resolved now.
    pub(super) fn resolution_ms(&self, time: Time) -> Option<u64> {
        let end_ms = self.last_period().end;
        (self.is_mail && end_ms != OPEN).then(|| match time {
            // The ticket's clock stops while it is resolved.
            Time::Business => {
                self.periods.iter().map(|open| time.between(open.start, open.end)).sum()
            }
            Time::Calendar => end_ms - self.created_ms(),
        })
    }

    /// Returns whether a mail met the default SLA, which is in business time. Each mail that is
    /// answered in the script is also resolved in time.
    pub(super) fn meets_sla(&self, now_ms: u64) -> Option<bool> {
        let is_met = Time::is_in_time(self.created_ms(), self.replied_ms, now_ms);
        is_met.filter(|_| self.is_mail)
    }
}

impl Log {
    fn visits_of(&self, conversation_id: &str) -> Vec<&Visit> {
        self.visits.iter().filter(|visit| visit.conversation_id == conversation_id).collect()
    }

    /// Returns the visit of the last agent who wrote in a conversation.
    pub(super) fn last_written(&self, conversation_id: &str) -> Option<&Visit> {
        self.visits_of(conversation_id).into_iter().rfind(|visit| visit.replied_ms.is_some())
    }

    pub(super) fn score(&self, visit: &Visit) -> Option<u32> {
        let (id, score) = self.ratings.iter().find(|(id, _)| *id == visit.conversation_id)?;
        (self.last_written(id)?.started_ms == visit.started_ms).then_some(*score)
    }

    /// Returns a chat's first response time, if its first reply was in this visit.
    pub(super) fn first_response_ms(&self, visit: &Visit) -> Option<u64> {
        let all = self.visits_of(&visit.conversation_id);
        let queued_ms = all.iter().find(|other| other.kind == Kind::Chat)?.started_ms;
        let replied_ms = all.iter().find_map(|other| other.replied_ms)?;
        (visit.replied_ms == Some(replied_ms)).then(|| replied_ms - queued_ms)
    }

    /// Returns whether a chat was resolved at the first contact, if this is its first agent's visit.
    fn is_resolved_at_once(&self, visit: &Visit) -> Option<bool> {
        let all = self.visits_of(&visit.conversation_id);
        let first_ms = all.iter().find_map(|other| other.accepted_ms)?;
        let end_ms = all.last()?.ended_ms?;
        let mut later = self.visits.iter().filter(|other| other.started_ms > visit.started_ms);
        let has_returned = later.any(|other| {
            other.is_first && other.customer == visit.customer && other.started_ms < end_ms + DAY_MS
        });
        let is_resolved =
            visit.replied_ms.is_some() && visit.ending != Ending::Transferred && !has_returned;
        (visit.accepted_ms == Some(first_ms)).then_some(is_resolved)
    }
}

/// The value that a measure must have.
#[derive(Debug)]
pub(super) enum Figure {
    Absent,
    /// A group without any data has no row, which is the same as a count of 0.
    Count(usize),
    Within(RangeInclusive<f64>),
}

impl Figure {
    fn near(value: Option<f64>, tolerance: f64) -> Self {
        value.map_or(Self::Absent, |value| Self::Within(value - tolerance..=value + tolerance))
    }

    fn count<T>(items: impl IntoIterator<Item = T>) -> Self {
        Self::Count(items.into_iter().count())
    }

    fn share(outcomes: impl Iterator<Item = bool>) -> Self {
        Self::near(mean(&Vec::from_iter(outcomes.map(u64::from))), 0.001)
    }

    fn mean_time(times_ms: &[u64], tolerance_ms: u64) -> Self {
        Self::near(mean(times_ms).map(|ms| ms / 1_000.0), tolerance_ms as f64 / 1_000.0)
    }

    fn percentile(times_ms: &[u64], percent: usize, tolerance_ms: u64) -> Self {
        let mut sorted = times_ms.to_vec();
        sorted.sort_unstable();
        let rank = (sorted.len() * percent).div_ceil(100);
        let Some(ms) = sorted.get(rank.saturating_sub(1)) else {
            return Self::Absent;
        };
        let rounded = |ms: u64| {
            let seconds = (ms + 500) / 1_000;
            let step = 10_u64.pow(seconds.max(100).ilog10() - 2);
            (seconds - seconds % step) as f64
        };
        Self::Within(rounded(ms.saturating_sub(tolerance_ms))..=rounded(ms + tolerance_ms))
    }

    pub(super) fn accepts(&self, found: Option<f64>) -> bool {
        match self {
            Self::Absent => found.is_none(),
            Self::Count(count) => found.unwrap_or_default() == *count as f64,
            Self::Within(range) => found.is_some_and(|found| range.contains(&found)),
        }
    }
}

fn mean(values: &[u64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<u64>() as f64 / values.len() as f64)
}

/// The figures of one row, by measure.
pub(super) type Figures = BTreeMap<&'static str, Figure>;

/// Adds a mean, a median and a 90th percentile.
fn add_times(figures: &mut Figures, ids: [&'static str; 3], times_ms: &[u64], tolerance_ms: u64) {
    figures.insert(ids[0], Figure::mean_time(times_ms, tolerance_ms));
    figures.insert(ids[1], Figure::percentile(times_ms, 50, tolerance_ms));
    figures.insert(ids[2], Figure::percentile(times_ms, 90, tolerance_ms));
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Group {
    Total,
    Queue(&'static str),
    Agent(&'static str),
}

/// One row of a report.
pub(super) struct View<'a> {
    pub(super) log: &'a Log,
    pub(super) period: Range<u64>,
    pub(super) now_ms: u64,
    pub(super) time: Time,
    pub(super) group: Group,
}

impl View<'_> {
    pub(super) fn figures(&self) -> Figures {
        let mut visits = Vec::from_iter(&self.log.visits);
        visits.retain(|visit| self.includes(visit.queue, visit.agent));
        let mut figures = Figures::from([("occupancy", self.occupancy(&visits))]);
        visits.retain(|visit| self.period.contains(&visit.started_ms));
        self.add_queues(&mut figures, &visits);
        add_agents(&mut figures, &visits);
        self.add_work(&mut figures, &visits);
        self.add_outcomes(&mut figures, &visits);

        let mut requests = Vec::from_iter(&self.log.requests);
        requests.retain(|request| self.includes(request.queue, request.agent));
        self.add_tickets(&mut figures, &requests);
        self.add_first_replies(&mut figures, &requests);
        if matches!(self.group, Group::Agent(_)) {
            figures.insert("service_level", Figure::Absent);
        }
        // The row without an agent has what no agent answered.
        if matches!(self.group, Group::Agent(agent) if !agent.is_empty()) {
            let of_queues = ["abandoned", "abandon_rate", "left_messages"];
            figures.extend(of_queues.map(|id| (id, Figure::Absent)));
            figures.extend(bot_figures(&[]).into_keys().map(|id| (id, Figure::Absent)));
        }
        figures
    }

    fn includes(&self, queue: &str, agent: &str) -> bool {
        match self.group {
            Group::Total => true,
            Group::Queue(name) => name == queue,
            Group::Agent(name) => name == agent,
        }
    }

    fn occupancy(&self, visits: &[&Visit]) -> Figure {
        let work = visits.iter().filter_map(|visit| visit.work());
        let busy_ms: u64 = work.map(|work| overlap_ms(&work, &self.period)).sum();
        let ready = self.log.ready.iter().filter(|(agent, _)| self.includes("", agent));
        let ready_ms: u64 = ready.map(|(_, ready)| overlap_ms(ready, &self.period)).sum();
        let exists = ready_ms != 0 && !matches!(self.group, Group::Queue(_));
        Figure::near(exists.then(|| CHAT_LOAD * busy_ms as f64 / ready_ms as f64), 0.01)
    }

    fn add_queues(&self, figures: &mut Figures, visits: &[&Visit]) {
        let chats = || visits.iter().filter(|visit| visit.kind == Kind::Chat);
        let is_abandoned = |visit: &Visit| visit.ending == Ending::Abandoned;
        let is_in_time = |visit: &Visit| visit.is_in_time(self.now_ms);
        let waiting = visits.iter().filter(|visit| visit.ended_ms.is_none());
        let waits = Vec::from_iter(chats().filter_map(|visit| visit.wait_ms()));
        figures.extend([
            ("conversations", Figure::count(visits.iter().filter(|visit| visit.is_first))),
            ("offered", Figure::count(chats())),
            ("answered", Figure::count(&waits)),
            ("abandoned", Figure::count(chats().filter(|visit| is_abandoned(visit)))),
            ("abandon_rate", Figure::share(chats().map(|visit| is_abandoned(visit)))),
            ("left_messages", Figure::Count(0)),
            ("service_level", Figure::share(visits.iter().filter_map(|visit| is_in_time(visit)))),
            ("overdue", Figure::count(waiting.filter(|visit| is_in_time(visit) == Some(false)))),
        ]);
        add_times(figures, ["asa", "wait_median", "wait_p90"], &waits, CHAT_TOLERANCE_MS);
        let responses = Vec::from_iter(chats().filter_map(|chat| self.log.first_response_ms(chat)));
        add_times(figures, ["frt", "frt_median", "frt_p90"], &responses, CHAT_TOLERANCE_MS);
    }

    /// Counts chats by their visits, and each mail under the author of its reply.
    fn add_work(&self, figures: &mut Figures, visits: &[&Visit]) {
        let mails = self.log.visits.iter().filter(|visit| {
            visit.kind == Kind::Mail
                && self.period.contains(&visit.started_ms)
                && self.includes(visit.queue, visit.answerer())
        });
        let answered = mails.clone().filter(|mail| mail.answered_ms().is_some()).count();
        let chats = visits.iter().filter(|visit| visit.handle_ms().is_some()).count();
        figures.insert("received", Figure::count(mails));
        figures.insert("handled", Figure::Count(chats + answered));
    }

    fn add_outcomes(&self, figures: &mut Figures, visits: &[&Visit]) {
        let scores = visits.iter().filter_map(|visit| self.log.score(visit));
        let scores = Vec::from_iter(scores.map(u64::from));
        let contacts = visits.iter().filter_map(|visit| self.log.is_resolved_at_once(visit));
        figures.extend(bot_figures(visits));
        figures.extend([
            ("fcr", Figure::share(contacts)),
            ("csat", Figure::share(scores.iter().map(|score| *score >= 4))),
            ("mean_score", Figure::near(mean(&scores), 0.001)),
            ("ratings", Figure::count(&scores)),
        ]);
    }

    fn add_tickets(&self, figures: &mut Figures, requests: &[&Request]) {
        let is_within = |wall_ms: u64| self.period.contains(&wall_ms);
        let created = requests.iter().filter(|request| is_within(request.created_ms()));
        let periods = requests.iter().flat_map(|request| &request.periods);
        let reopenings = requests.iter().flat_map(|request| &request.periods[1..]);
        let current = requests.iter().filter(|request| is_within(request.last_period().start));
        let cutoff_ms = self.period.end.min(self.now_ms);
        let mut ages = Vec::new();
        let mut resolutions = Vec::new();
        for request in requests {
            if request.periods.iter().any(|period| period.contains(&cutoff_ms)) {
                ages.push(cutoff_ms - request.created_ms());
            }
            if is_within(request.last_period().end) {
                resolutions.extend(request.resolution_ms(self.time));
            }
        }
        figures.extend([
            ("tickets", Figure::count(created)),
            ("tickets_resolved", Figure::count(periods.filter(|period| is_within(period.end)))),
            ("tickets_reopened", Figure::count(reopenings.filter(|again| is_within(again.start)))),
            ("backlog", Figure::count(&ages)),
            ("ticket_sla", Figure::share(current.filter_map(|one| one.meets_sla(self.now_ms)))),
        ]);
        let ids = ["backlog_age", "backlog_age_median", "backlog_age_p90"];
        add_times(figures, ids, &ages, MAIL_TOLERANCE_MS);
        let ids = ["resolution_time", "resolution_median", "resolution_p90"];
        add_times(figures, ids, &resolutions, MAIL_TOLERANCE_MS);
    }

    fn add_first_replies(&self, figures: &mut Figures, requests: &[&Request]) {
        let mut outcomes = Vec::new();
        let mut times = Vec::new();
        for request in requests.iter().filter(|request| request.is_mail) {
            let created_ms = request.created_ms();
            let outcome = Time::is_in_time(created_ms, request.replied_ms, self.now_ms);
            if let Some(outcome) = outcome.filter(|_| self.period.contains(&created_ms)) {
                outcomes.push(outcome);
                times.push(match request.replied_ms {
                    Some(replied_ms) => self.time.between(created_ms, replied_ms),
                    None => {
                        let due_ms = Time::due_ms(created_ms);
                        self.time.between(created_ms, due_ms) + self.now_ms - due_ms
                    }
                });
            }
        }
        figures.insert("first_reply_in_time", Figure::share(outcomes.into_iter()));
        let ids = ["first_reply_time", "first_reply_median", "first_reply_p90"];
        add_times(figures, ids, &times, MAIL_TOLERANCE_MS);
    }
}

/// In the script, every customer of the bot either leaves or asks for a person.
fn bot_figures(visits: &[&Visit]) -> Figures {
    let with_bot = || visits.iter().filter(|visit| visit.kind == Kind::Bot);
    let handoffs = || with_bot().map(|visit| visit.ending == Ending::HandedOff);
    let handed_off = handoffs().filter(|is_handoff| *is_handoff).count();
    let mut figures = Figures::from([
        ("bot_conversations", Figure::count(with_bot())),
        ("bot_left", Figure::Count(with_bot().count() - handed_off)),
        ("bot_left_rate", Figure::share(handoffs().map(|is_handoff| !is_handoff))),
        ("bot_handoffs", Figure::Count(handed_off)),
        ("bot_handoff_rate", Figure::share(handoffs())),
        ("handoffs_requested", Figure::Count(handed_off)),
        ("bot_resolved_rate", Figure::share(with_bot().map(|_| false))),
        ("bot_open_rate", Figure::share(with_bot().map(|_| false))),
    ]);
    let never = "bot_resolved bot_open handoffs_low_confidence handoffs_repeated_failure \
        handoffs_anger handoffs_unverified handoffs_procedure_failed handoffs_bot_failed \
        handoffs_budget handoffs_bot_decided handoffs_supervisor handoffs_disabled handoffs_unexplained";
    figures.extend(never.split_whitespace().map(|id| (id, Figure::Count(0))));
    figures
}

fn add_agents(figures: &mut Figures, visits: &[&Visit]) {
    let transferred = visits.iter().filter(|visit| visit.ending == Ending::Transferred);
    let timed = visits.iter().filter(|visit| visit.handle_ms().is_some());
    let wrap_ups = Vec::from_iter(timed.map(|visit| visit.wrap_up_ms));
    let replies = Vec::from_iter(visits.iter().filter_map(|visit| visit.reply_ms()));
    figures.extend([
        ("transfers", Figure::count(transferred)),
        ("wrap_up", Figure::mean_time(&wrap_ups, CHAT_TOLERANCE_MS)),
        ("reply_time", Figure::mean_time(&replies, CHAT_TOLERANCE_MS)),
    ]);
    let written = visits.iter().filter(|visit| visit.replied_ms.is_some());
    let times = Vec::from_iter(written.filter_map(|visit| visit.handle_ms()));
    add_times(figures, ["aht", "handle_median", "handle_p90"], &times, CHAT_TOLERANCE_MS);
}
