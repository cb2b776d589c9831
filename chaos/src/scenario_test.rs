//! Claims about scenarios.

use crate::scenario::*;

#[test]
fn ours_fit_and_every_row_has_one() {
    let rows: Vec<u32> = all().unwrap().iter().map(|it| it.row).collect();
    assert!(rows.is_sorted());
    for row in 1..=12 {
        assert!(rows.contains(&row), "row {row}");
    }
}

fn with(changed: &str, to: &str) -> anyhow::Result<Scenario> {
    let (_, text) = OURS[0];
    assert!(text.contains(changed));
    parse("x", &text.replace(changed, to))
}

#[test]
fn what_does_not_exist_is_refused() {
    let refused = |changed, to| format!("{:#}", with(changed, to).unwrap_err());
    assert!(refused("node = \"leader\"", "node = \"rio\"").contains("`rio` is no node"));
    assert!(refused("do = \"kill\"", "do = \"tickle\"").contains("tickle"));
    assert!(refused("lost = 0", "last = 0").contains("`last` is no figure"));
    assert!(refused("\"fra-sha\"", "\"fra-rio\"").contains("`fra-rio` is no pair"));
    assert!(refused("pause_ms", "pause_s").contains("pause_s"));
}

#[test]
fn a_node_is_removed_only_where_another_one_was_added() {
    let (_, text) = OURS.iter().find(|(name, _)| *name == "node-added").unwrap();
    let refused = parse("x", &text.replacen("do = \"add\"", "do = \"kill\"", 1)).unwrap_err();
    assert!(format!("{refused:#}").contains("removed where none was added"));
}

#[test]
fn a_fault_that_comes_again_has_its_place_among_the_others() {
    let scenario = find("owner-frozen").unwrap();
    let times: Vec<f64> = scenario.faults.iter().map(|fault| fault.at_s).collect();
    assert!(times.is_sorted());
    let freezes = |fault: &&Fault| matches!(fault.what, What::Freeze { .. });
    assert_eq!(scenario.faults.iter().filter(freezes).count(), 10);
    // One at a time: two nodes of three go on.
    let wakes = scenario.faults.iter().skip(1).step_by(2);
    assert!(
        wakes
            .clone()
            .all(|fault| matches!(fault.what, What::Wake { .. }))
    );
    assert_eq!(wakes.count(), 10);
}

#[test]
fn of_several_parts_each_comes_once_before_any_comes_again() {
    let mut scenario = find("everything").unwrap();
    let count = scenario.parts.len() as u32;
    let rounds = |scenario: &Scenario, from: u32| -> Vec<String> {
        let rounds = from..from + count;
        rounds
            .map(|round| format!("{:?}", scenario.faults_of(round)))
            .collect()
    };
    let (first, second) = (rounds(&scenario, 0), rounds(&scenario, count));
    assert_ne!(first, second, "in another order");
    let sorted = |mut rounds: Vec<String>| {
        rounds.sort();
        rounds.dedup();
        rounds
    };
    assert_eq!(sorted(first.clone()).len(), scenario.parts.len());
    assert_eq!(sorted(first.clone()), sorted(second));
    scenario.seed += 1;
    assert_ne!(rounds(&scenario, 0), first);
}

#[test]
fn the_place_of_who_has_left_is_kept_as_long_as_the_scenario_says() {
    let keeps = |name: &str| crate::load::floor(&find(name).unwrap());
    assert!(keeps("clock-jumps").contains("gone = \"45s\""));
    assert!(keeps("site-killed").contains("gone = \"120s\""));
}

#[test]
fn of_everything_no_part_takes_more_than_a_majority_bears() {
    let scenarios = ["everything", "everything-far"].map(|name| find(name).unwrap());
    for part in scenarios.iter().flat_map(|scenario| &scenario.parts) {
        let mut away = Vec::new();
        for fault in &part.faults {
            match &fault.what {
                What::Kill { node }
                | What::PowerOff { node }
                | What::Freeze { node }
                | What::Isolate { node }
                | What::FailSync { node, .. }
                | What::Fill { node } => away.push(node),
                What::Start { node }
                | What::Wake { node }
                | What::Replace { node }
                | What::Free { node } => away.retain(|other| *other != node),
                What::Mend => away.clear(),
                _ => {}
            }
            away.dedup();
            assert!(away.len() <= 1 && !away.contains(&&Who::All), "{part:?}");
        }
        assert!(away.is_empty(), "somebody stays away: {part:?}");
    }
}

#[test]
fn sites_have_as_many_nodes_as_the_scenario_says_and_neighbours_stand_apart() {
    let single = find("site-killed").unwrap();
    let names = |scenario: &Scenario| -> Vec<String> {
        let nodes = 0..scenario.node_count();
        nodes.map(|at| scenario.node_name(at)).collect()
    };
    assert_eq!(names(&single), ["fra-n1", "sha-n1", "iad-n1"]);
    let double = find("both-of-site-killed").unwrap();
    let all = ["fra-n1", "sha-n1", "iad-n1", "fra-n2", "sha-n2", "iad-n2"];
    assert_eq!(names(&double), all);
    assert_eq!(double.site_of(4), "sha");
    assert_eq!(double.faults[0].what.whom(), [&Who::LeaderSite]);
    let refused = with("row = 1", "row = 1\nnodes = 0").unwrap_err();
    assert!(format!("{refused:#}").contains("has 1 to"));
}

#[test]
fn delays_are_the_same_both_ways() {
    let scenario = find("site-killed").unwrap();
    assert_eq!(scenario.sites, ["fra", "sha", "iad"]);
    assert_eq!(
        (scenario.delay_us(0, 1), scenario.delay_us(1, 0)),
        (80_000, 80_000)
    );
    assert_eq!(scenario.delay_us(2, 2), 300);
}

#[test]
fn a_line_carries_what_is_said_of_its_pair_both_ways() {
    let wan = "[wan.rate_kbit]\n\"sha-fra\" = 2000\n\n[load]";
    let scenario = with("[load]", wan).unwrap();
    let rate = |one: &str, other: &str| {
        let at = |name| scenario.sites.iter().position(|site| site == name).unwrap();
        scenario.rate_kbit(at(one), at(other))
    };
    assert_eq!((rate("fra", "sha"), rate("sha", "fra")), (2_000, 2_000));
    assert_eq!((rate("fra", "iad"), rate("fra", "fra")), (0, 0));
    let unknown = with("[load]", &wan.replace("sha-fra", "rio-fra")).unwrap_err();
    assert!(format!("{unknown:#}").contains("`rio-fra` is no pair"));
}

#[test]
fn a_run_in_short_has_the_same_faults_sooner() {
    let scenario = find("site-isolated").unwrap();
    let short = scenario.clone().in_short();
    assert_eq!(short.faults.len(), scenario.faults.len());
    assert_eq!(short.faults[1].at_s, 15.0);
    assert_eq!(short.load.active, 30);
}

#[test]
fn in_short_times_decide_nothing_and_promises_all() {
    let short = find("leader-killed").unwrap().in_short();
    assert_eq!(short.floor.get("served_again_p99_ms"), None);
    assert_eq!(short.goal["served_again_p99_ms"], 1_500.0);
    assert_eq!(
        (short.floor["lost"], short.floor["not_served_again"]),
        (0.0, 0.0)
    );
}
