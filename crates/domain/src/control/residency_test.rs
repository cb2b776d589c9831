//! Tests that voter placement never violates data residency.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::check_test::small_plan;
use super::command::{
    ApplyLayout, CreateCell, Drain, FIRST_CELL, GiveUpCell, LayoutChange, Place, PlaceCell, Resume,
    RetireNode, StageLayout,
};
use super::home::NoHome;
use super::placement::{new_cell_members, wanted_members, wanted_place};
use super::state_test::{Bench, apply, request, site, staff};
use super::{ControlCommand, ControlParts, ControlRefusal, SiteState};
use crate::ids::{AccountId, CellId, CustomerKey, NodeId, SiteId};
use crate::plan::{FloorPlan, Residency};

const SITES: [&str; 5] = ["dub", "fra", "iad", "muc", "sha"];

fn web() -> AccountId {
    AccountId::new("web-de").expect("well formed")
}

fn bound() -> Residency {
    Residency::at(["dub", "fra", "muc"].map(site).into())
}

/// Returns a configuration whose only account belongs to `fra` and is restricted to `dub`, `fra`
/// and `muc`.
fn bound_plan() -> FloorPlan {
    let mut plan = small_plan();
    let account = plan.accounts.get_mut(&web()).expect("the account exists");
    account.residency = bound();
    plan
}

/// Extends the cluster to five sites with one node each.
fn five_sites(mut bench: Bench) -> Bench {
    bench.join_site("muc");
    bench.join_site("dub");
    bench
}

fn create(bench: &mut Bench, home: &str) -> CellId {
    let parts = bench.control.parts();
    let (id, home) = (parts.next_cell, site(home));
    let name = parts.next_cell_name(&home);
    let members = new_cell_members(parts, &home).expect("there are enough sites");
    let created = bench.ask(ControlCommand::CreateCell(CreateCell {
        request_id: request(&format!("new-{id}")),
        by: staff(),
        name,
        home,
        members,
    }));
    created.expect("is created");
    id
}

/// Builds a cluster with one cell for the restricted account and one unrestricted cell.
fn with_bound_cell() -> Bench {
    let mut bench = five_sites(Bench::with_three_sites());
    bench
        .ask(apply("p1", 0, bound_plan()))
        .expect("no cell exists yet");
    let cells = [create(&mut bench, "fra"), create(&mut bench, "iad")];
    for cell in cells {
        let runs = bench.ask(ControlCommand::CellRunning { cell });
        runs.expect("the cell starts");
    }
    bench
}

fn home(parts: &ControlParts) -> Result<CellId, NoHome> {
    parts.home_of(&web(), &CustomerKey::new("ann").expect("well formed"))
}

fn voting(bench: &Bench, cell: CellId) -> Vec<String> {
    let wanted = wanted_members(bench.control.parts(), cell);
    wanted.keys().map(ToString::to_string).collect()
}

fn declare(bench: &mut Bench, name: &str, state: SiteState) {
    let site = site(name);
    let declared = bench.ask(ControlCommand::DeclareSite { site, state });
    declared.expect("the site exists");
}

#[test]
fn cell_stays_within_residency_when_most_allowed_sites_are_lost() {
    let mut bench = with_bound_cell();
    assert_eq!(voting(&bench, FIRST_CELL), ["dub", "fra", "muc"]);
    for name in ["dub", "muc"] {
        declare(&mut bench, name, SiteState::Down);
        declare(&mut bench, name, SiteState::GivenUp);
    }
    assert_eq!(voting(&bench, FIRST_CELL), ["dub", "fra", "muc"]);
    let muc = bench.control.parts().cells[&FIRST_CELL].members[&site("muc")];
    let retired = |successor, id| {
        ControlCommand::RetireNode(RetireNode {
            request_id: request(id),
            by: staff(),
            node: muc,
            successor,
        })
    };
    let refused = ControlRefusal::NoSuccessorWithin {
        node: muc,
        cell: "fra-c1".to_owned(),
        residency: bound(),
    };
    assert_eq!(bench.ask(retired(None, "r1")), Err(refused));
    let outside = ControlRefusal::OutsideResidency {
        cell: "fra-c1".to_owned(),
        site: site("sha"),
        residency: bound(),
    };
    // Node 2 is at `sha`.
    let named = bench.ask(retired(Some(NodeId(2)), "r2"));
    assert_eq!(named, Err(outside.clone()));
    let assigned = bench.ask(ControlCommand::StageLayout(StageLayout {
        request_id: request("l1"),
        by: staff(),
        change: LayoutChange::Assign {
            cell: FIRST_CELL,
            sites: ["dub", "fra", "sha"].map(site).into(),
        },
    }));
    assert_eq!(assigned, Err(outside));
}

#[test]
fn config_violated_by_current_voters_is_refused_until_they_move() {
    let mut bench = five_sites(Bench::with_cell());
    bench
        .ask(apply("p1", 0, small_plan()))
        .expect("the account is unrestricted");
    let faults = bench.control.parts().misplaced(&bound_plan());
    let told: Vec<String> = faults.iter().map(ToString::to_string).collect();
    let fault = "channel_account.web-de.residency: cell main stores this channel account's data but has a voter at \
     iad: run `antiphon layout assign main --site fra --site dub --site muc` and `antiphon layout \
     apply`, then retry after the cell has moved";
    assert_eq!(told, [fault]);
    let fault = fault.to_owned();
    let refused = bench.ask(apply("p2", 1, bound_plan()));
    assert_eq!(refused, Err(ControlRefusal::PlanMisplaced { fault }));
    // Nodes 1, 4 and 5 are at `fra`, `muc` and `dub`.
    bench.place(&[1, 4, 5].map(NodeId));
    bench
        .ask(apply("p3", 1, bound_plan()))
        .expect("the voters now satisfy the residency");
    assert_eq!(home(bench.control.parts()), Ok(FIRST_CELL));
}

#[test]
fn no_home_cell_while_successor_violates_residency() {
    let mut bench = with_bound_cell();
    assert_eq!(home(bench.control.parts()), Ok(FIRST_CELL));
    let lost = bench.ask(ControlCommand::GiveUpCell(GiveUpCell {
        request_id: request("g1"),
        by: staff(),
        cell: FIRST_CELL,
    }));
    lost.expect("another cell is running");
    let parts = bench.control.parts();
    assert_eq!(home(parts), Err(NoHome::Outside));
    let told: Vec<_> = parts.without_home().collect();
    assert_eq!(told, [(&web(), &bound())]);
    // Unrelated configuration changes are still accepted.
    let mut other = bound_plan();
    other.accounts.get_mut(&web()).expect("the account exists").boost_ms = 1;
    bench.ask(apply("p2", 1, other)).expect("the residency is unchanged");
    // The site gets a new cell, which takes over the customers.
    let cell = create(&mut bench, "fra");
    bench
        .ask(ControlCommand::CellRunning { cell })
        .expect("the cell starts");
    let region = site("fra");
    // The region goes to the assigned successor first, which knows the customers who started there.
    let heir = CellId(2);
    for (from, to) in [(FIRST_CELL, heir), (heir, cell)] {
        let mut moves = bench.control.parts().regions_to_move();
        assert!(moves.any(|moves| moves == (region.clone(), from, to)));
        drop(moves);
        let moved = ControlCommand::MoveRegion {
            region: region.clone(),
            cell: to,
        };
        bench.ask(moved).expect("the move is recorded");
    }
    assert_eq!(home(bench.control.parts()), Ok(cell));
    assert_eq!(bench.control.parts().without_home().count(), 0);
}

#[test]
fn residual_data_keeps_restricting_its_cell() {
    let mut bench = with_bound_cell();
    let mut moved = bound_plan();
    let account = moved.accounts.get_mut(&web()).expect("the account exists");
    account.site = site("muc");
    // `muc` has no cell of its own yet, so its customers also start in the default cell.
    bench.ask(apply("p2", 1, moved)).expect("the cell still satisfies the residency");
    let cell = create(&mut bench, "muc");
    bench
        .ask(ControlCommand::CellRunning { cell })
        .expect("the cell starts");
    let region = site("muc");
    bench
        .ask(ControlCommand::MoveRegion { region, cell })
        .expect("the move is recorded");
    let parts = bench.control.parts();
    assert_eq!(home(parts), Ok(cell));
    assert_eq!(
        parts.left_behind,
        BTreeMap::from([(FIRST_CELL, BTreeSet::from([web()]))])
    );
    assert_eq!(parts.residency_of(FIRST_CELL), bound());
}

#[test]
fn removed_account_keeps_restricting_its_cell() {
    let mut bench = with_bound_cell();
    let mut without = bound_plan();
    without.accounts.remove(&web());
    bench.ask(apply("p2", 1, without)).expect("the configuration is accepted");
    assert_eq!(bench.control.parts().residency_of(FIRST_CELL), bound());
}

/// Returns an arbitrary round-trip time to a site.
fn away_ms(to: &str, by: u8) -> u32 {
    u32::from(to.as_bytes()[0]) * u32::from(by) % 300
}

/// Submits one command, derived from three random numbers.
fn happen(bench: &mut Bench, n: usize, (what, at, more): (u8, u8, u8)) {
    let (id, by) = (request(&format!("q{n}")), staff());
    let name = site(SITES[usize::from(at) % SITES.len()]);
    let cell = CellId(1 + u32::from(more % 3));
    let parts = bench.control.parts();
    let nodes: Vec<(NodeId, SiteId)> = parts
        .living_nodes()
        .map(|(id, node)| (id, node.site.clone()))
        .collect();
    let (node, _) = nodes[usize::from(more) % nodes.len()];
    let place = Place::Site(name.clone());
    let command = match what % 10 {
        0 | 1 => {
            let states = [SiteState::Up, SiteState::Down, SiteState::GivenUp];
            let state = states[usize::from(more) % states.len()];
            ControlCommand::DeclareSite { site: name, state }
        }
        2 => ControlCommand::Drain(Drain {
            request_id: id,
            by,
            place,
            reason: "works".to_owned(),
            spread_ms: 0,
        }),
        3 => ControlCommand::Resume(Resume {
            request_id: id,
            by,
            place,
        }),
        4 => ControlCommand::RetireNode(RetireNode {
            request_id: id,
            by,
            node,
            successor: (at % 2 == 0).then_some(NodeId(1 + u64::from(at) % 10)),
        }),
        5 => {
            let sites = (0..3).map(|step| SITES[(usize::from(at) + step * 2) % SITES.len()]);
            let sites = sites.map(site).collect();
            let change = LayoutChange::Assign { cell, sites };
            ControlCommand::StageLayout(StageLayout {
                request_id: id,
                by,
                change,
            })
        }
        6 => ControlCommand::ApplyLayout(ApplyLayout {
            request_id: id,
            by,
            version: parts.layouts.last,
        }),
        7 => ControlCommand::MeasureSite {
            site: name,
            away_ms: SITES.map(|to| (site(to), away_ms(to, more))).into(),
        },
        // Report either the desired placement or an arbitrary one.
        8 => ControlCommand::PlaceCell(wanted_place(parts, cell)),
        _ => {
            let members = nodes.iter().skip(usize::from(at) % 5).take(3);
            let members = members.map(|(id, site)| (site.clone(), *id)).collect();
            let deputies = BTreeMap::new();
            ControlCommand::PlaceCell(PlaceCell {
                cell,
                members,
                deputies,
            })
        }
    };
    drop(bench.ask(command));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn no_command_sequence_places_voter_outside_residency(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..60)) {
        let mut bench = with_bound_cell();
        SITES.iter().for_each(|name| bench.join_again(name));
        for (n, step) in steps.into_iter().enumerate() {
            happen(&mut bench, n, step);
            let parts = bench.control.parts();
            prop_assert_eq!(home(parts), Ok(FIRST_CELL));
            let (members, wanted) = (&parts.cells[&FIRST_CELL].members, wanted_members(parts, FIRST_CELL));
            let made = new_cell_members(parts, &site("fra")).unwrap_or_default();
            for at in members.keys().chain(wanted.keys()).chain(made.keys()) {
                prop_assert!(bound().allows(at), "{at} after {step:?}");
            }
            prop_assert!(wanted.len() >= members.len());
        }
    }
}
