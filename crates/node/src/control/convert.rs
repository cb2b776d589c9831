//! Converts API requests to control commands, and control group errors to API refusals.
//!
//! Every error has a mapping, and the message text comes from the state machine. The commands are
//! validated in the `topology` crate.

use api::errors::RefusalWith as _;
use domain::cell::version::FIRST_VERSION;
use domain::control::ControlRefusal;
use domain::control::command::{Addresses, Join, NodeAddress, Profile, SiteProfile};
use domain::control::state::{Cluster, Drained};
use domain::ids::{IdError, MachineVersion, NodeId, NodeName, RequestId, SiteId};
use pb::api::v1::{DrainedView, ErrorReason as R, NodeView, Refusal};
use pb::raft::v1::{AnnounceRequest, JoinRequest};
use ports::ProposeError;

use super::propose::ControlError;
use crate::refuse::{self, field_invalid, refusal};

/// A site's default time zone, used until the routing configuration sets one.
const TIME_ZONE: &str = "UTC";

pub(super) fn bad<'a>(field: &'a str) -> impl Fn(IdError) -> Refusal + 'a {
    move |error| field_invalid(field, error)
}

/// Builds the refusal for a node that belongs to a different cluster.
pub(crate) fn wrong_cluster(ours: &str, theirs: &str) -> Refusal {
    let message = format!("cluster ID mismatch: this is cluster {ours}, but the request is for cluster {theirs}");
    refusal(R::WrongCluster, message, 0)
}

/// Converts a join request to a command, checking its cluster ID and defaulting its timing profile
/// to the cluster's.
pub(super) fn join(request: &JoinRequest, cluster: &Cluster) -> Result<Join, Refusal> {
    if !request.cluster_id.is_empty() && request.cluster_id != cluster.id.to_string() {
        return Err(wrong_cluster(&cluster.id.to_string(), &request.cluster_id));
    }
    let profile = match request.profile.as_str() {
        "" => cluster.profile,
        word => Profile::from_word(word)
            .ok_or_else(|| field_invalid("profile", "must be one of lan, regional, global"))?,
    };
    Ok(Join {
        request_id: RequestId::new(&request.request_id).map_err(bad("request_id"))?,
        node: NodeName::new(&request.node).map_err(bad("node"))?,
        site: SiteProfile {
            site: SiteId::new(&request.site).map_err(bad("site"))?,
            time_zone: TIME_ZONE.to_owned(),
        },
        addresses: Addresses {
            peer: request.peer_address.clone(),
            api: request.api_address.clone(),
        },
        profile,
        program: request.version.clone(),
        machine: machine(request.machine_version),
    })
}

/// Converts a node's reported state machine version. An unset value (0) means the first version.
fn machine(said: u32) -> MachineVersion {
    MachineVersion(said.max(FIRST_VERSION.0))
}

/// Builds the default profile for the site that bootstraps the cluster.
pub(crate) fn site_profile(site: SiteId) -> SiteProfile {
    SiteProfile {
        site,
        time_zone: TIME_ZONE.to_owned(),
    }
}

pub(super) fn announce(request: AnnounceRequest, profile: Profile) -> NodeAddress {
    NodeAddress {
        node: NodeId(request.node_id),
        addresses: Addresses {
            peer: request.peer_address,
            api: request.api_address,
        },
        profile,
        program: request.version,
        machine: machine(request.machine_version),
    }
}

/// Builds a node's API view from the control state. Fields that only the node itself can report are
/// left empty.
pub(crate) fn node_view(id: NodeId, node: &domain::control::state::Node) -> NodeView {
    NodeView {
        node_id: id.0,
        node: node.name.to_string(),
        site: node.site.to_string(),
        api_address: node.addresses.api.clone(),
        peer_address: node.addresses.peer.clone(),
        version: node.program.clone(),
        leaving: !node.stays(),
        drained: node.drained.as_ref().map(drained_view),
        ..NodeView::default()
    }
}

/// Builds the API view of a drain: the operator, the reason and the start time.
pub(super) fn drained_view(drained: &Drained) -> DrainedView {
    DrainedView {
        staff: drained.by.to_string(),
        reason: drained.reason.clone(),
        since_wall_ms: drained.wall_ms,
    }
}

/// Converts a failed control command to the refusal returned to the caller.
pub(super) fn control_error(error: &ControlError) -> Refusal {
    match error {
        ControlError::Refused(refused) => control_refusal(refused),
        ControlError::Outdated(outdated) => refusal(R::ClusterDegraded, outdated.to_string(), 0)
            .with("problem", outdated)
            .with("node", &outdated.node),
        ControlError::Propose(error) => propose_error(error),
    }
}

fn propose_error(error: &ProposeError) -> Refusal {
    match error {
        ProposeError::NotLeader { leader } => refuse::not_leader(*leader),
        ProposeError::Busy => refusal(R::ResourceExhausted, "too many control group requests are in progress; retry shortly", 250),
        ProposeError::NoRoom => refuse::disks_full(),
        ProposeError::TooLarge { bytes, limit } => too_large(*bytes, *limit),
        ProposeError::OutcomeUnknown => refuse::outcome_unknown(),
        ProposeError::Stopped { .. } => refuse::not_leader(None),
    }
}

fn too_large(bytes: u64, limit: u64) -> Refusal {
    let message = format!("the command is {bytes} bytes, which exceeds the limit of {limit} bytes");
    let mut refused = refusal(R::MessageTooLarge, message, 0);
    for (key, value) in [("bytes", bytes), ("limit", limit)] {
        refused.metadata.insert(key.to_owned(), value.to_string());
    }
    refused
}

fn control_refusal(refused: &ControlRefusal) -> Refusal {
    use ControlRefusal as C;
    let retry = match refused {
        C::TooManyRequests { retry_after_ms } => (*retry_after_ms).max(1),
        C::NotFounded => 500,
        _ => 0,
    };
    let reason = match refused {
        C::NotFounded => R::ClusterForming,
        C::AlreadyFounded { .. } | C::NodeNotFound { .. } | C::NodeRemoved { .. } => {
            R::WrongCluster
        }
        C::ProfileDiffers { .. } => R::ProfileDiffers,
        C::NodeNameInUse { .. } => R::NodeNameTaken,
        C::PlanVersionDiffers { .. } => R::PlanVersionStale,
        C::LayoutVersionDiffers { .. } => R::LayoutVersionStale,
        C::RequestIdReused { .. } => R::RequestIdReused,
        C::TooManyRequests { .. } => R::RateLimited,
        C::TooManyNodes { .. } | C::TooManyCells { .. } => R::ResourceExhausted,
        C::NoSuccessor { .. }
        | C::NoSuccessorWithin { .. }
        | C::NobodyThere { .. }
        | C::NobodyToLead { .. } => R::NoSuccessor,
        C::NoOtherCell { .. } | C::SiteWhole { .. } => R::WrongState,
        C::MachineDefect { .. } => R::MachineDefect,
        _ => R::FieldInvalid,
    };
    let mut said = refusal(reason, refused.to_string(), retry);
    for (key, value) in values(refused) {
        said.metadata.insert(key.to_owned(), value);
    }
    said
}

/// Returns the values in a refusal's message as machine-readable metadata.
fn values(refused: &ControlRefusal) -> Vec<(&'static str, String)> {
    use ControlRefusal as C;
    match refused {
        C::PlanVersionDiffers { expected, current } => vec![
            ("expected", expected.to_string()),
            ("version", current.to_string()),
        ],
        C::LayoutVersionDiffers { staged, .. } => vec![("version", staged.to_string())],
        C::VotesUneven { .. }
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
        C::ProfileDiffers { cluster, node } => {
            vec![("cluster", cluster.to_string()), ("node", node.to_string())]
        }
        C::NodeNameInUse { name, node } => {
            vec![("name", name.to_string()), ("node", node.to_string())]
        }
        C::NodeNotFound { node } | C::NodeRemoved { node } => vec![("node", node.to_string())],
        C::NoSuccessor { node, group } => {
            vec![("node", node.to_string()), ("group", group.clone())]
        }
        C::NoSuccessorWithin { node, cell, .. } => {
            vec![("node", node.to_string()), ("group", cell.clone())]
        }
        C::NobodyThere { site } | C::SiteWhole { site } => vec![("site", site.to_string())],
        C::PlanMisplaced { .. } => vec![("field", "residency".to_owned())],
        C::NobodyToLead { group } => vec![("group", group.clone())],
        C::NotASuccessor { successor, .. } => vec![
            ("field", "successor".to_owned()),
            ("successor", successor.to_string()),
        ],
        C::TooManyNodes { limit } | C::TooManyCells { limit } => {
            vec![("limit", limit.to_string())]
        }
        C::MachineDefect { index } => vec![("logIndex", index.to_string())],
        _ => Vec::new(),
    }
}
