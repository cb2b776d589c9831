//! `RenameSite`. The topology, the routing configuration and all other settings change in one log entry.

use kit::{CONTROL_GROUP, ServiceContext, SiteRename, retry_on_conflict};
use ports::requests::errors::field_invalid;
use proto_api::v1::{ErrorReason, Refusal, ValidationError};
use toml_edit::DocumentMut;

use crate::cluster_keys::site_sections::{check_id, edited, has_section, invalid, set_section};
use crate::cluster_keys::v1::{RenameSiteRequest, RenameSiteResponse};

pub(crate) async fn rename_site(
    context: &ServiceContext,
    request: &RenameSiteRequest,
) -> Result<RenameSiteResponse, Refusal> {
    if request.new_site != request.site {
        check_id("new_site", &request.new_site)?;
    }
    retry_on_conflict!({
        match attempt(context, request).await {
            Err(refused) if is_stale(&refused) => {}
            renamed => return renamed.map(|()| RenameSiteResponse {}),
        }
    })
}

fn is_stale(refused: &Refusal) -> bool {
    matches!(refused.reason(), ErrorReason::RoutingConfigVersionStale | ErrorReason::Conflict)
}

async fn attempt(context: &ServiceContext, request: &RenameSiteRequest) -> Result<(), Refusal> {
    let rename = SiteRename { from: &request.site, to: &request.new_site };
    let named = request.clone();
    let (mut apply, _) = edited(context, move |document| set_name(document, &named)).await?;
    if context.cluster.nodes().iter().all(|node| node.site != rename.from) {
        // This may be a retry, whose first response was lost when the node restarted.
        let config = context.routing_config()?;
        let is_done = rename.from != rename.to && config.current_site(rename.from) == rename.to;
        return kit::require(is_done, "site", "is not a site of this cluster");
    }
    if rename.from == rename.to {
        return check(context.api.call_as_system(&apply).await?.errors.first());
    }
    check_unused(context, rename)?;
    apply.renamed_sites.insert(request.site.clone(), request.new_site.clone());
    let writes = context.store.attachment(CONTROL_GROUP, context.site_rename_writes(rename)?);
    check(context.api.call_as_system_with_writes(&apply, writes).await?.errors.first())
}

fn check(error: Option<&ValidationError>) -> Result<(), Refusal> {
    error.map_or(Ok(()), |error| Err(invalid(error)))
}

/// Refuses an ID that would merge the site with one that has no node yet.
fn check_unused(context: &ServiceContext, rename: SiteRename<'_>) -> Result<(), Refusal> {
    let config = context.routing_config()?;
    let is_defined = |site: &str| config.sites.keys().any(|id| id.as_str() == site);
    let has_both = is_defined(rename.from) && is_defined(rename.to);
    let pending = context.addresses().pending_sites();
    if has_both || pending.iter().any(|pending| pending.site == rename.to) {
        return Err(field_invalid("new_site", "is the ID of another site"));
    }
    Ok(())
}

/// Sets the display name. One that only spells the former ID becomes the new ID.
fn set_name(document: &mut DocumentMut, request: &RenameSiteRequest) {
    let section = document.get("site").and_then(|sites| sites.get(&request.site));
    let name = section.and_then(|section| section.get("name")?.as_str());
    let spells_id = name.is_some_and(|name| name.eq_ignore_ascii_case(&request.site));
    if !request.name.trim().is_empty() {
        // A configuration that was written for the new ID has its section already.
        let is_prepared = section.is_none() && has_section(document, &request.new_site);
        let site = if is_prepared { &request.new_site } else { &request.site };
        set_section(document, site, &request.name, "");
    } else if spells_id && request.site != request.new_site {
        set_section(document, &request.site, &request.new_site, "");
    }
}
