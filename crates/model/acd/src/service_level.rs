//! Computes the service level from a queue's counters, using one of six definitions.
//!
//! The calculation uses exact integer arithmetic. Each queue selects its definition, and the result
//! can be recomputed from the log. `evolve` maintains the counters.

use super::queue_stats::Totals;
use types::routing_config::ServiceLevelDefinition;

/// Returns the service level in basis points (hundredths of a percent), rounded to the nearest.
/// Returns `None` if no conversations count toward it.
pub fn service_level_bp(totals: &Totals, definition: ServiceLevelDefinition) -> Option<u32> {
    let (part, whole) = fraction(totals, definition);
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
