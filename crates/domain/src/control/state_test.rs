//! Tests for the control state machine, and the fixture that the other control tests share.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::check_test::small_plan;
use super::command::{
    Addresses, ApplyPlan, ClusterId, ControlCommand, ControlEntry, CreateCell, FIRST_CELL, Found,
    Join, NodeAddress, PlaceCell, Profile, RemoveNode, RetireNode, SiteProfile,
};
use super::placement::{cell_members, control_voters, wanted_members};
use super::reply::{ControlDone, ControlEvent, ControlRefusal, ControlReply};
use super::state::{Control, PLANS_KEPT};
use super::{BUCKETS, Bucket};
use crate::ids::{
    AccountId, CellId, CellTime, CustomerKey, LogIndex, MachineVersion, NodeId, NodeName,
    PlanVersion, RequestId, SiteId, StaffId, TenantId,
};
use crate::plan::FloorPlan;

pub(super) fn site(name: &str) -> SiteId {
    SiteId::new(name).expect("well formed")
}

pub(super) fn request(text: &str) -> RequestId {
    RequestId::new(text).expect("well formed")
}

pub(super) fn staff() -> StaffId {
    StaffId::new("op").expect("well formed")
}

fn addresses(host: &str) -> Addresses {
    Addresses {
        peer: format!("{host}:7101"),
        api: format!("{host}:7100"),
    }
}

fn profile_of(name: &str) -> SiteProfile {
    SiteProfile {
        site: site(name),
        time_zone: "Europe/Berlin".to_owned(),
    }
}

/// A control state machine with a simulated log index and clock.
pub(super) struct Bench {
    pub(super) control: Control,
    index: u64,
    now: u64,
}

impl Bench {
    fn new() -> Self {
        Self {
            control: Control::new(),
            index: 0,
            now: 0,
        }
    }

    fn founded() -> Self {
        let mut bench = Self::new();
        bench.ask(found("c1")).expect("the first entry bootstraps the cluster");
        bench
    }

    pub(super) fn with_three_sites() -> Self {
        let mut bench = Self::founded();
        bench.ask(join("j2", "sha-n1", "sha")).expect("joins");
        bench.ask(join("j3", "iad-n1", "iad")).expect("joins");
        bench
    }

    pub(super) fn with_cell() -> Self {
        let mut bench = Self::with_three_sites();
        let members = cell_members(bench.control.parts());
        bench
            .ask(create_cell("k1", "main", members))
            .expect("is created");
        bench
    }

    pub(super) fn join_site(&mut self, name: &str) {
        let joined = self.ask(join(name, &format!("{name}-n1"), name));
        joined.expect("joins");
    }

    pub(super) fn join_again(&mut self, name: &str) {
        let joined = self.ask(join(&format!("{name}-2"), &format!("{name}-n2"), name));
        joined.expect("joins");
    }

    /// Makes `nodes` the voters of the only cell. The first node listed for a site is its primary
    /// voter, and the second is its secondary voter.
    pub(super) fn place(&mut self, nodes: &[NodeId]) {
        let (mut members, mut deputies) = (BTreeMap::new(), BTreeMap::new());
        for id in nodes {
            let site = self.control.parts().nodes[id].site.clone();
            match members.contains_key(&site) {
                true => deputies.insert(site, *id),
                false => members.insert(site, *id),
            };
        }
        let placed = PlaceCell {
            cell: FIRST_CELL,
            members,
            deputies,
        };
        self.ask(ControlCommand::PlaceCell(placed))
            .expect("is placed");
    }

    pub(super) fn ask(&mut self, command: ControlCommand) -> ControlReply {
        self.apply(command).0
    }

    pub(super) fn apply(&mut self, command: ControlCommand) -> (ControlReply, Vec<ControlEvent>) {
        self.index += 1;
        let entry = ControlEntry {
            at: CellTime(self.now),
            wall_ms: 1_700_000_000_000 + self.now,
            command,
        };
        let applied = self.control.apply(LogIndex(self.index), &entry);
        (applied.reply, applied.changed)
    }
}

fn found(cluster: &str) -> ControlCommand {
    ControlCommand::Found(Found {
        cluster: ClusterId::new(cluster).expect("well formed"),
        cluster_name: "demo".to_owned(),
        profile: Profile::Lan,
        one_cell: true,
        node: NodeName::new("fra-n1").expect("well formed"),
        site: profile_of("fra"),
        addresses: addresses("fra-n1"),
        program: "0.1.0".to_owned(),
        machine: MachineVersion(1),
    })
}

fn join(id: &str, name: &str, at: &str) -> ControlCommand {
    ControlCommand::Join(join_of(id, name, at))
}

fn join_of(id: &str, name: &str, at: &str) -> Join {
    Join {
        request_id: request(id),
        node: NodeName::new(name).expect("well formed"),
        site: profile_of(at),
        addresses: addresses(name),
        profile: Profile::Lan,
        program: "0.1.0".to_owned(),
        machine: MachineVersion(1),
    }
}

fn remove(id: &str, node: u64) -> ControlCommand {
    ControlCommand::RemoveNode(RemoveNode {
        request_id: request(id),
        by: staff(),
        node: NodeId(node),
    })
}

fn retire(id: &str, node: u64, successor: Option<u64>) -> ControlCommand {
    ControlCommand::RetireNode(RetireNode {
        request_id: request(id),
        by: staff(),
        node: NodeId(node),
        successor: successor.map(NodeId),
    })
}

/// Returns the desired primary voters of the first cell, ordered by site.
fn wanted(bench: &Bench) -> Vec<u64> {
    let parts = bench.control.parts();
    let wanted = wanted_members(parts, FIRST_CELL);
    wanted.into_values().map(|node| node.0).collect()
}

fn create_cell(id: &str, name: &str, members: BTreeMap<SiteId, NodeId>) -> ControlCommand {
    let home = members
        .keys()
        .next()
        .cloned()
        .unwrap_or_else(|| site("fra"));
    ControlCommand::CreateCell(CreateCell {
        request_id: request(id),
        by: staff(),
        name: name.to_owned(),
        home,
        members,
    })
}

fn apply_plan(id: &str, expected: u64, greeting: &str) -> ControlCommand {
    let mut plan = small_plan();
    for queue in plan.queues.values_mut() {
        queue.texts.greeting = greeting.into();
    }
    apply(id, expected, plan)
}

pub(super) fn apply(id: &str, expected: u64, plan: FloorPlan) -> ControlCommand {
    ControlCommand::ApplyPlan(ApplyPlan {
        request_id: request(id),
        by: staff(),
        expected: PlanVersion(expected),
        plan: Arc::new(plan),
    })
}

fn in_force(version: u64) -> ControlReply {
    Ok(ControlDone::PlanApplied {
        version: PlanVersion(version),
        unchanged: false,
    })
}

#[test]
fn commands_are_refused_before_bootstrap() {
    assert_eq!(
        Bench::new().ask(join("j1", "a", "fra")),
        Err(ControlRefusal::NotFounded)
    );
}

#[test]
fn bootstrap_is_idempotent_and_happens_once() {
    let mut bench = Bench::founded();
    let parts = bench.control.parts().clone();
    assert_eq!(
        bench.apply(found("c1")),
        (Ok(ControlDone::Joined { node: NodeId(1) }), Vec::new())
    );
    assert!(matches!(
        bench.ask(found("c2")),
        Err(ControlRefusal::AlreadyFounded { .. })
    ));
    assert_eq!(bench.control.parts().nodes, parts.nodes);
}

#[test]
fn node_ids_are_sequential_and_never_reused() {
    let mut bench = Bench::founded();
    assert_eq!(
        bench.ask(join("j2", "fra-n2", "fra")),
        Ok(ControlDone::Joined { node: NodeId(2) })
    );
    assert_eq!(bench.ask(remove("r1", 2)), Ok(ControlDone::Nothing));
    assert_eq!(
        bench.ask(join("j3", "fra-n2", "fra")),
        Ok(ControlDone::Joined { node: NodeId(3) })
    );
}

#[test]
fn retried_join_gets_same_id_at_any_time() {
    let mut bench = Bench::founded();
    bench.ask(join("j2", "fra-n2", "fra")).expect("joins");
    bench.now = 90_000_000;
    assert_eq!(
        bench.apply(join("j2", "fra-n2", "fra")),
        (Ok(ControlDone::Joined { node: NodeId(2) }), Vec::new())
    );
    let reused = ControlRefusal::RequestIdReused {
        request_id: request("j2"),
    };
    assert_eq!(bench.ask(join("j2", "fra-n9", "fra")), Err(reused));
    bench.ask(remove("r1", 2)).expect("is removed");
    assert_eq!(
        bench.ask(join("j2", "fra-n2", "fra")),
        Err(ControlRefusal::NodeRemoved { node: NodeId(2) })
    );
}

#[test]
fn refuses_name_of_current_member() {
    let mut bench = Bench::founded();
    let refusal = ControlRefusal::NodeNameInUse {
        name: NodeName::new("fra-n1").expect("well formed"),
        node: NodeId(1),
    };
    assert_eq!(bench.ask(join("j2", "fra-n1", "fra")), Err(refusal));
}

#[test]
fn refuses_mismatched_profile_at_join_and_restart() {
    let mut bench = Bench::founded();
    let refusal = ControlRefusal::ProfileDiffers {
        cluster: Profile::Lan,
        node: Profile::Global,
    };
    let join = Join {
        profile: Profile::Global,
        ..join_of("j2", "b", "fra")
    };
    assert_eq!(bench.ask(ControlCommand::Join(join)), Err(refusal.clone()));
    let moved = NodeAddress {
        node: NodeId(1),
        addresses: addresses("elsewhere"),
        profile: Profile::Global,
        program: "0.1.0".to_owned(),
        machine: MachineVersion(1),
    };
    assert_eq!(bench.ask(ControlCommand::NodeAddress(moved)), Err(refusal));
}

#[test]
fn address_announcement_is_idempotent() {
    let mut bench = Bench::founded();
    let moved = NodeAddress {
        node: NodeId(1),
        addresses: addresses("elsewhere"),
        profile: Profile::Lan,
        program: "0.2.0".to_owned(),
        machine: MachineVersion(1),
    };
    let (reply, changed) = bench.apply(ControlCommand::NodeAddress(moved.clone()));
    assert_eq!(
        (reply, changed),
        (
            Ok(ControlDone::Nothing),
            vec![ControlEvent::NodeMoved(moved.clone())]
        )
    );
    assert_eq!(
        bench.control.parts().nodes[&NodeId(1)].addresses,
        addresses("elsewhere")
    );
    assert_eq!(bench.apply(ControlCommand::NodeAddress(moved)).1, []);
}

#[test]
fn remove_refuses_voters_and_reports_removed_nodes() {
    let mut bench = Bench::with_cell();
    let refusal = ControlRefusal::NodeInCell {
        node: NodeId(2),
        cell: FIRST_CELL,
    };
    assert_eq!(bench.ask(remove("r1", 2)), Err(refusal));
    bench.ask(join("j4", "sha-n2", "sha")).expect("joins");
    bench.place(&[NodeId(1), NodeId(3), NodeId(4)]);
    assert_eq!(bench.ask(remove("r2", 2)), Ok(ControlDone::Nothing));
    assert_eq!(bench.ask(remove("r2", 2)), Ok(ControlDone::Nothing));
    assert_eq!(
        bench.ask(remove("r3", 2)),
        Err(ControlRefusal::NodeRemoved { node: NodeId(2) })
    );
    assert_eq!(
        bench.ask(remove("r4", 99)),
        Err(ControlRefusal::NodeNotFound { node: NodeId(99) })
    );
}

#[test]
fn decommissioned_vote_moves_within_site_then_to_spare_site() {
    let mut bench = Bench::with_cell();
    assert_eq!(wanted(&bench), [1, 3, 2], "fra, iad, sha");
    for (id, name, site) in [("j4", "lhr-n1", "lhr"), ("j5", "sha-n2", "sha")] {
        bench.ask(join(id, name, site)).expect("joins");
    }
    assert_eq!(bench.ask(retire("r1", 2, None)), Ok(ControlDone::Nothing));
    assert_eq!(wanted(&bench), [1, 3, 5], "the second node of sha");
    assert_eq!(bench.ask(retire("r2", 5, None)), Ok(ControlDone::Nothing));
    assert_eq!(wanted(&bench), [1, 3, 4], "sha has no node left, so lhr votes");
    let voters = control_voters(bench.control.parts());
    assert_eq!(
        voters.into_values().collect::<Vec<_>>(),
        [NodeId(1), NodeId(3), NodeId(4)]
    );
}

#[test]
fn refuses_decommission_without_replacement_voter() {
    let mut bench = Bench::with_cell();
    let nobody = |node, group: &str| {
        Err(ControlRefusal::NoSuccessor {
            node: NodeId(node),
            group: group.to_owned(),
        })
    };
    assert_eq!(bench.ask(retire("r1", 2, None)), nobody(2, "control"));
    bench.ask(join("j4", "lhr-n1", "lhr")).expect("joins");
    assert_eq!(bench.ask(retire("r2", 2, None)), Ok(ControlDone::Nothing));
    assert_eq!(bench.ask(retire("r3", 3, None)), nobody(3, "control"));
    assert_eq!(
        bench.ask(retire("r4", 4, None)),
        nobody(4, "control"),
        "it replaces node 2"
    );
    assert_eq!(
        Bench::founded().ask(retire("r1", 1, None)),
        nobody(1, "control")
    );
}

#[test]
fn named_successor_takes_vote_unless_already_a_voter() {
    let mut bench = Bench::with_cell();
    for (id, name) in [("j4", "sha-n2"), ("j5", "sha-n3"), ("j6", "fra-n2")] {
        let site = &name[..3];
        bench.ask(join(id, name, site)).expect("joins");
    }
    for successor in [2, 3, 6] {
        let refusal = ControlRefusal::NotASuccessor {
            node: NodeId(2),
            successor: NodeId(successor),
        };
        let asked = retire(&format!("r{successor}"), 2, Some(successor));
        assert_eq!(bench.ask(asked), Err(refusal));
    }
    let asked = retire("r7", 2, Some(5));
    assert_eq!(bench.ask(asked.clone()), Ok(ControlDone::Nothing));
    assert_eq!(bench.apply(asked), (Ok(ControlDone::Nothing), Vec::new()));
    assert_eq!(wanted(&bench), [1, 3, 5]);
    let control = control_voters(bench.control.parts()).into_values();
    assert!(control.eq([1, 3, 5].map(NodeId)), "the control vote also goes to node 5, not node 4");
}

#[test]
fn last_node_cannot_be_removed() {
    assert_eq!(
        Bench::founded().ask(remove("r1", 1)),
        Err(ControlRefusal::LastNode { node: NodeId(1) })
    );
}

#[test]
fn first_cell_owns_all_buckets_including_later_sites() {
    let mut bench = Bench::with_cell();
    bench.ask(join("j9", "lhr-n1", "lhr")).expect("joins");
    for name in ["fra", "sha", "iad", "lhr"] {
        let cells = &bench.control.parts().buckets.regions[&site(name)];
        assert_eq!(cells.len(), usize::from(BUCKETS));
        assert!(cells.iter().all(|cell| *cell == FIRST_CELL));
    }
    let tenant = TenantId::new("default").expect("well formed");
    let account = AccountId::new("web").expect("well formed");
    let bucket = Bucket::of(
        &tenant,
        &account,
        &CustomerKey::new("ming").expect("well formed"),
    );
    assert_eq!(
        bench.control.cell_of(&site("unheard-of"), bucket),
        Some(FIRST_CELL)
    );
}

#[test]
fn second_cell_gets_its_home_region_only_before_any_cell_runs() {
    for runs in [false, true] {
        let mut bench = Bench::with_cell();
        if runs {
            bench
                .ask(ControlCommand::CellRunning { cell: FIRST_CELL })
                .expect("the cell starts");
        }
        let members = cell_members(bench.control.parts());
        let home = members.keys().next().cloned().expect("the cell has a member");
        assert_eq!(
            bench.ask(create_cell("k2", "second", members)),
            Ok(ControlDone::CellCreated { cell: CellId(2) })
        );
        for (region, cells) in &bench.control.parts().buckets.regions {
            let holder = match *region == home && !runs {
                true => CellId(2),
                false => FIRST_CELL,
            };
            assert!(cells.iter().all(|cell| *cell == holder), "{region}");
        }
    }
}

#[test]
fn refuses_cell_with_invalid_members() {
    let mut bench = Bench::with_three_sites();
    assert_eq!(
        bench.ask(create_cell("k1", "main", BTreeMap::new())),
        Err(ControlRefusal::NoMembers)
    );
    let wrong = BTreeMap::from([(site("sha"), NodeId(1))]);
    let refusal = ControlRefusal::MemberOfOtherSite {
        node: NodeId(1),
        site: site("sha"),
    };
    assert_eq!(bench.ask(create_cell("k2", "main", wrong)), Err(refusal));
    let unknown = BTreeMap::from([(site("sha"), NodeId(77))]);
    let refusal = ControlRefusal::NodeNotFound { node: NodeId(77) };
    assert_eq!(bench.ask(create_cell("k3", "main", unknown)), Err(refusal));
}

#[test]
fn marking_cell_running_is_idempotent() {
    let mut bench = Bench::with_cell();
    assert!(!bench.control.parts().cells[&FIRST_CELL].running);
    let running = ControlCommand::CellRunning { cell: FIRST_CELL };
    assert_eq!(
        bench.apply(running.clone()).1,
        [ControlEvent::CellStarted { cell: FIRST_CELL }]
    );
    assert_eq!(bench.apply(running).1, []);
    assert!(bench.control.parts().cells[&FIRST_CELL].running);
}

#[test]
fn config_apply_requires_expected_version() {
    let mut bench = Bench::founded();
    assert_eq!(bench.ask(apply_plan("p1", 0, "one")), in_force(1));
    let refusal = ControlRefusal::PlanVersionDiffers {
        expected: PlanVersion(0),
        current: PlanVersion(1),
    };
    assert_eq!(bench.ask(apply_plan("p2", 0, "two")), Err(refusal));
    assert_eq!(bench.ask(apply_plan("p3", 1, "two")), in_force(2));
}

#[test]
fn retried_apply_is_idempotent_and_different_payload_is_refused() {
    let mut bench = Bench::founded();
    bench.ask(apply_plan("p1", 0, "one")).expect("is applied");
    bench.ask(apply_plan("p2", 1, "two")).expect("is applied");
    assert_eq!(
        bench.apply(apply_plan("p1", 0, "one")),
        (in_force(1), Vec::new())
    );
    let reused = ControlRefusal::RequestIdReused {
        request_id: request("p1"),
    };
    assert_eq!(bench.ask(apply_plan("p1", 0, "other")), Err(reused));
}

#[test]
fn reapplying_active_config_creates_no_version() {
    let mut bench = Bench::founded();
    bench.ask(apply_plan("p1", 0, "one")).expect("is applied");
    let unchanged = ControlDone::PlanApplied {
        version: PlanVersion(1),
        unchanged: true,
    };
    assert_eq!(bench.ask(apply_plan("p2", 1, "one")), Ok(unchanged));
    assert_eq!(bench.control.parts().plans.len(), 1);
}

#[test]
fn last_sixteen_versions_are_retained_with_time_and_author() {
    let mut bench = Bench::founded();
    for version in 0..20 {
        bench.now += 1_000;
        let greeting = format!("hello {version}");
        bench
            .ask(apply_plan(&format!("p{version}"), version, &greeting))
            .expect("is applied");
    }
    let plans = &bench.control.parts().plans;
    assert_eq!(plans.len(), PLANS_KEPT);
    assert_eq!(
        (plans[0].version, plans[15].version),
        (PlanVersion(5), PlanVersion(20))
    );
    assert_eq!(
        (plans[15].wall_ms, &plans[15].by),
        (1_700_000_020_000, &staff())
    );
    assert_eq!(
        bench.control.plan().map(|plan| plan.version),
        Some(PlanVersion(20))
    );
}

#[test]
fn control_time_is_monotonic() {
    let mut bench = Bench::founded();
    bench.now = 5_000;
    bench.ask(join("j2", "b", "fra")).expect("joins");
    bench.now = 1_000;
    bench.ask(join("j3", "c", "fra")).expect("joins");
    assert_eq!(bench.control.parts().now, CellTime(5_000));
}

#[test]
fn control_group_has_one_voter_per_site_and_three_for_four_sites() {
    let mut bench = Bench::with_three_sites();
    bench.ask(join("j4", "fra-n2", "fra")).expect("joins");
    let voters = |bench: &Bench| {
        control_voters(bench.control.parts())
            .into_values()
            .collect::<Vec<_>>()
    };
    assert_eq!(voters(&bench), [NodeId(1), NodeId(3), NodeId(2)]);
    bench.ask(join("j5", "lhr-n1", "lhr")).expect("joins");
    assert_eq!(voters(&bench).len(), 3);
    bench.ask(join("j6", "nrt-n1", "nrt")).expect("joins");
    assert_eq!(voters(&bench).len(), 5);
}
