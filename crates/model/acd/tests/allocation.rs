//! Verifies with a counting allocator that evaluating agent eligibility and cost does not allocate.
//!
//! Counts are per thread, so other activity in the process does not affect them. The meaning of
//! conditions is tested in `expression`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::str::FromStr;

use types::expression::Expression;
use types::routing_config::{
    AgentAttribute, AgentCost, AgentProfile, Level, Pool, QueueConfig, Requirement,
};

thread_local! {
    /// The number of allocations that this thread has made.
    static ASKED: Cell<u64> = const { Cell::new(0) };
}

struct CountingAllocator;

#[expect(unsafe_code, reason = "implementing `GlobalAlloc` requires unsafe code")]
// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ASKED.set(ASKED.get() + 1);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn name<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().expect("the name should be valid")
}

fn condition(source: &str) -> Expression<AgentAttribute> {
    Expression::compile(source).expect(source)
}

fn ana() -> AgentProfile {
    AgentProfile {
        display_name: "Ana".to_owned(),
        site: name("fra"),
        capacity: 100,
        skills: BTreeMap::from([(name("travel"), Level(4))]),
        languages: BTreeMap::from([(name("de"), Level(4))]),
        count_max: BTreeMap::new(),
        team: "europe".to_owned(),
        tier: 2,
        pool: Pool::Frontline,
        tags: ["refunds".to_owned()].into(),
        shift: None,
    }
}

#[test]
fn eligibility_and_cost_checks_do_not_allocate() {
    let conditions = [
        "skill.travel >= 3 and language.de != 5",
        "site in [\"sha\", \"fra\"] and not team == \"asia\"",
        "tags has \"refunds\" or tier in [1, 3]",
        "pool == \"outsourcer\" or capacity < 50",
    ]
    .map(condition);
    let queue = QueueConfig {
        requires: vec![
            Requirement::Skill(name("travel"), Level(2)),
            Requirement::Language(name("de"), Level(3)),
            Requirement::Sites([name("fra")].into()),
            Requirement::Tier(2),
            Requirement::Pools([Pool::Frontline].into()),
            Requirement::Condition(condition("tags has \"refunds\"")),
        ],
        costs: vec![AgentCost { agents: condition("language.de < 5"), ms: 20_000 }],
        ..QueueConfig::default()
    };
    let ana = ana();
    let before = ASKED.get();
    assert!(before > 0, "compiling the conditions should have been counted");

    let matching = conditions.iter().filter(|one| one.evaluate(&ana)).count();
    let found = (matching, queue.is_eligible(&ana), queue.cost_ms(&ana));
    let allocations = ASKED.get() - before;

    assert_eq!(found, (3, true, 20_000));
    assert_eq!(allocations, 0);
}
