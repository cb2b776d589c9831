//! Proptest strategies for `Open` commands, including the fields that the leader adds. They
//! generate every optional field.

use acd::command::{Classify, Command, IntakeMatches, Open, OutOfHours, RoutingHookResult};
use proptest::collection::vec;
use proptest::prelude::*;
use types::ids::{CellId, RoutingConfigVersion};
use types::routing_config::{CustomerAttribute, Priority};

use super::{bodies, conversations, instances, names, request_ids, texts};

/// Generates `Open` commands, and the reclassification commands that wrap them.
pub(super) fn opening_commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        opens().prop_map(Command::Open),
        (conversations(), opens()).prop_map(|(conversation, open)| {
            let open = Box::new(open);
            Command::Classify(Classify { conversation, open })
        }),
    ]
}

fn opens() -> impl Strategy<Value = Open> {
    let cell_for_customer = (request_ids(), names(), names(), texts(), names());
    let work_event = (
        proptest::option::of(names()),
        proptest::option::of(names()),
        vec(texts(), 0..3),
        any::<u64>(),
        vec(attributes(), 0..3),
    );
    let message_fields = (
        any::<bool>(),
        proptest::option::of(bodies()),
        any::<u64>(),
        instances(),
        proptest::option::of(1..u32::MAX),
        (
            proptest::option::of((names(), any::<u64>())),
            proptest::option::of((any::<u64>(), vec(any::<u32>(), 0..3))),
            proptest::option::of(names()),
            proptest::option::of(decisions()),
        ),
    );
    (cell_for_customer, work_event, message_fields).prop_map(|(customer, work, message)| Open {
        request_id: customer.0,
        account: customer.1,
        customer: customer.2,
        display_name: customer.3,
        site: customer.4,
        queue: work.0,
        language: work.1,
        topics: work.2,
        attributes: work.4,
        boost_ms: work.3,
        bot_first: message.0,
        body: message.1,
        sent_ms: message.2,
        instance: message.3,
        previous: None,
        cleared_by_cell: message.4.map(CellId),
        last_agent: message.5.2,
        staffed_elsewhere: message.0,
        hook_result: message.5.3.map(Box::new),
        intake_matches: message.5.1.map(|(config_version, rows)| {
            let config_version = RoutingConfigVersion(config_version);
            Box::new(IntakeMatches {
                config_version,
                rows,
            })
        }),
        closed: message.5.0.map(|(queue, opens_wall_ms)| {
            Box::new(OutOfHours {
                queue,
                opens_wall_ms,
            })
        }),
    })
}

fn attributes() -> impl Strategy<Value = CustomerAttribute> {
    (names(), texts()).prop_map(|(name, value)| CustomerAttribute {
        name,
        value: value.into(),
    })
}

fn decisions() -> impl Strategy<Value = RoutingHookResult> {
    let priority = proptest::sample::select(vec![Priority::Emergency, Priority::Background]);
    let queue = proptest::option::of(names());
    (queue, proptest::option::of(priority), any::<u64>()).prop_map(|(queue, priority, boost_ms)| {
        RoutingHookResult {
            queue,
            priority,
            boost_ms,
        }
    })
}
