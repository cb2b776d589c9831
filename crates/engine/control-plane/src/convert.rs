//! Converts API requests to control commands, and control group errors to API refusals.
//!
//! Every error has a mapping, and the message text comes from the state machine. The commands are
//! validated in the `topology` crate.

use ports::ProposeError;
use ports::requests::errors::{self, RefusalExt as _, field_invalid, refusal};
use proto_api::v1::{DrainedView, ErrorReason as R, NodeView, Refusal};
use proto_internal::raft::v1::{AnnounceRequest, JoinRequest};
use topology::command::{
    AnnounceNode, Join, NodeAddresses, NodeCredential, SiteDescriptor, TimingProfile,
};
use topology::state::{ClusterRecord, DrainRecord};
use topology::{ControlRefusal, ControlState};
use types::ids::{IdError, MachineVersion, NodeId, NodeName, RequestId, SiteId};

use super::propose::ControlError;

/// A site's default time zone, used until the routing configuration sets one.
const DEFAULT_TIME_ZONE: &str = "UTC";

pub(super) fn invalid_field<'a>(field: &'a str) -> impl Fn(IdError) -> Refusal + 'a {
    move |error| field_invalid(field, error)
}

/// Parses the name of a timing profile.
pub(super) fn profile(name: &str) -> Result<TimingProfile, Refusal> {
    let unknown = || field_invalid("profile", "must be one of dedicated, lan, regional, global");
    TimingProfile::from_name(name).ok_or_else(unknown)
}

/// Converts a join request to a command, checking its cluster ID and defaulting its timing profile
/// to the cluster's.
pub(super) fn join(request: &JoinRequest, cluster: &ClusterRecord) -> Result<Join, Refusal> {
    if !request.cluster_id.is_empty() && request.cluster_id != cluster.id.to_string() {
        return Err(errors::wrong_cluster(&cluster.id.to_string(), &request.cluster_id));
    }
    let profile = match request.profile.as_str() {
        "" => cluster.profile,
        name => profile(name)?,
    };
    let public_key = request.public_key[..].try_into();
    Ok(Join {
        credential: NodeCredential {
            public_key: public_key.map_err(|_| field_invalid("public_key", "must be 32 bytes"))?,
            token_id: request.token_id,
        },
        request_id: RequestId::new(&request.request_id).map_err(invalid_field("request_id"))?,
        node: NodeName::new(&request.node).map_err(invalid_field("node"))?,
        site: SiteDescriptor {
            site: SiteId::new(&request.site).map_err(invalid_field("site"))?,
            time_zone: DEFAULT_TIME_ZONE.to_owned(),
        },
        addresses: NodeAddresses {
            peer: request.peer_address.clone(),
            api: request.api_address.clone(),
        },
        profile,
        software_version: request.version.clone(),
        machine_version: MachineVersion(request.machine_version),
    })
}

/// Builds the default description (name and time zone) of the site that bootstraps the cluster.
pub(crate) fn site_profile(site: SiteId) -> SiteDescriptor {
    SiteDescriptor { site, time_zone: DEFAULT_TIME_ZONE.to_owned() }
}

pub(super) fn announce(request: AnnounceRequest, profile: TimingProfile) -> AnnounceNode {
    AnnounceNode {
        node: NodeId(request.node_id),
        addresses: NodeAddresses { peer: request.peer_address, api: request.api_address },
        profile,
        software_version: request.version,
        machine_version: MachineVersion(request.machine_version),
    }
}

/// Builds a node's API view from the control state. Fields that only the node itself can report are
/// left empty.
pub fn node_view(id: NodeId, node: &topology::state::NodeRecord) -> NodeView {
    NodeView {
        node_id: id.0,
        node: node.name.to_string(),
        site: node.site.to_string(),
        api_address: node.addresses.api.clone(),
        peer_address: node.addresses.peer.clone(),
        version: node.software_version.clone(),
        decommissioning: !node.is_active(),
        drained: node.drained.as_ref().map(drained_view),
        ..NodeView::default()
    }
}

/// Builds the API view of a drain: the operator, the reason and the start time.
pub(super) fn drained_view(drained: &DrainRecord) -> DrainedView {
    DrainedView {
        requested_by: drained.by.to_string(),
        reason: drained.reason.clone(),
        since_wall_ms: drained.wall_ms,
    }
}

/// Converts a failed control command to the refusal returned to the caller.
pub(super) fn control_error(error: &ControlError) -> Refusal {
    match error {
        ControlError::Refused(ControlRefusal::Txn(error)) => {
            ports::requests::errors::txn_refusal(error)
        }
        ControlError::Refused(refused) => control_refusal(refused),
        ControlError::Outdated(outdated) => refusal(R::ClusterDegraded, outdated.to_string())
            .with("problem", outdated)
            .with("node", &outdated.node),
        ControlError::Propose(error) => propose_error(error),
    }
}

/// Converts a failed operator command to a refusal. The state machine identifies nodes by ID, but
/// operators know them by name.
pub(super) fn operator_error(error: &ControlError, state: &ControlState) -> Refusal {
    use ControlRefusal as C;
    let mut reported = control_error(error);
    let ControlError::Refused(refused) = error else {
        return reported;
    };
    let nodes = match refused {
        C::NodeNotFound { node } | C::NodeRemoved { node } => {
            reported = refusal(R::NodeNotFound, refused.to_string());
            vec![("node", *node)]
        }
        C::NoSuccessor { node, .. }
        | C::NoSuccessorWithinResidency { node, .. }
        | C::LastNode { node } => vec![("node", *node)],
        C::InvalidSuccessor { node, successor } => vec![("node", *node), ("successor", *successor)],
        _ => return reported,
    };
    for (key, id) in nodes {
        let name = state.node_name(id);
        // The ID is followed by a space or a colon, which tells node 1 from node 12.
        for end in [' ', ':'] {
            let (by_id, by_name) = (format!("node {id}{end}"), format!("node {name}{end}"));
            reported.message = reported.message.replacen(&by_id, &by_name, 1);
        }
        reported.metadata.insert(key.to_owned(), name);
    }
    reported
}

fn propose_error(error: &ProposeError) -> Refusal {
    match error {
        ProposeError::NotLeader { leader } => errors::not_leader(*leader),
        ProposeError::Busy => refusal(
            R::ResourceExhausted,
            "too many control group requests are in progress; retry shortly",
        )
        .retry(250),
        ProposeError::DiskFull => errors::disks_full(),
        ProposeError::TooLarge { bytes, limit } => too_large(*bytes, *limit),
        ProposeError::OutcomeUnknown => errors::outcome_unknown(),
        ProposeError::Stopped { .. } => errors::not_leader(None),
    }
}

fn too_large(bytes: u64, limit: u64) -> Refusal {
    let message = format!("the command is {bytes} bytes, which exceeds the limit of {limit} bytes");
    let mut refused = refusal(R::MessageTooLarge, message);
    for (key, value) in [("bytes", bytes), ("limitBytes", limit)] {
        refused.metadata.insert(key.to_owned(), value.to_string());
    }
    refused
}

fn control_refusal(refused: &ControlRefusal) -> Refusal {
    use ControlRefusal as C;
    let retry = match refused {
        C::TooManyRequests { retry_after_ms } => (*retry_after_ms).max(1),
        C::NotBootstrapped => 500,
        _ => 0,
    };
    let reason = match refused {
        C::NotBootstrapped => R::ClusterForming,
        C::AlreadyBootstrapped { .. } | C::NodeNotFound { .. } | C::NodeRemoved { .. } => {
            R::WrongCluster
        }
        C::ProfileMismatch { .. } => R::ProfileMismatch,
        C::NodeNameInUse { .. } => R::NodeNameTaken,
        C::ConfigVersionMismatch { .. } => R::RoutingConfigVersionStale,
        C::LayoutVersionMismatch { .. } => R::LayoutVersionStale,
        C::RequestIdReused { .. } => R::RequestIdReused,
        C::JoinTokenUsed => R::JoinTokenInvalid,
        C::TooManyRequests { .. } => R::RateLimited,
        C::TooManyNodes { .. } | C::TooManyCells { .. } => R::ResourceExhausted,
        C::NoSuccessor { .. }
        | C::NoSuccessorWithinResidency { .. }
        | C::NoAvailableNode { .. }
        | C::NoEligibleLeader { .. } => R::NoSuccessor,
        C::NoOtherCell { .. } | C::NothingToReplace { .. } | C::SiteRetiring { .. } => {
            R::WrongState
        }
        C::SiteNotRenamable { .. } => R::WrongState,
        C::MachineDefect { .. } => R::StateMachineFault,
        _ => R::FieldInvalid,
    };
    let mut reported = refusal(reason, refused.to_string()).retry(retry);
    for (key, value) in refusal_metadata(refused) {
        reported.metadata.insert(key.to_owned(), value);
    }
    reported
}

/// Returns the values in a refusal's message as machine-readable metadata.
fn refusal_metadata(refused: &ControlRefusal) -> Vec<(&'static str, String)> {
    use ControlRefusal as C;
    match refused {
        C::ConfigVersionMismatch { expected, current } => {
            vec![("expected", expected.to_string()), ("version", current.to_string())]
        }
        C::LayoutVersionMismatch { staged, .. } => vec![("version", staged.to_string())],
        C::InvalidVoterSiteCount { .. }
        | C::NoNodeAt { .. }
        | C::HomeWithoutMember { .. }
        | C::OutsideResidency { .. } => {
            vec![("field", "sites".to_owned())]
        }
        C::LayoutNotFound { .. } => vec![("field", "restore".to_owned())],
        C::BadText { field, limit } => {
            vec![("field", (*field).to_owned()), ("limit", limit.to_string())]
        }
        C::RequestIdReused { request_id } => vec![("requestId", request_id.to_string())],
        C::ProfileMismatch { cluster, node } => {
            vec![("cluster", cluster.to_string()), ("node", node.to_string())]
        }
        C::NodeNameInUse { name, node } => {
            vec![("name", name.to_string()), ("node", node.to_string())]
        }
        C::NodeNotFound { node } | C::NodeRemoved { node } => vec![("node", node.to_string())],
        C::NoSuccessor { node, group } => {
            vec![("node", node.to_string()), ("group", group.clone())]
        }
        C::NoSuccessorWithinResidency { node, cell, .. } => {
            vec![("node", node.to_string()), ("group", cell.clone())]
        }
        C::NoAvailableNode { site } | C::NothingToReplace { site } | C::SiteRetiring { site } => {
            vec![("site", site.to_string())]
        }
        C::ConfigViolatesResidency { .. } => vec![("field", "residency".to_owned())],
        C::NoEligibleLeader { group } => vec![("group", group.clone())],
        C::InvalidSuccessor { successor, .. } => {
            vec![("field", "successor".to_owned()), ("successor", successor.to_string())]
        }
        C::TooManyNodes { limit } | C::TooManyCells { limit } => {
            vec![("limit", limit.to_string())]
        }
        C::MachineDefect { index } => vec![("logIndex", index.to_string())],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestCluster;

    #[test]
    fn operator_refusals_name_nodes_and_a_removed_node_is_not_found() {
        let cluster = TestCluster::with_three_sites();
        let convert =
            |refused| operator_error(&ControlError::Refused(refused), cluster.control.state());
        let (node, successor) = (NodeId(1), NodeId(2));
        let removed = convert(ControlRefusal::NodeRemoved { node });
        assert_eq!(removed.reason(), R::NodeNotFound);
        assert_eq!(removed.message, "node sha-n1 was removed from the cluster");
        assert_eq!(removed.metadata["node"], "sha-n1");
        let invalid = convert(ControlRefusal::InvalidSuccessor { node, successor });
        let start = "node fra-n1 cannot take over the votes of node sha-n1: ";
        assert!(invalid.message.starts_with(start), "{}", invalid.message);
    }
}
