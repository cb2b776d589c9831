//! Edits the `[site.ID]` sections of the routing configuration, and keeps its comments.

use kit::{ServiceContext, not_allowed, retry_on_conflict};
use ports::requests::errors::{field_invalid, internal};
use proto_api::v1::{
    ApplyRoutingConfigRequest, ErrorReason, GetRoutingConfigRequest, Refusal, ValidationError,
};
use proto_internal::raft::v1::ForwardCall;
use toml_edit::{DocumentMut, InlineTable, Item, Table, value};

/// Maximum length of a new site's ID, which is part of its nodes' names.
const ID_BYTES_MAX: usize = 32;

/// Checks that an ID needs no quotes in a shell or in the routing configuration.
pub(crate) fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    let is_valid = is_plain && (1..=ID_BYTES_MAX).contains(&id.len()) && !id.starts_with('-');
    kit::require(
        is_valid,
        field,
        "must be up to 32 letters, digits, hyphens and underscores, such as fra",
    )
}

/// Returns a request that applies the active routing configuration after `edit`, and whether that has
/// changed it.
pub(crate) async fn edited(
    context: &ServiceContext,
    edit: impl FnOnce(&mut DocumentMut) + Send + 'static,
) -> Result<(ApplyRoutingConfigRequest, bool), Refusal> {
    let active = context.api.call_as_system(&GetRoutingConfigRequest::default()).await?;
    let request_id = context.env.random.uuid();
    let editing = context.env.compute.run(move || {
        let parsed = active.toml.parse();
        let mut document = parsed.map_err(|_| internal("the routing configuration is not TOML"))?;
        edit(&mut document);
        let request = ApplyRoutingConfigRequest {
            request_id,
            toml: document.to_string(),
            expected_version: active.version,
            ..ApplyRoutingConfigRequest::default()
        };
        let has_changed = request.toml != active.toml;
        Ok((request, has_changed))
    });
    editing.await
}

/// Applies `edit` as the caller, or only checks it. Returns the first error of an invalid result.
pub(crate) async fn apply(
    context: &ServiceContext,
    call: &ForwardCall,
    dry_run: bool,
    edit: impl FnOnce(&mut DocumentMut) + Clone + Send + 'static,
) -> Result<Option<ValidationError>, Refusal> {
    retry_on_conflict!({
        let (request, has_changed) = edited(context, edit.clone()).await?;
        if !has_changed {
            return Ok(None);
        }
        let request = ApplyRoutingConfigRequest { dry_run, ..request };
        match context.api.call_as_caller(&request, call).await {
            Err(refused) if refused.reason() == ErrorReason::RoutingConfigVersionStale => {}
            applied => return Ok(applied?.errors.into_iter().next()),
        }
    })
}

/// Returns the refusal for an edit that made the routing configuration invalid.
pub(crate) fn invalid(error: &ValidationError) -> Refusal {
    match &error.path[..] {
        [section, _, key] if section == "site" => {
            field_invalid(key, format!("is invalid: {}", error.message))
        }
        _ => {
            let ValidationError { line, message, .. } = error;
            not_allowed(format!("first change line {line} of the routing configuration: {message}"))
        }
    }
}

pub(crate) fn has_section(document: &DocumentMut, site: &str) -> bool {
    document.get("site").is_some_and(|sites| sites.get(site).is_some())
}

/// Creates a site's section if it is missing, and sets the values that are not empty.
pub(crate) fn set_section(document: &mut DocumentMut, site: &str, name: &str, time_zone: &str) {
    let sites = document.entry("site").or_insert_with(|| {
        let mut table = Table::new();
        table.set_implicit(true);
        Item::Table(table)
    });
    let is_inline = sites.is_inline_table();
    let section = &mut sites[site];
    if section.is_none() {
        *section = if is_inline { value(InlineTable::new()) } else { Item::Table(Table::new()) };
        section["name"] = value(site);
        section["time_zone"] = value("UTC");
    }
    for (key, text) in [("name", name.trim()), ("time_zone", time_zone)] {
        if !text.is_empty() && section.get(key).and_then(Item::as_str) != Some(text) {
            section[key] = value(text);
        }
    }
}

pub(crate) fn remove_section(document: &mut DocumentMut, site: &str) {
    if let Some(sites) = document.get_mut("site").and_then(Item::as_table_like_mut) {
        sites.remove(site);
    }
}
