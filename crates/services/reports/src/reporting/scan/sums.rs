//! The quantities that add up across facts, and what each fact adds to them.
//!
//! A fact can count at several [`Moment`]s. A ticket counts when it is created, at the end of each
//! interval in which it stays unresolved, and when it is resolved.

use std::ops::{Index, IndexMut, Range};

use kit::{HOUR_MS, MINUTE_MS};

use crate::SATISFIED_SCORE_MIN;
use crate::reporting::scan::histogram::Histogram;
use crate::reporting::stored::{BotOutcome, Fact, HandoffReason, Row};

/// The longest time for which a chat that has not ended counts as work.
const OPEN_CHAT_MS_MAX: u64 = 4 * HOUR_MS;
/// The longest time until a reply to mail that counts as work. The agent did other work in the rest.
const DEFERRED_HANDLE_MS_MAX: u64 = 30 * MINUTE_MS;

/// A quantity that adds up across facts. Nodes exchange these by position, so new ones go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sum {
    Conversations,
    Offered,
    Answered,
    Abandoned,
    LeftMessages,
    Received,
    ServiceLevelCounted,
    ServiceLevelMet,
    /// The abandoned chats that their queue's definition counts as in time.
    AbandonedInTime,
    Overdue,
    /// The waits of live chats that are over, however they ended.
    WaitMs,
    AnswerWaitMs,
    Replied,
    /// The time from the answer to the first reply.
    ReplyMs,
    Responded,
    /// The time from the handoff to the first reply.
    ResponseMs,
    Handled,
    /// The handled segments whose handle time is working time.
    Timed,
    /// The timed segments that were never live chats. They take the same capacity as those.
    Messaging,
    HandleMs,
    WrapUpMs,
    Transferred,
    /// The finished segments of the first agents of live chats.
    FirstContacts,
    Resolved,
    Scored,
    Satisfied,
    ScoreTotal,
    WithBot,
    BotResolved,
    BusyMs,
    ReadyMs,
    /// The waits for a mail that got a reply or still need one.
    Deferred,
    /// Those that still need one.
    DeferredOpen,
    /// The interruptible segments whose agent accepted them and then replied.
    DeferredTimed,
    DeferredHandleMs,
    Requests,
    RequestsResolved,
    RequestsReopened,
    Backlog,
    BacklogAgeMs,
    FirstReplies,
    FirstReplyMs,
    FirstReplyCounted,
    FirstReplyMet,
    SlaCounted,
    SlaMet,
    ResolutionCounted,
    ResolutionMs,
    /// The timed segments whose agent accepted them and then wrote to the customer.
    Served,
    ServedHandleMs,
    BotOpen,
    BotLeft,
    Handoffs,
    HandoffsRequested,
    HandoffsLowConfidence,
    HandoffsRepeatedFailure,
    HandoffsAnger,
    HandoffsUnverified,
    HandoffsProcedureFailed,
    HandoffsBotFailed,
    HandoffsBudget,
    HandoffsBotDecided,
    HandoffsSupervisor,
    HandoffsDisabled,
    HandoffsOther,
    /// The waits whose clock is running.
    Waiting,
}

impl Sum {
    const COUNT: usize = Self::Waiting as usize + 1;

    fn of_handoffs(reason: HandoffReason) -> Self {
        match reason {
            HandoffReason::Requested => Self::HandoffsRequested,
            HandoffReason::LowConfidence => Self::HandoffsLowConfidence,
            HandoffReason::RepeatedFailure => Self::HandoffsRepeatedFailure,
            HandoffReason::Anger => Self::HandoffsAnger,
            HandoffReason::Unverified => Self::HandoffsUnverified,
            HandoffReason::ProcedureFailed => Self::HandoffsProcedureFailed,
            HandoffReason::BotFailed => Self::HandoffsBotFailed,
            HandoffReason::Budget => Self::HandoffsBudget,
            HandoffReason::BotDecided => Self::HandoffsBotDecided,
            HandoffReason::Supervisor => Self::HandoffsSupervisor,
            HandoffReason::Disabled => Self::HandoffsDisabled,
            HandoffReason::Unspecified => Self::HandoffsOther,
        }
    }
}

/// A duration that has percentiles. Nodes exchange these by position, so new ones go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Time {
    Wait,
    Response,
    Handle,
    FirstReply,
    Resolution,
    Age,
}

impl Time {
    /// Returns the sum of the durations, and the sum that counts them.
    pub(crate) fn sums(self) -> (Sum, Sum) {
        match self {
            Self::Wait => (Sum::AnswerWaitMs, Sum::Answered),
            Self::Response => (Sum::ResponseMs, Sum::Responded),
            Self::Handle => (Sum::ServedHandleMs, Sum::Served),
            Self::FirstReply => (Sum::FirstReplyMs, Sum::FirstReplies),
            Self::Resolution => (Sum::ResolutionMs, Sum::ResolutionCounted),
            Self::Age => (Sum::BacklogAgeMs, Sum::Backlog),
        }
    }
}

/// The reason that a fact counts in an interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The segment started.
    Started,
    /// The segment's agent worked on it for this long.
    Worked { ms: u64 },
    /// The ticket's customer began to wait for a reply.
    Asked,
    /// The ticket was created or reopened.
    Opened,
    /// The ticket was unresolved at this time, which ends the interval or is the present.
    Unresolved { wall_ms: u64 },
    /// The ticket was resolved.
    Resolved,
}

/// How a scan counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) now_ms: u64,
    pub(crate) is_calendar_time: bool,
    pub(crate) with_percentiles: bool,
}

impl Rules {
    /// Chooses between a calendar time and its business time.
    fn time(&self, calendar: u32, business: u32) -> u64 {
        u64::from(if self.is_calendar_time { calendar } else { business })
    }

    /// Returns how long ago a fact that is still waiting became late, or `None` if it has not.
    fn overdue_ms(&self, fact: &Fact) -> Option<u64> {
        let due_ms = fact.due_wall_ms(self.is_calendar_time)?;
        self.now_ms.checked_sub(due_ms).filter(|ms| *ms != 0)
    }

    /// Returns whether a fact met its target, or `None` if it does not count or still may meet it.
    fn is_in_time(&self, fact: &Fact) -> Option<bool> {
        let recorded = if self.is_calendar_time {
            fact.met_service_level
        } else {
            fact.business_met_service_level
        };
        recorded.or_else(|| self.overdue_ms(fact).map(|_| false))
    }
}

impl Fact {
    /// Returns the time after which the fact is late, or `None` unless it is waiting and has a target.
    #[inline]
    pub(crate) fn due_wall_ms(&self, is_calendar_time: bool) -> Option<u64> {
        if !self.is_waiting || self.threshold_ms == 0 || self.ended_wall_ms != 0 {
            return None;
        }
        // A ticket has one deadline, however a report measures time.
        let counts_every_hour = is_calendar_time && !self.is_asynchronous;
        let allowed_ms = if counts_every_hour { self.threshold_ms } else { self.business_due_ms };
        Some(self.opened_wall_ms.saturating_add(allowed_ms.into()))
    }

    /// Returns true if an agent has finished work on the segment. A ticket that is snoozed, merged or
    /// reassigned ends its segment without any work.
    fn is_handled(&self) -> bool {
        let is_work = !self.is_asynchronous || self.is_call || self.reply_ms.is_some();
        self.is_answered && self.ended_wall_ms != 0 && is_work
    }

    /// Returns true if a wait has a reply, and neither a call nor an earlier wait counts that work.
    pub(crate) fn answers_new_work(&self) -> bool {
        self.is_answered && !self.is_call && !self.is_repeated
    }

    /// Returns the period in which a segment took some of its agent's capacity, up to `now_ms`.
    #[inline]
    pub(crate) fn work_period(&self, now_ms: u64) -> Option<Range<u64>> {
        if self.is_interruptible || !self.is_answered {
            return None;
        }
        if self.is_handled() {
            let end_ms = self.ended_wall_ms.saturating_add(self.wrap_up_ms.into());
            return Some(end_ms.saturating_sub(self.handle_ms.into())..end_ms);
        }
        let start_ms = self.opened_wall_ms.saturating_add(self.wait_ms.into());
        let end_ms = now_ms.min(start_ms.saturating_add(OPEN_CHAT_MS_MAX));
        (self.ended_wall_ms == 0 && !self.is_asynchronous).then_some(start_ms..end_ms)
    }
}

/// The value of each [`Sum`], and the histogram of each [`Time`].
#[derive(Debug, Clone)]
pub(crate) struct Sums {
    numbers: [u64; Sum::COUNT],
    histograms: [Histogram; Time::Age as usize + 1],
}

impl Default for Sums {
    fn default() -> Self {
        Self { numbers: [0; Sum::COUNT], histograms: Default::default() }
    }
}

impl Index<Sum> for Sums {
    type Output = u64;

    fn index(&self, sum: Sum) -> &u64 {
        &self.numbers[sum as usize]
    }
}

impl IndexMut<Sum> for Sums {
    fn index_mut(&mut self, sum: Sum) -> &mut u64 {
        &mut self.numbers[sum as usize]
    }
}

impl Sums {
    /// Adds what a fact contributes at one moment.
    #[inline(always)]
    pub(crate) fn count(&mut self, fact: &Fact, moment: Moment, rules: &Rules) {
        match moment {
            Moment::Started => {
                self.count_bot(fact);
                self.count_visit(fact, rules);
                self.count_work(fact, rules);
                self.count_score(fact);
            }
            Moment::Worked { ms } => {
                self[Sum::BusyMs] += ms * u64::from(fact.load_permille) / 1_000
            }
            Moment::Asked => self.count_wait(fact, rules),
            Moment::Opened => {
                self.count_request(fact);
                self.count_score(fact);
            }
            Moment::Unresolved { wall_ms } => {
                let open_ms = wall_ms.saturating_sub(fact.opened_wall_ms);
                self.count_time(Time::Age, u64::from(fact.prior_age_s) * 1_000 + open_ms, rules);
            }
            Moment::Resolved => {
                self[Sum::RequestsResolved] += 1;
                if let Some(calendar_s) = fact.resolution_s {
                    let ms = rules.time(calendar_s, fact.business_resolution_s) * 1_000;
                    self.count_time(Time::Resolution, ms, rules);
                }
            }
        }
    }

    /// Counts a bot's segment under exactly one outcome, and a handoff under exactly one reason.
    fn count_bot(&mut self, fact: &Fact) {
        let outcome = match fact.bot_outcome() {
            BotOutcome::Unspecified => return,
            BotOutcome::Open => Sum::BotOpen,
            BotOutcome::Resolved => Sum::BotResolved,
            BotOutcome::Left => Sum::BotLeft,
            BotOutcome::HandedOff => {
                self[Sum::of_handoffs(fact.handoff_reason())] += 1;
                Sum::Handoffs
            }
        };
        self[Sum::WithBot] += 1;
        self[outcome] += 1;
    }

    /// Counts the part of a segment that belongs to its queue.
    fn count_visit(&mut self, fact: &Fact, rules: &Rules) {
        self[Sum::Conversations] += u64::from(fact.is_first);
        let is_in_time = rules.is_in_time(fact);
        self.count_share(is_in_time, Sum::ServiceLevelMet, Sum::ServiceLevelCounted);
        self[Sum::AbandonedInTime] += u64::from(fact.is_abandoned && is_in_time == Some(true));
        self[Sum::Overdue] += u64::from(rules.overdue_ms(fact).is_some());
        if fact.is_asynchronous && !fact.is_left_message {
            return;
        }
        if fact.is_offered {
            let wait_ms = rules.time(fact.wait_ms, fact.business_wait_ms);
            self[Sum::Offered] += 1;
            self[Sum::Abandoned] += u64::from(fact.is_abandoned);
            self[Sum::LeftMessages] += u64::from(fact.is_left_message);
            self[Sum::WaitMs] += wait_ms;
            if fact.is_answered && !fact.is_left_message {
                self.count_time(Time::Wait, wait_ms, rules);
            }
        }
        if let Some(calendar_ms) = fact.response_ms.filter(|_| !fact.is_left_message) {
            let ms = rules.time(calendar_ms, fact.business_response_ms);
            self.count_time(Time::Response, ms, rules);
        }
    }

    /// Counts the part of a segment that belongs to its agent.
    fn count_work(&mut self, fact: &Fact, rules: &Rules) {
        let is_handled = fact.is_handled();
        // Other work counts with the wait that its reply ends, wherever the reply was written.
        self[Sum::Handled] += u64::from(is_handled && (!fact.is_asynchronous || fact.is_call));
        self[Sum::Transferred] += u64::from(fact.is_answered && fact.is_transferred);
        if is_handled && !fact.is_asynchronous && !fact.is_left_message && !fact.follows_agent {
            let has_answer = fact.is_call || fact.reply_ms.is_some();
            let is_resolved = has_answer && !fact.is_transferred && !fact.is_repeated;
            self.count_share(Some(is_resolved), Sum::Resolved, Sum::FirstContacts);
        }
        // A mail stays open for hours while its agent does other work.
        if fact.is_interruptible {
            return self.count_deferred(fact);
        }
        // Silence would earn the best times, and so would a reply from the ticket, which has none.
        let has_accepted_live = !fact.is_asynchronous && fact.handle_ms != 0;
        let reply_ms = fact.reply_ms.filter(|ms| *ms != 0 || has_accepted_live);
        if is_handled && (fact.is_call || reply_ms.is_some()) {
            self.count_time(Time::Handle, fact.handle_ms.into(), rules);
        }
        if let Some(calendar_ms) = reply_ms {
            self[Sum::Replied] += 1;
            self[Sum::ReplyMs] += rules.time(calendar_ms, fact.business_reply_ms);
        }
        if is_handled {
            self[Sum::Timed] += 1;
            self[Sum::HandleMs] += u64::from(fact.handle_ms);
            self[Sum::WrapUpMs] += u64::from(fact.wrap_up_ms);
            // A call that an agent places is not demand.
            let is_demand = !fact.is_left_message && (fact.is_offered || !fact.is_call);
            self[Sum::Messaging] += u64::from(fact.is_asynchronous && is_demand);
        }
    }

    fn count_deferred(&mut self, fact: &Fact) {
        if let Some(reply_ms) = fact.reply_ms.filter(|ms| *ms != 0) {
            self[Sum::DeferredTimed] += 1;
            self[Sum::DeferredHandleMs] += u64::from(reply_ms).min(DEFERRED_HANDLE_MS_MAX);
        }
    }

    fn count_request(&mut self, fact: &Fact) {
        if !fact.is_request {
            return;
        }
        // An imported ticket has a prior age, and is not new.
        self[Sum::Requests] += u64::from(fact.index == 0 && fact.prior_age_s == 0);
        self[Sum::RequestsReopened] += u64::from(fact.index != 0);
        self.count_share(fact.met_sla, Sum::SlaMet, Sum::SlaCounted);
    }

    /// Counts a wait on a ticket's clock.
    fn count_wait(&mut self, fact: &Fact, rules: &Rules) {
        self[Sum::Received] += u64::from(fact.is_offered);
        self[Sum::Waiting] += u64::from(fact.is_waiting);
        self[Sum::Overdue] += u64::from(rules.overdue_ms(fact).is_some());
        self[Sum::Handled] += u64::from(fact.answers_new_work());
        // A left message has already missed the service level as a live chat.
        let is_in_time = rules.is_in_time(fact).filter(|_| !fact.is_left_message);
        self.count_share(is_in_time, Sum::ServiceLevelMet, Sum::ServiceLevelCounted);
        if fact.is_interruptible {
            self[Sum::Deferred] += u64::from(fact.is_waiting || fact.is_answered);
            self[Sum::DeferredOpen] += u64::from(fact.is_waiting);
        }
        if fact.is_first {
            self.count_first_reply(fact, rules);
        }
    }

    fn count_first_reply(&mut self, fact: &Fact, rules: &Rules) {
        self.count_share(rules.is_in_time(fact), Sum::FirstReplyMet, Sum::FirstReplyCounted);
        let replied_ms = fact.response_ms.map(|ms| rules.time(ms, fact.business_response_ms));
        // Leaving out the late tickets would make the figure better the more of them there are.
        let allowed_ms = rules.time(fact.business_due_ms, fact.threshold_ms);
        let so_far_ms = || Some(allowed_ms + rules.overdue_ms(fact)?);
        if let Some(ms) = replied_ms.or_else(so_far_ms) {
            self.count_time(Time::FirstReply, ms, rules);
        }
    }

    fn count_score(&mut self, fact: &Fact) {
        self[Sum::Scored] += u64::from(fact.score != 0);
        self[Sum::Satisfied] += u64::from(fact.score >= SATISFIED_SCORE_MIN);
        self[Sum::ScoreTotal] += u64::from(fact.score);
    }

    fn count_share(&mut self, outcome: Option<bool>, part: Sum, whole: Sum) {
        self[whole] += u64::from(outcome.is_some());
        self[part] += u64::from(outcome == Some(true));
    }

    #[inline(always)]
    fn count_time(&mut self, time: Time, ms: u64, rules: &Rules) {
        let (total, count) = time.sums();
        self[total] = self[total].saturating_add(ms);
        self[count] += 1;
        if rules.with_percentiles {
            self.histograms[time as usize].record(ms);
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.add_row(&other.to_row(0, ""));
    }

    pub(crate) fn add_row(&mut self, row: &Row) {
        for (sum, number) in self.numbers.iter_mut().zip(&row.numbers) {
            *sum = sum.saturating_add(*number);
        }
        for (histogram, distribution) in self.histograms.iter_mut().zip(&row.distributions) {
            histogram.add(distribution);
        }
    }

    pub(crate) fn to_row(&self, position: u64, key: &str) -> Row {
        let distributions = self.histograms.iter().map(Histogram::distribution).collect();
        Row { distributions, ..Row::new(position, key, &self.numbers) }
    }

    /// Forgets the backlog. A total does so for all intervals but its last.
    pub(crate) fn clear_backlog(&mut self) {
        self[Sum::Backlog] = 0;
        self[Sum::BacklogAgeMs] = 0;
        self.histograms[Time::Age as usize] = Histogram::default();
    }

    /// Returns `part / whole`, or `None` if the whole is 0.
    pub(crate) fn quotient(&self, part: Sum, whole: Sum) -> Option<f64> {
        (self[whole] != 0).then(|| self[part] as f64 / self[whole] as f64)
    }

    pub(crate) fn percentile_s(&self, time: Time, percent: u64) -> Option<u64> {
        self.histograms[time as usize].percentile_s(percent)
    }
}
