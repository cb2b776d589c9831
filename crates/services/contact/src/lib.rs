//! How customers reach the company, and what it tells and asks them.
//!
//! [`widget`] configures the chat on the company's pages. [`callbacks`] takes the requests of
//! customers who will not wait, [`surveys`] asks how it went, and [`incidents`] tells them about an
//! outage.

pub mod callbacks;
pub mod incidents;
pub mod surveys;
#[cfg(any(test, debug_assertions))]
pub mod testing;
pub mod widget;

use std::sync::Arc;

use channels::Channels;
use customers::Customers;
use kit::{Registry, ServiceContext, StaffDirectory};
use reports::{Regions, Reporting};
use tickets::Tickets;
use tokio::sync::watch;
use types::routing_config::VersionedRoutingConfig;

pub use self::incidents::Incidents;
pub use self::widget::Widgets;
pub use self::widget::help_center::HelpWidget;

/// What this crate's services depend on.
pub struct Deps {
    /// The staff's accounts.
    pub staff: Arc<dyn StaffDirectory>,
    /// Follows the node's replica of the control group.
    pub routing_config: watch::Receiver<Option<VersionedRoutingConfig>>,
    /// The profiles, and the forms of addresses.
    pub customers: Arc<Customers>,
    /// The channel accounts and the outbox.
    pub channels: Arc<Channels>,
    /// The tickets.
    pub tickets: Arc<Tickets>,
    /// The history, whose sample needs surveys.
    pub reporting: Arc<Reporting>,
    /// The customer regions, which can suggest a callback.
    pub regions: Arc<Regions>,
}

/// The handles through which other services use this crate.
#[derive(Clone)]
pub struct Contact {
    /// The widgets' settings.
    pub widgets: Arc<Widgets>,
    /// The incidents that customers are told about.
    pub incidents: Arc<Incidents>,
}

/// Adds the widget, incidents, surveys and callbacks to a node.
#[allow(clippy::needless_pass_by_value, reason = "every crate takes its dependencies by value")]
pub fn register(context: &ServiceContext, registry: &mut Registry, deps: Deps) -> Contact {
    let widgets = widget::register(context, registry, &deps);
    let incidents = incidents::register(context, registry, &deps);
    surveys::register(context, registry, &deps);
    callbacks::register(context, registry, &deps, incidents.clone());
    Contact { widgets, incidents }
}
