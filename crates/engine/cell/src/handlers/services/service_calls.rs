//! Passes on the calls to services that an edge has sent to this cell as a whole.

use std::sync::{Arc, Weak};

use ports::requests::errors::not_leader;
use ports::{CallResult, Dispatcher};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::SetOnce;

use crate::handlers::LeaderHandler;
use crate::requests::action_error;

/// Runs the handlers of the node's services, once they have started. The cells start first.
pub type ServicesSlot = Arc<SetOnce<Weak<dyn Dispatcher>>>;

impl LeaderHandler {
    /// Sets what runs the calls to services.
    #[must_use]
    pub fn with_services(self, services: ServicesSlot) -> Self {
        Self { services: Some(services), ..self }
    }

    pub(crate) async fn call_service(&self, call: &ForwardCall) -> CallResult {
        if !call.is_replica_read {
            self.handle.serving_term().map_err(|error| action_error(&error))?;
        }
        let services = self.services.as_ref().and_then(|slot| slot.get()?.upgrade());
        services.ok_or_else(|| not_leader(None))?.dispatch(call.clone()).await
    }
}
