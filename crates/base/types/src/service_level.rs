//! Computes the service level from a queue's counters, using one of six definitions.
//!
//! The calculation uses exact integer arithmetic. Each queue selects its definition, and the result
//! can be recomputed from the log. The ACD maintains the counters.

use crate::routing_config::ServiceLevelDefinition;

/// A queue's counters over its lifetime or a shorter period. Durations are totals in milliseconds.
///
/// The counters describe live chats. Asynchronous conversations count only toward the offers, the
/// ratings and their own two counters, so that a backlog distorts no wait or service level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    /// Conversations that entered the queue.
    pub entered: u64,
    /// Conversations that an agent accepted.
    pub answered: u64,
    /// Conversations accepted within the service level threshold.
    pub answered_in: u64,
    /// Conversations abandoned while waiting, including short abandons.
    pub abandoned: u64,
    /// Conversations abandoned within the service level threshold.
    pub abandoned_in: u64,
    /// Conversations abandoned before the channel's short-abandon threshold.
    pub abandoned_short: u64,
    /// Conversations that became asynchronous before an agent accepted them. They miss the service
    /// level under every definition, and never count as answered or abandoned.
    pub left_message: u64,
    /// Asynchronous conversations that entered the queue.
    pub asynchronous_entered: u64,
    /// Asynchronous conversations that ended after an agent had worked on them.
    pub asynchronous_handled: u64,
    /// Conversations that returned to the queue after being accepted.
    pub requeued: u64,
    /// Conversations transferred to another queue or agent.
    pub transferred: u64,
    /// Conversations that ended after an agent had worked on them.
    pub handled: u64,
    /// The total queue time of answered conversations.
    pub answer_wait_ms: u64,
    /// The longest queue time of an answered conversation.
    pub answer_wait_ms_max: u64,
    /// The total queue time of customers who abandoned or left a message, until they left.
    pub abandon_wait_ms: u64,
    /// The total handle time, including wrap-up.
    pub handle_ms: u64,
    /// The total wrap-up time.
    pub wrap_up_ms: u64,
    /// Conversations in which an agent has sent a message.
    pub first_responses: u64,
    /// The total time from opening to the agent's first message.
    pub first_response_ms: u64,
    /// Offers made.
    pub offers: u64,
    /// Offers that expired.
    pub offers_expired: u64,
    /// Offers declined.
    pub offers_declined: u64,
    /// Offers rescinded.
    pub offers_rescinded: u64,
    /// Offers canceled because the customer left.
    pub offers_cancelled: u64,
    /// Ratings given.
    pub ratings: u64,
    /// The sum of the rating scores.
    pub rating_sum: u64,
}

impl Totals {
    /// Returns the number of times that an agent finished, transferred or lost a conversation.
    /// Dividing `handle_ms` by this gives the average handle time (AHT).
    pub fn worked_on(&self) -> u64 {
        let handed_on = self.transferred.saturating_add(self.requeued);
        self.handled.saturating_add(handed_on)
    }

    /// Returns the sum of two sets of counters.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        Self {
            entered: self.entered + other.entered,
            answered: self.answered + other.answered,
            answered_in: self.answered_in + other.answered_in,
            abandoned: self.abandoned + other.abandoned,
            abandoned_in: self.abandoned_in + other.abandoned_in,
            abandoned_short: self.abandoned_short + other.abandoned_short,
            left_message: self.left_message + other.left_message,
            asynchronous_entered: self.asynchronous_entered + other.asynchronous_entered,
            asynchronous_handled: self.asynchronous_handled + other.asynchronous_handled,
            requeued: self.requeued + other.requeued,
            transferred: self.transferred + other.transferred,
            handled: self.handled + other.handled,
            answer_wait_ms: self.answer_wait_ms.saturating_add(other.answer_wait_ms),
            answer_wait_ms_max: self.answer_wait_ms_max.max(other.answer_wait_ms_max),
            abandon_wait_ms: self.abandon_wait_ms.saturating_add(other.abandon_wait_ms),
            handle_ms: self.handle_ms.saturating_add(other.handle_ms),
            wrap_up_ms: self.wrap_up_ms.saturating_add(other.wrap_up_ms),
            first_responses: self.first_responses + other.first_responses,
            first_response_ms: self.first_response_ms.saturating_add(other.first_response_ms),
            offers: self.offers + other.offers,
            offers_expired: self.offers_expired + other.offers_expired,
            offers_declined: self.offers_declined + other.offers_declined,
            offers_rescinded: self.offers_rescinded + other.offers_rescinded,
            offers_cancelled: self.offers_cancelled + other.offers_cancelled,
            ratings: self.ratings + other.ratings,
            rating_sum: self.rating_sum + other.rating_sum,
        }
    }
}

/// Returns the service level in basis points (hundredths of a percent), rounded to the nearest.
/// Returns `None` if no conversations count toward it.
pub fn service_level_bp(totals: &Totals, definition: ServiceLevelDefinition) -> Option<u32> {
    let (part, whole) = fraction(totals, definition);
    let whole = whole + totals.left_message;
    if whole == 0 {
        return None;
    }
    let (part, whole) = (u128::from(part), u128::from(whole));
    u32::try_from((part * 20_000 + whole) / (whole * 2)).ok()
}

fn fraction(totals: &Totals, definition: ServiceLevelDefinition) -> (u64, u64) {
    let all = totals.answered + totals.abandoned;
    let late = totals.abandoned.saturating_sub(totals.abandoned_in);
    match definition {
        ServiceLevelDefinition::EarlyAbandonsPositive => {
            (totals.answered_in + totals.abandoned_in, all)
        }
        ServiceLevelDefinition::AnsweredOnly => (totals.answered_in, totals.answered),
        ServiceLevelDefinition::AllAbandonsNegative => (totals.answered_in, all),
        ServiceLevelDefinition::LateAbandonsNegative => {
            (totals.answered_in, totals.answered + late)
        }
        ServiceLevelDefinition::ShortAbandonsPositive => {
            (totals.answered_in + totals.abandoned_short, all)
        }
        ServiceLevelDefinition::ShortAbandonsExcluded => {
            (totals.answered_in, all.saturating_sub(totals.abandoned_short))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ServiceLevelDefinition as Definition;

    #[test]
    fn each_definition_matches_its_golden_value() {
        let totals = Totals {
            answered: 1_000,
            answered_in: 860,
            abandoned: 60,
            abandoned_in: 20,
            abandoned_short: 10,
            ..Totals::default()
        };
        let golden = [
            (Definition::EarlyAbandonsPositive, 8_302),
            (Definition::AnsweredOnly, 8_600),
            (Definition::AllAbandonsNegative, 8_113),
            (Definition::LateAbandonsNegative, 8_269),
            (Definition::ShortAbandonsPositive, 8_208),
            (Definition::ShortAbandonsExcluded, 8_190),
        ];
        for (definition, share) in golden {
            assert_eq!(service_level_bp(&totals, definition), Some(share), "{definition:?}");
        }
    }

    #[test]
    fn service_level_is_none_without_samples() {
        assert_eq!(service_level_bp(&Totals::default(), Definition::AnsweredOnly), None);
    }
}
