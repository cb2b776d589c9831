//! Proptest strategies for remote agent requests and the cell choices behind them. They generate
//! every optional field.

use acd::cell_selection::{AgentQuery, CellLoadSample, CellSelection, RemoteQueueState};
use acd::cross_cell::{AgentSelector, RemoteAgentCriteria, RemoteQueuePriority};
use proptest::collection::vec;
use proptest::prelude::*;
use types::ids::{CellId, RoutingConfigVersion};

use super::routing_configs::residencies;
use super::{conversations, names, priorities};

pub(super) fn agent_requirements() -> impl Strategy<Value = RemoteAgentCriteria> {
    let selector = prop_oneof![
        Just(AgentSelector::Any),
        names().prop_map(AgentSelector::Named),
        names().prop_map(AgentSelector::Owner),
    ];
    let selector = (selector, proptest::option::of(names()), vec(names(), 0..4));
    let position = (priorities(), any::<u64>());
    let position = position.prop_map(|(priority, waited_ms)| RemoteQueuePriority {
        priority,
        waited_ms,
    });
    let rules = (
        any::<u64>(),
        any::<u8>(),
        proptest::option::of(position),
        residencies(),
        any::<Option<u64>>(),
    );
    (conversations(), names(), names(), rules, selector).prop_map(
        |(conversation, queue, channel, rules, (selector, prefer, skipped_agents))| {
            let (plan, overflow_steps, position, residency, max_cost_ms) = rules;
            RemoteAgentCriteria {
                conversation,
                queue,
                channel,
                config_version: RoutingConfigVersion(plan),
                overflow_steps,
                residency,
                selector,
                prefer,
                skipped_agents,
                queue_priority: position,
                max_cost_ms,
            }
        },
    )
}

pub(super) fn cell_choices() -> impl Strategy<Value = Option<CellSelection>> {
    let line = (
        any::<u32>(),
        proptest::option::of(priorities()),
        any::<u64>(),
    );
    let line = proptest::option::of(line);
    let numbers = (any::<u32>(), any::<u64>(), any::<[bool; 2]>());
    let sample = (
        any::<u32>(),
        proptest::option::of(any::<u64>()),
        numbers,
        line,
    );
    let sample = sample.prop_map(
        |(cell, age_ms, (idle, cost_ms, [backing_off, outside_residency]), line)| CellLoadSample {
            cell: CellId(cell),
            age_ms,
            idle,
            cost_ms,
            backing_off,
            outside_residency,
            queue: line.map(|(own_queued, priority, waited_ms)| RemoteQueueState {
                own_queued,
                priority,
                waited_ms,
            }),
        },
    );
    let waits = (any::<u64>(), any::<u64>());
    let query = (any::<u32>(), any::<bool>(), priorities(), waits);
    let choice = (query, vec(sample, 0..12));
    proptest::option::of(
        choice.prop_map(|((own, queued, priority, waits), samples)| {
            let (max_cost_ms, waited_ms) = waits;
            let query = AgentQuery {
                own_cell: CellId(own),
                queued,
                priority,
                max_cost_ms,
                waited_ms,
            };
            query.selection(samples)
        }),
    )
}
