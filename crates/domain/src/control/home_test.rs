//! Tests for the home cells of customers and agents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::buckets::{BUCKETS, Bucket, BucketMap};
use super::check_test::small_plan;
use super::command::{ApplyPlan, ClusterId, ControlCommand, ControlEntry, GiveUpCell, Profile};
use super::home::{NoHome, Seat};
use super::reply::ControlRefusal;
use super::state::{Cell, Cluster, Control, ControlParts, StoredPlan};
use crate::ids::{
    AccountId, AgentId, CellId, CellTime, CustomerKey, LogIndex, PlanVersion, RequestId, SiteId,
    StaffId,
};

const ONE: CellId = CellId(1);
const TWO: CellId = CellId(2);

fn fra() -> SiteId {
    SiteId::new("fra").expect("well formed")
}

fn web() -> AccountId {
    AccountId::new("web-de").expect("well formed")
}

fn customer(name: &str) -> CustomerKey {
    CustomerKey::new(name).expect("well formed")
}

fn cell(name: &str) -> Cell {
    Cell {
        name: name.to_owned(),
        home: fra(),
        members: BTreeMap::new(),
        deputies: BTreeMap::new(),
        running: true,
    }
}

/// Returns a state with two cells. The first owns the lower half of the buckets of `fra`, and the
/// second owns the upper half.
fn two_cells() -> ControlParts {
    let half = usize::from(BUCKETS / 2);
    let stored = StoredPlan {
        version: PlanVersion(1),
        wall_ms: 0,
        by: StaffId::new("op").expect("well formed"),
        plan: Arc::new(small_plan()),
    };
    ControlParts {
        cells: BTreeMap::from([(ONE, cell("main")), (TWO, cell("fra-c1"))]),
        buckets: BucketMap {
            first: Some(ONE),
            regions: BTreeMap::from([(fra(), [vec![ONE; half], vec![TWO; half]].concat())]),
        },
        plans: vec![Arc::new(stored)],
        ..ControlParts::default()
    }
}

/// Returns one customer from each half of the buckets.
fn one_of_each() -> (CustomerKey, CustomerKey) {
    let bucket = |name: &CustomerKey| Bucket::of(&small_plan().tenant, &web(), name).number();
    let find = |upper: bool| {
        let mut names = (0..100).map(|n| customer(&format!("c{n}")));
        names
            .find(|name| (bucket(name) >= BUCKETS / 2) == upper)
            .expect("a hundred customers cover both halves")
    };
    (find(false), find(true))
}

#[test]
fn customers_resolve_to_the_cells_of_their_buckets() {
    let parts = two_cells();
    let (lower, upper) = one_of_each();
    assert_eq!(parts.home_of(&web(), &lower), Ok(ONE));
    assert_eq!(parts.home_of(&web(), &upper), Ok(TWO));
}

#[test]
fn region_that_may_be_reassigned_is_not_served_until_a_cell_runs() {
    let mut parts = two_cells();
    for cell in parts.cells.values_mut() {
        cell.running = false;
    }
    parts.cells.get_mut(&TWO).expect("the cell exists").home = sha();
    let (lower, upper) = one_of_each();
    assert_eq!(parts.home_of(&web(), &lower), Ok(ONE), "the cell's home is the customer's region");
    assert_eq!(parts.home_of(&web(), &upper), Err(NoHome::Forming));
    parts.cells.get_mut(&ONE).expect("the cell exists").running = true;
    assert_eq!(parts.home_of(&web(), &upper), Ok(TWO));
}

#[test]
fn shared_cell_serves_every_region_before_it_is_running() {
    let mut parts = two_cells();
    parts.cells.remove(&TWO);
    let main = parts.cells.get_mut(&ONE).expect("the cell exists");
    (main.running, main.home) = (false, sha());
    let (lower, _) = one_of_each();
    for (one_cell, home) in [(false, Err(NoHome::Forming)), (true, Ok(ONE))] {
        parts.cluster = Some(Cluster {
            id: ClusterId::new("c").expect("well formed"),
            name: "c".to_owned(),
            profile: Profile::Lan,
            one_cell,
        });
        assert_eq!(parts.home_of(&web(), &lower), home);
    }
}

#[test]
fn held_buckets_match_bucket_map() {
    let parts = two_cells();
    let (one, two) = (parts.buckets.held_by(ONE), parts.buckets.held_by(TWO));
    let holders = |number| {
        let bucket = Bucket::numbered(number).expect("the number is in range");
        (one.holds(&fra(), bucket), two.holds(&fra(), bucket))
    };
    let seen: BTreeSet<_> = (0..BUCKETS / 2).map(holders).collect();
    assert_eq!(seen, BTreeSet::from([(true, false)]));
    let seen: BTreeSet<_> = (BUCKETS / 2..BUCKETS).map(holders).collect();
    assert_eq!(seen, BTreeSet::from([(false, true)]));
    let elsewhere = SiteId::new("unheard-of").expect("well formed");
    let any = Bucket::numbered(7).expect("the number is in range");
    assert!(one.holds(&elsewhere, any), "the default cell owns unlisted regions");
    assert!(!two.holds(&elsewhere, any));
}

#[test]
fn unknown_cell_is_not_resolved_as_home() {
    let mut parts = two_cells();
    parts.cells.remove(&TWO);
    let (lower, upper) = one_of_each();
    assert_eq!(parts.home_of(&web(), &lower), Ok(ONE));
    assert_eq!(
        parts.home_of(&web(), &upper),
        Err(NoHome::UnknownCell { cell: TWO })
    );
}

#[test]
fn no_home_cell_before_first_cell_and_config() {
    let (anybody, _) = one_of_each();
    let forming = Err(NoHome::Forming);
    assert_eq!(ControlParts::default().home_of(&web(), &anybody), forming);
    let mut parts = two_cells();
    parts.buckets = BucketMap::default();
    assert_eq!(parts.home_of(&web(), &anybody), forming);
}

#[test]
fn unknown_account_resolves_to_default_cell() {
    let other = AccountId::new("web-xx").expect("well formed");
    assert_eq!(two_cells().home_of(&other, &customer("ming")), Ok(ONE));
}

fn sha() -> SiteId {
    SiteId::new("sha").expect("well formed")
}

/// Returns a state in which region `fra` is still owned by a cell whose home is `sha`, along with
/// an agent of `fra`.
fn late() -> (ControlParts, AgentId) {
    let mut parts = two_cells();
    parts.cluster = Some(Cluster {
        id: ClusterId::new("c").expect("well formed"),
        name: String::new(),
        profile: Profile::Lan,
        one_cell: false,
    });
    let everybody = usize::from(BUCKETS);
    parts.buckets.regions = BTreeMap::from([(fra(), vec![ONE; everybody])]);
    parts.cells.get_mut(&ONE).expect("the cell exists").home = sha();
    let plan = &parts.plans[0].plan;
    let mut agents = plan.agents.iter();
    let (agent, _) = agents.find(|(_, agent)| agent.site == fra()).expect("one");
    let agent = agent.clone();
    (parts, agent)
}

fn asked(parts: ControlParts, commands: Vec<ControlCommand>) -> ControlParts {
    let mut control = Control::from_parts(parts);
    for command in commands {
        let entry = ControlEntry {
            at: CellTime(0),
            wall_ms: 0,
            command,
        };
        let index = LogIndex(control.parts().applied.0 + 1);
        control.apply(index, &entry).reply.expect("the command succeeds");
    }
    control.parts().clone()
}

#[test]
fn region_moves_to_its_sites_cell_once_that_cell_runs() {
    let (mut parts, _) = late();
    assert_eq!(parts.region_to_move(), Some((fra(), ONE, TWO)));
    parts.cells.get_mut(&TWO).expect("the cell exists").running = false;
    assert_eq!(parts.region_to_move(), None);
    let (parts, _) = late();
    let moved = ControlCommand::MoveRegion {
        region: fra(),
        cell: TWO,
    };
    let parts = asked(parts, vec![moved.clone(), moved]);
    assert_eq!(parts.region_to_move(), None);
    assert_eq!(parts.home_of(&web(), &customer("ming")), Ok(TWO));
}

#[test]
fn agent_stays_in_previous_cell_until_released() {
    let (parts, agent) = late();
    let seat = |cell, since| {
        Some(Seat {
            cell,
            since: LogIndex(since),
        })
    };
    assert_eq!(parts.seat_of(&agent), seat(ONE, 0));
    let moved = ControlCommand::MoveRegion {
        region: fra(),
        cell: TWO,
    };
    let parts = asked(parts, vec![moved]);
    assert_eq!(parts.seat_of(&agent), seat(ONE, 0));
    let due = parts.agents_to_move();
    assert!(due[&ONE].contains(&(agent.clone(), LogIndex(0))));
    let gone = ControlCommand::MoveAgents(vec![(agent.clone(), LogIndex(0))]);
    let parts = asked(parts, vec![gone.clone()]);
    assert_eq!(parts.seat_of(&agent), seat(TWO, 2));
    let parts = asked(parts, vec![gone]);
    assert_eq!(
        parts.seat_of(&agent),
        seat(TWO, 2),
        "a delayed duplicate has no effect"
    );
}

#[test]
fn reverted_site_change_gives_agent_a_new_placement() {
    let (parts, agent) = late();
    let plan_with = |site: SiteId, version| {
        let mut plan = small_plan();
        plan.agents.get_mut(&agent).expect("one").site = site;
        ControlCommand::ApplyPlan(ApplyPlan {
            request_id: RequestId::new(&format!("p{version}")).expect("well formed"),
            by: StaffId::new("op").expect("well formed"),
            expected: PlanVersion(version),
            plan: Arc::new(plan),
        })
    };
    let mut parts = parts;
    let everybody = usize::from(BUCKETS);
    parts.buckets.regions.insert(sha(), vec![TWO; everybody]);
    let away = asked(parts, vec![plan_with(sha(), 1)]);
    assert_eq!(away.seat_of(&agent).expect("one").cell, ONE);
    assert_eq!(away.agents_to_move().len(), 1);
    let back = asked(away, vec![plan_with(fra(), 2)]);
    let seat = back.seat_of(&agent).expect("one");
    assert_eq!((seat.cell, seat.since), (ONE, back.applied));
    assert!(back.agents_to_move().is_empty());
}

#[test]
fn abandoned_cells_customers_and_agents_move_to_running_cell() {
    let (mut parts, agent) = late();
    let everybody = usize::from(BUCKETS);
    parts.buckets = BucketMap {
        first: Some(TWO),
        regions: BTreeMap::from([(fra(), vec![TWO; everybody])]),
    };
    parts.give_up(&BTreeSet::from([TWO]), None);
    assert_eq!(parts.region_to_move(), Some((fra(), TWO, ONE)));
    assert_eq!(parts.buckets.first, Some(ONE));
    let since = parts.applied;
    let seat = Some(Seat { cell: ONE, since });
    assert_eq!(parts.seat_of(&agent), seat, "agents move immediately");
    let moved = ControlCommand::MoveRegion {
        region: fra(),
        cell: ONE,
    };
    let parts = asked(parts, vec![moved]);
    assert_eq!(parts.home_of(&web(), &customer("ming")), Ok(ONE));
    assert_eq!(parts.seat_of(&agent), seat);
    assert_eq!(parts.region_to_move(), None);
    assert!(
        parts.agents_to_move().is_empty(),
        "an abandoned cell cannot release agents"
    );
    assert_eq!(parts.cell_name(TWO), "fra-c1");
    assert_eq!(parts.next_cell_name(&fra()), "fra-c2");
}

#[test]
fn region_moving_to_abandoned_cell_returns_to_previous_owner()
 {
    let (mut parts, agent) = late();
    let seat = parts.seat_of(&agent);
    assert_eq!(parts.region_to_move(), Some((fra(), ONE, TWO)));
    parts.give_up(&BTreeSet::from([TWO]), None);
    assert_eq!(
        parts.home_of(&web(), &customer("ming")),
        Ok(ONE),
        "the previous owner serves the customer unless it released the region"
    );
    assert_eq!(parts.region_to_move(), Some((fra(), TWO, ONE)));
    let moved = ControlCommand::MoveRegion {
        region: fra(),
        cell: ONE,
    };
    let parts = asked(parts, vec![moved]);
    assert_eq!(parts.region_to_move(), None);
    assert_eq!(parts.home_of(&web(), &customer("ming")), Ok(ONE));
    assert_eq!(parts.seat_of(&agent), seat, "agents stay where they are");
    assert!(parts.agents_to_move().is_empty());
}

#[test]
fn new_cell_of_site_takes_region_from_successor() {
    const THREE: CellId = CellId(3);
    let (mut parts, _) = late();
    parts.give_up(&BTreeSet::from([TWO]), None);
    parts.cells.insert(THREE, cell("fra-c2"));
    assert_eq!(parts.region_to_move(), Some((fra(), TWO, ONE)));
    let moved = ControlCommand::MoveRegion {
        region: fra(),
        cell: ONE,
    };
    let parts = asked(parts, vec![moved]);
    assert_eq!(parts.region_to_move(), Some((fra(), ONE, THREE)));
}

#[test]
fn cell_name_is_not_reused_after_home_site_changes() {
    let mut parts = two_cells();
    assert_eq!(parts.next_cell_name(&sha()), "sha-c1");
    parts.cells.get_mut(&TWO).expect("the cell exists").home = sha();
    assert_eq!(parts.next_cell_name(&fra()), "fra-c2");
}

#[test]
fn abandon_is_idempotent_and_refused_for_last_running_cell() {
    let give_up = |id: &str, cell| {
        ControlCommand::GiveUpCell(GiveUpCell {
            request_id: RequestId::new(id).expect("well formed"),
            by: StaffId::new("op").expect("well formed"),
            cell,
        })
    };
    let (parts, _) = late();
    let parts = asked(parts, vec![give_up("g1", TWO), give_up("g2", TWO)]);
    assert_eq!(parts.given_up.len(), 1);
    let entry = ControlEntry {
        at: CellTime(0),
        wall_ms: 0,
        command: give_up("g3", ONE),
    };
    let refused = Control::from_parts(parts).apply(LogIndex(9), &entry).reply;
    let cell = "main".to_owned();
    assert_eq!(refused, Err(ControlRefusal::NoOtherCell { cell }));
}
