//! Serves `ListAuditEntries` by scanning every group and merging the results.
//!
//! IDs sort by time in all groups, so one ID is the position in all of them. A call scans a bounded
//! number of entries, so a page with a selective filter can be empty although more pages follow.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{field_invalid, read_timed_out};
use requests::limits::PageLimits;
use requests::methods::Handlers;
use requests::validate;
use service_kit::{Entity as _, Page, Scan, Store, group_name};
use tokio::time::timeout;

use crate::entry::{OK, TEXT_BYTES_MAX, id_prefix};
use crate::store::v1::StoredEntry;
use crate::v1::{AuditEntry, ListAuditEntriesRequest, ListAuditEntriesResponse};

const PAGE: PageLimits = PageLimits { default: 100, max: 1_000 };
/// The size at which a page ends early.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// How long a group may take before it is reported as missing.
const GROUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The outcome filter that matches every error reason.
const REFUSED: &str = "REFUSED";
const ID_BYTES: usize = 32;

pub(crate) fn declare(handlers: &mut Handlers<Store>) {
    handlers.add::<ListAuditEntriesRequest>(|store, request, _| Box::pin(list(store, request)));
}

pub(crate) async fn list(
    store: &Store,
    request: &ListAuditEntriesRequest,
) -> Result<ListAuditEntriesResponse, Refusal> {
    check(request)?;
    let groups = store.groups();
    let scans = groups.iter().map(|group| scan(store, *group, request));
    let pages = join_all(scans).await;
    if let Some(Err(refused)) = pages.first().filter(|_| pages.iter().all(Result::is_err)) {
        return Err(refused.clone());
    }
    let mut response = ListAuditEntriesResponse::default();
    // An action that involves several cells has the same entry in each of them.
    let mut found = BTreeMap::new();
    // Below this ID, some group has entries that were not scanned.
    let mut horizon = String::new();
    for (group, page) in groups.iter().zip(pages) {
        let Ok(page) = page else {
            response.missing_groups.push(group_name(*group));
            continue;
        };
        if let Some(last) = page.items.last().filter(|_| !page.next_cursor.is_empty()) {
            horizon = horizon.max(last.value.id());
        }
        let entries = page.items.into_iter().filter_map(|item| item.value.entry);
        let entries = entries.filter(|entry| is_match(request, entry));
        found.extend(entries.map(|entry| (entry.id.clone(), entry)));
    }
    let size = PAGE.size(request.page_size);
    let mut bytes = 0;
    for entry in found.split_off(&horizon).into_values().rev() {
        let is_full = response.entries.len() >= size || bytes >= PAGE_BYTES_MAX;
        if let Some(last) = response.entries.last().filter(|_| is_full) {
            horizon.clone_from(&last.id);
            break;
        }
        bytes += prost::Message::encoded_len(&entry);
        response.entries.push(entry);
    }
    response.next_page_token = horizon;
    Ok(response)
}

fn check(request: &ListAuditEntriesRequest) -> Result<(), Refusal> {
    validate::max_bytes("principal", &request.principal, TEXT_BYTES_MAX)?;
    validate::max_bytes("action", &request.action, TEXT_BYTES_MAX)?;
    validate::max_bytes("target", &request.target, TEXT_BYTES_MAX)?;
    if request.to_ms != 0 && request.to_ms <= request.from_ms {
        return Err(field_invalid("to_ms", "must be later than from_ms"));
    }
    let outcome = request.outcome.as_str();
    let reason = ErrorReason::from_str_name(&format!("ERROR_REASON_{outcome}"));
    if reason.is_none() && !["", OK, REFUSED].contains(&outcome) {
        let problem = "must be OK, REFUSED or an error reason such as PERMISSION_DENIED";
        return Err(field_invalid("outcome", problem));
    }
    let token = &request.page_token;
    let is_id = token.len() == ID_BYTES && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !token.is_empty() && !is_id {
        return Err(field_invalid("page_token", "is not from a previous page"));
    }
    Ok(())
}

/// Reads a group's newest entries in the time range that are older than the page token.
async fn scan(
    store: &Store,
    group: u32,
    request: &ListAuditEntriesRequest,
) -> Result<Page<StoredEntry>, Refusal> {
    let mut end = id_prefix(match request.to_ms {
        0 => u64::MAX,
        to_ms => to_ms,
    });
    if !request.page_token.is_empty() {
        end = end.min(request.page_token.clone());
    }
    let scan = Scan {
        kind: StoredEntry::KIND.to_owned(),
        start: id_prefix(request.from_ms),
        end,
        reverse: true,
        ..Scan::default()
    };
    let page = timeout(GROUP_TIMEOUT, store.scan(group, scan)).await;
    page.unwrap_or_else(|_| Err(read_timed_out()))
}

fn is_match(request: &ListAuditEntriesRequest, entry: &AuditEntry) -> bool {
    let fits = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
    let names_part = || entry.action.split('.').any(|part| part == request.action);
    let is_refused = request.outcome == REFUSED && entry.outcome != OK;
    fits(&request.principal, &entry.principal)
        && fits(&request.target, &entry.target)
        && (fits(&request.action, &entry.action) || names_part())
        && (fits(&request.outcome, &entry.outcome) || is_refused)
}
