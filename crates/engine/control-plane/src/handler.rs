//! Handles requests that edges and other nodes send to the control group's leader.
//!
//! Only the leader makes changes. A routing configuration is applied only if the current version is
//! the one that the caller expects, and the response lists the cells that have adopted it. The
//! rules are in the `topology` crate, and `cell::actors` implements adoption.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cluster::cells::CellHost;
use ports::requests::access::staff_mailbox;
use ports::requests::errors;
use ports::requests::methods::{Handlers, Target};
use ports::requests::{limits, validate};
use ports::{CallResult, LeaderClient, OpenedStream};
use proto_api::v1::*;
use proto_internal::raft::v1::{
    AnnounceRequest, AnnounceResponse, ForwardCall, ForwardStreamRequest, JoinRequest,
    JoinResponse, MemberKey,
};
use tokio::time::Instant;
use topology::ControlCommand;
use topology::command::ApplyRoutingConfig;
use topology::reply::ControlOutcome;
use types::ids::{RequestId, RoutingConfigVersion, StaffId};
use types::routing_config::RoutingConfig;

use super::{Proposer, convert, encoding, history};

/// Maximum time that `apply_routing_config` waits for the cells to adopt a new configuration.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time reserved for the response to reach the caller before the caller's deadline.
const ADOPTION_MARGIN: Duration = Duration::from_millis(500);
/// The author recorded for a change when the request does not name one.
const DEFAULT_AUTHOR: &str = "operator";

/// Returns an error for each entry that the second configuration removes from the first, and that a
/// service's setting requires. The records are those of the control group.
pub type RemovalCheck = Arc<
    dyn Fn(
            records::Records,
            &RoutingConfig,
            &RoutingConfig,
        ) -> Result<Vec<proto_api::v1::ValidationError>, Refusal>
        + Send
        + Sync,
>;

/// Handles control group requests on this node.
#[derive(Clone)]
pub struct ControlHandler {
    /// Submits commands to the control group.
    pub proposer: Proposer,
    /// The cell replicas on this node.
    pub cells: CellHost,
    /// This node's connections to its peers.
    pub forwarder: cluster::forward::Forwarder,
    /// Finds the services' settings that keep a site from being retired.
    pub site_uses: crate::SiteUses,
    /// Finds the services' settings that keep an entry in the routing configuration.
    pub removal_check: RemovalCheck,
    /// Knows the tickets of a queue that is being removed.
    pub queue_tickets: crate::QueueTicketsSlot,
}

/// Checks that `text` is a valid routing configuration, or returns one line per problem.
pub fn validate_routing_config(text: &str) -> Result<(), Vec<String>> {
    let (bytes, limit) = (text.len(), limits::ROUTING_CONFIG_BYTES_MAX);
    if bytes > limit {
        return Err(vec![format!("the text has {bytes} bytes; the limit is {limit}")]);
    }
    match cell::requests::config_diff::parse(text) {
        Ok(_) => Ok(()),
        Err(faults) => {
            let line = |fault: &proto_api::v1::ValidationError| {
                format!("{}:{}: {}", fault.line, fault.column, fault.message)
            };
            Err(faults.iter().map(line).collect())
        }
    }
}

/// The unary methods that run on the control group's leader.
pub static HANDLERS: LazyLock<Handlers<ControlHandler>> = LazyLock::new(|| {
    Handlers::new(&[
        declare_configuration,
        declare_membership,
        super::record_calls::declare,
        super::operations::upgrade::declare,
    ])
});

/// Declares the methods for the timing profile, the routing configuration and the voter layout.
fn declare_configuration(handlers: &mut Handlers<ControlHandler>) {
    handlers.routed::<SetTimingProfileRequest>(
        |request| validate::request_id(&request.request_id).map(|_| Target::Control),
        |control, request, _| Box::pin(control.set_timing_profile(request)),
    );
    handlers.routed::<GetRoutingConfigRequest>(
        |_| Ok(Target::Control),
        |control, request, call| Box::pin(control.get_routing_config(request, call)),
    );
    handlers.routed::<ListRoutingConfigsRequest>(
        |_| Ok(Target::Control),
        |control, _, _| Box::pin(control.versions()),
    );
    handlers.routed::<ApplyRoutingConfigRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::max_bytes("toml", &request.toml, limits::ROUTING_CONFIG_BYTES_MAX)?;
            Ok(target)
        },
        |control, request, call| Box::pin(control.apply_routing_config(request.clone(), call)),
    );
    handlers.routed::<RevertRoutingConfigRequest>(
        |request| route_change(&request.request_id, &request.requested_by),
        |control, request, call| Box::pin(control.revert(request.clone(), call)),
    );
    handlers.routed::<GetLayoutRequest>(
        |_| Ok(Target::Control),
        |control, _, _| Box::pin(control.layout()),
    );
    handlers.routed::<StageLayoutRequest>(
        |request| route_change(&request.request_id, &request.requested_by),
        |control, request, _| Box::pin(control.stage_layout(request)),
    );
    handlers.routed::<ApplyLayoutRequest>(
        |request| route_change(&request.request_id, &request.requested_by),
        |control, request, _| Box::pin(control.apply_layout(request)),
    );
}

/// Declares the methods that add, drain and remove nodes, sites and cells.
fn declare_membership(handlers: &mut Handlers<ControlHandler>) {
    handlers.routed::<RemoveNodeRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::name("node", &request.node)?;
            validate::name_or_empty("successor", &request.successor)?;
            Ok(target)
        },
        |control, request, _| Box::pin(control.remove_node(request)),
    );
    handlers.routed::<ReplaceSiteRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::name("site", &request.site)?;
            validate::name_or_empty("successor", &request.successor)?;
            Ok(target)
        },
        |control, request, _| Box::pin(control.replace_site(request)),
    );
    handlers.routed::<RetireSiteRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::name("site", &request.site)?;
            validate::name_or_empty("successor", &request.successor)?;
            Ok(target)
        },
        |control, request, _| Box::pin(control.retire_site(request)),
    );
    handlers.routed::<AbandonCellRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::name("cell", &request.cell)?;
            Ok(target)
        },
        |control, request, _| Box::pin(control.abandon_cell(request)),
    );
    handlers.routed::<DrainRequest>(
        |request| {
            let target = route_change(&request.request_id, &request.requested_by)?;
            validate::supervisor::audit_reason(&request.reason)?;
            Ok(target)
        },
        |control, request, _| Box::pin(control.drain(request)),
    );
    handlers.routed::<ResumeRequest>(
        |request| route_change(&request.request_id, &request.requested_by),
        |control, request, _| Box::pin(control.resume(request)),
    );
    handlers.add::<JoinRequest>(|control, request, _| Box::pin(control.join(request)));
    handlers
        .add::<AnnounceRequest>(|control, request, _| Box::pin(control.announce(request.clone())));
}

/// Validates the fields that every change has, and targets the control group.
fn route_change(request_id: &str, requested_by: &str) -> Result<Target, Refusal> {
    validate::request_id(request_id)?;
    validate::name_or_empty("requested_by", requested_by)?;
    Ok(Target::Control)
}

fn deadline(call: &ForwardCall) -> Instant {
    Instant::now() + Duration::from_millis(call.deadline_ms)
}

#[dyn_async::dyn_async]
impl LeaderClient for ControlHandler {
    async fn call(&self, call: ForwardCall) -> CallResult {
        let handler = Self { proposer: self.proposer.for_call(&call)?, ..self.clone() };
        let result = HANDLERS.call(&handler, &call).await;
        handler.proposer.confirm_reads().await?;

        ports::Scope::observe(ports::CONTROL_GROUP, self.proposer.state().records().revision());
        result
    }

    async fn open(&self, _first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        Err(errors::internal("the control group does not support streams"))
    }
}

impl ControlHandler {
    async fn get_routing_config(
        &self,
        request: &GetRoutingConfigRequest,
        call: &ForwardCall,
    ) -> Result<GetRoutingConfigResponse, Refusal> {
        self.proposer.read_barrier().await?;
        let state = self.proposer.state().latest();
        let found = match request.version {
            0 => state.routing_configs.last(),
            version => state.routing_configs.iter().find(|stored| stored.version.0 == version),
        };
        match found {
            Some(stored) => Ok(GetRoutingConfigResponse {
                version: stored.version.0,
                toml: encoding::routing_config_text(stored),
            }),
            // The replica may lag, so the leader decides that a version does not exist.
            None if call.is_replica_read => Err(errors::not_leader(None)),
            None if request.version == 0 => Ok(GetRoutingConfigResponse::default()),
            None => Err(errors::field_invalid("version", "is not in the retained version history")),
        }
    }

    async fn join(&self, request: &JoinRequest) -> Result<JoinResponse, Refusal> {
        self.proposer.read_barrier().await?;
        let state = self.proposer.state().latest();
        let cluster = state.cluster.clone();
        let cluster = cluster.ok_or_else(|| errors::forming("the cluster"))?;
        // The node that forwarded the request may not know of a removal yet.
        if request.token_id == 0 && !state.has_member_key(&request.site, &request.public_key) {
            return Err(errors::unauthenticated("this node was removed, so it needs a join token"));
        }
        let command = ControlCommand::Join(convert::join(request, &cluster)?);
        let done =
            self.proposer.propose(command).await.map_err(|error| convert::control_error(&error))?;
        let ControlOutcome::Joined { node } = done else {
            return Err(errors::internal("unexpected reply to a join command"));
        };
        let state = self.proposer.state().latest();
        Ok(JoinResponse {
            cluster_id: cluster.id.to_string(),
            cluster: cluster.name,
            node_id: node.0,
            profile: cluster.profile.to_string(),
            nodes: state.member_nodes().map(|(id, node)| convert::node_view(id, node)).collect(),
            member_keys: state
                .member_nodes()
                .map(|(id, node)| MemberKey {
                    node_id: id.0,
                    public_key: node.credential.public_key.to_vec().into(),
                })
                .collect(),
            next_node_id: state.next_node.0,
            ..JoinResponse::default()
        })
    }

    async fn set_timing_profile(
        &self,
        request: &SetTimingProfileRequest,
    ) -> Result<SetTimingProfileResponse, Refusal> {
        let profile = convert::profile(&request.profile)?;
        self.submit(ControlCommand::SetProfile(profile)).await?;
        Ok(SetTimingProfileResponse { profile: profile.to_string() })
    }

    async fn announce(&self, request: AnnounceRequest) -> Result<AnnounceResponse, Refusal> {
        let profile =
            self.proposer.state().latest().cluster.as_ref().map(|cluster| cluster.profile);
        let profile = profile.ok_or_else(|| errors::forming("the cluster"))?;
        let command = ControlCommand::NodeAddress(convert::announce(request, profile));
        let done = self.proposer.propose(command).await;
        done.map(|_| AnnounceResponse {}).map_err(|error| convert::control_error(&error))
    }

    /// Lets only an admin replace the routing configuration with one that affects mail to staff.
    fn authorize_edit(&self, edited: &RoutingConfig, call: &ForwardCall) -> Result<(), Refusal> {
        if call.principal.as_deref().is_some_and(|caller| caller.role() == Role::Admin) {
            return Ok(());
        }
        let state = self.proposer.state().latest();
        let Some(active) = state.routing_configs.last() else {
            return Ok(());
        };
        staff_mailbox::require_unchanged(&self.proposer.state().records(), &active.config, edited)
    }

    pub(super) async fn apply_routing_config(
        &self,
        request: ApplyRoutingConfigRequest,
        call: &ForwardCall,
    ) -> Result<ApplyRoutingConfigResponse, Refusal> {
        let deadline = deadline(call);
        let state = self.proposer.state_for_command().await?;
        let super::operations::rename::Renamed { state, text: source, former_sites } =
            super::operations::rename::prepare(state, &request, call)?;
        let current = state.routing_configs.last().cloned();
        let version = current.as_ref().map_or(0, |stored| stored.version.0);
        // A stale request is refused below, or is a retry that gets its first result.
        let is_stale = !request.dry_run && request.expected_version < version;
        let replaced = current.clone().filter(|_| !is_stale);
        let text = source.clone();
        // A large configuration takes too long to parse on a thread that serves messages.
        let parsed = self.proposer.compute().run(move || {
            encoding::parse_with_placement(&text, &state).map(|config| {
                let changes = history::changes(current.as_deref(), &config, &text);
                (config, changes)
            })
        });
        let invalid = |errors| ApplyRoutingConfigResponse { version, errors, ..Default::default() };
        let (config, changes) = match parsed.await {
            Ok(parsed) => parsed,
            Err(errors) => return Ok(invalid(errors)),
        };
        self.authorize_edit(&config, call)?;

        if let Some(replaced) = replaced {
            let records = self.proposer.state().records();
            let mut errors = (self.removal_check)(records, &replaced.config, &config)?;
            if errors.is_empty() {
                errors = self.provide_for_tickets(&replaced.config, &config, &request).await?;
            }
            if !errors.is_empty() {
                return Ok(invalid(errors));
            }
        }

        if request.dry_run {
            return Ok(ApplyRoutingConfigResponse {
                version,
                changes,
                ..ApplyRoutingConfigResponse::default()
            });
        }
        let by = author_or_default(&request.requested_by);
        let command = ControlCommand::ApplyRoutingConfig(ApplyRoutingConfig {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(by).map_err(convert::invalid_field("requested_by"))?,
            expected: RoutingConfigVersion(request.expected_version),
            config: Arc::new(RoutingConfig { former_sites, ..config }),
            source,
        });
        let done =
            self.proposer.propose(command).await.map_err(|error| convert::control_error(&error))?;
        let ControlOutcome::RoutingConfigApplied { version, .. } = done else {
            return Err(errors::internal("unexpected reply to a routing configuration command"));
        };
        let latest = deadline.checked_sub(ADOPTION_MARGIN).unwrap_or(deadline);
        let until = latest.min(Instant::now() + ADOPTION_TIMEOUT);
        let (adopted_cells, pending_cells) = self.cells.wait_for_adoption(version, until).await;
        Ok(ApplyRoutingConfigResponse {
            version: version.0,
            errors: Vec::new(),
            changes,
            adopted_cells,
            pending_cells,
        })
    }
}

/// Returns the author to record for a request: the given staff ID, or the default if it is empty.
pub(super) fn author_or_default(staff_id: &str) -> &str {
    match staff_id {
        "" => DEFAULT_AUTHOR,
        staff_id => staff_id,
    }
}
