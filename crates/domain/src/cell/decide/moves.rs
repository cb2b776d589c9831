//! Migrates customers and agents between cells.
//!
//! These commands are idempotent. Conversations never migrate, and neither do agents who are logged
//! in or have work. The `topology` crate decides what migrates where, and `api` calls the other
//! cell.

use std::sync::Arc;

use crate::cell::command::{GiveAgents, TakeRegion};
use crate::cell::draft::Draft;
use crate::cell::event::Event;
use crate::cell::reply::Done;
use crate::ids::SiteId;

pub(super) fn give_region(draft: &mut Draft<'_>, region: &SiteId) -> Done {
    let held = draft.state.meta.buckets.as_deref();
    if held.is_none_or(|held| held.holds_any(region)) {
        let region = region.clone();
        draft.push(Event::RegionGiven { region });
    }
    Done::Nothing
}

pub(super) fn take_region(draft: &mut Draft<'_>, taken: &Arc<TakeRegion>) -> Done {
    let held = draft.state.meta.buckets.as_deref();
    // Ignore a chunk that is repeated after the migration is complete. It would redirect customers
    // who have since started a conversation here.
    if held.is_none_or(|held| !held.holds_any(&taken.region)) {
        draft.push(Event::RegionTaken(taken.clone()));
    }
    Done::Nothing
}

pub(super) fn give_agents(draft: &mut Draft<'_>, given: &GiveAgents) -> Done {
    for (name, seat) in draft.state.may_go(&given.agents) {
        if let Some(agent) = draft.agent(&name) {
            agent.left_seat = Some(seat);
        }
    }
    Done::Nothing
}
