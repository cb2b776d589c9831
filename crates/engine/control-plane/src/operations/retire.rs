//! Handles an operator's request to retire a site, and builds the routing configuration without it.
//!
//! The request is refused if any later step would fail as things are now. The rules for votes are in
//! the `topology` crate. The `reconcile` module applies the configuration once the nodes are gone.

use std::collections::BTreeSet;
use std::sync::Arc;

use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal, RetireSiteRequest, RetireSiteResponse, ValidationError};
use topology::command::{ApplyRoutingConfig, RetireSite};
use topology::operations::retire::{default_successor, preview};
use topology::placement::candidate_members;
use topology::reply::RequestScope;
use topology::{ControlCommand, ControlState};
use types::ids::{NodeId, RequestId, SiteId, StaffId};
use types::routing_config::RoutingConfig;

use super::drain::site;
use crate::handler::{ControlHandler, author_or_default};
use crate::propose::ControlError;
use crate::reconcile::{request_id, system_author};
use crate::{Proposer, convert, encoding};

/// Maximum number of obstacles that one refusal lists.
const OBSTACLES_SHOWN: usize = 8;

/// Returns the services' settings that depend on a site or on the named nodes of it, each with what
/// to do about it. The records are those of the control group.
pub type SiteUses =
    Arc<dyn Fn(records::Records, &str, &[String]) -> Result<Vec<String>, Refusal> + Send + Sync>;

impl ControlHandler {
    pub(crate) async fn retire_site(
        &self,
        request: &RetireSiteRequest,
    ) -> Result<RetireSiteResponse, Refusal> {
        let state = self.proposer.state_for_command().await?;
        let id = RequestId::new(&request.request_id);
        let id = id.map_err(convert::invalid_field("request_id"))?;
        let by = StaffId::new(author_or_default(&request.requested_by));
        let by = by.map_err(convert::invalid_field("requested_by"))?;
        let retired = match site(&state, &request.site) {
            Err(_) if was_accepted(&state, &id, &by) => return Ok(RetireSiteResponse::default()),
            found => found?,
        };
        let successor = match request.successor.as_str() {
            "" => default_successor(&state, &retired).cloned(),
            name => Some(site(&state, name)?),
        };
        let successor = successor.ok_or_else(|| {
            let message = format!("no other site is in service to take over from {retired}");
            refusal(ErrorReason::NoSuccessor, message).with("site", &retired)
        })?;
        let command = RetireSite { request_id: id, by, site: retired, successor };
        let after = preview(&state, &command)
            .map_err(|refused| convert::operator_error(&ControlError::Refused(refused), &state))?;
        let response = describe(&state, &after, &command);

        let records = self.proposer.state().records();
        let mut obstacles = (self.site_uses)(records, command.site.as_str(), &response.nodes)?;
        let reachable = self.cells.reachable_nodes().await;
        obstacles.extend(unreachable_voters(&state, &after, &reachable));
        let (retired, successor) = (command.site.clone(), command.successor.clone());
        let check = move || without_site(&after, &retired, &successor).err();
        obstacles.extend(self.proposer.compute().run(check).await.unwrap_or_default());
        if !obstacles.is_empty() {
            let message = format!("cannot retire site {}: {}", command.site, list(&obstacles));
            return Err(refusal(ErrorReason::WrongState, message).with("site", &command.site));
        }
        if !request.dry_run {
            self.submit(ControlCommand::RetireSite(command)).await?;
        }
        Ok(response)
    }
}

/// Returns true if this request has taken effect before. A retry may arrive after its site is gone.
fn was_accepted(state: &ControlState, id: &RequestId, by: &StaffId) -> bool {
    let tables = state.requests.get(&RequestScope::Nodes).into_iter();
    let mut records = tables.flat_map(|table| &table.records);
    records.any(|record| record.request_id == *id && record.principal == by.as_str())
}

fn describe(state: &ControlState, after: &ControlState, retire: &RetireSite) -> RetireSiteResponse {
    let nodes = state.member_nodes().filter(|(_, node)| node.site == retire.site);
    let mut response = RetireSiteResponse {
        successor: retire.successor.to_string(),
        nodes: nodes.map(|(_, node)| node.name.to_string()).collect(),
        remaining_sites: candidate_members(after).len() as u32,
        ..RetireSiteResponse::default()
    };
    if let Some(active) = state.routing_configs.last() {
        let accounts = active.config.channel_accounts.iter();
        let accounts = accounts.filter(|(_, account)| account.site == retire.site);
        response.accounts = accounts.map(|(id, _)| id.to_string()).collect();
        let agents = active.config.agents.values().filter(|agent| agent.site == retire.site);
        response.agents = agents.count() as u32;
    }
    response
}

/// Returns the cells whose votes could not move, because they lack a quorum before or afterward.
fn unreachable_voters(
    before: &ControlState,
    after: &ControlState,
    reachable: &BTreeSet<NodeId>,
) -> BTreeSet<String> {
    let cells = before.cells.values().chain(after.cells.values());
    let stalled = cells.filter_map(|cell| {
        let missing = cell.voters().filter(|voter| !reachable.contains(voter));
        let missing = Vec::from_iter(missing.map(|voter| before.node_name(voter)));
        (missing.len() * 2 >= cell.voters().count())
            .then(|| format!("cell {} needs {}: start them first", cell.name, missing.join(", ")))
    });
    stalled.collect()
}

fn list(obstacles: &[String]) -> String {
    let shown = obstacles[..obstacles.len().min(OBSTACLES_SHOWN)].join("; ");
    match obstacles.len().saturating_sub(OBSTACLES_SHOWN) {
        0 => shown,
        more => format!("{shown}; and {more} more"),
    }
}

/// Returns the active routing configuration and its text without a site, or `None` if it does not
/// have the site. Fails with everything that an operator has to change first.
fn without_site(
    state: &ControlState,
    site: &SiteId,
    successor: &SiteId,
) -> Result<Option<(RoutingConfig, String)>, Vec<String>> {
    let active = state.routing_configs.last();
    let Some(active) = active.filter(|active| active.config.sites.contains_key(site)) else {
        return Ok(None);
    };
    let mut obstacles = Vec::from_iter(widened_access(&active.config, site, successor));
    let text = encoding::routing_config_text(active);
    let text = codec::routing_toml::without_site(&text, site, successor);
    let text = text.map_err(|error| vec![error.to_string()])?;

    // The site may still have nodes, because the retirement removes them before it applies this text.
    let check = |config: &RoutingConfig| state.replacement_errors(config);
    match cell::requests::config_diff::parse_with_placement(&text, check) {
        Ok(config) if obstacles.is_empty() => return Ok(Some((config, text))),
        Ok(_) => {}
        Err(errors) => obstacles.extend(errors.iter().map(describe_error)),
    }
    Err(obstacles)
}

fn describe_error(error: &ValidationError) -> String {
    let path = error.path.join(".");
    format!("change {path} in the routing configuration (without the site: {})", error.message)
}

/// Returns the accounts whose residency excludes the agents of `site`, and would admit them if they
/// counted as agents of `successor`.
fn widened_access(
    config: &RoutingConfig,
    site: &SiteId,
    successor: &SiteId,
) -> impl Iterator<Item = String> {
    let has_agents = config.agents.values().any(|agent| agent.site == *site);
    let accounts = config.channel_accounts.iter().filter(move |(_, account)| {
        has_agents && account.residency.allows(successor) && !account.residency.allows(site)
    });
    accounts.map(move |(id, _)| {
        format!(
            "the residency of account {id} excludes the agents of {site}, but would admit them at \
             {successor}: move or remove those agents first"
        )
    })
}

/// Returns why the routing configuration cannot do without a site whose nodes are gone. That happens
/// if it was edited after the retirement had started.
pub fn retirement_obstacles(state: &ControlState) -> Option<String> {
    let (site, successor) = state.vacated_site()?;
    without_site(state, site, successor).err().map(|obstacles| list(&obstacles))
}

/// Takes a site whose nodes are gone out of the routing configuration, and then forgets it.
pub(crate) async fn finish(
    proposer: &Proposer,
    site: SiteId,
    successor: SiteId,
) -> Result<(), String> {
    let state = proposer.state().latest();
    let (expected, retired) = (state.routing_config_version(), site.clone());
    let edited = proposer.compute().run(move || without_site(&state, &retired, &successor)).await;
    if let Some((config, text)) = edited.map_err(|obstacles| list(&obstacles))? {
        let apply = ControlCommand::ApplyRoutingConfig(ApplyRoutingConfig {
            request_id: request_id(&format!("retire-{expected}"))?,
            by: system_author()?,
            expected,
            config: Arc::new(config),
            source: text.into(),
        });
        proposer.propose(apply).await.map_err(|error| error.to_string())?;
    }
    let forgotten = proposer.propose(ControlCommand::ForgetSite(site)).await;
    forgotten.map(drop).map_err(|error| error.to_string())
}
