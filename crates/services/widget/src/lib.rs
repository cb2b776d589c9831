//! The settings and availability of the customer chat widget.
//!
//! Each channel account's settings are a record in the control group, so every node can show a widget
//! without a quorum. What a visitor enters is personal data, and is stored in the conversation's cell.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `settings` | Reading, validating and storing the settings. |
//! | `availability` | `GetWidget`, the only RPC that needs no credential. |
//! | `visitors` | The details of each conversation's visitor. |

mod availability;
#[cfg(test)]
mod service_test;
mod settings;
mod visitors;

use std::sync::Arc;

use requests::methods::Handlers;
use service_kit::{PersonalData, Registry, ServiceContext};
use tokio::sync::watch;
use types::routing_config::VersionedRoutingConfig;

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.widget.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.widget.store.v1.rs"));
}

/// The service's state on one node.
pub struct Widgets {
    context: ServiceContext,
    routing_config: watch::Receiver<Option<VersionedRoutingConfig>>,
    queues: availability::QueueCache,
}

/// Adds the service to a node. `routing_config` follows the node's replica of the control group.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    routing_config: watch::Receiver<Option<VersionedRoutingConfig>>,
) -> Arc<Widgets> {
    let widgets = Arc::new(Widgets {
        context: context.clone(),
        routing_config,
        queues: availability::QueueCache::default(),
    });
    let personal_data: Arc<dyn PersonalData> = widgets.clone();
    let personal_data = Arc::downgrade(&personal_data);
    context.links.personal_data.lock().push(personal_data);
    registry.methods.add_schema(&v1::SCHEMA);
    let handlers = Handlers::new(&[declare]);
    registry.methods.add_local(handlers, widgets.clone());
    widgets
}

fn declare(handlers: &mut Handlers<Arc<Widgets>>) {
    handlers.add::<v1::GetWidgetRequest>(|widgets, request, _| Box::pin(widgets.get(request)));
    handlers.add::<v1::GetWidgetSettingsRequest>(|widgets, request, _| {
        Box::pin(widgets.get_settings(request))
    });
    handlers.add::<v1::SetWidgetSettingsRequest>(|widgets, request, call| {
        Box::pin(widgets.set_settings(request, call))
    });
    handlers.add::<v1::GetVisitorDetailsRequest>(|widgets, request, call| {
        Box::pin(visitors::get(&widgets.context, request, call))
    });
    handlers.add::<v1::SetVisitorDetailsRequest>(|widgets, request, call| {
        Box::pin(visitors::set(&widgets.context, request, call))
    });
}
