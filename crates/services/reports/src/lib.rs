//! What has happened, and what is happening now.
//!
//! [`reporting`] records the history and computes reports from it. [`wallboard`] shows the present.
//! [`regions`] counts waiting customers by where they live.

pub mod regions;
pub mod reporting;
#[cfg(any(test, debug_assertions))]
pub mod testing;
pub mod wallboard;

use std::sync::Arc;

use channels::Channels;
use kit::{Registry, ServiceContext, StaffDirectory};

pub use self::regions::Regions;
pub use self::regions::profiles::RegionFacts;
pub use self::reporting::rows::{
    Dimension, HistoryRows, MeasureQuery, MeasureRow, QueueDemand, RegionWaits,
    SATISFIED_SCORE_MIN, StatusPeriod,
};
pub use self::reporting::sample::{SampleRating, SampleSurveys};
pub use self::reporting::{Placement, Reporting};

/// What the reports depend on.
pub struct Deps {
    /// The staff's accounts.
    pub staff: Arc<dyn StaffDirectory>,
    /// Where the cells are.
    pub placement: Arc<dyn Placement>,
    /// The mailboxes that send scheduled reports.
    pub channels: Arc<Channels>,
}

/// The handles through which other services use this crate.
#[derive(Clone)]
pub struct Reports {
    /// The history of conversations and of agents' statuses.
    pub reporting: Arc<Reporting>,
    /// What is known about the customers of each region.
    pub regions: Arc<Regions>,
}

/// Adds the reports and the customer regions to a node. A running one also needs [`wallboard::register`].
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) -> Reports {
    let reporting = reporting::register(context, registry, deps);
    let regions = regions::register(context, registry, reporting.clone());
    Reports { reporting, regions }
}
