//! Agent login, logout, status changes and reassignment by a supervisor.
//!
//! Invariants: reconnecting never changes a not-ready status to ready, and a device with a stale
//! session is refused. Agent leases are handled in `lease`.

use types::ids::{AgentId, CellTime, RequestId, Session, SkillId};
use types::routing_config::Pool;
use types::text::suggest::nearest;

use super::lease::{
    end_session, mark_alive, release_waiting, withdraw_not_ready, withdraw_unskilled,
};
use super::{RETRY_MS, check_length, check_session, clear_missed_offers};
use crate::agent::limits::SetLimits;
use crate::agent::{Agent, AssignmentOverride, DEVICES_MAX, StatusOverride};
use crate::command::fingerprint::{Fingerprint, hash_reassign};
use crate::command::idempotency::{IdempotencyRecord, Principal, find_reply};
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, LoggedIn};
use crate::command::{
    ASSIGNMENT_SKILLS_MAX, AgentAssignment, AgentStatus, LeaseState, LogIn, LogOut, ReassignAgent,
    SetStatus, SignOutAgent,
};
use crate::event::IdempotencyScope;
use crate::event::batch::{EventBatch, IdempotentRequest};
use crate::state::State;

/// Maximum length in bytes of a not-ready reason or a team name.
const REASON_BYTES_MAX: usize = types::ids::NAME_BYTES_MAX;

fn idempotency_records<'s>(
    state: &'s State,
    agent: &AgentId,
) -> Result<&'s [IdempotencyRecord], Refusal> {
    let record =
        state.agents.get(agent).ok_or_else(|| Refusal::AgentNotFound { agent: agent.clone() })?;
    Ok(&record.requests)
}

fn request<'r>(
    idempotency_records: &'r [IdempotencyRecord],
    agent: &AgentId,
    principal: Principal,
    id: &'r RequestId,
    payload_hash: u64,
) -> IdempotentRequest<'r> {
    IdempotentRequest {
        object: IdempotencyScope::Agent(agent.clone()),
        rows: idempotency_records,
        principal,
        id,
        payload_hash,
    }
}

fn validate_status(intent: &AgentStatus) -> Result<(), Refusal> {
    match intent {
        AgentStatus::Ready => Ok(()),
        AgentStatus::NotReady { reason } => check_length("reason", reason.len(), REASON_BYTES_MAX),
    }
}

pub(super) fn log_in(batch: &mut EventBatch<'_>, log_in: &LogIn) -> Result<CommandResult, Refusal> {
    let name = &log_in.agent;
    let rows = idempotency_records(batch.state, name)?;
    let principal = Principal::Agent(name.clone());
    let hash = Fingerprint::new("login")
        .text(log_in.device.as_str())
        .number(log_in.session.map_or(0, |session| session.0))
        .status(&log_in.status)
        .hash();
    if let Some(done) = find_reply(rows, &principal, &log_in.request_id, hash)? {
        return Ok(done);
    }
    validate_status(&log_in.status)?;
    let record =
        batch.pending_agent(name).ok_or_else(|| Refusal::AgentNotFound { agent: name.clone() })?;
    let current = record.session;
    // A removed agent may reconnect to finish their work, but only on a device that is signed in.
    if record.retired && (current.is_none() || !record.devices.contains(&log_in.device)) {
        return Err(Refusal::AgentNotFound { agent: name.clone() });
    }
    if let Some(given) = log_in.session
        && current != Some(given)
    {
        let current = current.unwrap_or(Session(0));
        return Err(Refusal::StaleSession { agent: name.clone(), session: given, current });
    }
    if current.is_none() && record.departed_placement.is_some_and(|left| log_in.placement <= left) {
        return Err(Refusal::WrongCell { retry_after_ms: RETRY_MS });
    }
    let session = current.unwrap_or(Session(batch.index().0));
    if current.is_none() {
        begin_session(batch, log_in, session);
    }
    join_session(batch, log_in);
    mark_alive(batch, name);
    let done = CommandResult::LoggedIn(LoggedIn { session, resumed: current.is_some() });
    // Resuming a session is naturally idempotent, and a retry after the session has ended is
    // refused. Reconnects therefore need no entry in the idempotency table.
    if log_in.session.is_none() {
        batch.record_reply(request(rows, name, principal, &log_in.request_id, hash), &done)?;
    }
    Ok(done)
}

fn begin_session(batch: &mut EventBatch<'_>, log_in: &LogIn, session: Session) {
    let now = batch.now();
    let ramps =
        batch.state.routing_config().is_some_and(|config| config.policy.login_ramp_up_ms > 0);
    if let Some(agent) = batch.agent_mut(&log_in.agent) {
        agent.session = Some(session);
        agent.session_since = now;
        agent.devices.clear();
        agent.status_since = now;
        agent.set_status(log_in.status.clone(), None, now);
        if agent.idle_since == CellTime(0) {
            agent.idle_since = now;
        }
        agent.lease = LeaseState::Alive;
        agent.lease_since = now;
        agent.silent_since = now;
        agent.ramp = ramps.then_some(CellTime(0));
    }
}

fn join_session(batch: &mut EventBatch<'_>, log_in: &LogIn) {
    if let Some(agent) = batch.agent_mut(&log_in.agent) {
        agent.devices.retain(|device| *device != log_in.device);
        if agent.devices.len() >= DEVICES_MAX {
            agent.devices.remove(0);
        }
        agent.devices.push(log_in.device.clone());
        agent.site = log_in.site.clone();
        agent.backoffs.clear();
    }
}

pub(super) fn log_out(
    batch: &mut EventBatch<'_>,
    log_out: &LogOut,
) -> Result<CommandResult, Refusal> {
    let name = &log_out.agent;
    let rows = idempotency_records(batch.state, name)?;
    let principal = Principal::Agent(name.clone());
    let hash = Fingerprint::new("logout")
        .optional_text(log_out.device.as_ref().map(|device| device.as_str()))
        .hash();
    if let Some(done) = find_reply(rows, &principal, &log_out.request_id, hash)? {
        return Ok(done);
    }
    check_session(batch.state, name, log_out.session)?;
    match &log_out.device {
        // The agent's other devices stay logged in. When the last one leaves, the lease expires.
        Some(device) => {
            if let Some(agent) = batch.agent_mut(name) {
                agent.devices.retain(|have| have != device);
            }
        }
        None => end_session(batch, name),
    }
    let done = CommandResult::Nothing;
    let remembered = request(rows, name, principal, &log_out.request_id, hash);
    match log_out.device {
        Some(_) => batch.record_reply(remembered, &done)?,
        None => batch.record_final_reply(remembered, &done),
    }
    Ok(done)
}

/// Ends an agent's session on behalf of a supervisor. The agent's record shows the supervisor and
/// the reason until the next sign-in.
pub(super) fn sign_out(
    batch: &mut EventBatch<'_>,
    action: &SignOutAgent,
) -> Result<CommandResult, Refusal> {
    let name = &action.agent;
    let rows = idempotency_records(batch.state, name)?;
    let principal = Principal::Supervisor(action.supervisor.clone());
    let hash = Fingerprint::new("sign out").text(&action.reason).hash();
    if let Some(done) = find_reply(rows, &principal, &action.request_id, hash)? {
        return Ok(done);
    }
    check_length("reason", action.reason.len(), super::supervisor::SUPERVISOR_REASON_BYTES_MAX)?;
    let agent = batch.pending_agent(name);
    if agent.is_none_or(|agent| agent.session.is_none()) {
        return Err(Refusal::AgentNotLoggedIn { agent: name.clone() });
    }
    end_session(batch, name);
    let now = batch.now();
    if let Some(agent) = batch.agent_mut(name) {
        let set_by = StatusOverride {
            supervisor: action.supervisor.clone(),
            reason: action.reason.as_str().into(),
            chosen: agent.status.clone(),
            next_status: None,
        };
        let reason = "signed out".to_owned();
        agent.set_status(AgentStatus::NotReady { reason }, Some(Box::new(set_by)), now);
    }
    let done = CommandResult::Nothing;
    batch.record_reply(request(rows, name, principal, &action.request_id, hash), &done)?;
    Ok(done)
}

fn principal_of(set: &SetStatus) -> Principal {
    match &set.supervisor {
        Some(supervisor) => Principal::Supervisor(supervisor.clone()),
        None => Principal::Agent(set.agent.clone()),
    }
}

/// Validates a status change and its caller. Returns the original result if the request is a retry.
fn validate_status_change(
    batch: &EventBatch<'_>,
    set: &SetStatus,
    hash: u64,
) -> Result<Option<CommandResult>, Refusal> {
    let rows = idempotency_records(batch.state, &set.agent)?;
    if let Some(done) = find_reply(rows, &principal_of(set), &set.request_id, hash)? {
        return Ok(Some(done));
    }
    validate_status(&set.status)?;
    match (set.session, &set.supervisor) {
        (Some(session), _) => check_session(batch.state, &set.agent, session)?,
        (None, None) => {
            return Err(Refusal::AgentNotLoggedIn { agent: set.agent.clone() });
        }
        (None, Some(_)) => {
            let agent = batch.pending_agent(&set.agent);
            if agent.is_none_or(|agent| agent.session.is_none()) {
                return Err(Refusal::AgentNotLoggedIn { agent: set.agent.clone() });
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
fn supervisor_override(
    batch: &EventBatch<'_>,
    set: &SetStatus,
) -> Result<Option<Box<StatusOverride>>, Refusal> {
    let (Some(supervisor), Some(agent)) = (&set.supervisor, batch.pending_agent(&set.agent)) else {
        return Ok(None);
    };
    check_length("reason", set.reason.len(), super::supervisor::SUPERVISOR_REASON_BYTES_MAX)?;
    let before = agent.status_override.as_deref();
    let chosen = before.map_or(&agent.status, |supervisor_override| &supervisor_override.chosen);
    // Keep the next status that the agent chose most recently, including one saved by an earlier
    // override.
    let saved_next =
        before.and_then(|supervisor_override| supervisor_override.next_status.as_ref());
    let next = agent.next_status.as_ref().or(saved_next);
    let chose_not_ready = chosen != &AgentStatus::Ready
        || matches!(agent.next_status, Some(AgentStatus::NotReady { .. }));
    if set.status == AgentStatus::Ready && chose_not_ready {
        return Err(Refusal::NotAllowed {
            actor: "supervisor",
            action: "override a not-ready status that the agent set",
        });
    }
    Ok(Some(Box::new(StatusOverride {
        supervisor: supervisor.clone(),
        reason: set.reason.as_str().into(),
        chosen: chosen.clone(),
        next_status: next.cloned(),
    })))
}

/// Returns the payload hash of a status change, used to tell a retry from a reused request ID. It
/// includes the reason if a supervisor made the change.
fn status_fingerprint(kind: &str, set: &SetStatus) -> u64 {
    let print = Fingerprint::new(kind).status(&set.status);
    match &set.supervisor {
        Some(_) => print.text(&set.reason).hash(),
        None => print.hash(),
    }
}

pub(super) fn set_status(
    batch: &mut EventBatch<'_>,
    set: &SetStatus,
) -> Result<CommandResult, Refusal> {
    let hash = status_fingerprint("intent", set);
    if let Some(done) = validate_status_change(batch, set, hash)? {
        return Ok(done);
    }
    let set_by = supervisor_override(batch, set)?;
    if set.supervisor.is_none() {
        clear_missed_offers(batch, &set.agent);
    }
    apply_status(batch, &set.agent, &set.status, set_by);
    let done = CommandResult::Nothing;
    let rows = idempotency_records(batch.state, &set.agent)?;
    batch
        .record_reply(request(rows, &set.agent, principal_of(set), &set.request_id, hash), &done)?;
    Ok(done)
}

fn apply_status(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    intent: &AgentStatus,
    supervisor_override: Option<Box<StatusOverride>>,
) {
    let now = batch.now();
    if let Some(agent) = batch.agent_mut(name) {
        agent.set_status(intent.clone(), supervisor_override, now);
    }
    if *intent != AgentStatus::Ready {
        withdraw_not_ready(batch, name);
        release_waiting(batch, name, super::lease::ReleaseScope::TimeLimited);
    }
}

pub(super) fn set_next_status(
    batch: &mut EventBatch<'_>,
    set: &SetStatus,
) -> Result<CommandResult, Refusal> {
    let hash = status_fingerprint("next", set);
    if let Some(done) = validate_status_change(batch, set, hash)? {
        return Ok(done);
    }
    let set_by = supervisor_override(batch, set)?;
    if set.supervisor.is_none() {
        clear_missed_offers(batch, &set.agent);
    }
    if batch.load(&set.agent).count == 0 {
        apply_status(batch, &set.agent, &set.status, set_by);
    } else if let Some(agent) = batch.agent_mut(&set.agent) {
        // Choosing the current status cancels a pending next status.
        agent.next_status = (set.status != agent.status).then(|| set.status.clone());
        if let Some(set_by) = &mut agent.status_override {
            set_by.next_status = None;
        }
    }
    let done = CommandResult::Nothing;
    let rows = idempotency_records(batch.state, &set.agent)?;
    batch
        .record_reply(request(rows, &set.agent, principal_of(set), &set.request_id, hash), &done)?;
    Ok(done)
}

/// Returns the agent's overridden team, pool and skills after a supervisor's reassignment. Omitted
/// fields keep their values from the previous override, and an empty assignment clears the
/// override.
fn merged_assignment(batch: &EventBatch<'_>, action: &ReassignAgent) -> AgentAssignment {
    let agent = batch.pending_agent(&action.agent);
    let moved = agent.and_then(|agent| agent.assignment_override.as_deref());
    match moved {
        Some(moved) if action.assignment != AgentAssignment::default() => {
            action.assignment.clone().merged_over(&moved.assignment)
        }
        _ => action.assignment.clone(),
    }
}

/// Refuses a skill or team name that is not in the routing configuration, and suggests the closest
/// match. No queue could match such a name, so a typo would go unnoticed.
fn check_name_exists<'p>(
    kind: &'static str,
    name: &str,
    known: impl Iterator<Item = &'p str> + Clone,
) -> Result<(), Refusal> {
    if known.clone().any(|known| known == name) {
        return Ok(());
    }
    Err(Refusal::TeamOrSkillNotFound {
        kind,
        name: name.to_owned(),
        suggestion: nearest(name, known).map(str::to_owned),
    })
}

/// Validates a reassignment: the agent must be logged in, and the team and skills must exist in the
/// routing configuration.
fn validate_assignment(
    batch: &EventBatch<'_>,
    action: &ReassignAgent,
    group: &AgentAssignment,
) -> Result<(), Refusal> {
    let name = &action.agent;
    check_length("reason", action.reason.len(), super::supervisor::SUPERVISOR_REASON_BYTES_MAX)?;
    check_length("team", action.assignment.team.len(), REASON_BYTES_MAX)?;
    check_length("skills", group.skills.len(), ASSIGNMENT_SKILLS_MAX)?;
    let config = batch.state.routing_config();
    let planned = config.and_then(|config| Some((config, config.agents.get(name)?)));
    let Some((config, planned)) = planned else {
        return Err(Refusal::AgentNotFound { agent: name.clone() });
    };
    // Moving agents into or out of the outsourcer pool would bypass contract limits.
    let is_in_house = |pool: Pool| pool != Pool::Outsourcer;
    let pool = group.pool.unwrap_or(planned.pool);
    if is_in_house(pool) != is_in_house(planned.pool) {
        return Err(Refusal::NotAllowed {
            actor: "supervisor",
            action: "move an agent between outsourced and in-house pools",
        });
    }
    for skill in action.assignment.skills.keys() {
        let known = config.skills.keys().map(SkillId::as_str);
        check_name_exists("skill", skill.as_str(), known)?;
    }
    if !action.assignment.team.is_empty() {
        let teams = config.agents.values().map(|agent| agent.team.as_str());
        check_name_exists(
            "team",
            action.assignment.team.as_str(),
            teams.filter(|team| !team.is_empty()),
        )?;
    }
    let agent = batch.pending_agent(name);
    if agent.is_none_or(|agent| agent.session.is_none()) {
        return Err(Refusal::AgentNotLoggedIn { agent: name.clone() });
    }
    Ok(())
}

/// Replaces an agent's limits. Open offers stand, unless they needed a skill that is withdrawn.
pub(super) fn set_limits(batch: &mut EventBatch<'_>, set: &SetLimits) -> CommandResult {
    let (state, name) = (batch.state, &set.agent);
    let Some(agent) = state.agent(name).filter(|it| !it.has_limits(&set.limits)) else {
        return CommandResult::Nothing;
    };
    let mut changed = Agent::clone(agent);
    changed.set_limits(&set.limits);
    if let Some(configured) = state.routing_config().and_then(|it| it.agents.get(name)) {
        withdraw_unskilled(batch, name, &changed.profile_from(configured));
    }
    if let Some(agent) = batch.agent_mut(name) {
        agent.limits = changed.limits;
    }
    CommandResult::Nothing
}

pub(super) fn reassign_agent(
    batch: &mut EventBatch<'_>,
    action: &ReassignAgent,
) -> Result<CommandResult, Refusal> {
    let name = &action.agent;
    let rows = idempotency_records(batch.state, name)?;
    let principal = Principal::Supervisor(action.supervisor.clone());
    let hash = hash_reassign(action);
    if let Some(done) = find_reply(rows, &principal, &action.request_id, hash)? {
        return Ok(done);
    }
    if batch.state.agent(name).is_some_and(|agent| agent.retired) {
        return Err(Refusal::AgentNotFound { agent: name.clone() });
    }
    let assignment = merged_assignment(batch, action);
    validate_assignment(batch, action, &assignment)?;
    let config_version = batch.state.meta.config_version;
    let config = batch.state.routing_config();
    let configured = config.and_then(|config| config.agents.get(name));
    if let Some((agent, configured)) = batch.state.agent(name).zip(configured) {
        let earned = agent.with_earned_skills(configured);
        withdraw_unskilled(batch, name, &assignment.apply_to(&earned));
    }
    if let Some(agent) = batch.agent_mut(name) {
        agent.assignment_override = (assignment != AgentAssignment::default()).then(|| {
            Box::new(AssignmentOverride {
                config_version,
                assignment,
                supervisor: action.supervisor.clone(),
                reason: action.reason.as_str().into(),
            })
        });
    }
    let done = CommandResult::Nothing;
    batch.record_reply(request(rows, name, principal, &action.request_id, hash), &done)?;
    Ok(done)
}
