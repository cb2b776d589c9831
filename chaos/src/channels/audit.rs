//! Compares the provider's log with the transcripts, and the queue with its state before the fault.
//!
//! All functions are pure. Every message of a run has a unique text, which identifies it.

use std::collections::{BTreeMap, BTreeSet};

use client::api::{ConversationState, ConversationSummary};
use serde::Serialize;

use super::Customer;
use super::provider::{Adapter, Log, Logged};
use crate::metrics::{RecoveryTimes, quantile};

/// The metrics that only the channel scenarios measure.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct ChannelMetrics {
    /// Time from the provider's death until its account was reported as down.
    pub detected_ms: Option<f64>,
    /// Number of conversations that moved to their fallback.
    pub moved: usize,
    /// Number of conversations that returned by themselves after the recovery.
    pub failed_back: usize,
    /// Number of conversations that did not end on the channel where their customer last wrote.
    pub misrouted: usize,
    /// Number of active conversations that lost or changed their agent.
    pub agents_changed: usize,
    /// Number of replies that arrived after a later reply of the same conversation.
    pub replies_reordered: usize,
    /// Number of messages that customers received again.
    pub repeated: usize,
    /// The highest number of repeated messages in one conversation.
    pub repeated_max: usize,
    /// Number of replies that waited for the provider, because their customer had no fallback.
    pub replies_held: usize,
}

/// A message in a transcript.
#[derive(Debug, Clone)]
pub(super) enum Line {
    Customer(String),
    /// An agent's reply, and when the agent sent it, in microseconds.
    Reply(String, u64),
}

/// The first fault of a run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outage {
    pub(super) began_us: u64,
    /// When the provider was restored, or the load ended.
    pub(super) ended_us: u64,
    /// The adapter whose provider was stopped, if any.
    pub(super) stopped: Option<Adapter>,
}

/// The result of comparing the provider's log with the transcripts.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Inbound messages that are in no transcript, and replies that never arrived.
    pub(super) lost: usize,
    /// Extra copies of inbound messages in the transcripts.
    pub(super) duplicates: usize,
    pub(super) served_again_ms: RecoveryTimes,
    pub(super) metrics: ChannelMetrics,
    pub(super) violations: Vec<String>,
}

/// One customer's messages, as the provider and the cluster recorded them.
struct Exchange<'a> {
    customer: Customer,
    transcript: &'a [Line],
    written: Vec<&'a Logged>,
    received: Vec<&'a Logged>,
}

/// Audits each customer's transcript against the log.
pub(super) fn messages(
    transcripts: &[(Customer, Vec<Line>)],
    log: &Log,
    outage: Outage,
) -> Findings {
    let (mut findings, mut served_ms) = (Findings::default(), Vec::new());
    for (customer, transcript) in transcripts {
        let is_theirs = |logged: &&Logged| logged.concerns(customer.number);
        let exchange = Exchange {
            customer: *customer,
            transcript,
            written: log.inbound.iter().filter(is_theirs).collect(),
            received: log.outbound.iter().filter(is_theirs).collect(),
        };
        exchange.check_inbound(&mut findings);
        exchange.check_outbound(outage, &mut findings);
        let is_home_stopped = outage.stopped == Some(customer.home);
        let served_us = if is_home_stopped && customer.has_fallback {
            exchange.continued_on_fallback(outage)
        } else if !is_home_stopped && customer.is_active {
            exchange.answered_again(outage)
        } else {
            continue;
        };
        findings.served_again_ms.conversations += 1;
        match served_us.filter(|at_us| *at_us < outage.ended_us) {
            Some(at_us) => served_ms.push(at_us.saturating_sub(outage.began_us) as f64 / 1e3),
            None => findings.served_again_ms.never += 1,
        }
    }
    let served = &mut findings.served_again_ms;
    [served.p50, served.p99, served.max] = [0.5, 0.99, 1.0].map(|it| quantile(&mut served_ms, it));
    findings
}

impl Exchange<'_> {
    fn check_inbound(&self, findings: &mut Findings) {
        for written in &self.written {
            let is_copy = |line: &&Line| matches!(line, Line::Customer(it) if *it == written.text);
            let copies = self.transcript.iter().filter(is_copy).count();
            findings.lost += usize::from(copies == 0);
            findings.duplicates += copies.saturating_sub(1);
        }
    }

    fn check_outbound(&self, outage: Outage, findings: &mut Findings) {
        let metrics = &mut findings.metrics;
        let is_cut_off = outage.stopped == Some(self.customer.home) && !self.customer.has_fallback;
        let mut latest = 0;
        for (text, sent_us) in self.replies() {
            let Some(arrival) = self.arrival(text) else {
                findings.lost += 1;
                continue;
            };
            metrics.replies_reordered += usize::from(arrival < latest);
            latest = latest.max(arrival);
            let is_in_outage = (outage.began_us..outage.ended_us).contains(&sent_us);
            metrics.replies_held += usize::from(is_cut_off && is_in_outage);
        }
        let distinct = BTreeSet::from_iter(self.received.iter().map(|it| &it.text));
        let repeated = self.received.len() - distinct.len();
        metrics.repeated += repeated;
        metrics.repeated_max = metrics.repeated_max.max(repeated);
        if !self.customer.has_fallback && self.first_on_fallback().is_some() {
            let number = self.customer.number;
            let violation = format!("the unverified identity of customer {number} got a message");
            findings.violations.push(violation);
        }
    }

    /// Returns when the first message arrived on the fallback. For an active customer, that counts
    /// only if a reply of the agent also arrived there during the outage.
    fn continued_on_fallback(&self, outage: Outage) -> Option<u64> {
        let mut replies = self.replies().filter_map(|(text, _)| self.arrival(text));
        let is_answered = replies.any(|arrival| {
            let reply = self.received[arrival];
            reply.adapter != self.customer.home && reply.at_us < outage.ended_us
        });
        let first = self.first_on_fallback()?;
        (is_answered || !self.customer.is_active).then_some(first.at_us)
    }

    /// Returns when the customer received a reply to their first message after the fault.
    fn answered_again(&self, outage: Outage) -> Option<u64> {
        let question = self.written.iter().find(|it| it.at_us >= outage.began_us)?;
        let is_question = |line: &Line| matches!(line, Line::Customer(it) if *it == question.text);
        let mut later = self.transcript.iter().skip_while(|line| !is_question(line));
        let (answer, _) = later.find_map(Line::reply)?;
        Some(self.received[self.arrival(answer)?].at_us)
    }

    fn first_on_fallback(&self) -> Option<&Logged> {
        let mut received = self.received.iter().copied();
        received.find(|it| it.adapter != self.customer.home)
    }

    fn replies(&self) -> impl Iterator<Item = (&str, u64)> {
        self.transcript.iter().filter_map(Line::reply)
    }

    /// Returns the index in `received` of a text's first arrival. An adapter may have removed the
    /// marks of its formatting.
    fn arrival(&self, text: &str) -> Option<usize> {
        let plain = |text: &str| text.trim().replace(['*', '_', '`'], "");
        let wanted = plain(text);
        self.received.iter().position(|logged| plain(&logged.text) == wanted)
    }
}

impl Line {
    fn reply(&self) -> Option<(&str, u64)> {
        match self {
            Self::Reply(text, sent_us) => Some((text, *sent_us)),
            Self::Customer(_) => None,
        }
    }
}

/// The open conversations at one time, by ID.
pub(super) type Snapshot = BTreeMap<String, ConversationSummary>;

/// Counts the conversations that had `state` before the fault, and whose state, agent or place in a
/// queue differs in any later snapshot.
///
/// Asynchronous work has no queue position. Its order follows from when it entered its queue.
pub(super) fn changed(before: &Snapshot, later: &[Snapshot], state: ConversationState) -> usize {
    let place = |summary: &ConversationSummary| {
        let is_queued = summary.state() == ConversationState::Queued;
        let queued_at_age_ms = is_queued.then_some(summary.age_ms.abs_diff(summary.waited_ms));
        (summary.state, summary.agent.clone(), summary.queue.clone(), queued_at_age_ms)
    };
    let differs = |was: &&ConversationSummary| {
        let mut places = later.iter().map(|it| it.get(&was.conversation_id));
        places.any(|now| now.map(place) != Some(place(was)))
    };
    let compared = before.values().filter(|it| it.state() == state);
    compared.filter(differs).count()
}

#[cfg(test)]
mod tests {
    use super::Adapter::{Custom, Telegram};
    use super::*;

    const OUTAGE: Outage = Outage { began_us: 10_000, ended_us: 50_000, stopped: Some(Custom) };

    /// Audits one active customer of `custom`. Texts that start with `q` are the customer's.
    fn audit(
        has_fallback: bool,
        outage: Outage,
        transcript: &str,
        log: &[(u64, Adapter, &str)],
    ) -> Findings {
        let customer = Customer { number: 1, home: Custom, is_active: true, has_fallback };
        let line = |text: &str| {
            if text.starts_with('q') {
                Line::Customer(text.to_owned())
            } else {
                Line::Reply(text.to_owned(), 20_000)
            }
        };
        let logged = log.iter().map(|(at_ms, adapter, text)| Logged {
            at_us: at_ms * 1_000,
            adapter: *adapter,
            address: adapter.address(1),
            text: (*text).to_owned(),
        });
        let mut log = Log::default();
        (log.inbound, log.outbound) = logged.partition(|it| it.text.starts_with('q'));
        let transcript = transcript.split(' ').map(line).collect();
        messages(&[(customer, transcript)], &log, outage)
    }

    #[test]
    fn counts_lost_duplicate_repeated_and_reordered_messages() {
        let log = ["q1", "q2", "b", "a", "a", "a"].map(|text| (60, Custom, text));
        let found = audit(false, OUTAGE, "q1 q1 a b c", &log);
        assert_eq!((found.lost, found.duplicates), (2, 1));
        let expected = ChannelMetrics {
            replies_reordered: 1,
            repeated: 2,
            repeated_max: 2,
            replies_held: 2,
            ..ChannelMetrics::default()
        };
        assert_eq!(found.metrics, expected);
    }

    #[test]
    fn reply_without_its_formatting_has_arrived() {
        assert_eq!(audit(true, OUTAGE, "**a**", &[(30, Telegram, "a")]).lost, 0);
    }

    #[test]
    fn conversation_continues_only_if_a_reply_reaches_the_fallback() {
        let log = [(14, Telegram, "moved"), (30, Telegram, "a")];
        let served = audit(true, OUTAGE, "a", &log).served_again_ms;
        assert_eq!((served.max, served.never), (4.0, 0));
        let log = [(14, Telegram, "moved"), (60, Custom, "a")];
        assert_eq!(audit(true, OUTAGE, "a", &log).served_again_ms.never, 1);
        assert_eq!(audit(false, OUTAGE, "a", &log).violations.len(), 1);
    }

    #[test]
    fn service_resumes_with_the_answer_to_a_message_after_the_fault() {
        let cut = Outage { stopped: None, ..OUTAGE };
        let log = [(11, Custom, "q1"), (12, Custom, "a"), (17, Custom, "b")];
        assert_eq!(audit(true, cut, "a q1 b", &log).served_again_ms.max, 7.0);
        assert_eq!(audit(true, cut, "a b q1", &log).served_again_ms.never, 1);
    }

    #[test]
    fn change_in_any_snapshot_counts() {
        let queue = |age_ms: u64, waits_ms: &[u64]| -> Snapshot {
            let summary = |waited_ms: &u64| ConversationSummary {
                state: ConversationState::Queued.into(),
                age_ms,
                waited_ms: *waited_ms,
                ..ConversationSummary::default()
            };
            let entry = |(id, waited_ms): (&str, &u64)| {
                let conversation_id = id.to_owned();
                (id.to_owned(), ConversationSummary { conversation_id, ..summary(waited_ms) })
            };
            ["a", "b"].into_iter().zip(waits_ms).map(entry).collect()
        };
        let before = queue(10, &[10, 10]);
        let count = |waits_ms: &[u64]| {
            let later = [queue(50, waits_ms), before.clone()];
            changed(&before, &later, ConversationState::Queued)
        };
        assert_eq!(count(&[50, 50]), 0);
        assert_eq!(count(&[5, 50]), 1, "the first has entered the queue again");
        assert_eq!(count(&[50]), 1);
    }
}
