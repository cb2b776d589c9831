//! How a messenger's conversations went on during a fault. All functions are pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::record::{CustomerId, Message, MessageId, Receipt, Record};
use crate::stats::RecoveryTimes;

/// What the customers of a messenger have noticed of a fault.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Failover {
    /// The time until each conversation continued on its fallback, or was answered again.
    pub served_again_ms: RecoveryTimes,
    /// Number of replies that waited for the provider, because their customer had no fallback.
    pub replies_held: usize,
    /// Number of messages that customers received again, including the cluster's own notices.
    pub repeated: usize,
    /// The highest number of repeated messages in one conversation.
    pub repeated_max: usize,
}

/// One customer's messages, and everything that they have received.
#[derive(Default)]
struct Exchange<'a> {
    messages: Vec<(MessageId, &'a Message)>,
    receipts: Vec<&'a Receipt>,
}

/// Measures a fault. `cut_off` are the customers whose own channel was down during it.
pub(super) fn measure(
    record: &Record,
    fault_us: &Range<u64>,
    cut_off: &BTreeSet<CustomerId>,
) -> Failover {
    let mut exchanges = BTreeMap::<CustomerId, Exchange<'_>>::new();
    for (id, message) in record.messages() {
        exchanges.entry(message.customer).or_default().messages.push((id, message));
    }
    for receipt in &record.receipts {
        if let Some(recipient) = receipt.recipient {
            exchanges.entry(recipient).or_default().receipts.push(receipt);
        }
    }

    let mut failover = Failover::default();
    let mut served_ms = Vec::new();
    for (customer, exchange) in &exchanges {
        let distinct = BTreeSet::from_iter(exchange.receipts.iter().map(|receipt| receipt.text));
        let repeated = exchange.receipts.len() - distinct.len();
        failover.repeated += repeated;
        failover.repeated_max = failover.repeated_max.max(repeated);

        let addresses = &record.customers[customer.0].addresses;
        let fallback = addresses.get(1).filter(|address| !record.unverified.contains(*address));
        let had_agent = exchange.messages.iter().any(|(id, _)| {
            record.shown_us.get(id).is_some_and(|shown_us| *shown_us < fault_us.start)
        });
        let served_us = match (cut_off.contains(customer), fallback) {
            (true, Some(fallback)) => exchange.continued_at(fallback, had_agent, fault_us),
            (true, None) => {
                failover.replies_held += exchange.replies_during(fault_us);
                continue;
            }
            (false, _) if had_agent => exchange.answered_again(record, fault_us),
            (false, _) => continue,
        };
        let served_us = served_us.filter(|at_us| *at_us < fault_us.end);
        served_ms.push(served_us.map(|at_us| at_us.saturating_sub(fault_us.start) as f64 / 1e3));
    }
    failover.served_again_ms = RecoveryTimes::from_samples(&served_ms);
    failover
}

impl Exchange<'_> {
    /// Returns when the first message arrived on the fallback. For a customer with an agent, that
    /// counts only if a reply also arrived there during the fault.
    fn continued_at(&self, fallback: &str, had_agent: bool, fault_us: &Range<u64>) -> Option<u64> {
        let mut receipts = self.receipts.iter().filter(|receipt| receipt.address == fallback);
        let first_us = receipts.clone().next()?.at_us;
        let is_answered = receipts.any(|it| it.reply.is_some() && it.at_us < fault_us.end);
        (is_answered || !had_agent).then_some(first_us)
    }

    /// Returns when the customer received a reply to a message that they wrote after the fault.
    fn answered_again(&self, record: &Record, fault_us: &Range<u64>) -> Option<u64> {
        self.receipts.iter().find_map(|receipt| {
            let reply = record.messages[receipt.reply?.0].reply.as_ref()?;
            let asked_us = record.messages[reply.answers.0].sent_us;
            (asked_us >= fault_us.start).then_some(receipt.at_us)
        })
    }

    /// Counts the replies that were written during the fault, and have arrived.
    fn replies_during(&self, fault_us: &Range<u64>) -> usize {
        let has_arrived = |id: MessageId| self.receipts.iter().any(|it| it.reply == Some(id));
        let written = self.messages.iter().filter(|(_, it)| fault_us.contains(&it.sent_us));
        written.filter(|(id, _)| has_arrived(*id)).count()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;
    use crate::ledger::{Channel, Ledger};

    const FAULT_US: Range<u64> = 10_000..50_000;

    enum Step {
        Ask,
        /// The agent replies to the latest request.
        Reply,
        /// The latest reply arrives at this address.
        Arrive(&'static str),
        /// The cluster's own notice arrives at this address.
        Notice(&'static str),
    }
    use Step::{Arrive, Ask, Notice, Reply};

    /// Plays steps at their times in milliseconds, for a customer whom an agent is serving.
    async fn play(is_cut_off: bool, has_fallback: bool, steps: &[(u64, Step)]) -> Failover {
        let ledger = Ledger::new(0);
        let customer = ledger.customer(Channel::Messenger, "fra", &["home", "fallback"]);
        if !has_fallback {
            ledger.unverified("fallback");
        }
        let mut request = ledger.request(customer).marker();
        ledger.desk_saw(&request);

        let mut reply = String::new();
        for (at_ms, step) in steps {
            advance(Duration::from_micros(at_ms * 1_000 - ledger.now_us())).await;
            let copy = at_ms.to_string();
            match step {
                Ask => request = ledger.request(customer).marker(),
                Reply => reply = ledger.reply("ann", &request).unwrap().marker(),
                Arrive(address) => {
                    ledger.delivered(address, &copy, &reply, &[]);
                }
                Notice(address) => {
                    ledger.delivered(address, &copy, "We continue here.", &[]);
                }
            }
        }
        let cut_off = BTreeSet::from_iter(is_cut_off.then_some(customer));
        let record = ledger.record.lock();
        measure(&record, &FAULT_US, &cut_off)
    }

    #[tokio::test(start_paused = true)]
    async fn conversation_continues_only_if_a_reply_reaches_the_fallback() {
        let moved = [(14, Notice("fallback")), (20, Reply), (30, Arrive("fallback"))];
        let served = play(true, true, &moved).await.served_again_ms;
        assert_eq!((served.max, served.never), (4.0, 0));

        let stuck = [(14, Notice("fallback")), (20, Reply), (60, Arrive("home"))];
        assert_eq!(play(true, true, &stuck).await.served_again_ms.never, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn service_resumes_with_the_answer_to_a_message_after_the_fault() {
        let steps =
            [(11, Reply), (12, Arrive("home")), (13, Ask), (14, Reply), (17, Arrive("home"))];
        assert_eq!(play(false, true, &steps).await.served_again_ms.max, 7.0);
        assert_eq!(play(false, true, &steps[..3]).await.served_again_ms.never, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn held_replies_and_every_repetition_are_counted() {
        let steps = [
            (20, Reply),
            (60, Arrive("home")),
            (61, Arrive("home")),
            (62, Notice("home")),
            (63, Notice("home")),
        ];
        let expected =
            Failover { replies_held: 1, repeated: 2, repeated_max: 2, ..Failover::default() };
        assert_eq!(play(true, false, &steps).await, expected);
    }
}
