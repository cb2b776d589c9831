//! Parses the business hours and shifts of a routing configuration with the time zone database.
//!
//! Hours that pass validation can be parsed by every node whose database has their time zone. The
//! `opening-hours` crate defines the format, and `shifts` and `api` apply the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use opening_hours::{Hours, Roster, Zone};
use topology::{RoutingKeyPath, RoutingValidationError, ValidationProblem};
use types::ids::{AgentId, HoursId};
use types::routing_config::{HoursConfig, RoutingConfig};

/// Returns a validation error for each unknown time zone and each schedule that cannot be parsed.
pub(crate) fn validate(config: &RoutingConfig) -> Vec<RoutingValidationError> {
    let fault = |path, message| RoutingValidationError {
        path,
        problem: ValidationProblem::InvalidValue { message },
        suggestion: None,
    };
    let sites = config.sites.iter().filter_map(|(id, site)| {
        let unknown = Zone::named(&site.time_zone).err()?;
        let path = RoutingKeyPath::keys(["site", id.as_str(), "time_zone"]);
        Some(fault(path, unknown.to_string()))
    });
    let hours = config.hours.iter().filter_map(|(id, hours)| {
        let (key, message) = parse_hours(hours).err()?;
        Some(fault(RoutingKeyPath::keys(["hours", id.as_str(), key]), message))
    });
    sites.chain(hours).collect()
}

/// Parses one schedule of a routing configuration.
///
/// # Errors
/// Returns the invalid key and a description of the problem.
pub fn parse_hours(config: &HoursConfig) -> Result<Hours, (&'static str, String)> {
    Hours::from_config(&config.time_zone, &config.open)
}

/// Parses all schedules of a routing configuration, by name. Schedules that this node cannot parse
/// with its time zone database are omitted, so their queues stay open and their shifts are not
/// enforced.
pub fn parse_all_hours(config: &RoutingConfig) -> BTreeMap<HoursId, Arc<Hours>> {
    let parsed = config.hours.iter().filter_map(|(name, hours)| {
        let parsed = parse_hours(hours);
        if let Err((_, wrong)) = &parsed {
            tracing::warn!(%name, wrong, "failed to parse hours: their queues stay open and their shifts are not enforced");
        }
        Some((name.clone(), Arc::new(parsed.ok()?)))
    });
    parsed.collect()
}

/// Builds the roster that maps each agent to their shift schedule.
pub fn roster(config: &RoutingConfig) -> Roster<AgentId> {
    let hours = parse_all_hours(config);
    let mut roster = Roster::new();
    for (agent, profile) in &config.agents {
        let shift = profile.shift.as_ref().and_then(|name| hours.get(name));
        let added = shift.map(|hours| roster.add(agent.clone(), hours.clone()));
        if let Some(Err(full)) = added {
            tracing::warn!(%agent, %full, "failed to add a shift to the roster, so it is not enforced");
        }
    }
    roster
}
