//! Migrates customers and agents between cells.
//!
//! These commands are idempotent. Conversations never migrate, and neither do agents who are logged
//! in or have work. The `topology` crate decides what migrates where, and `api` calls the other
//! cell.

use std::sync::Arc;

use types::ids::SiteId;

use crate::command::reply::CommandResult;
use crate::command::{GiveAgents, TakeRegion};
use crate::event::Event;
use crate::event::batch::EventBatch;

pub(crate) fn give_region(batch: &mut EventBatch<'_>, region: &SiteId) -> CommandResult {
    let held = batch.state.meta.buckets.as_deref();
    if held.is_none_or(|held| held.owns_any(region)) {
        let region = region.clone();
        batch.push(Event::RegionGiven { region });
    }
    CommandResult::Nothing
}

pub(crate) fn take_region(batch: &mut EventBatch<'_>, taken: &Arc<TakeRegion>) -> CommandResult {
    let held = batch.state.meta.buckets.as_deref();
    // Ignore a chunk that is repeated after the migration is complete. It would redirect customers
    // who have since started a conversation here.
    if held.is_none_or(|held| !held.owns_any(&taken.region)) {
        batch.push(Event::RegionTaken(taken.clone()));
    }
    CommandResult::Nothing
}

pub(crate) fn give_agents(batch: &mut EventBatch<'_>, given: &GiveAgents) -> CommandResult {
    for (name, seat) in batch.state.movable_agents(&given.agents) {
        if let Some(agent) = batch.agent_mut(&name) {
            agent.departed_placement = Some(seat);
        }
    }
    CommandResult::Nothing
}
