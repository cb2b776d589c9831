//! Protobuf conversions for an agent's limits and earned skills.
//!
//! Every value round-trips unchanged, and decoding validates every field.

use acd::agent::limits::{ActiveLimits, Limits, SetLimits};
use proto_internal::store::v1 as pb;

use super::assignment::{skills, skills_to_wire};
use crate::error::CodecError;
use crate::ids::{name, required};

type DecodeResult<T> = Result<T, CodecError>;

fn limits_to_wire(limits: &Limits) -> pb::AgentLimits {
    pb::AgentLimits {
        concurrent_max: limits.concurrent_max,
        daily_max: limits.daily_max,
        day: limits.day,
        skills: skills_to_wire(&limits.skills),
    }
}

fn limits(stored: Option<&pb::AgentLimits>) -> DecodeResult<Limits> {
    let stored = required(stored, "limits")?;
    Ok(Limits {
        concurrent_max: stored.concurrent_max,
        daily_max: stored.daily_max,
        day: stored.day,
        skills: skills(&stored.skills, "limits.skills")?,
    })
}

pub(super) fn set_limits_to_wire(set: &SetLimits) -> pb::SetAgentLimits {
    pb::SetAgentLimits { agent: set.agent.to_string(), limits: Some(limits_to_wire(&set.limits)) }
}

pub(super) fn set_limits(stored: &pb::SetAgentLimits) -> DecodeResult<SetLimits> {
    Ok(SetLimits {
        agent: name(&stored.agent, "set_agent_limits.agent")?,
        limits: limits(stored.limits.as_ref())?,
    })
}

pub(crate) fn active_limits_to_wire(active: &ActiveLimits) -> pb::ActiveAgentLimits {
    pb::ActiveAgentLimits {
        limits: Some(limits_to_wire(&active.limits)),
        handled_before: active.handled_before,
    }
}

pub(crate) fn active_limits(stored: &pb::ActiveAgentLimits) -> DecodeResult<Box<ActiveLimits>> {
    Ok(Box::new(ActiveLimits {
        limits: limits(stored.limits.as_ref())?,
        handled_before: stored.handled_before,
    }))
}
