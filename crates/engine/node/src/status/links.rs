//! Names each direction in which one running node cannot connect to another.

use proto_api::v1::NodeView;
use proto_internal::raft::v1::NodeStatusResponse;

/// Returns one message for each broken direction. `reports` are from the nodes that responded.
pub(crate) fn problems(nodes: &[NodeView], reports: &[&NodeStatusResponse]) -> Vec<String> {
    let name_of = |id: u64| {
        let node = nodes.iter().find(|node| node.node_id == id);
        node.map_or_else(|| format!("node {id}"), |node| node.node.clone())
    };
    let running = Vec::from_iter(nodes.iter().filter(|node| is_running(node, reports)));

    let mut problems = Vec::new();
    for report in reports {
        let Some(from) = &report.node else { continue };
        for to in &running {
            if to.node_id == from.node_id || report.connected_nodes.contains(&to.node_id) {
                continue;
            }
            let broken = format!("{} cannot connect to {}", from.node, to.node);
            problems.push(match report.spliced_nodes.get(&to.node_id) {
                Some(third) => format!("{broken}, and reaches it through {}", name_of(*third)),
                None => format!(
                    "{broken}, which is running; check the route and the firewalls to its peer \
                     address, {}",
                    to.peer_address
                ),
            });
        }
    }
    problems.sort();
    problems
}

/// Returns true if the node has responded, or has a connection to or from one that has. A node that
/// is down is reported once, as unreachable.
fn is_running(node: &NodeView, reports: &[&NodeStatusResponse]) -> bool {
    let id = &node.node_id;
    let has_contact = |report: &&NodeStatusResponse| {
        report.connected_nodes.contains(id) || report.calling_nodes.contains(id)
    };
    node.reachable || reports.iter().any(has_contact)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: u64, reachable: bool) -> NodeView {
        let (node, peer_address) = (format!("n{node_id}"), format!("10.0.0.{node_id}:7401"));
        NodeView { node_id, node, peer_address, reachable, ..NodeView::default() }
    }

    fn report(id: u64, direct: &[u64], calling: &[u64]) -> NodeStatusResponse {
        NodeStatusResponse {
            node: Some(node(id, true)),
            connected_nodes: direct.to_vec(),
            calling_nodes: calling.to_vec(),
            ..NodeStatusResponse::default()
        }
    }

    #[test]
    fn spliced_direction_is_named_with_its_third_node() {
        let mut reports = [report(1, &[3], &[2, 3]), report(2, &[1, 3], &[1, 3])];
        reports[0].spliced_nodes.insert(2, 3);
        let nodes = [node(1, true), node(2, true), node(3, true)];
        assert_eq!(
            problems(&nodes, &reports.each_ref()),
            ["n1 cannot connect to n2, and reaches it through n3"]
        );
    }

    #[test]
    fn silent_node_has_broken_links_only_if_it_still_calls_out() {
        let nodes = [node(1, true), node(2, false)];
        assert_eq!(problems(&nodes, &[&report(1, &[], &[])]), [""; 0]);
        let found = problems(&nodes, &[&report(1, &[], &[2])]);
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("n1 cannot connect to n2, which is running"), "{found:?}");
        assert!(found[0].ends_with("10.0.0.2:7401"), "{found:?}");
    }
}
