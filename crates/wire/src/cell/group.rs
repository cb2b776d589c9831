//! Protobuf conversions for a supervisor's reassignment of an agent to another team, pool or skill
//! set.
//!
//! Every value round-trips unchanged, and decoding validates every field. Routing configurations
//! are converted in `routing_config`.

use std::collections::BTreeMap;

use ::pb::store::v1 as pb;
use domain::cell::agent::Moved;
use domain::cell::command::{Group, SetGroup};
use domain::ids::PlanVersion;
use domain::plan::Level;

use crate::error::WireError;
use crate::ids::{name, need, request_id, request_id_to_wire, small};
use crate::plan::{from_wire, to_wire};

type Read<T> = Result<T, WireError>;

fn group_to_wire(group: &Group) -> pb::Group {
    let skills = group.skills.iter().map(|(skill, level)| pb::Count {
        id: skill.to_string(),
        count: level.0.into(),
    });
    let pool = group.pool.map_or(pb::Pool::Unspecified, to_wire::pool);
    pb::Group {
        team: group.team.clone(),
        pool: pool.into(),
        skills: skills.collect(),
    }
}

fn group(stored: Option<&pb::Group>) -> Read<Group> {
    let stored = need(stored, "assignment")?;
    let mut skills = BTreeMap::new();
    for row in &stored.skills {
        let level = Level(small(row.count, "assignment.skills")?);
        skills.insert(name(&row.id, "assignment.skills")?, level);
    }
    Ok(Group {
        team: stored.team.clone(),
        pool: match stored.pool {
            0 => None,
            given => Some(from_wire::pool(given)?),
        },
        skills,
    })
}

pub(super) fn set_group_to_wire(act: &SetGroup) -> pb::SetGroup {
    pb::SetGroup {
        agent: act.agent.to_string(),
        request_id: Some(request_id_to_wire(&act.request_id)),
        staff: act.staff.to_string(),
        group: Some(group_to_wire(&act.group)),
        why: act.why.clone(),
    }
}

pub(super) fn set_group(stored: &pb::SetGroup) -> Read<SetGroup> {
    Ok(SetGroup {
        agent: name(&stored.agent, "reassign_agent.agent")?,
        request_id: request_id(stored.request_id.as_ref())?,
        staff: name(&stored.staff, "reassign_agent.supervisor")?,
        group: group(stored.group.as_ref())?,
        why: stored.why.clone(),
    })
}

pub(crate) fn moved_to_wire(moved: &Moved) -> pb::Moved {
    pb::Moved {
        plan: moved.plan.0,
        group: Some(group_to_wire(&moved.group)),
        staff: moved.staff.to_string(),
        why: moved.why.to_string(),
    }
}

pub(crate) fn moved(stored: &pb::Moved) -> Read<Box<Moved>> {
    Ok(Box::new(Moved {
        plan: PlanVersion(stored.plan),
        group: group(stored.group.as_ref())?,
        staff: name(&stored.staff, "assignment_override.supervisor")?,
        why: stored.why.as_str().into(),
    }))
}
