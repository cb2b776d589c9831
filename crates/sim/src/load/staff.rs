//! Simulated supervisors, who monitor queues and agents and intervene at random.
//!
//! Routing configuration changes are in `config_changes`. The effects of supervisor actions are
//! defined in the `acd` crate.

use client::Supervisor;
use client::api::{
    AssignConversationRequest, ConversationState, EndConversationRequest, ListAgentsRequest,
    ListAgentsResponse, ListQueuesRequest, ListQueuesResponse, PauseQueueRequest, QueueView,
    RequeueConversationRequest, ResumeQueueRequest, SetAgentGroupRequest,
};
use serde_json::{Map, Value, json};

use super::floor::{QUEUES, Size};
use super::{Ctx, agent_name, planners, readers};
use crate::invariants::floor_as_stored::Floor;
use crate::judge::groups::Applieds;
use crate::judge::history::Outcome;

/// Number of client pauses between two interventions.
const PAUSES: usize = 20;
/// Pools that supervisors assign agents to. The server refuses moves into or out of the outsourcer
/// pool.
const POOLS: [&str; 3] = ["", "reserve", "outsourcer"];

/// Intervenes periodically. During wind-down, undoes its changes so that every customer can be
/// served.
pub(super) async fn run(ctx: Ctx, site: String, size: Size<'static>) {
    let floor = ctx.client.supervisor();
    let mut has_closed = false;
    loop {
        for _ in 0..PAUSES {
            ctx.pause().await;
            if ctx.closing() && !std::mem::replace(&mut has_closed, true) {
                break;
            }
        }
        if ctx.closing() {
            // Keep undoing, because a configuration change or pause that timed out may still take
            // effect later.
            planners::restore(&ctx, &size).await;
            for queue in QUEUES {
                resume(&ctx, &floor, queue).await;
            }
            for number in 0..size.agents {
                let agent = agent_name(&site, number);
                group(&ctx, &floor, SetAgentGroupRequest::default(), agent).await;
            }
            continue;
        }
        look(&ctx, &floor).await;
        match ctx.random.below(7) {
            0 => pause_for_a_while(&ctx, &floor).await,
            1 => planners::change(&ctx, &size).await,
            2 => regroup(&ctx, &floor, &size).await,
            _ => intervene(&ctx, &floor, &size).await,
        }
    }
}

/// Lists all queues and agents and checks the results against the cell state.
async fn look(ctx: &Ctx, floor: &Supervisor) {
    let from = ctx.judge().groups(|groups| groups.applieds());
    let reading = ctx.calling("queues", "", Value::Null);
    match floor.list_queues(ListQueuesRequest {}).await {
        Ok(listed) => {
            reading.ended((Outcome::Ok, value_of_queues(&listed)));
            if listed.missing_cells.is_empty() {
                judged(ctx, (from, listed.applied_index), queues_of(&listed));
            }
        }
        Err(error) => reading.told::<()>(Err(&error)),
    }
    let from = ctx.judge().groups(|groups| groups.applieds());
    let reading = ctx.calling("agents", "", Value::Null);
    match floor.list_agents(ListAgentsRequest::default()).await {
        Ok(listed) => {
            reading.ended((Outcome::Ok, value_of_agents(ctx, &listed)));
            if listed.missing_cells.is_empty() {
                judged(ctx, (from, listed.applied_index), agents_of(&listed));
            }
        }
        Err(error) => reading.told::<()>(Err(&error)),
    }
}

fn queues_of(listed: &ListQueuesResponse) -> Floor {
    let queues = listed.queues.iter().map(|queue| {
        let numbers = [
            queue.waiting,
            queue.offered,
            queue.active,
            queue.on_hold,
            queue.wrap_up,
        ];
        (queue.queue.clone(), numbers.map(u64::from))
    });
    Floor {
        queues: queues.collect(),
        ..Floor::default()
    }
}

fn agents_of(listed: &ListAgentsResponse) -> Floor {
    let agents = listed.agents.iter().map(|agent| {
        let units = (u64::from(agent.used), u64::from(agent.capacity));
        (agent.agent.clone(), units)
    });
    Floor {
        agents: agents.collect(),
        ..Floor::default()
    }
}

/// Converts the paused state of each queue to its JSON form in the history.
fn value_of_queues(listed: &ListQueuesResponse) -> Value {
    let is_paused = |queue: &QueueView| queue.steered.as_ref().is_some_and(|by| by.paused);
    let queues = listed.queues.iter();
    let paused: Map<String, Value> = queues
        .map(|queue| (queue.queue.clone(), is_paused(queue).into()))
        .collect();
    json!({ "paused": paused, "missing": listed.missing_cells })
}

/// Converts each agent's session and status to their JSON form in the history. Omits agents that
/// have moved between cells, because a lagging edge may query the old cell.
fn value_of_agents(ctx: &Ctx, listed: &ListAgentsResponse) -> Value {
    let has_moved = |agent: &str| ctx.judge().groups(|groups| groups.has_moved(agent));
    let agents = listed.agents.iter();
    let agents = agents.filter(|agent| !has_moved(&agent.agent));
    let agents: Map<String, Value> = agents
        .map(|agent| {
            let is_ready = agent.intent.as_ref().is_some_and(|intent| intent.ready);
            let shown = json!({ "session": agent.session, "ready": is_ready });
            (agent.agent.clone(), shown)
        })
        .collect();
    json!({ "agents": agents, "missing": listed.missing_cells })
}

fn judged(ctx: &Ctx, (from, index): (Applieds, u64), shown: Floor) {
    let found = ctx
        .judge()
        .groups(|groups| groups.shown(from, index, shown));
    ctx.judge().check(found);
}

async fn pause_for_a_while(ctx: &Ctx, floor: &Supervisor) {
    let queue = QUEUES[ctx.random.below(QUEUES.len() as u64) as usize];
    let request = PauseQueueRequest {
        queue: queue.to_owned(),
        request_id: ctx.client.request_id(),
        staff: ctx.name.clone(),
        reason: "too much".to_owned(),
    };
    let pausing = ctx.calling("pause", "", json!({ "queue": queue }));
    pausing.told(floor.pause_queue(request).await.as_ref());
    for _ in 0..5 {
        ctx.pause().await;
    }
    resume(ctx, floor, queue).await;
}

async fn resume(ctx: &Ctx, floor: &Supervisor, queue: &str) {
    let request = ResumeQueueRequest {
        queue: queue.to_owned(),
        request_id: ctx.client.request_id(),
        staff: ctx.name.clone(),
        reason: "better".to_owned(),
    };
    let resuming = ctx.calling("resume queue", "", json!({ "queue": queue }));
    resuming.told(floor.resume_queue(request).await.as_ref());
}

/// Reassigns a random agent to a random pool and skill level.
async fn regroup(ctx: &Ctx, floor: &Supervisor, size: &Size<'_>) {
    let pool = POOLS[ctx.random.below(POOLS.len() as u64) as usize];
    let level = ctx.random.below(6) as u32;
    let to = SetAgentGroupRequest {
        team: "tests".to_owned(),
        pool: pool.to_owned(),
        skills: [("help".to_owned(), level)].into(),
        ..SetAgentGroupRequest::default()
    };
    group(ctx, floor, to, any_agent(ctx, size)).await;
}

/// Overrides an agent's assignment. An empty request restores the one in the routing configuration.
async fn group(ctx: &Ctx, floor: &Supervisor, to: SetAgentGroupRequest, agent: String) {
    let args = json!({ "agent": agent, "pool": to.pool, "skills": to.skills });
    let request = SetAgentGroupRequest {
        agent,
        request_id: ctx.client.request_id(),
        staff: ctx.name.clone(),
        reason: "a long line".to_owned(),
        ..to
    };
    let moving = ctx.calling("group", "", args);
    moving.told(floor.set_agent_group(request).await.as_ref());
}

/// Returns the name of a random agent from any site.
fn any_agent(ctx: &Ctx, size: &Size<'_>) -> String {
    let site = size.sites[ctx.random.below(size.sites.len() as u64) as usize];
    agent_name(site, ctx.random.below(size.agents as u64) as usize)
}

async fn intervene(ctx: &Ctx, floor: &Supervisor, size: &Size<'_>) {
    let listed = readers::list(ctx).await;
    let open = listed
        .iter()
        .filter(|one| one.state() != ConversationState::Closed);
    let open: Vec<_> = open.collect();
    let choice = ctx.random.below(open.len().max(1) as u64) as usize;
    let Some(found) = open.get(choice) else {
        return;
    };
    let id = found.conversation_id.clone();
    let (request_id, staff) = (ctx.client.request_id(), ctx.name.clone());
    let reason = "to try it".to_owned();
    match ctx.random.below(5) {
        0 => {
            let conversation_id = id.clone();
            let end = EndConversationRequest {
                conversation_id,
                request_id,
                staff,
                reason,
            };
            let calling = ctx.calling("end", &id, Value::Null);
            calling.told(floor.end_conversation(end).await.as_ref());
        }
        1 | 2 => {
            let conversation_id = id.clone();
            let requeue = RequeueConversationRequest {
                conversation_id,
                request_id,
                staff,
                reason,
            };
            let calling = ctx.calling("requeue", &id, Value::Null);
            calling.told(floor.requeue_conversation(requeue).await.as_ref());
        }
        _ => {
            let assign = AssignConversationRequest {
                conversation_id: id.clone(),
                request_id,
                staff,
                agent: any_agent(ctx, size),
                wait: ctx.once_in(2),
                reason,
            };
            let calling = ctx.calling("assign", &id, Value::Null);
            calling.told(floor.assign_conversation(assign).await.as_ref());
        }
    }
}
