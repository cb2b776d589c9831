//! Prepares a change of the routing configuration that also gives a site a new ID.

use std::collections::BTreeMap;
use std::sync::Arc;

use ports::requests::errors::field_invalid;
use proto_api::v1::{ApplyRoutingConfigRequest, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use topology::ControlState;
use types::ids::SiteId;

use crate::convert::{control_error, invalid_field};

/// What a request to apply a routing configuration amounts to after its renames.
pub(crate) struct Renamed {
    /// The topology against which to check the text.
    pub(crate) state: Arc<ControlState>,
    pub(crate) text: Arc<str>,
    pub(crate) former_sites: BTreeMap<SiteId, SiteId>,
}

/// Applies the request's `renamed_sites` to its text and to a copy of `state`.
pub(crate) fn prepare(
    state: Arc<ControlState>,
    request: &ApplyRoutingConfigRequest,
    call: &ForwardCall,
) -> Result<Renamed, Refusal> {
    let mut former_sites = BTreeMap::new();
    if request.renamed_sites.is_empty() {
        return Ok(Renamed { state, text: request.toml.as_str().into(), former_sites });
    }
    if !call.principal.as_deref().is_some_and(Principal::is_service) {
        return Err(field_invalid("renamed_sites", "must be empty; call RenameSite instead"));
    }
    let mut text = request.toml.clone();
    for (from, to) in &request.renamed_sites {
        let from = SiteId::new(from).map_err(invalid_field("site"))?;
        let to = SiteId::new(to).map_err(invalid_field("new_site"))?;
        text = codec::routing_toml::with_site_renamed(&text, &from, &to)
            .map_err(|_| field_invalid("toml", "is not TOML"))?;
        former_sites.insert(from, to);
    }
    let state =
        state.with_renames(&former_sites).map_err(|refused| control_error(&refused.into()))?;
    Ok(Renamed { state: Arc::new(state), text: text.into(), former_sites })
}
