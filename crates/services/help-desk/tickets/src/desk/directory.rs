//! The targets for transfers, consultations, mentions and direct messages.
//!
//! Users and the routing configuration come from the local replica, so every target is listed even
//! when cells do not respond. The agents of such a cell appear offline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::{CELL_WAIT_MS, StaffUser, group_name, principal};
use ports::requests::errors::not_found;
use proto_api::v1::{
    AgentSummary, LeaseState, ListAgentsRequest, ListQueuesRequest, QueueView, Refusal, Role,
};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use types::ids::SkillId;
use types::routing_config::{AgentProfile, Level, Pool, RoutingConfig};

use crate::desk::Desk;
use crate::desk::v1::{self, Colleague, DirectoryQueue, DirectorySite};

/// How long a node reuses the directory.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// How long a refresh waits for the engine in total. It exceeds the wait for a silent cell, so that
/// the answers of the other cells are kept.
const REFRESH_WAIT: Duration = Duration::from_millis(CELL_WAIT_MS + 1_000);
const COLLEAGUES_MAX: usize = 100;

/// The last directory and when it was completed. The lock lets one call at a time refresh it.
#[derive(Default)]
pub(crate) struct Cache(Mutex<Option<(Instant, Arc<Directory>)>>);

struct Directory {
    config: Arc<RoutingConfig>,
    /// All colleagues, in the order of the response.
    entries: Vec<Entry>,
    queues: Vec<DirectoryQueue>,
    sites: Vec<DirectorySite>,
    missing_cells: Vec<String>,
}

struct Entry {
    colleague: Colleague,
    /// The lowercase names that a query searches, one per line.
    names: String,
    /// The agent's profile, including a supervisor's reassignment.
    profile: Option<AgentProfile>,
}

/// The engine's answers, by agent or queue ID, and the cells that did not respond.
type Live<T> = (BTreeMap<String, T>, Vec<String>);

kit::declare_handlers!(|desk: &Desk, request, call| {
    v1::GetDirectoryRequest => get(desk, request, call).await,
});

async fn get(
    desk: &Desk,
    request: &v1::GetDirectoryRequest,
    call: &ForwardCall,
) -> Result<v1::GetDirectoryResponse, Refusal> {
    let caller = principal(call)?;
    let directory = cached(desk).await?;
    let mut queues = directory.config.queues.iter();
    let queue = queues.find(|(id, _)| id.as_str() == request.queue);
    if queue.is_none() && !request.queue.is_empty() {
        return Err(not_found("queue", &request.queue));
    }
    if !request.site.is_empty() && !directory.sites.iter().any(|listed| listed.site == request.site)
    {
        return Err(not_found("site", &request.site));
    }
    let query = request.query.trim().to_lowercase();
    let is_match = |entry: &&Entry| {
        let colleague = &entry.colleague;
        let profile = entry.profile.as_ref();
        (caller.role() == Role::Integration || colleague.user != caller.name)
            && entry.names.contains(&query)
            && (request.site.is_empty() || colleague.site == request.site)
            && queue.is_none_or(|(_, queue)| {
                let configured = kit::agent_profile(&directory.config, &colleague.agent);
                queue.staff.admits(&colleague.agent, configured)
                    && profile.is_some_and(|profile| queue.is_eligible(profile))
            })
    };
    let matches = directory.entries.iter().filter(is_match).take(COLLEAGUES_MAX);
    Ok(v1::GetDirectoryResponse {
        colleagues: matches.map(|entry| entry.colleague.clone()).collect(),
        queues: directory.queues.clone(),
        sites: directory.sites.clone(),
        missing_cells: directory.missing_cells.clone(),
    })
}

async fn cached(desk: &Desk) -> Result<Arc<Directory>, Refusal> {
    let mut cache = desk.directory.0.lock().await;
    if let Some((completed, directory)) = &*cache
        && completed.elapsed() < CACHE_TTL
    {
        return Ok(directory.clone());
    }
    let directory = Arc::new(load(desk).await?);
    *cache = Some((Instant::now(), directory.clone()));
    Ok(directory)
}

async fn load(desk: &Desk) -> Result<Directory, Refusal> {
    let config = desk.context.routing_config()?;
    let agents = or_all_missing(desk, live_agents(desk));
    let queues = or_all_missing(desk, live_queues(desk));
    let ((agents, missing), (queues, also_missing)) = futures::future::join(agents, queues).await;
    let missing: BTreeSet<_> = missing.into_iter().chain(also_missing).collect();
    let queues = config.queues.iter().map(|(id, queue)| {
        let view = queues.get(id.as_str());
        DirectoryQueue {
            queue: id.to_string(),
            waiting: view.map_or(0, |view| view.waiting),
            agents_ready: view
                .and_then(|view| view.staffing.as_ref())
                .map_or(0, |staffing| staffing.ready),
            open: view.map_or(!queue.paused, |view| !view.paused && !view.out_of_hours),
        }
    });
    let sites = config
        .sites
        .iter()
        .map(|(id, site)| DirectorySite { site: id.to_string(), name: site.display_name.clone() });
    Ok(Directory {
        entries: entries(&config, desk.staff.list()?, &agents),
        queues: queues.collect(),
        sites: sites.collect(),
        missing_cells: missing.into_iter().collect(),
        config: config.clone(),
    })
}

/// Returns the engine's answers, or reports every cell as missing if there are none in time.
async fn or_all_missing<T>(
    desk: &Desk,
    read: impl Future<Output = Result<Live<T>, Refusal>>,
) -> Live<T> {
    if let Ok(Ok(live)) = timeout(REFRESH_WAIT, read).await {
        return live;
    }
    (BTreeMap::new(), desk.context.store.cells().into_iter().map(group_name).collect())
}

async fn live_agents(desk: &Desk) -> Result<Live<AgentSummary>, Refusal> {
    let mut agents = BTreeMap::new();
    let mut missing = Vec::new();
    let mut request = ListAgentsRequest { page_size: 1_000, ..ListAgentsRequest::default() };
    loop {
        let page = desk.context.api.call_as_system_with_deadline(&request, CELL_WAIT_MS).await?;
        agents.extend(page.agents.into_iter().map(|agent| (agent.agent.clone(), agent)));
        missing.extend(page.missing_cells);
        if page.next_page_token.is_empty() {
            return Ok((agents, missing));
        }
        request.page_token = page.next_page_token;
    }
}

async fn live_queues(desk: &Desk) -> Result<Live<QueueView>, Refusal> {
    let request = ListQueuesRequest {};
    let listed = desk.context.api.call_as_system_with_deadline(&request, CELL_WAIT_MS).await?;
    let queues = listed.queues.into_iter().map(|view| (view.queue.clone(), view));
    Ok((queues.collect(), listed.missing_cells))
}

fn is_online(agent: &AgentSummary) -> bool {
    agent.lease() == LeaseState::Alive
}

fn is_available(agent: &AgentSummary) -> bool {
    is_online(agent)
        && agent.status.as_ref().is_some_and(|status| status.ready)
        && agent.next_status.as_ref().is_none_or(|next| next.ready)
        && agent.used_units < agent.capacity
}

/// Returns every user and every agent without a user: available ones first, then those online.
fn entries(
    config: &RoutingConfig,
    users: Vec<StaffUser>,
    agents: &BTreeMap<String, AgentSummary>,
) -> Vec<Entry> {
    let with_user: BTreeSet<_> = users.iter().map(|user| user.agent.clone()).collect();
    let without_user = config.agents.iter().filter(|(id, _)| !with_user.contains(id.as_str()));
    let without_user = without_user.map(|(id, profile)| StaffUser {
        name: String::new(),
        display_name: if profile.display_name.is_empty() {
            id.to_string()
        } else {
            profile.display_name.clone()
        },
        role: Role::Unspecified,
        agent: id.to_string(),
        email: String::new(),
    });
    let entry = |user: StaffUser| {
        let live = agents.get(&user.agent);
        let profile = kit::agent_profile(config, &user.agent);
        let profile = profile.map(|profile| reassigned(profile, live));
        Entry {
            names: format!("{}\n{}\n{}", user.display_name, user.name, user.agent).to_lowercase(),
            colleague: Colleague {
                user: user.name,
                // An agent who is not configured cannot receive transfers.
                agent: if profile.is_some() { user.agent } else { String::new() },
                display_name: user.display_name,
                role: user.role.into(),
                site: profile.as_ref().map(|profile| profile.site.to_string()).unwrap_or_default(),
                team: profile.as_ref().map(|profile| profile.team.clone()).unwrap_or_default(),
                online: live.is_some_and(is_online),
                available: live.is_some_and(is_available),
            },
            profile,
        }
    };
    let mut entries: Vec<_> = users.into_iter().chain(without_user).map(entry).collect();
    entries.sort_by_cached_key(|entry| {
        (!entry.colleague.available, !entry.colleague.online, entry.names.clone())
    });
    entries
}

/// Applies a supervisor's `ReassignAgent` to a configured profile.
fn reassigned(configured: &AgentProfile, live: Option<&AgentSummary>) -> AgentProfile {
    let mut profile = configured.clone();
    if let Some(live) = live.filter(|live| !live.reassigned_by.is_empty()) {
        let skills = live.skills.iter().filter_map(|(skill, level)| {
            Some((SkillId::new(skill).ok()?, Level(u8::try_from(*level).ok()?)))
        });
        profile.skills = skills.collect();
        profile.pool = Pool::from_name(&live.pool).unwrap_or(profile.pool);
        profile.team.clone_from(&live.team);
    }
    profile
}
