//! Network faults.
//!
//! Ending a fault reverts exactly the link changes that starting it made. Link behavior is
//! implemented in `world`.

use proto_internal::raft::v1::ChannelKind;

use super::{Fault, FaultKind};
use crate::cluster::Cluster;
use crate::world::{HostId, MILLION, World};

/// Applies `fault` to the affected links if `begin` is true, and reverts it otherwise.
pub(super) fn change_links(world: &World, cluster: &Cluster, fault: &Fault, begin: bool) {
    let pairs = affected_links(world, cluster, fault);
    for (from, to) in pairs {
        if stalls(fault.kind) {
            let channel = match fault.draw / 2 % 4 {
                0 if fault.kind == FaultKind::Stall => ChannelKind::Control,
                _ => ChannelKind::Append,
            };
            world.net().stall(from, to, channel, begin);
            continue;
        }
        world.net().link(from, to, |link| match fault.kind {
            _ if is_firewall(fault) => count(&mut link.firewalls, begin),
            FaultKind::Isolate | FaultKind::SiteCut | FaultKind::Cut | FaultKind::OneWay => {
                count(&mut link.cuts, begin)
            }
            FaultKind::Slow => {
                change(&mut link.extra_delay_us, 50_000 + fault.draw % 300_000, begin)
            }
            _ => change(&mut link.loss, MILLION / 100 + fault.draw % (MILLION / 10), begin),
        });
    }
}

/// Returns true if this kind of fault stalls one kind of Raft connection, such as appends or
/// heartbeats. Such faults must not overlap on one node, because ending one would end both.
pub(super) fn stalls(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Stall | FaultKind::PartialAppend)
}

/// Returns true if `fault` blocks the connections in one direction, and not all packets.
fn is_firewall(fault: &Fault) -> bool {
    fault.kind == FaultKind::OneWay && fault.draw / 2 % 2 == 1
}

/// Counts a fault that begins or ends.
fn count(faults: &mut u32, begin: bool) {
    *faults = if begin { *faults + 1 } else { faults.saturating_sub(1) };
}

/// Adds or subtracts one fault's share of a link's delay or loss, so that overlapping faults can
/// end independently.
fn change(value: &mut u64, by: u64, begin: bool) {
    *value = if begin { *value + by } else { value.saturating_sub(by) };
}

/// Returns the directed links that `fault` affects.
fn affected_links(world: &World, cluster: &Cluster, fault: &Fault) -> Vec<(HostId, HostId)> {
    let nodes = cluster.nodes();
    let (host, other) = (nodes[fault.node].host, nodes[fault.peer].host);
    let site = nodes[fault.node].site;
    let is_cut_off = |at: HostId| match fault.kind {
        FaultKind::SiteCut => nodes.iter().any(|node| (node.host, node.site) == (at, site)),
        _ => at == host,
    };
    let is_even = fault.draw.is_multiple_of(2);
    let is_outbound = is_firewall(fault) && fault.draw / 4 % 2 == 1;
    // Half of the time, clients can still reach the isolated node. It must not serve them stale
    // data.
    let peers_only = match fault.kind {
        FaultKind::Isolate | FaultKind::SiteCut | FaultKind::OneWay | FaultKind::Stall => is_even,
        _ => false,
    };
    let all = if peers_only {
        nodes.iter().map(|node| node.host).collect()
    } else {
        (0..world.hosts()).collect::<Vec<HostId>>()
    };
    let inside = all.iter().copied().filter(|at| is_cut_off(*at));
    let outside = || all.iter().copied().filter(|at| !is_cut_off(*at));
    match fault.kind {
        FaultKind::Cut => vec![(host, other), (other, host)],
        FaultKind::OneWay if is_even && is_outbound => outside().map(|at| (host, at)).collect(),
        FaultKind::OneWay if is_even => outside().map(|at| (at, host)).collect(),
        FaultKind::Stall if is_even => outside().map(|at| (host, at)).collect(),
        FaultKind::OneWay | FaultKind::Stall | FaultKind::PartialAppend => vec![(host, other)],
        _ => {
            inside.flat_map(|ours| outside().flat_map(move |at| [(ours, at), (at, ours)])).collect()
        }
    }
}
