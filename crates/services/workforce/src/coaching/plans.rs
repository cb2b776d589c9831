//! Onboarding periods, load limits and earned skills.
//!
//! They are stored only in the [`AgentDevelopment`] records that routing obeys. An agent who has none
//! of them has no record.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit::agent_plans::{AgentDevelopment, EarnedSkill};
use kit::{CONTROL_GROUP, DAY_MS, Transaction, principal};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::AgentProfile;

use crate::coaching::{Service, display_name, may_see, require_agent, require_supervisor, v1};

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListDevelopmentPlansRequest => list(service, call).await,
    v1::UpdateDevelopmentPlanRequest => update(service, request, call).await,
});

/// Removes an onboarding period that has ended, together with its cap.
fn as_of(mut plan: AgentDevelopment, now_ms: u64) -> AgentDevelopment {
    if (1..=now_ms).contains(&plan.concurrent_until_wall_ms) {
        (plan.concurrent_max, plan.concurrent_until_wall_ms) = (0, 0);
    }
    plan
}

/// Raises an earned skill, and never lowers it.
pub(crate) fn raise(plan: &mut AgentDevelopment, raises: &v1::TrainedSkill) {
    match plan.skills.iter_mut().find(|earned| earned.skill == raises.skill) {
        Some(earned) => earned.level = earned.level.max(raises.level),
        None => plan.skills.push(EarnedSkill { skill: raises.skill.clone(), level: raises.level }),
    }
}

fn to_api(agent: &str, profile: &AgentProfile, plan: AgentDevelopment) -> v1::DevelopmentPlan {
    let skill = |EarnedSkill { skill, level }| v1::TrainedSkill { skill, level };
    v1::DevelopmentPlan {
        agent: agent.to_owned(),
        display_name: display_name(Some(profile), agent),
        concurrent_max: plan.concurrent_max,
        onboarding_until_wall_ms: plan.concurrent_until_wall_ms,
        daily_max: plan.daily_max,
        earned_skills: plan.skills.into_iter().map(skill).collect(),
    }
}

impl Service {
    /// Adds a change of an agent's plan to a transaction, and returns the changed plan.
    pub(crate) async fn change_plan(
        &self,
        agent: &str,
        writes: &mut Transaction,
        change: impl FnOnce(&mut AgentDevelopment),
    ) -> Result<AgentDevelopment, Refusal> {
        let empty = AgentDevelopment { agent: agent.to_owned(), ..AgentDevelopment::default() };
        let read = (self.context.store.get::<AgentDevelopment>(CONTROL_GROUP, agent)).await?;
        let stored = read.as_ref().map_or(&empty, |read| &read.value);
        let mut plan = as_of(stored.clone(), self.context.now_ms());
        change(&mut plan);
        match (&read, plan == empty) {
            (Some(read), true) => writes.require_unchanged(read).delete::<AgentDevelopment>(agent),
            (None, true) => writes.require_absent::<AgentDevelopment>(agent),
            (read, false) => writes.create_or_update(read.as_ref(), &plan),
        };
        Ok(plan)
    }
}

async fn list(
    service: &Service,
    call: &ForwardCall,
) -> Result<v1::ListDevelopmentPlansResponse, Refusal> {
    let caller = principal(call)?;
    let config = service.context.routing_config()?;
    let now_ms = service.context.now_ms();
    let stored = service.read_all::<AgentDevelopment>().await?.into_iter();
    let mut stored: BTreeMap<_, _> = stored.map(|plan| (plan.agent.clone(), plan)).collect();
    let agents = config.agents.iter();
    let visible = agents.filter(|(agent, _)| may_see(&config, caller, agent.as_str()));
    let plans = visible.map(|(agent, profile)| {
        let plan = stored.remove(agent.as_str()).unwrap_or_default();
        to_api(agent.as_str(), profile, as_of(plan, now_ms))
    });
    Ok(v1::ListDevelopmentPlansResponse {
        plans: plans.collect(),
        skills: config.skills.keys().map(ToString::to_string).collect(),
    })
}

async fn update(
    service: &Service,
    request: &v1::UpdateDevelopmentPlanRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateDevelopmentPlanResponse, Refusal> {
    let config = service.context.routing_config()?;
    let agent = &request.agent;
    let profile = require_agent(&config, agent)?;
    require_supervisor(&config, principal(call)?, agent)?;
    let change = |plan: &mut AgentDevelopment| {
        plan.concurrent_max = request.concurrent_max.unwrap_or(plan.concurrent_max);
        plan.daily_max = request.daily_max.unwrap_or(plan.daily_max);
        plan.concurrent_until_wall_ms = match request.onboarding_days {
            None => plan.concurrent_until_wall_ms,
            Some(0) => 0,
            Some(days) => service.context.now_ms() + u64::from(days) * DAY_MS,
        };
        (plan.skills).retain(|earned| !request.withdraw_skills.contains(&earned.skill));
    };
    let rule = || async {
        let mut writes = Transaction::default();
        service.change_plan(agent, &mut writes, change).await?;
        Ok((writes, ()))
    };
    let store = &service.context.store;
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(store.get::<AgentDevelopment>(CONTROL_GROUP, agent)).await?;
    let plan = shown.map(|stored| stored.value).unwrap_or_default();
    let plan = Some(to_api(agent, profile, as_of(plan, service.context.now_ms())));
    Ok(v1::UpdateDevelopmentPlanResponse { plan })
}
