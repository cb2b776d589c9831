//! The measures, each of which is a sum over facts or the quotient of two sums.
//!
//! Tickets measure demand, and conversations measure work, so no measure adds the two. Waits and
//! service levels describe only live chats.
//!
//! The API serves the names and the definitions from [`MEASURES`], and tests check that
//! `docs/how-to/reports.md` and the English catalog have the same text.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use service_kit::DAY_MS;

use crate::stored::Fact;
use crate::v1::ReportUnit::{self, Count, Ratio, Seconds};

/// How soon after a conversation the customer's next one shows that it was not resolved.
pub(crate) const REPEAT_WINDOW_MS: u64 = DAY_MS;
/// The lowest score of a satisfied customer.
const SATISFIED_SCORE_MIN: u32 = 4;

/// A quantity that adds up across facts. Nodes exchange these by position, so new ones go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sum {
    Offered,
    Answered,
    Abandoned,
    ServiceLevelCounted,
    ServiceLevelMet,
    WaitMs,
    AnswerWaitMs,
    Replied,
    /// The time from the answer to the first reply.
    ReplyMs,
    Responded,
    /// The time from opening to the first reply.
    ResponseMs,
    HandleMs,
    WrapUpMs,
    Transferred,
    Resolved,
    Scored,
    Satisfied,
    WithBot,
    Contained,
    SlaCounted,
    SlaMet,
    BusyMs,
    ReadyMs,
    LeftMessages,
    Handled,
    /// The handled conversations whose handle time is working time.
    Timed,
    /// The timed conversations that were never live chats. They take the same capacity as those.
    Messaging,
    Requests,
    RequestsResolved,
    ResolutionCounted,
    ResolutionMs,
}

/// The value of each [`Sum`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Sums(pub(crate) [u64; Sum::ResolutionMs as usize + 1]);

impl Index<Sum> for Sums {
    type Output = u64;

    fn index(&self, sum: Sum) -> &u64 {
        &self.0[sum as usize]
    }
}

impl IndexMut<Sum> for Sums {
    fn index_mut(&mut self, sum: Sum) -> &mut u64 {
        &mut self.0[sum as usize]
    }
}

impl Sums {
    /// Returns what one fact contributes.
    pub(crate) fn of(fact: &Fact) -> Self {
        let mut sums = Self::default();
        let was_live = !fact.is_asynchronous || fact.is_left_message;
        if was_live {
            sums.count_live_chat(fact);
        }
        // A ticket that is snoozed, merged or reassigned ends its conversation without any work.
        if fact.is_answered && (!fact.is_asynchronous || fact.response_ms.is_some()) {
            sums[Sum::Handled] = 1;
            sums[Sum::Transferred] = fact.is_transferred.into();
            // A mail stays open for hours while its agent does other work.
            if !fact.is_interruptible {
                sums.count_handle_time(fact);
                sums[Sum::Messaging] = (!was_live).into();
            }
        }
        sums[Sum::Requests] = fact.is_request.into();
        sums[Sum::RequestsResolved] = fact.is_resolved.into();
        sums[Sum::ResolutionCounted] = fact.resolution_s.is_some().into();
        sums[Sum::ResolutionMs] = u64::from(fact.resolution_s()) * 1_000;
        let satisfied = (fact.score != 0).then_some(fact.score >= SATISFIED_SCORE_MIN);
        let mut share = |outcome: Option<bool>, part: Sum, whole: Sum| {
            sums[whole] = outcome.is_some().into();
            sums[part] = (outcome == Some(true)).into();
        };
        let in_time = fact.met_service_level.filter(|_| was_live);
        share(in_time, Sum::ServiceLevelMet, Sum::ServiceLevelCounted);
        share(satisfied, Sum::Satisfied, Sum::Scored);
        share(fact.is_contained, Sum::Contained, Sum::WithBot);
        share(fact.met_sla, Sum::SlaMet, Sum::SlaCounted);
        sums
    }

    fn count_live_chat(&mut self, fact: &Fact) {
        self[Sum::Offered] = fact.is_offered.into();
        self[Sum::Abandoned] = fact.is_abandoned.into();
        self[Sum::LeftMessages] = fact.is_left_message.into();
        self[Sum::WaitMs] = fact.wait_ms.into();
        if fact.is_left_message {
            return;
        }
        if fact.is_answered {
            self[Sum::Answered] = 1;
            self[Sum::AnswerWaitMs] = fact.wait_ms.into();
            self[Sum::Resolved] = (!fact.is_transferred && !fact.is_repeated).into();
        }
        self[Sum::Responded] = fact.response_ms.is_some().into();
        self[Sum::ResponseMs] = fact.response_ms().into();
    }

    fn count_handle_time(&mut self, fact: &Fact) {
        self[Sum::Timed] = 1;
        self[Sum::HandleMs] = fact.handle_ms.into();
        self[Sum::WrapUpMs] = fact.wrap_up_ms.into();
        self[Sum::BusyMs] = u64::from(fact.handle_ms) * u64::from(fact.load_permille) / 1_000;
        self[Sum::Replied] = fact.reply_ms.is_some().into();
        self[Sum::ReplyMs] = fact.reply_ms().into();
    }

    pub(crate) fn add(&mut self, numbers: &[u64]) {
        for (sum, number) in self.0.iter_mut().zip(numbers) {
            *sum = sum.saturating_add(*number);
        }
    }

    /// Returns `part / whole`, or `None` if the whole is 0.
    pub(crate) fn quotient(&self, part: Sum, whole: Sum) -> Option<f64> {
        (self[whole] != 0).then(|| self[part] as f64 / self[whole] as f64)
    }

    /// Returns the measures that have a value, by ID. `is_agent` is true for the row of an agent or
    /// a team.
    pub(crate) fn values(&self, is_agent: bool) -> HashMap<String, f64> {
        let measures = MEASURES.iter().filter(|measure| measure.per_agent || !is_agent);
        let value = |measure: &Measure| Some((measure.id.to_owned(), measure.value(self)?));
        measures.filter_map(value).collect()
    }
}

/// A figure that reports contain.
pub(crate) struct Measure {
    pub(crate) id: &'static str,
    pub(crate) name: &'static str,
    pub(crate) unit: ReportUnit,
    /// 1 if higher is better, -1 if lower is better, and otherwise 0.
    pub(crate) direction: i32,
    /// The numerator and the denominator. For a count, they are the same.
    formula: (Sum, Sum),
    /// False if the measure depends on conversations that never reach an agent.
    per_agent: bool,
    pub(crate) definition: &'static str,
}

impl Measure {
    pub(crate) fn find(id: &str) -> Option<&'static Self> {
        MEASURES.iter().find(|measure| measure.id == id)
    }

    pub(crate) fn value(&self, sums: &Sums) -> Option<f64> {
        let quotient = sums.quotient(self.formula.0, self.formula.1);
        match self.unit {
            Seconds => quotient.map(|ms| ms / 1_000.0),
            // Only occupancy can exceed 1, because work can outlast the time that an agent is ready.
            Ratio => quotient.map(|share| share.min(1.0)),
            _ => Some(sums[self.formula.0] as f64),
        }
    }

    /// Returns true if a drill-down into this measure lists the fact.
    pub(crate) fn counts(&self, fact: &Fact) -> bool {
        match self.formula.1 {
            Sum::ReadyMs => Sums::of(fact)[Sum::Timed] != 0,
            whole => Sums::of(fact)[whole] != 0,
        }
    }
}

pub(crate) static MEASURES: [Measure; 20] = [
    Measure {
        id: "offered",
        name: "Offered",
        unit: Count,
        direction: 0,
        formula: (Sum::Offered, Sum::Offered),
        per_agent: true,
        definition: "The live chats that entered a queue. Each counts once, even if it was transferred.",
    },
    Measure {
        id: "answered",
        name: "Answered",
        unit: Count,
        direction: 0,
        formula: (Sum::Answered, Sum::Answered),
        per_agent: true,
        definition: "The offered chats that an agent accepted from their last queue while the customer waited.",
    },
    Measure {
        id: "abandoned",
        name: "Abandoned",
        unit: Count,
        direction: -1,
        formula: (Sum::Abandoned, Sum::Abandoned),
        per_agent: false,
        definition: "The offered chats whose customer stopped waiting without leaving a message.",
    },
    Measure {
        id: "abandon_rate",
        name: "Abandon rate",
        unit: Ratio,
        direction: -1,
        formula: (Sum::Abandoned, Sum::Offered),
        per_agent: false,
        definition: "The share of the offered chats that were abandoned.",
    },
    Measure {
        id: "left_messages",
        name: "Left a message",
        unit: Count,
        direction: -1,
        formula: (Sum::LeftMessages, Sum::LeftMessages),
        per_agent: false,
        definition: "The offered chats whose customer wrote and left before an agent accepted. They count as neither answered nor abandoned.",
    },
    Measure {
        id: "service_level",
        name: "Service level",
        unit: Ratio,
        direction: 1,
        formula: (Sum::ServiceLevelMet, Sum::ServiceLevelCounted),
        per_agent: false,
        definition: "The share of the live chats that were answered in time, by the threshold and the formula that their last queue had at the time. A left message is never in time.",
    },
    Measure {
        id: "asa",
        name: "ASA",
        unit: Seconds,
        direction: -1,
        formula: (Sum::AnswerWaitMs, Sum::Answered),
        per_agent: true,
        definition: "Average speed of answer: the mean time that the answered chats waited in their last queue.",
    },
    Measure {
        id: "frt",
        name: "FRT",
        unit: Seconds,
        direction: -1,
        formula: (Sum::ResponseMs, Sum::Responded),
        per_agent: true,
        definition: "First response time: the mean time from the start of a live chat to the first message by an agent.",
    },
    Measure {
        id: "handled",
        name: "Handled",
        unit: Count,
        direction: 0,
        formula: (Sum::Handled, Sum::Handled),
        per_agent: true,
        definition: "The work: the answered chats, and the other conversations in which an agent replied. One ticket can have several.",
    },
    Measure {
        id: "aht",
        name: "AHT",
        unit: Seconds,
        direction: -1,
        formula: (Sum::HandleMs, Sum::Timed),
        per_agent: true,
        definition: "Average handle time: the mean time that agents spent on a handled conversation, including wrap-up. Mail is left out.",
    },
    Measure {
        id: "wrap_up",
        name: "Wrap-up",
        unit: Seconds,
        direction: -1,
        formula: (Sum::WrapUpMs, Sum::Timed),
        per_agent: true,
        definition: "The mean time that agents spent on a handled conversation after it had ended for the customer. Mail is left out.",
    },
    Measure {
        id: "transfers",
        name: "Transfers",
        unit: Count,
        direction: -1,
        formula: (Sum::Transferred, Sum::Transferred),
        per_agent: true,
        definition: "The handled conversations that were transferred to another queue or agent at least once.",
    },
    Measure {
        id: "fcr",
        name: "FCR",
        unit: Ratio,
        direction: 1,
        formula: (Sum::Resolved, Sum::Answered),
        per_agent: true,
        definition: "First-contact resolution: the share of the answered chats with no transfer and no new conversation by the same customer on the same channel account within 24 hours of the end.",
    },
    Measure {
        id: "occupancy",
        name: "Occupancy",
        unit: Ratio,
        direction: 0,
        formula: (Sum::BusyMs, Sum::ReadyMs),
        per_agent: true,
        definition: "The handle time, weighted by the share of the agent's capacity that each conversation took, divided by the time that agents were ready. Mail is left out. At most 100%.",
    },
    Measure {
        id: "csat",
        name: "CSAT",
        unit: Ratio,
        direction: 1,
        formula: (Sum::Satisfied, Sum::Scored),
        per_agent: true,
        definition: "Customer satisfaction: the share of the overall scores for conversations and tickets that are 4 or 5 out of 5.",
    },
    Measure {
        id: "bot_containment",
        name: "Bot containment",
        unit: Ratio,
        direction: 1,
        formula: (Sum::Contained, Sum::WithBot),
        per_agent: false,
        definition: "The share of the conversations with a bot that ended without entering a queue.",
    },
    Measure {
        id: "tickets",
        name: "New tickets",
        unit: Count,
        direction: 0,
        formula: (Sum::Requests, Sum::Requests),
        per_agent: true,
        definition: "The demand: the requests of customers on all channels, including chats. Internal and merged tickets are left out.",
    },
    Measure {
        id: "tickets_resolved",
        name: "Resolved tickets",
        unit: Count,
        direction: 0,
        formula: (Sum::RequestsResolved, Sum::RequestsResolved),
        per_agent: true,
        definition: "The new tickets that are resolved now.",
    },
    Measure {
        id: "resolution_time",
        name: "Resolution time",
        unit: Seconds,
        direction: -1,
        formula: (Sum::ResolutionMs, Sum::ResolutionCounted),
        per_agent: true,
        definition: "The mean time from the creation of a ticket to its resolution, unless that was during a live chat or without a reply to its conversation.",
    },
    Measure {
        id: "ticket_sla",
        name: "Ticket SLA",
        unit: Ratio,
        direction: 1,
        formula: (Sum::SlaMet, Sum::SlaCounted),
        per_agent: true,
        definition: "The share of the tickets with SLA targets that met all of them. A ticket counts once it has missed a target, or else once it is resolved, unless that was during a live chat or without a reply to its conversation.",
    },
];
