//! Plans and reviews the work of agents.
//!
//! [`forecasting`] predicts the demand, and [`schedules`] turns it into shifts. [`quality`] scores
//! conversations, and [`coaching`] has the scorecards and the training. [`team_chat`] carries
//! messages between colleagues.

pub mod coaching;
#[cfg(test)]
mod fixture_test;
pub mod forecasting;
pub mod quality;
pub mod schedules;
pub mod team_chat;

use std::sync::Arc;

use kit::{Registry, ServiceContext, StaffDirectory};
use reports::{Regions, Reporting};
use tickets::Tickets;

/// What the services need besides their context.
#[derive(Clone)]
pub struct Deps {
    /// The staff users.
    pub staff: Arc<dyn StaffDirectory>,
    /// Has the targets for mail, and the replies that a review shows.
    pub tickets: Arc<Tickets>,
    /// The history of conversations and statuses.
    pub reporting: Arc<Reporting>,
    /// The time zones, holidays and patience of customers.
    pub regions: Arc<Regions>,
}

/// Adds all services of this crate to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) {
    let forecaster = forecasting::register(context, registry, &deps);
    let schedules = schedules::register(context, registry, &deps, forecaster);
    let coaching = coaching::register(context, registry, &deps, schedules);
    quality::register(context, registry, &deps, coaching);
    team_chat::register(context, registry, deps.staff);
}
