//! Verifies with a counting allocator that evaluating agent eligibility and cost does not allocate.
//!
//! Counts are per thread, so other activity in the process does not affect them. The meaning of
//! conditions is tested in `expression`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::str::FromStr;

use domain::expression::Expression;
use domain::plan::{AgentAttribute, AgentCost, AgentPlan, Level, Pool, QueuePlan, Requirement};

thread_local! {
    /// The number of allocations that this thread has made.
    static ASKED: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

#[expect(unsafe_code, reason = "implementing `GlobalAlloc` requires unsafe code")]
// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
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
static ALLOCATOR: Counting = Counting;

fn name<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().expect("the name should be valid")
}

fn condition(source: &str) -> Expression<AgentAttribute> {
    Expression::compile(source).expect(source)
}

fn ana() -> AgentPlan {
    AgentPlan {
        display_name: "Ana".to_owned(),
        site: name("fra"),
        capacity: 100,
        skills: BTreeMap::from([(name("travel"), Level(4))]),
        languages: BTreeMap::from([(name("de"), Level(4))]),
        count_max: BTreeMap::new(),
        team: "europe".to_owned(),
        tier: 2,
        pool: Pool::Floor,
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
    let queue = QueuePlan {
        requires: vec![
            Requirement::Skill(name("travel"), Level(2)),
            Requirement::Language(name("de"), Level(3)),
            Requirement::Sites([name("fra")].into()),
            Requirement::Tier(2),
            Requirement::Pools([Pool::Floor].into()),
            Requirement::Condition(condition("tags has \"refunds\"")),
        ],
        costs: vec![AgentCost {
            agents: condition("language.de < 5"),
            ms: 20_000,
        }],
        ..QueuePlan::default()
    };
    let ana = ana();
    let before = ASKED.get();
    assert!(before > 0, "compiling the conditions should have been counted");

    let fitting = conditions.iter().filter(|one| one.holds(&ana)).count();
    let found = (fitting, queue.is_served_by(&ana), queue.cost_ms(&ana));
    let asked = ASKED.get() - before;

    assert_eq!(found, (3, true, 20_000));
    assert_eq!(asked, 0);
}
