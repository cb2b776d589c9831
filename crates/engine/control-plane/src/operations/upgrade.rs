//! Reports and finalizes a rolling upgrade. The rules are in `topology::version`.

use ports::requests::errors::refusal;
use ports::requests::methods::{Handlers, Target};
use ports::requests::validate;
use proto_api::v1::{
    ErrorReason, FinalizeUpgradeRequest, FinalizeUpgradeResponse, GetUpgradeRequest,
    GetUpgradeResponse, NodeVersion, Refusal, UpgradeState,
};
use topology::state::NodeRecord;
use topology::{ControlCommand, ControlState};
use types::version::first_release;

use crate::handler::ControlHandler;

pub(crate) fn declare(handlers: &mut Handlers<ControlHandler>) {
    handlers.routed::<GetUpgradeRequest>(
        |_| Ok(Target::Control),
        |control, _, _| {
            Box::pin(async move {
                control.proposer.read_barrier().await?;
                Ok(describe(&control.proposer.state().latest()))
            })
        },
    );
    handlers.routed::<FinalizeUpgradeRequest>(
        |request| validate::request_id(&request.request_id).map(|_| Target::Control),
        |control, _, _| Box::pin(finalize(control)),
    );
}

fn active_nodes(state: &ControlState) -> impl Iterator<Item = &NodeRecord> {
    let nodes = state.member_nodes().map(|(_, node)| node);
    nodes.filter(|node| node.is_active())
}

fn describe(state: &ControlState) -> GetUpgradeResponse {
    let nodes = Vec::from_iter(active_nodes(state).map(|node| NodeVersion {
        node: node.name.to_string(),
        site: node.site.to_string(),
        software_version: node.software_version.clone(),
        machine_version: node.machine_version.0,
    }));
    let differ = |pair: &[NodeVersion]| {
        pair[0].software_version != pair[1].software_version
            || pair[0].machine_version != pair[1].machine_version
    };
    let is_newer = |node: &NodeVersion| node.machine_version > state.cluster_version.0;
    let progress = match (nodes.windows(2).any(differ), nodes.iter().any(is_newer)) {
        (true, _) => UpgradeState::Mixed,
        (false, true) => UpgradeState::ReadyToFinalize,
        (false, false) => UpgradeState::Finalized,
    };
    let oldest = first_release(state.cluster_version).unwrap_or_default();
    GetUpgradeResponse {
        state: progress.into(),
        machine_version: state.cluster_version.0,
        oldest_software_version: oldest.to_owned(),
        nodes,
    }
}

async fn finalize(control: &ControlHandler) -> Result<FinalizeUpgradeResponse, Refusal> {
    let state = control.proposer.state_for_command().await?;
    let supported = active_nodes(&state).map(|node| node.machine_version);
    let version = supported.fold(state.cluster_version, Ord::max);
    let outdated = active_nodes(&state).filter(|node| node.machine_version < version);
    let outdated = Vec::from_iter(outdated.map(|node| node.name.as_str()));
    if !outdated.is_empty() {
        let names = outdated.join(", ");
        let message = format!("upgrade or remove these nodes before finalizing: {names}");
        return Err(refusal(ErrorReason::WrongState, message));
    }
    control.submit(ControlCommand::FinalizeUpgrade(version)).await?;
    Ok(FinalizeUpgradeResponse { machine_version: version.0 })
}
