//! Tests for the assessment and debouncing of site health.

use std::collections::{BTreeMap, BTreeSet};

use super::check_test::small_plan;
use super::placement::first_member;
use super::sites::{
    BETTER_AFTER_MS, Failback, GIVEN_UP_AFTER_MS, Heard, Lasting, SiteState, Stuck, WORSE_AFTER_MS,
    judge, stuck_without,
};
use super::state_test::{Bench, apply, site};
use super::{ControlCommand, ControlRefusal};
use crate::ids::{CellId, CellTime, NodeId};

/// Builds reachability reports. The nodes of `fra`, `sha` and `iad` are 1, 2 and 3.
fn heard(rows: &[(&str, &[u64])]) -> Heard {
    let row = |(from, nodes): &(&str, &[u64])| {
        let nodes: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
        (site(from), nodes)
    };
    rows.iter().map(row).collect()
}

fn judged(heard: &Heard) -> Option<[SiteState; 3]> {
    let bench = Bench::with_three_sites();
    let judged = judge(bench.control.parts(), heard)?;
    Some(["fra", "sha", "iad"].map(|name| judged[&site(name)]))
}

#[test]
fn unreachable_site_is_down_and_partly_reachable_site_is_degraded() {
    use SiteState::{Degraded, Down, Up};
    let well = heard(&[
        ("fra", &[1, 2, 3]),
        ("sha", &[1, 2, 3]),
        ("iad", &[1, 2, 3]),
    ]);
    assert_eq!(judged(&well), Some([Up, Up, Up]));
    let lost = heard(&[("fra", &[1, 2]), ("sha", &[1, 2])]);
    assert_eq!(judged(&lost), Some([Up, Up, Down]));
    let cut = heard(&[("fra", &[1, 2, 3]), ("sha", &[1, 2]), ("iad", &[1, 3])]);
    assert_eq!(judged(&cut), Some([Up, Degraded, Degraded]));
    let alone = heard(&[("fra", &[1])]);
    assert_eq!(judged(&alone), None, "a minority of sites cannot assess health");
}

/// Returns the group that has no quorum without `fra`, given the peers that each responding node
/// reaches.
fn stuck<'a>(bench: &'a Bench, rows: &[(u64, &[u64])]) -> Option<Stuck<'a>> {
    let row = |(from, nodes): &(u64, &[u64])| {
        let nodes = nodes.iter().copied().map(NodeId).collect();
        (NodeId(*from), nodes)
    };
    let hears = rows.iter().map(row).collect();
    stuck_without(bench.control.parts(), &site("fra"), &hears)
}

#[test]
fn groups_survive_site_loss_while_a_connected_majority_responds() {
    let mut bench = Bench::with_cell();
    let running = ControlCommand::CellRunning { cell: CellId(1) };
    bench.ask(running).expect("the cell starts");
    assert_eq!(stuck(&bench, &[(2, &[3]), (3, &[2])]), None);
    let one_line = stuck(&bench, &[(2, &[3]), (3, &[])]);
    assert_eq!(one_line, None, "one node that reaches a majority is enough");
    let control = Some(Stuck::Control);
    assert_eq!(stuck(&bench, &[(2, &[3])]), control, "node 3 did not respond");
    assert_eq!(stuck(&bench, &[(2, &[1]), (3, &[1])]), control);
    assert_eq!(stuck(&bench, &[(1, &[2, 3]), (2, &[1])]), control);
    // Three of five sites are a majority of the control group, but not of a cell that votes at the
    // first three sites.
    bench.join_site("rom");
    bench.join_site("lis");
    let three = stuck(&bench, &[(3, &[4, 5]), (4, &[3, 5]), (5, &[3, 4])]);
    assert_eq!(three, Some(Stuck::Cell("main")));
}

#[test]
fn site_is_declared_down_after_3_seconds_and_up_after_30() {
    assert_eq!((WORSE_AFTER_MS, BETTER_AFTER_MS), (3_000, 30_000));
    let mut bench = Bench::with_three_sites();
    let mut lasting = Lasting::default();
    let mut look = |bench: &Bench, state, now_ms| {
        let judged = BTreeMap::from([(site("iad"), state)]);
        lasting.due(bench.control.parts(), Some(&judged), CellTime(now_ms))
    };
    let down = vec![(site("iad"), SiteState::Down)];
    assert_eq!(look(&bench, SiteState::Down, 0), []);
    assert_eq!(look(&bench, SiteState::Down, 2_999), []);
    assert_eq!(look(&bench, SiteState::Up, 3_000), [], "the outage was too short");
    assert_eq!(look(&bench, SiteState::Degraded, 4_000), []);
    assert_eq!(
        look(&bench, SiteState::Down, 7_000),
        down,
        "the site has been unhealthy throughout"
    );
    let declare = |state| ControlCommand::DeclareSite {
        site: site("iad"),
        state,
    };
    bench.ask(declare(SiteState::Down)).expect("is declared");
    assert_eq!(look(&bench, SiteState::Down, 8_000), []);
    assert_eq!(look(&bench, SiteState::Up, 9_000), []);
    assert_eq!(look(&bench, SiteState::Up, 38_999), []);
    let up = vec![(site("iad"), SiteState::Up)];
    assert_eq!(look(&bench, SiteState::Up, 39_000), up);
}

#[test]
fn extended_outage_starts_after_ten_minutes_despite_leader_changes() {
    assert_eq!(GIVEN_UP_AFTER_MS, 600_000);
    let mut bench = Bench::with_three_sites();
    let declared = ControlCommand::DeclareSite {
        site: site("iad"),
        state: SiteState::Down,
    };
    bench.ask(declared).expect("is declared");
    let parts = bench.control.parts();
    let since = parts.sites[&site("iad")].since;
    assert_eq!(since, parts.now);
    let look = |leader: &mut Lasting, state, after_ms| {
        let judged = BTreeMap::from([(site("iad"), state)]);
        leader.due(parts, Some(&judged), since.plus_ms(after_ms))
    };
    let [mut first, mut second, mut third] = [(); 3].map(|()| Lasting::default());
    assert_eq!(look(&mut first, SiteState::Down, 0), []);
    assert_eq!(look(&mut first, SiteState::Down, 590_000), []);
    assert_eq!(look(&mut second, SiteState::Down, 595_000), []);
    assert_eq!(look(&mut second, SiteState::Down, 599_999), []);
    let given_up = [(site("iad"), SiteState::GivenUp)];
    assert_eq!(look(&mut second, SiteState::Down, 600_000), given_up);
    assert_eq!(look(&mut third, SiteState::Up, 601_000), [], "the site is reachable again");
    assert_eq!(look(&mut third, SiteState::Down, 602_000), [], "the recovery was brief, but the debounce restarts");
    assert_eq!(look(&mut third, SiteState::Down, 605_000), given_up);
}

#[test]
fn setting_site_state_is_idempotent_and_needs_existing_site() {
    let mut bench = Bench::with_three_sites();
    let declare = |name| ControlCommand::DeclareSite {
        site: site(name),
        state: SiteState::Down,
    };
    assert_eq!(bench.apply(declare("iad")).1.len(), 1);
    assert_eq!(bench.apply(declare("iad")).1, []);
    let unknown = ControlRefusal::SiteNotFound { site: site("lon") };
    assert_eq!(bench.ask(declare("lon")), Err(unknown));
}

#[test]
fn automatic_failback_happens_only_if_configured() {
    let mut bench = Bench::with_three_sites();
    let mut failback = Failback::default();
    let declare = |state| ControlCommand::DeclareSite {
        site: site("iad"),
        state,
    };
    bench.ask(declare(SiteState::Down)).expect("is declared");
    bench.ask(declare(SiteState::Up)).expect("is declared");
    assert_eq!(failback.due(bench.control.parts(), 0), []);
    assert_eq!(
        failback.due(bench.control.parts(), 90_000_000),
        [],
        "failback is manual by default"
    );

    let mut plan = small_plan();
    plan.policy.failback_ms = 600_000;
    bench.ask(apply("failback", 0, plan)).expect("is applied");
    assert_eq!(failback.due(bench.control.parts(), 90_000_000), []);
    assert_eq!(failback.due(bench.control.parts(), 90_599_999), []);
    bench
        .ask(declare(SiteState::Degraded))
        .expect("is declared");
    assert_eq!(
        failback.due(bench.control.parts(), 90_600_000),
        [],
        "the site is degraded"
    );
    bench.ask(declare(SiteState::Up)).expect("is declared");
    assert_eq!(failback.due(bench.control.parts(), 90_700_000), []);
    let due = failback.due(bench.control.parts(), 91_300_000);
    assert_eq!(due, [site("iad")]);
}

#[test]
fn another_member_bootstraps_cell_if_home_site_is_down() {
    let mut bench = Bench::with_cell();
    let first = |bench: &Bench| {
        let parts = bench.control.parts();
        first_member(parts, &parts.cells[&CellId(1)])
    };
    assert_eq!(first(&bench), Some(NodeId(1)), "it is at the home site");
    let (site, state) = (site("fra"), SiteState::Down);
    let declared = ControlCommand::DeclareSite { site, state };
    bench.ask(declared).expect("the site exists");
    assert_eq!(first(&bench), Some(NodeId(3)));
}
