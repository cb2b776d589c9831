//! Adds agents who exist only in the changed routing configuration.
//!
//! They have no recorded logins, so each is on duty from the start to the end of every configured
//! shift. Recorded agents come from `recording`. The `router` and `acd` crates handle work that is
//! open when a shift ends.

use domain::ids::{AgentId, SiteId};
use domain::plan::FloorPlan;
use schedule::Duty as Shift;

use crate::people::{Agent, Duty, People, Turn};
use crate::recorded::Recording;

/// Adds the named agents to the recording and schedules their shifts up to the last arrival.
pub(crate) fn hire(recording: &mut Recording, plan: &FloorPlan, names: &[&AgentId]) {
    let roster = router::roster(plan);
    let begins_ms = recording.begins_wall_ms;
    let people = &mut recording.people;
    let last = people.customers.last();
    let ends_ms = begins_ms + last.map_or(0, |last| last.at_ms);
    for name in names.iter().copied() {
        let Some(profile) = plan.agents.get(name) else {
            continue;
        };
        let (agent, cell) = (people.agents.len(), cell_of(people, &profile.site));
        people.agents.push(Agent {
            name: name.clone(),
            cell,
            site: profile.site.clone(),
        });
        let mut next_ms = Some(begins_ms);
        while let Some(at_ms) = next_ms.filter(|next_ms| *next_ms < ends_ms) {
            let (turn, until_ms) = match roster.duty(name, at_ms) {
                Shift::On { until_ms } => (Turn::Begins, until_ms),
                Shift::Off { next_ms } => (Turn::Leaves, next_ms),
                Shift::Unplanned => break,
            };
            people.duties.push(Duty {
                at_ms: at_ms - begins_ms,
                agent,
                turn,
            });
            next_ms = until_ms.filter(|until_ms| *until_ms > at_ms);
        }
    }
}

/// Returns the cell for a new agent at `site`: the cell of the site's other agents, or else the
/// cell of its customers.
fn cell_of(people: &People, site: &SiteId) -> usize {
    let agents = people.agents.iter().map(|one| (&one.site, one.cell));
    let contacts = people.contacts.iter().map(|one| (&one.site, one.cell));
    let mut known = agents.chain(contacts);
    known
        .find(|(of, _)| *of == site)
        .map_or(0, |(_, cell)| cell)
}
