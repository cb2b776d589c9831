//! The control group records through which services steer routing without changing the routing
//! configuration.
//!
//! Write them like any other [`Entity`], in a transaction on [`CONTROL_GROUP`](crate::CONTROL_GROUP).
//! Every cell obeys them within about two seconds, also without a control quorum.
//!
//! - [`AgentDuty`] is one agent's published schedule for a range of time. Write one for each agent
//!   of a published week, and overwrite it when their shifts change. An agent without a record keeps
//!   their configured shift. An agent whose record has no shifts is off shift for the whole range.
//! - [`AgentDevelopment`] holds an agent's concurrency cap, daily load limit and earned skills.

use crate::DAY_MS;

pub use proto_internal::store::v1::{AgentDevelopment, AgentDuty, DutyPeriod, EarnedSkill};

/// How long an [`AgentDuty`] outlives its range. This exceeds the longest shift.
const DUTY_RETENTION_MS: u64 = 2 * DAY_MS;

/// Returns the ID of an agent's [`AgentDuty`] for the range that starts at `start_wall_ms`.
pub fn duty_id(agent: &str, start_wall_ms: u64) -> String {
    format!("{start_wall_ms:013}/{agent}")
}

crate::entity!(|duty| AgentDuty {
    kind: "agent_duty",
    id: duty_id(&duty.agent, duty.start_wall_ms),
    expires_at_ms: duty.end_wall_ms.saturating_add(DUTY_RETENTION_MS),
});

crate::entity!(|development| AgentDevelopment {
    kind: "agent_development",
    id: development.agent.clone(),
});

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Entity as _;

    #[test]
    fn kinds_are_those_that_the_router_reads() {
        assert_eq!(AgentDuty::KIND, codec::records::AGENT_DUTY_KIND);
        assert_eq!(AgentDevelopment::KIND, codec::records::AGENT_DEVELOPMENT_KIND);
    }
}
