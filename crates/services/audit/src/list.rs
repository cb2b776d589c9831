//! Serves `ListAuditEntries` by scanning every group and merging the results.
//!
//! IDs sort by time in all groups, so one ID is the position in all of them. A call scans a bounded
//! number of entries, so a page with a selective filter can be empty although more pages follow.

use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::field_invalid;
use requests::limits::PageLimits;
use service_kit::{Entity as _, Scan, Store, ask_groups, invalid_page_token, merge_runs};

use crate::entry::{OK, id_prefix};
use crate::stored::StoredEntry;
use crate::v1::{AuditEntry, ListAuditEntriesRequest, ListAuditEntriesResponse};

const PAGE: PageLimits = PageLimits { default: 100, max: 1_000 };
/// The size at which a page ends early.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The outcome filter that matches every error reason.
const REFUSED: &str = "REFUSED";
const ID_BYTES: usize = 32;

service_kit::declare_handlers!(|store: &Store, request, call| {
    ListAuditEntriesRequest => list(store, request).await,
});

pub(crate) async fn list(
    store: &Store,
    request: &ListAuditEntriesRequest,
) -> Result<ListAuditEntriesResponse, Refusal> {
    check(request)?;
    let scan = scan(request);
    let position = |stored: &StoredEntry| stored.id();
    let select = |stored: StoredEntry| stored.entry.filter(|entry| is_match(request, entry));
    let read = |group| store.scan_run(group, scan.clone(), 1, position, select);
    let answers = ask_groups(&store.groups(), read).await;
    if answers.found.is_empty() {
        answers.require_all()?;
    }
    // An action that involves several cells has the same entry in each of them, which is merged.
    let (mut entries, mut next_page_token) =
        merge_runs(answers.found, PAGE.size(request.page_size));
    let mut bytes = 0;
    let last = entries.iter().position(|entry| {
        bytes += prost::Message::encoded_len(entry);
        bytes >= PAGE_BYTES_MAX
    });
    if let Some(last) = last {
        next_page_token.clone_from(&entries[last].id);
        entries.truncate(last + 1);
    }
    Ok(ListAuditEntriesResponse { entries, next_page_token, missing_cells: answers.missing_cells })
}

fn check(request: &ListAuditEntriesRequest) -> Result<(), Refusal> {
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
        return Err(invalid_page_token());
    }
    Ok(())
}

/// Returns the scan of the entries in the time range that are older than the page token, newest first.
fn scan(request: &ListAuditEntriesRequest) -> Scan {
    let mut end = id_prefix(match request.to_ms {
        0 => u64::MAX,
        to_ms => to_ms,
    });
    if !request.page_token.is_empty() {
        end = end.min(request.page_token.clone());
    }
    Scan {
        kind: StoredEntry::KIND.to_owned(),
        start: id_prefix(request.from_ms),
        end,
        reverse: true,
        ..Scan::default()
    }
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
