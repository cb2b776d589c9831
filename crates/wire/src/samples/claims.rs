//! Proptest strategies for remote agent requests and the cell choices behind them. They generate
//! every optional field.

use domain::cell::across::{Needs, Place, Who};
use domain::cell::choice::{Ahead, Choice, Sight, Wish};
use domain::ids::{CellId, PlanVersion};
use proptest::collection::vec;
use proptest::prelude::*;

use super::plans::residencies;
use super::{conversations, names, urgencies};

pub(super) fn needs() -> impl Strategy<Value = Needs> {
    let who = prop_oneof![
        Just(Who::Anybody),
        names().prop_map(Who::Named),
        names().prop_map(Who::Owner),
    ];
    let who = (who, proptest::option::of(names()), vec(names(), 0..4));
    let place = (urgencies(), any::<u64>());
    let place = place.prop_map(|(urgency, waited_ms)| Place { urgency, waited_ms });
    let rules = (
        any::<u64>(),
        any::<u8>(),
        proptest::option::of(place),
        residencies(),
        any::<Option<u64>>(),
    );
    (conversations(), names(), names(), rules, who).prop_map(
        |(conversation, queue, channel, rules, (who, prefer, passed_over))| {
            let (plan, widened, place, residency, worth_ms) = rules;
            Needs {
                conversation,
                queue,
                channel,
                plan: PlanVersion(plan),
                widened,
                residency,
                who,
                prefer,
                passed_over,
                place,
                worth_ms,
            }
        },
    )
}

pub(super) fn choices() -> impl Strategy<Value = Option<Choice>> {
    let line = (
        any::<u32>(),
        proptest::option::of(urgencies()),
        any::<u64>(),
    );
    let line = proptest::option::of(line);
    let numbers = (any::<u32>(), any::<u64>(), any::<[bool; 2]>());
    let sight = (
        any::<u32>(),
        proptest::option::of(any::<u64>()),
        numbers,
        line,
    );
    let sight = sight.prop_map(
        |(cell, age_ms, (idle, cost_ms, [rests, outside]), line)| Sight {
            cell: CellId(cell),
            age_ms,
            idle,
            cost_ms,
            rests,
            outside,
            line: line.map(|(standing, urgency, waited_ms)| Ahead {
                standing,
                urgency,
                waited_ms,
            }),
        },
    );
    let waits = (any::<u64>(), any::<u64>());
    let wish = (any::<u32>(), any::<bool>(), urgencies(), waits);
    let choice = (wish, vec(sight, 0..12));
    proptest::option::of(choice.prop_map(|((own, in_line, urgency, waits), sights)| {
        let (worth_ms, waited_ms) = waits;
        let wish = Wish {
            own: CellId(own),
            in_line,
            urgency,
            worth_ms,
            waited_ms,
        };
        wish.choice(sights)
    }))
}
