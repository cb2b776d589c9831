//! Tests for drains and site failover, and for their effect on leaders and voters.

use super::command::{Drain, Place, Resume};
use super::leading::{
    HOME_AFTER_MS, HOME_APART_MS, HOME_EVERY_MS, Heir, Homeward, heir, successor,
};
use super::placement::{control_voters, wanted_members};
use super::sites::Lost;
use super::state_test::{Bench, request, site, staff};
use super::{ControlCommand, ControlRefusal, SiteState};
use crate::ids::{CellId, NodeId};

const FRA: NodeId = NodeId(1);
const SHA: NodeId = NodeId(2);
const IAD: NodeId = NodeId(3);
const LON: NodeId = NodeId(4);

fn drain(id: &str, place: Place) -> ControlCommand {
    drain_within(id, place, 60_000)
}

fn drain_within(id: &str, place: Place, spread_ms: u64) -> ControlCommand {
    ControlCommand::Drain(Drain {
        request_id: request(id),
        by: staff(),
        place,
        reason: "new disks".to_owned(),
        spread_ms,
    })
}

fn resume(id: &str, place: Place) -> ControlCommand {
    ControlCommand::Resume(Resume {
        request_id: request(id),
        by: staff(),
        place,
    })
}

fn at(name: &str) -> Place {
    Place::Site(site(name))
}

fn declare(bench: &mut Bench, name: &str, state: SiteState) {
    let site = site(name);
    let declared = ControlCommand::DeclareSite { site, state };
    bench.ask(declared).expect("the site exists");
}

/// Returns the desired voters of the only cell, whose home site is `fra`.
fn voters(bench: &Bench) -> Vec<NodeId> {
    let parts = bench.control.parts();
    let wanted = wanted_members(parts, CellId(1));
    let mut nodes: Vec<NodeId> = wanted.into_values().collect();
    nodes.sort();
    nodes
}

fn heir_of(bench: &Bench, leader: NodeId) -> Option<Heir> {
    let near: Vec<NodeId> = [FRA, SHA, IAD]
        .into_iter()
        .filter(|node| *node != leader)
        .collect();
    heir(bench.control.parts(), leader, Some(&site("fra")), &near)
}

#[test]
fn drained_node_transfers_leadership_immediately_and_serves_after_resume() {
    let mut bench = Bench::with_cell();
    assert!(bench.control.parts().serves(FRA));
    assert_eq!(heir_of(&bench, FRA), None);
    bench
        .ask(drain("d1", Place::Node(FRA)))
        .expect("the drain is accepted");
    assert!(!bench.control.parts().serves(FRA));
    assert_eq!(heir_of(&bench, FRA), Some(Heir::AtOnce(SHA)));
    assert_eq!(heir_of(&bench, SHA), None, "the home site cannot lead");
    assert_eq!(voters(&bench), [FRA, SHA, IAD], "the drained node keeps voting");
    bench.ask(resume("r1", Place::Node(FRA))).expect("serves");
    assert!(bench.control.parts().serves(FRA));
    assert_eq!(heir_of(&bench, SHA), Some(Heir::InTime(FRA)));
}

#[test]
fn shorter_drain_period_applies_when_node_and_site_are_drained() {
    let mut bench = Bench::with_cell();
    let within = |bench: &Bench| bench.control.parts().emptied_within_ms(FRA);
    assert_eq!(within(&bench), None);
    bench
        .ask(drain("d1", Place::Node(FRA)))
        .expect("the drain is accepted");
    assert_eq!(within(&bench), Some(60_000));
    bench
        .ask(drain_within("d2", at("fra"), 0))
        .expect("the immediate drain is accepted");
    assert_eq!(within(&bench), Some(0));
    bench.ask(resume("r1", at("fra"))).expect("serves");
    assert_eq!(within(&bench), Some(60_000), "the node is still drained");
}

#[test]
fn site_drain_involves_peers_only_if_site_has_several_nodes() {
    let mut bench = Bench::with_cell();
    let with_others = |bench: &Bench| bench.control.parts().is_emptied_with_others(FRA);
    bench.ask(drain("d1", at("fra"))).expect("the drain is accepted");
    assert!(!with_others(&bench), "it is the site's only node");
    bench.join_again("fra");
    assert!(with_others(&bench));
    bench.ask(resume("r1", at("fra"))).expect("serves");
    let alone = drain("d2", Place::Node(FRA));
    bench.ask(alone).expect("the drain is accepted");
    assert!(!with_others(&bench), "the other node still accepts clients");
}

#[test]
fn refuses_drain_that_leaves_group_without_leader() {
    let mut bench = Bench::with_cell();
    bench.ask(drain("d1", at("fra"))).expect("two sites remain");
    bench
        .ask(drain("d2", Place::Node(SHA)))
        .expect("one site remains");
    let group = "control".to_owned();
    let refused = bench.ask(drain("d3", at("iad")));
    assert_eq!(refused, Err(ControlRefusal::NobodyToLead { group }));
    let unknown = ControlRefusal::SiteNotFound { site: site("lon") };
    assert_eq!(bench.ask(drain("d4", at("lon"))), Err(unknown));
}

#[test]
fn down_site_does_not_count_as_remaining_leader() {
    let mut bench = Bench::with_cell();
    declare(&mut bench, "sha", SiteState::Down);
    bench.ask(drain("d1", at("fra"))).expect("one site remains");
    let group = "control".to_owned();
    let refused = bench.ask(drain("d2", at("iad")));
    assert_eq!(refused, Err(ControlRefusal::NobodyToLead { group }));
}

#[test]
fn drained_site_hands_votes_to_spare_site_and_regains_home_votes_on_resume() {
    let mut bench = Bench::with_cell();
    bench.ask(drain("d1", at("fra"))).expect("the drain is accepted");
    assert_eq!(voters(&bench), [FRA, SHA, IAD], "there is no spare site");
    bench.join_site("lon");
    assert_eq!(voters(&bench), [SHA, IAD, LON]);
    let of_control = control_voters(bench.control.parts());
    assert!(!of_control.contains_key(&site("fra")), "{of_control:?}");
    bench.place(&[SHA, IAD, LON]);
    assert_eq!(voters(&bench), [SHA, IAD, LON]);
    bench.ask(resume("r1", at("fra"))).expect("serves");
    assert!(voters(&bench).contains(&FRA));
    assert_eq!(voters(&bench).len(), 3);
}

#[test]
fn recovered_site_leads_its_cell_again_after_resume() {
    let mut bench = Bench::with_cell();
    declare(&mut bench, "fra", SiteState::Down);
    declare(&mut bench, "fra", SiteState::Up);
    assert_eq!(bench.control.parts().sites[&site("fra")].lost, Lost::Lead);
    assert_eq!(heir_of(&bench, SHA), None);
    bench.ask(resume("r1", at("fra"))).expect("serves");
    assert_eq!(heir_of(&bench, SHA), Some(Heir::InTime(FRA)));
}

#[test]
fn failed_over_site_leads_only_as_last_resort_until_resumed() {
    let mut bench = Bench::with_cell();
    declare(&mut bench, "fra", SiteState::Down);
    declare(&mut bench, "fra", SiteState::Up);
    let next =
        |bench: &Bench, near: &[NodeId]| successor(bench.control.parts(), Some(&site("fra")), near);
    assert_eq!(next(&bench, &[FRA, IAD]), Some(IAD), "no failback before a resume");
    assert_eq!(next(&bench, &[FRA]), Some(FRA), "better than having no leader");
    assert_eq!(heir_of(&bench, FRA), Some(Heir::InTime(SHA)), "it hands over leadership that it won in an election");
    let control = heir(bench.control.parts(), FRA, None, &[SHA, IAD]);
    assert_eq!(control, Some(Heir::InTime(SHA)));
    bench
        .ask(drain("d1", Place::Node(SHA)))
        .expect("the drain is accepted");
    assert_eq!(heir_of(&bench, SHA), Some(Heir::AtOnce(IAD)));
    declare(&mut bench, "iad", SiteState::Degraded);
    assert_eq!(heir_of(&bench, FRA), None, "no other site is healthy");
    bench.ask(resume("r1", at("fra"))).expect("serves");
    assert_eq!(heir_of(&bench, SHA), Some(Heir::AtOnce(FRA)));
    assert_eq!(heir_of(&bench, FRA), None);
    assert_eq!(next(&bench, &[IAD, FRA]), Some(FRA));
}

#[test]
fn site_drained_before_shutdown_does_not_fail_over() {
    let mut bench = Bench::with_cell();
    bench
        .ask(drain("d1", Place::Node(FRA)))
        .expect("the drain is accepted");
    declare(&mut bench, "fra", SiteState::Down);
    declare(&mut bench, "fra", SiteState::Up);
    assert_eq!(heir_of(&bench, SHA), None, "still drained");
    bench.ask(resume("r1", Place::Node(FRA))).expect("serves");
    assert_eq!(heir_of(&bench, SHA), Some(Heir::InTime(FRA)));
}

#[test]
fn drained_node_leads_after_resume_regardless_of_downtime() {
    let mut bench = Bench::with_cell();
    bench.join_site("lon");
    bench
        .ask(drain("d1", Place::Node(FRA)))
        .expect("the drain is accepted");
    declare(&mut bench, "fra", SiteState::Down);
    declare(&mut bench, "fra", SiteState::GivenUp);
    assert_eq!(voters(&bench), [SHA, IAD, LON], "other sites vote during the outage");
    declare(&mut bench, "fra", SiteState::Up);
    bench.place(&[SHA, IAD, LON]);
    assert!(voters(&bench).contains(&FRA));
    assert_eq!(heir_of(&bench, SHA), None, "still drained");
    bench.ask(resume("r1", Place::Node(FRA))).expect("serves");
    assert_eq!(heir_of(&bench, SHA), Some(Heir::InTime(FRA)));
}

#[test]
fn site_in_extended_outage_loses_votes_until_resumed() {
    let mut bench = Bench::with_cell();
    bench.join_site("lon");
    declare(&mut bench, "iad", SiteState::Down);
    assert_eq!(voters(&bench), [FRA, SHA, IAD], "the site may still recover");
    declare(&mut bench, "iad", SiteState::GivenUp);
    assert_eq!(voters(&bench), [FRA, SHA, LON]);
    declare(&mut bench, "iad", SiteState::Up);
    assert_eq!(voters(&bench), [FRA, SHA, LON]);
    bench.ask(resume("r1", at("iad"))).expect("serves");
    assert!(bench.control.parts().is_to_vote(&site("iad")));
}

#[test]
fn failback_waits_one_minute_and_repeats_at_most_every_five() {
    assert_eq!((HOME_AFTER_MS, HOME_EVERY_MS), (60_000, 300_000));
    let home = Some(Heir::InTime(FRA));
    let mut homeward = Homeward::default();
    assert_eq!(homeward.due(1, home, 0), None);
    assert_eq!(homeward.due(1, home, 59_999), None);
    assert_eq!(homeward.due(1, None, 60_000), None, "the home site was unhealthy");
    assert_eq!(homeward.due(1, home, 61_000), None);
    assert_eq!(homeward.due(1, home, 121_000), Some(FRA));
    assert_eq!(homeward.due(1, home, 122_000), None, "a transfer was just attempted");
    assert_eq!(homeward.due(1, home, 420_999), None);
    assert_eq!(homeward.due(1, home, 421_000), Some(FRA));
    let drained = Some(Heir::AtOnce(SHA));
    assert_eq!(homeward.due(1, drained, 421_001), Some(SHA), "a drain is not delayed");
}

#[test]
fn failback_is_staggered_but_drain_transfers_are_immediate() {
    let home = Some(Heir::InTime(FRA));
    let mut homeward = Homeward::default();
    assert_eq!([1, 2].map(|group| homeward.due(group, home, 0)), [None; 2]);
    let mut at = |group, ms| homeward.due(group, home, HOME_AFTER_MS + ms);
    assert_eq!((at(1, 0), at(2, 0)), (Some(FRA), None));
    assert_eq!(at(2, HOME_APART_MS - 1), None);
    assert_eq!(at(2, HOME_APART_MS), Some(FRA));
    let emptied = Some(Heir::AtOnce(SHA));
    let leaves = |group| homeward.due(group, emptied, HOME_AFTER_MS + HOME_APART_MS);
    assert_eq!([1, 2].map(leaves), [Some(SHA); 2]);
}
