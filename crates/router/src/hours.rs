//! The hours of a floor plan, read by the time zone database: opening hours and shifts.
//! Promise: hours without a fault can be read by every node whose database knows their zone.
//! Not here: what follows from them (`shifts`, `api`), their form (`schedule`).

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::control::{PlanFault, PlanPath, PlanProblem};
use domain::ids::{AgentId, HoursId};
use domain::plan::{FloorPlan, HoursPlan};
use schedule::{Hours, Roster, Zone};

/// Every time zone that there is not, and all hours that cannot be read.
pub(crate) fn check(plan: &FloorPlan) -> Vec<PlanFault> {
    let fault = |path, said| PlanFault {
        path,
        problem: PlanProblem::Unreadable { said },
        suggestion: None,
    };
    let sites = plan.sites.iter().filter_map(|(id, site)| {
        let unknown = Zone::named(&site.time_zone).err()?;
        let path = PlanPath::keys(["site", id.as_str(), "time_zone"]);
        Some(fault(path, unknown.to_string()))
    });
    let hours = plan.hours.iter().filter_map(|(id, hours)| {
        let (key, said) = read_hours(hours).err()?;
        Some(fault(PlanPath::keys(["hours", id.as_str(), key]), said))
    });
    sites.chain(hours).collect()
}

/// Reads hours of a floor plan.
///
/// # Errors
/// The key that is at fault, and how.
pub fn read_hours(plan: &HoursPlan) -> Result<Hours, (&'static str, String)> {
    let zone = Zone::named(&plan.time_zone);
    let zone = zone.map_err(|unknown| ("time_zone", unknown.to_string()))?;
    let hours = Hours::parse(zone, plan.open.iter().map(String::as_str));
    hours.map_err(|wrong| ("open", wrong.to_string()))
}

/// All hours of a floor plan by their names. Those that this node's time zone database cannot read are left out: their
/// queues are open, and their shifts bind nobody.
pub fn all_hours(plan: &FloorPlan) -> BTreeMap<HoursId, Arc<Hours>> {
    let read = plan.hours.iter().filter_map(|(name, hours)| {
        let read = read_hours(hours);
        if let Err((_, wrong)) = &read {
            tracing::warn!(%name, wrong, "hours cannot be read: their queues are open, their shifts bind nobody");
        }
        Some((name.clone(), Arc::new(read.ok()?)))
    });
    read.collect()
}

/// Who works when.
pub fn roster(plan: &FloorPlan) -> Roster<AgentId> {
    let hours = all_hours(plan);
    let mut roster = Roster::new();
    for (agent, profile) in &plan.agents {
        let shift = profile.shift.as_ref().and_then(|name| hours.get(name));
        let added = shift.map(|hours| roster.add(agent.clone(), hours.clone()));
        if let Some(Err(full)) = added {
            tracing::warn!(%agent, %full, "a shift binds nobody");
        }
    }
    roster
}
