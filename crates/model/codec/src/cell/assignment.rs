//! Protobuf conversions for a supervisor's reassignment of an agent to another team, pool or skill
//! set.
//!
//! Every value round-trips unchanged, and decoding validates every field. Routing configurations
//! are converted in `routing_config`.

use std::collections::BTreeMap;

use acd::agent::AssignmentOverride;
use acd::command::{AgentAssignment, ReassignAgent};
use proto_internal::store::v1 as pb;
use types::ids::{RoutingConfigVersion, SkillId};
use types::routing_config::Level;

use crate::error::CodecError;
use crate::ids::{name, narrow_u8, request_id, request_id_to_wire, required};
use crate::routing_config::{from_wire, to_wire};

type DecodeResult<T> = Result<T, CodecError>;

pub(super) fn skills_to_wire(skills: &BTreeMap<SkillId, Level>) -> Vec<pb::NamedCount> {
    let rows = skills
        .iter()
        .map(|(skill, level)| pb::NamedCount { id: skill.to_string(), count: level.0.into() });
    rows.collect()
}

pub(super) fn skills(
    rows: &[pb::NamedCount],
    field: &'static str,
) -> DecodeResult<BTreeMap<SkillId, Level>> {
    let skill =
        |row: &pb::NamedCount| Ok((name(&row.id, field)?, Level(narrow_u8(row.count, field)?)));
    rows.iter().map(skill).collect()
}

fn assignment_to_wire(assignment: &AgentAssignment) -> pb::AgentAssignment {
    let pool = assignment.pool.map_or(pb::Pool::Unspecified, to_wire::pool);
    pb::AgentAssignment {
        team: assignment.team.clone(),
        pool: pool.into(),
        skills: skills_to_wire(&assignment.skills),
    }
}

fn assignment(stored: Option<&pb::AgentAssignment>) -> DecodeResult<AgentAssignment> {
    let stored = required(stored, "assignment")?;
    let skills = skills(&stored.skills, "assignment.skills")?;
    Ok(AgentAssignment {
        team: stored.team.clone(),
        pool: match stored.pool {
            0 => None,
            given => Some(from_wire::pool(given)?),
        },
        skills,
    })
}

pub(super) fn reassign_agent_to_wire(command: &ReassignAgent) -> pb::ReassignAgent {
    pb::ReassignAgent {
        agent: command.agent.to_string(),
        request_id: Some(request_id_to_wire(&command.request_id)),
        supervisor: command.supervisor.to_string(),
        assignment: Some(assignment_to_wire(&command.assignment)),
        reason: command.reason.clone(),
    }
}

pub(super) fn reassign_agent(stored: &pb::ReassignAgent) -> DecodeResult<ReassignAgent> {
    Ok(ReassignAgent {
        agent: name(&stored.agent, "reassign_agent.agent")?,
        request_id: request_id(stored.request_id.as_ref())?,
        supervisor: name(&stored.supervisor, "reassign_agent.supervisor")?,
        assignment: assignment(stored.assignment.as_ref())?,
        reason: stored.reason.clone(),
    })
}

pub(crate) fn assignment_override_to_wire(
    assignment_override: &AssignmentOverride,
) -> pb::AssignmentOverride {
    pb::AssignmentOverride {
        config_version: assignment_override.config_version.0,
        assignment: Some(assignment_to_wire(&assignment_override.assignment)),
        supervisor: assignment_override.supervisor.to_string(),
        reason: assignment_override.reason.to_string(),
    }
}

pub(crate) fn assignment_override(
    stored: &pb::AssignmentOverride,
) -> DecodeResult<Box<AssignmentOverride>> {
    Ok(Box::new(AssignmentOverride {
        config_version: RoutingConfigVersion(stored.config_version),
        assignment: assignment(stored.assignment.as_ref())?,
        supervisor: name(&stored.supervisor, "assignment_override.supervisor")?,
        reason: stored.reason.as_str().into(),
    }))
}
