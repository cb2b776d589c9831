//! Agent login, logout, status changes and reassignment by a supervisor.
//!
//! Invariants: reconnecting never changes a not-ready status to ready, and a device with a stale
//! session is refused. Agent leases are handled in `lease`.

use super::lease::{come_back, leave, let_go, rescind_offers};
use super::{RETRY_MS, check_length, check_session, heal};
use crate::cell::agent::{DEVICES_MAX, Moved, SetBy};
use crate::cell::command::{
    GROUP_SKILLS_MAX, Group, Intent, LeaseState, LogIn, LogOut, SetGroup, SetIntent,
};
use crate::cell::draft::{Draft, Request};
use crate::cell::event::Object;
use crate::cell::fingerprint::{Fingerprint, of_group};
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, LoggedIn};
use crate::cell::requests::{Principal, Remembered, recall};
use crate::cell::state::State;
use crate::control::suggest::nearest;
use crate::ids::{AgentId, CellTime, RequestId, Session, SkillId};
use crate::plan::Pool;

/// Maximum length in bytes of a not-ready reason or a team name.
const REASON_BYTES_MAX: usize = 128;

fn rows<'s>(state: &'s State, agent: &AgentId) -> Result<&'s [Remembered], Refusal> {
    let record = state
        .agents
        .get(agent)
        .ok_or_else(|| Refusal::AgentNotFound {
            agent: agent.clone(),
        })?;
    Ok(&record.requests)
}

fn request<'r>(
    rows: &'r [Remembered],
    agent: &AgentId,
    principal: Principal,
    id: &'r RequestId,
    payload_hash: u64,
) -> Request<'r> {
    Request {
        object: Object::Agent(agent.clone()),
        rows,
        principal,
        id,
        payload_hash,
    }
}

fn check_intent(intent: &Intent) -> Result<(), Refusal> {
    match intent {
        Intent::Ready => Ok(()),
        Intent::NotReady { reason } => check_length("reason", reason.len(), REASON_BYTES_MAX),
    }
}

pub(super) fn log_in(draft: &mut Draft<'_>, log_in: &LogIn) -> Result<Done, Refusal> {
    let name = &log_in.agent;
    let rows = rows(draft.state, name)?;
    let principal = Principal::Agent(name.clone());
    let hash = Fingerprint::of("login")
        .text(log_in.device.as_str())
        .number(log_in.session.map_or(0, |session| session.0))
        .intent(&log_in.intent)
        .hash();
    if let Some(done) = recall(rows, &principal, &log_in.request_id, hash)? {
        return Ok(done);
    }
    check_intent(&log_in.intent)?;
    let record = draft
        .agent_now(name)
        .ok_or_else(|| Refusal::AgentNotFound {
            agent: name.clone(),
        })?;
    let current = record.session;
    if record.retired && current.is_none() {
        return Err(Refusal::AgentNotFound {
            agent: name.clone(),
        });
    }
    if let Some(given) = log_in.session
        && current != Some(given)
    {
        let current = current.unwrap_or(Session(0));
        return Err(Refusal::StaleSession {
            agent: name.clone(),
            session: given,
            current,
        });
    }
    if current.is_none() && record.left_seat.is_some_and(|left| log_in.seat <= left) {
        return Err(Refusal::BucketElsewhere {
            retry_after_ms: RETRY_MS,
        });
    }
    let session = current.unwrap_or(Session(draft.index().0));
    if current.is_none() {
        begin_session(draft, log_in, session);
    }
    join_session(draft, log_in);
    come_back(draft, name);
    let done = Done::LoggedIn(LoggedIn {
        session,
        resumed: current.is_some(),
    });
    // Resuming a session is naturally idempotent, and a retry after the session has ended is
    // refused. Reconnects therefore need no entry in the idempotency table.
    if log_in.session.is_none() {
        draft.remember(
            request(rows, name, principal, &log_in.request_id, hash),
            &done,
        )?;
    }
    Ok(done)
}

fn begin_session(draft: &mut Draft<'_>, log_in: &LogIn, session: Session) {
    let now = draft.now();
    let ramps = draft
        .state
        .plan()
        .is_some_and(|plan| plan.policy.ramp_ms > 0);
    if let Some(agent) = draft.agent(&log_in.agent) {
        agent.session = Some(session);
        agent.session_since = now;
        agent.devices.clear();
        agent.intent_since = now;
        agent.choose(log_in.intent.clone(), None, now);
        if agent.idle_since == CellTime(0) {
            agent.idle_since = now;
        }
        agent.lease = LeaseState::Alive;
        agent.lease_since = now;
        agent.silent_since = now;
        agent.ramp = ramps.then_some(CellTime(0));
    }
}

fn join_session(draft: &mut Draft<'_>, log_in: &LogIn) {
    if let Some(agent) = draft.agent(&log_in.agent) {
        agent.devices.retain(|device| *device != log_in.device);
        if agent.devices.len() >= DEVICES_MAX {
            agent.devices.remove(0);
        }
        agent.devices.push(log_in.device.clone());
        agent.site = log_in.site.clone();
        agent.channels.clear();
    }
}

pub(super) fn log_out(draft: &mut Draft<'_>, log_out: &LogOut) -> Result<Done, Refusal> {
    let name = &log_out.agent;
    let rows = rows(draft.state, name)?;
    let principal = Principal::Agent(name.clone());
    let hash = Fingerprint::of("logout")
        .maybe(log_out.device.as_ref().map(|device| device.as_str()))
        .hash();
    if let Some(done) = recall(rows, &principal, &log_out.request_id, hash)? {
        return Ok(done);
    }
    check_session(draft.state, name, log_out.session)?;
    match &log_out.device {
        // The agent's other devices stay logged in. When the last one leaves, the lease expires.
        Some(device) => {
            if let Some(agent) = draft.agent(name) {
                agent.devices.retain(|have| have != device);
            }
        }
        None => leave(draft, name),
    }
    let done = Done::Nothing;
    draft.remember(
        request(rows, name, principal, &log_out.request_id, hash),
        &done,
    )?;
    Ok(done)
}

fn principal_of(set: &SetIntent) -> Principal {
    match &set.staff {
        Some(staff) => Principal::Staff(staff.clone()),
        None => Principal::Agent(set.agent.clone()),
    }
}

/// Validates a status change and its caller. Returns the original result if the request is a retry.
fn check_set(draft: &Draft<'_>, set: &SetIntent, hash: u64) -> Result<Option<Done>, Refusal> {
    let rows = rows(draft.state, &set.agent)?;
    if let Some(done) = recall(rows, &principal_of(set), &set.request_id, hash)? {
        return Ok(Some(done));
    }
    check_intent(&set.intent)?;
    match (set.session, &set.staff) {
        (Some(session), _) => check_session(draft.state, &set.agent, session)?,
        (None, None) => {
            return Err(Refusal::AgentNotLoggedIn {
                agent: set.agent.clone(),
            });
        }
        (None, Some(_)) => {
            let agent = draft.agent_now(&set.agent);
            if agent.is_none_or(|agent| agent.session.is_none()) {
                return Err(Refusal::AgentNotLoggedIn {
                    agent: set.agent.clone(),
                });
            }
        }
    }
    Ok(None)
}

/// Builds the record of a supervisor's status override, or returns `None` if the agent is setting
/// their own status.
///
/// A supervisor may undo other overrides, but cannot set an agent to ready if the agent chose a
/// not-ready status.
fn set_by(draft: &Draft<'_>, set: &SetIntent) -> Result<Option<Box<SetBy>>, Refusal> {
    let (Some(staff), Some(agent)) = (&set.staff, draft.agent_now(&set.agent)) else {
        return Ok(None);
    };
    check_length("reason", set.why.len(), super::staff::WHY_BYTES_MAX)?;
    let before = agent.set_by.as_deref();
    let chosen = before.map_or(&agent.intent, |set_by| &set_by.chosen);
    // Keep the next status that the agent chose most recently, including one saved by an earlier
    // override.
    let beneath = before.and_then(|set_by| set_by.next.as_ref());
    let next = agent.next.as_ref().or(beneath);
    let leaves = chosen != &Intent::Ready || matches!(agent.next, Some(Intent::NotReady { .. }));
    if set.intent == Intent::Ready && leaves {
        return Err(Refusal::NotAllowed {
            actor: "supervisor",
            act: "make an agent ready who has chosen not to be",
        });
    }
    Ok(Some(Box::new(SetBy {
        staff: staff.clone(),
        why: set.why.as_str().into(),
        chosen: chosen.clone(),
        next: next.cloned(),
    })))
}

/// Returns the idempotency fingerprint of a status change. It includes the reason if a supervisor
/// made the change.
fn hash_of(kind: &str, set: &SetIntent) -> u64 {
    let print = Fingerprint::of(kind).intent(&set.intent);
    match &set.staff {
        Some(_) => print.text(&set.why).hash(),
        None => print.hash(),
    }
}

pub(super) fn set_intent(draft: &mut Draft<'_>, set: &SetIntent) -> Result<Done, Refusal> {
    let hash = hash_of("intent", set);
    if let Some(done) = check_set(draft, set, hash)? {
        return Ok(done);
    }
    let set_by = set_by(draft, set)?;
    if set.staff.is_none() {
        heal(draft, &set.agent);
    }
    apply_intent(draft, &set.agent, &set.intent, set_by);
    let done = Done::Nothing;
    let rows = rows(draft.state, &set.agent)?;
    draft.remember(
        request(rows, &set.agent, principal_of(set), &set.request_id, hash),
        &done,
    )?;
    Ok(done)
}

fn apply_intent(
    draft: &mut Draft<'_>,
    name: &AgentId,
    intent: &Intent,
    set_by: Option<Box<SetBy>>,
) {
    let now = draft.now();
    if let Some(agent) = draft.agent(name) {
        agent.choose(intent.clone(), set_by, now);
    }
    if *intent != Intent::Ready {
        rescind_offers(draft, &[name]);
        let_go(draft, name, super::lease::LetGo::HeldForAWhile);
    }
}

pub(super) fn set_next(draft: &mut Draft<'_>, set: &SetIntent) -> Result<Done, Refusal> {
    let hash = hash_of("next", set);
    if let Some(done) = check_set(draft, set, hash)? {
        return Ok(done);
    }
    let set_by = set_by(draft, set)?;
    if set.staff.is_none() {
        heal(draft, &set.agent);
    }
    if draft.load(&set.agent).count == 0 {
        apply_intent(draft, &set.agent, &set.intent, set_by);
    } else if let Some(agent) = draft.agent(&set.agent) {
        // Choosing the current status cancels a pending next status.
        agent.next = (set.intent != agent.intent).then(|| set.intent.clone());
        if let Some(set_by) = &mut agent.set_by {
            set_by.next = None;
        }
    }
    let done = Done::Nothing;
    let rows = rows(draft.state, &set.agent)?;
    draft.remember(
        request(rows, &set.agent, principal_of(set), &set.request_id, hash),
        &done,
    )?;
    Ok(done)
}

/// Returns the agent's assignment after a reassignment. Omitted fields keep their values from the
/// previous override, and an empty assignment clears the override.
fn group_after(draft: &Draft<'_>, act: &SetGroup) -> Group {
    let agent = draft.agent_now(&act.agent);
    let moved = agent.and_then(|agent| agent.moved.as_deref());
    match moved {
        Some(moved) if act.group != Group::default() => act.group.clone().after(&moved.group),
        _ => act.group.clone(),
    }
}

/// Refuses a skill or team name that is not in the routing configuration, and suggests the closest
/// match. No queue could match such a name, so a typo would go unnoticed.
fn check_known<'p>(
    (kind, name): (&'static str, &str),
    known: impl Iterator<Item = &'p str> + Clone,
) -> Result<(), Refusal> {
    if known.clone().any(|known| known == name) {
        return Ok(());
    }
    Err(Refusal::GroupUnknown {
        kind,
        name: name.to_owned(),
        meant: nearest(name, known).map(str::to_owned),
    })
}

/// Validates a reassignment: the agent must be logged in, and the team and skills must exist in the
/// routing configuration.
fn check_group(draft: &Draft<'_>, act: &SetGroup, group: &Group) -> Result<(), Refusal> {
    let name = &act.agent;
    check_length("reason", act.why.len(), super::staff::WHY_BYTES_MAX)?;
    check_length("team", act.group.team.len(), REASON_BYTES_MAX)?;
    check_length("skills", group.skills.len(), GROUP_SKILLS_MAX)?;
    let plan = draft.state.plan();
    let planned = plan.and_then(|plan| Some((plan, plan.agents.get(name)?)));
    let Some((plan, planned)) = planned else {
        return Err(Refusal::AgentNotFound {
            agent: name.clone(),
        });
    };
    // Moving agents into or out of the outsourcer pool would bypass contract limits.
    let is_ours = |pool: Pool| pool != Pool::Outsourcer;
    let pool = group.pool.unwrap_or(planned.pool);
    if is_ours(pool) != is_ours(planned.pool) {
        return Err(Refusal::NotAllowed {
            actor: "supervisor",
            act: "move an agent between an outsourcer and the company's own pools",
        });
    }
    for skill in act.group.skills.keys() {
        let known = plan.skills.keys().map(SkillId::as_str);
        check_known(("skill", skill.as_str()), known)?;
    }
    if !act.group.team.is_empty() {
        let teams = plan.agents.values().map(|agent| agent.team.as_str());
        check_known(
            ("team", act.group.team.as_str()),
            teams.filter(|team| !team.is_empty()),
        )?;
    }
    let agent = draft.agent_now(name);
    if agent.is_none_or(|agent| agent.session.is_none()) {
        return Err(Refusal::AgentNotLoggedIn {
            agent: name.clone(),
        });
    }
    Ok(())
}

pub(super) fn set_group(draft: &mut Draft<'_>, act: &SetGroup) -> Result<Done, Refusal> {
    let name = &act.agent;
    let rows = rows(draft.state, name)?;
    let principal = Principal::Staff(act.staff.clone());
    let hash = of_group(act);
    if let Some(done) = recall(rows, &principal, &act.request_id, hash)? {
        return Ok(done);
    }
    let group = group_after(draft, act);
    check_group(draft, act, &group)?;
    let plan = draft.state.meta.plan;
    if let Some(agent) = draft.agent(name) {
        agent.moved = (group != Group::default()).then(|| {
            Box::new(Moved {
                plan,
                group,
                staff: act.staff.clone(),
                why: act.why.as_str().into(),
            })
        });
    }
    let done = Done::Nothing;
    draft.remember(request(rows, name, principal, &act.request_id, hash), &done)?;
    Ok(done)
}
