//! Tests of giving a site a new ID.

use std::sync::Arc;

use types::ids::NodeId;
use types::routing_config::RoutingConfig;

use crate::command::{ApplyRoutingConfig, FIRST_CELL, ForceNewCluster};
use crate::reply::ControlReply;
use crate::state_test::{ControlFixture, join_of, operator, request, site};
use crate::validate::validate_test::small_config;
use crate::{ControlCommand, ControlRefusal};

/// Returns a cluster whose only node is at `fra`, and that once had `sha` and `iad`.
fn one_site() -> ControlFixture {
    let mut bench = ControlFixture::with_cell();
    let cluster = bench.control.state().cluster.clone().expect("is bootstrapped").id;
    let alone = ForceNewCluster { cluster, node: NodeId(1), surviving_cells: [FIRST_CELL].into() };
    bench.submit(ControlCommand::ForceNewCluster(alone)).expect("the node is a member");
    bench
}

/// Applies a configuration that defines no site, and has these renames.
fn apply(bench: &mut ControlFixture, renames: &[(&str, &str)]) -> ControlReply {
    let former_sites = renames.iter().map(|(from, to)| (site(from), site(to))).collect();
    submit(bench, RoutingConfig { sites: [].into(), former_sites, ..small_config() })
}

fn submit(bench: &mut ControlFixture, config: RoutingConfig) -> ControlReply {
    let id = format!("apply-{}", bench.control.state().applied.0);
    bench.submit(ControlCommand::ApplyRoutingConfig(ApplyRoutingConfig {
        request_id: request(&id),
        by: operator(),
        expected: bench.control.state().routing_config_version(),
        config: Arc::new(config),
        source: id.into(),
    }))
}

#[test]
fn topology_forgets_the_former_id_and_later_versions_remember_it() {
    let mut bench = one_site();
    apply(&mut bench, &[("fra", "muc")]).expect("fra is the only site");
    apply(&mut bench, &[("muc", "ber")]).expect("muc is the only site");
    apply(&mut bench, &[]).expect("is an ordinary change");
    let mut state = bench.control.state().clone();
    assert_eq!(state.renamed_site(&site("fra")), Some(&site("ber")));
    assert_eq!(state.renamed_site(&site("muc")), Some(&site("ber")));
    assert_eq!(state.nodes[&NodeId(1)].site, site("ber"));
    state.routing_configs.clear();
    state.nodes.values_mut().for_each(|node| node.name = "n".parse().expect("is a name"));
    state.nodes.values_mut().for_each(|node| node.addresses.peer.clear());
    state.nodes.values_mut().for_each(|node| node.addresses.api.clear());
    state.nodes.values_mut().for_each(|node| node.request_id = None);
    state.requests.clear();
    let rest = format!("{state:?}");
    assert!(!rest.contains("fra") && !rest.contains("muc"), "{rest}");
}

#[test]
fn former_id_is_never_used_again() {
    let mut bench = one_site();
    apply(&mut bench, &[("fra", "muc")]).expect("fra is the only site");
    let back = apply(&mut bench, &[("muc", "fra")]);
    assert!(matches!(back, Err(ControlRefusal::SiteNotRenamable { .. })), "{back:?}");
    let stale = submit(&mut bench, small_config()).expect_err("the configuration defines fra");
    assert!(stale.to_string().contains("site fra was renamed to muc"), "{stale}");
    let joined = bench.submit(ControlCommand::Join(join_of("j9", "fra-n9", "fra")));
    assert_eq!(joined, Err(ControlRefusal::SiteRenamed { site: site("fra"), to: site("muc") }));
}

#[test]
fn cluster_with_several_sites_keeps_their_ids() {
    let refused = apply(&mut ControlFixture::with_cell(), &[("fra", "muc")]);
    assert!(matches!(refused, Err(ControlRefusal::SiteNotRenamable { .. })), "{refused:?}");
}
