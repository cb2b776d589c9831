//! Simulated supervisors, who monitor queues and agents and intervene at random.
//!
//! Routing configuration changes are in `config_changes`. The effects of supervisor actions are
//! defined in the `acd` crate.

use client::Supervisor;
use client::api::{
    AssignConversationRequest, ConversationState, EndConversationRequest, ListAgentsRequest,
    ListAgentsResponse, ListQueuesRequest, ListQueuesResponse, PauseQueueRequest, QueueView,
    ReassignAgentRequest, RequeueConversationRequest, ResumeQueueRequest,
};
use serde_json::{Map, Value, json};

use super::routing_config::{QUEUES, RoutingParams};
use super::{ClientCtx, agent_name, config_changes, readers};
use crate::checker::groups::AppliedIndexes;
use crate::checker::history::Outcome;
use crate::invariants::routing::stats_match_state::CellStats;

/// Number of random pauses, each averaging a client's time between actions, that a supervisor waits
/// between two interventions.
const PAUSES: usize = 20;
/// Workforce pools that supervisors assign agents to, where an empty name keeps the configured
/// pool. The server refuses moves into or out of the outsourcer pool.
const POOLS: [&str; 3] = ["", "reserve", "outsourcer"];

/// Intervenes periodically. At the end of the run, undoes its changes so that every customer can be
/// served.
pub(super) async fn run(ctx: ClientCtx, site: String, params: RoutingParams<'static>) {
    let supervisor = ctx.client.supervisor();
    let mut has_closed = false;
    loop {
        for _ in 0..PAUSES {
            ctx.pause().await;
            if ctx.winding_down() && !std::mem::replace(&mut has_closed, true) {
                break;
            }
        }
        if ctx.winding_down() {
            // Keep undoing, because a configuration change or pause that timed out may still take
            // effect later.
            config_changes::restore(&ctx, &params).await;
            for queue in QUEUES {
                resume(&ctx, &supervisor, queue).await;
            }
            for number in 0..params.agents {
                let agent = agent_name(&site, number);
                reassign(&ctx, &supervisor, ReassignAgentRequest::default(), agent).await;
            }
            continue;
        }
        check_lists(&ctx, &supervisor).await;
        match ctx.random.below(7) {
            0 => pause_for_a_while(&ctx, &supervisor).await,
            1 => config_changes::change(&ctx, &params).await,
            2 => reassign_random_agent(&ctx, &supervisor, &params).await,
            _ => intervene(&ctx, &supervisor, &params).await,
        }
    }
}

/// Lists all queues and agents and checks the results against the cell state.
async fn check_lists(ctx: &ClientCtx, supervisor: &Supervisor) {
    let from = ctx.checker().groups(|groups| groups.applied_indexes());
    let reading = ctx.start_call("queues", "", Value::Null);
    match supervisor.list_queues(ListQueuesRequest {}).await {
        Ok(listed) => {
            reading.finish(Outcome::Ok, value_of_queues(&listed));
            if listed.missing_cells.is_empty() {
                check_stats(ctx, from, listed.applied_index, queues_of(&listed));
            }
        }
        Err(error) => reading.finish_with::<()>(Err(&error)),
    }
    let from = ctx.checker().groups(|groups| groups.applied_indexes());
    let reading = ctx.start_call("agents", "", Value::Null);
    match supervisor.list_agents(ListAgentsRequest::default()).await {
        Ok(listed) => {
            reading.finish(Outcome::Ok, value_of_agents(ctx, &listed));
            if listed.missing_cells.is_empty() {
                check_stats(ctx, from, listed.applied_index, agents_of(&listed));
            }
        }
        Err(error) => reading.finish_with::<()>(Err(&error)),
    }
}

fn queues_of(listed: &ListQueuesResponse) -> CellStats {
    let queues = listed.queues.iter().map(|queue| {
        let numbers = [
            queue.waiting,
            queue.waiting_asynchronous,
            queue.offered,
            queue.active,
            queue.on_hold,
            queue.wrap_up,
        ];
        (queue.queue.clone(), numbers.map(u64::from))
    });
    CellStats { queues: queues.collect(), ..CellStats::default() }
}

fn agents_of(listed: &ListAgentsResponse) -> CellStats {
    let agents = listed.agents.iter().map(|agent| {
        let units = (u64::from(agent.used_units), u64::from(agent.capacity));
        (agent.agent.clone(), units)
    });
    CellStats { agents: agents.collect(), ..CellStats::default() }
}

/// Converts the paused state of each queue to its JSON form in the history.
fn value_of_queues(listed: &ListQueuesResponse) -> Value {
    let is_paused =
        |queue: &QueueView| queue.supervisor_override.as_ref().is_some_and(|by| by.paused);
    let queues = listed.queues.iter();
    let paused: Map<String, Value> =
        queues.map(|queue| (queue.queue.clone(), is_paused(queue).into())).collect();
    json!({ "paused": paused, "missing": listed.missing_cells })
}

/// Converts each agent's session and status to their JSON form in the history. Omits agents that
/// have moved between cells, because a lagging edge may query the old cell.
fn value_of_agents(ctx: &ClientCtx, listed: &ListAgentsResponse) -> Value {
    let has_moved = |agent: &str| ctx.checker().groups(|groups| groups.has_moved(agent));
    let agents = listed.agents.iter();
    let agents = agents.filter(|agent| !has_moved(&agent.agent));
    let agents: Map<String, Value> = agents
        .map(|agent| {
            let is_ready = agent.status.as_ref().is_some_and(|intent| intent.ready);
            let shown = json!({ "session": agent.session, "ready": is_ready });
            (agent.agent.clone(), shown)
        })
        .collect();
    json!({ "agents": agents, "missing": listed.missing_cells })
}

fn check_stats(ctx: &ClientCtx, from: AppliedIndexes, index: u64, shown: CellStats) {
    let found = ctx.checker().groups(|groups| groups.check_stats(from, index, shown));
    ctx.checker().check(found);
}

async fn pause_for_a_while(ctx: &ClientCtx, supervisor: &Supervisor) {
    let queue = QUEUES[ctx.random.below(QUEUES.len() as u64) as usize];
    let request = PauseQueueRequest {
        queue: queue.to_owned(),
        request_id: ctx.client.request_id(),
        supervisor: ctx.name.clone(),
        reason: "too much".to_owned(),
    };
    let pausing = ctx.start_call("pause", "", json!({ "queue": queue }));
    pausing.finish_with(supervisor.pause_queue(request).await.as_ref());
    for _ in 0..5 {
        ctx.pause().await;
    }
    resume(ctx, supervisor, queue).await;
}

async fn resume(ctx: &ClientCtx, supervisor: &Supervisor, queue: &str) {
    let request = ResumeQueueRequest {
        queue: queue.to_owned(),
        request_id: ctx.client.request_id(),
        supervisor: ctx.name.clone(),
        reason: "better".to_owned(),
    };
    let resuming = ctx.start_call("resume queue", "", json!({ "queue": queue }));
    resuming.finish_with(supervisor.resume_queue(request).await.as_ref());
}

/// Reassigns a random agent to a random pool and skill level.
async fn reassign_random_agent(
    ctx: &ClientCtx,
    supervisor: &Supervisor,
    params: &RoutingParams<'_>,
) {
    let pool = POOLS[ctx.random.below(POOLS.len() as u64) as usize];
    let level = ctx.random.below(6) as u32;
    let to = ReassignAgentRequest {
        team: "tests".to_owned(),
        pool: pool.to_owned(),
        skills: [("help".to_owned(), level)].into(),
        ..ReassignAgentRequest::default()
    };
    reassign(ctx, supervisor, to, random_agent(ctx, params)).await;
}

/// Overrides an agent's team, pool or skills. An empty request restores those in the routing
/// configuration.
async fn reassign(
    ctx: &ClientCtx,
    supervisor: &Supervisor,
    to: ReassignAgentRequest,
    agent: String,
) {
    let args = json!({ "agent": agent, "pool": to.pool, "skills": to.skills });
    let request = ReassignAgentRequest {
        agent,
        request_id: ctx.client.request_id(),
        supervisor: ctx.name.clone(),
        reason: "a long line".to_owned(),
        ..to
    };
    let moving = ctx.start_call("group", "", args);
    moving.finish_with(supervisor.reassign_agent(request).await.as_ref());
}

/// Returns the name of a random agent from any site.
fn random_agent(ctx: &ClientCtx, params: &RoutingParams<'_>) -> String {
    let site = params.sites[ctx.random.below(params.sites.len() as u64) as usize];
    agent_name(site, ctx.random.below(params.agents as u64) as usize)
}

async fn intervene(ctx: &ClientCtx, client: &Supervisor, params: &RoutingParams<'_>) {
    let listed = readers::list(ctx).await;
    let open = listed.iter().filter(|one| one.state() != ConversationState::Closed);
    let open: Vec<_> = open.collect();
    let choice = ctx.random.below(open.len().max(1) as u64) as usize;
    let Some(found) = open.get(choice) else {
        return;
    };
    let id = found.conversation_id.clone();
    let (request_id, supervisor) = (ctx.client.request_id(), ctx.name.clone());
    let reason = "to try it".to_owned();
    match ctx.random.below(5) {
        0 => {
            let conversation_id = id.clone();
            let end = EndConversationRequest {
                conversation_id,
                request_id,
                supervisor,
                reason,
                unless_unread_after: None,
            };
            let call = ctx.start_call("end", &id, Value::Null);
            call.finish_with(client.end_conversation(end).await.as_ref());
        }
        1 | 2 => {
            let conversation_id = id.clone();
            let requeue =
                RequeueConversationRequest { conversation_id, request_id, supervisor, reason };
            let call = ctx.start_call("requeue", &id, Value::Null);
            call.finish_with(client.requeue_conversation(requeue).await.as_ref());
        }
        _ => {
            let assign = AssignConversationRequest {
                conversation_id: id.clone(),
                request_id,
                supervisor,
                agent: random_agent(ctx, params),
                wait: ctx.one_in(2),
                reason,
            };
            let call = ctx.start_call("assign", &id, Value::Null);
            call.finish_with(client.assign_conversation(assign).await.as_ref());
        }
    }
}
