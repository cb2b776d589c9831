//! Tests for the permanent replacement of a site.

use super::command::{Drain, FIRST_CELL, LayoutChange, Place, ReplaceSite, StageLayout};
use super::placement::{control_voters, wanted_members};
use super::reply::ControlReply;
use super::sites::Lost;
use super::state_test::{Bench, request, site, staff};
use super::{ControlCommand, ControlDone, ControlRefusal, SiteState};
use crate::ids::NodeId;

const FRA: NodeId = NodeId(1);
const SHA: NodeId = NodeId(2);
const IAD: NodeId = NodeId(3);
/// The ID of the next node to join.
const NEXT: NodeId = NodeId(4);

fn replace(bench: &mut Bench, id: &str, nodes: &[NodeId], successor: &str) -> ControlReply {
    bench.ask(ControlCommand::ReplaceSite(ReplaceSite {
        request_id: request(id),
        by: staff(),
        site: site("fra"),
        nodes: nodes.iter().copied().collect(),
        successor: site(successor),
    }))
}

fn declare(bench: &mut Bench, state: SiteState) {
    let site = site("fra");
    let declared = bench.ask(ControlCommand::DeclareSite { site, state });
    declared.expect("the site exists");
}

/// Returns the desired voters of the only cell, whose initial home site is `fra`, and of the
/// control group.
fn voters(bench: &Bench) -> [Vec<NodeId>; 2] {
    let parts = bench.control.parts();
    [wanted_members(parts, FIRST_CELL), control_voters(parts)].map(|voters| {
        let mut voters: Vec<NodeId> = voters.into_values().collect();
        voters.sort();
        voters
    })
}

fn has_lost(bench: &Bench) -> Lost {
    bench.control.parts().sites[&site("fra")].lost
}

#[test]
fn new_nodes_take_over_votes_and_leadership_in_one_entry() {
    let mut bench = Bench::with_cell();
    declare(&mut bench, SiteState::Down);
    bench.join_again("fra");
    assert_eq!(has_lost(&bench), Lost::Lead);
    assert_eq!(
        replace(&mut bench, "r1", &[FRA], "fra"),
        Ok(ControlDone::Nothing)
    );
    assert_eq!(voters(&bench), [[SHA, IAD, NEXT], [SHA, IAD, NEXT]]);
    assert_eq!(has_lost(&bench), Lost::Nothing);
    let before = bench.control.parts().clone();
    let again = replace(&mut bench, "r1", &[], "fra");
    assert_eq!(again, Ok(ControlDone::Nothing), "a retry gets the same reply");
    assert_eq!(bench.control.parts().nodes, before.nodes);
}

#[test]
fn drained_site_stays_drained_after_node_replacement() {
    let mut bench = Bench::with_cell();
    declare(&mut bench, SiteState::Down);
    bench.join_again("fra");
    let drain = ControlCommand::Drain(Drain {
        request_id: request("d1"),
        by: staff(),
        place: Place::Site(site("fra")),
        reason: "no roof yet".to_owned(),
        spread_ms: 0,
    });
    bench.ask(drain).expect("other nodes can lead");
    replace(&mut bench, "r1", &[FRA], "fra").expect("a replacement node has joined");
    assert!(bench.control.parts().sites[&site("fra")].drained.is_some());
}

#[test]
fn successor_site_becomes_home_and_layout_can_change() {
    let mut bench = Bench::with_cell();
    bench.join_site("lon");
    let assign = |bench: &mut Bench, id: &str| {
        let sites = ["iad", "lon", "sha"].map(site).into();
        bench.ask(ControlCommand::StageLayout(StageLayout {
            request_id: request(id),
            by: staff(),
            change: LayoutChange::Assign {
                cell: FIRST_CELL,
                sites,
            },
        }))
    };
    let homeless = ControlRefusal::HomeWithoutMember { site: site("fra") };
    assert_eq!(assign(&mut bench, "l1"), Err(homeless));
    replace(&mut bench, "r1", &[FRA], "lon").expect("the successor site is healthy");
    assert_eq!(voters(&bench), [[SHA, IAD, NEXT], [SHA, IAD, NEXT]]);
    let cell = &bench.control.parts().cells[&FIRST_CELL];
    assert_eq!(cell.home, site("lon"));
    assert_eq!(
        assign(&mut bench, "l2"),
        Ok(ControlDone::Layout { version: 1 })
    );
}

#[test]
fn replacement_is_atomic() {
    let mut bench = Bench::with_cell();
    bench.join_again("fra");
    let before = bench.control.parts().nodes.clone();
    let refused = ControlRefusal::NoSuccessor {
        node: NEXT,
        group: "control".to_owned(),
    };
    let both = [FRA, NEXT];
    assert_eq!(
        replace(&mut bench, "r1", &both, "sha"),
        Err(refused),
        "only two sites would remain"
    );
    assert_eq!(bench.control.parts().nodes, before);
}

#[test]
fn refuses_unavailable_successor_and_intact_site() {
    let mut bench = Bench::with_cell();
    bench.join_site("lon");
    let nobody = |name| Err(ControlRefusal::NobodyThere { site: site(name) });
    assert_eq!(replace(&mut bench, "r1", &[FRA], "fra"), nobody("fra"));
    let whole = ControlRefusal::SiteWhole { site: site("fra") };
    assert_eq!(replace(&mut bench, "r2", &[], "fra"), Err(whole));
    let unknown = ControlRefusal::SiteNotFound { site: site("rom") };
    assert_eq!(replace(&mut bench, "r3", &[FRA], "rom"), Err(unknown));
    let elsewhere = ControlRefusal::MemberOfOtherSite {
        node: SHA,
        site: site("fra"),
    };
    assert_eq!(replace(&mut bench, "r4", &[SHA], "lon"), Err(elsewhere));
    let (lost, state) = (site("lon"), SiteState::Down);
    let declared = ControlCommand::DeclareSite { site: lost, state };
    bench.ask(declared).expect("the site exists");
    assert_eq!(replace(&mut bench, "r5", &[FRA], "lon"), nobody("lon"));
}
