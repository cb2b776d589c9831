//! Drafts, which follow their author to another computer.
//!
//! Invariants:
//! - Only its author reads a draft, and only while they may see its ticket.
//! - The commit that sends a draft empties it. A save must name the version that it replaces, so a late
//!   one cannot bring the draft back.

use std::collections::BTreeSet;

use futures::future::join_all;
use kit::{
    Entity as _, Merged, Order, Returned, Run, Scan, Transaction, check_revision, principal,
    require,
};
use ports::requests::errors::no_routing_config;
use ports::requests::limits::PageLimits;
use ports::requests::normalize;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::model::entities::{owner_key, recipient_key, user_prefix};
use crate::model::policy::user_of;
use crate::reply::draft_records::drafts_prefix;
use crate::stored::DraftRecord;
use crate::v1::{self, Draft};
use crate::{Shared, Tickets};

const PAGE: PageLimits = PageLimits { default: 200, max: 200 };

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::SaveDraftRequest where cell = cell_of(service, request).ok()
        => save(service, request, call).await,
    v1::ListDraftsRequest => list(service, request, call).await,
});

impl Tickets {
    /// Returns the caller's drafts in a ticket that they may see.
    pub(crate) async fn drafts_in(
        &self,
        cell: u32,
        ticket_id: &str,
        caller: &Principal,
    ) -> Result<Vec<Draft>, Refusal> {
        let prefix = drafts_prefix(ticket_id, &user_of(caller));
        let scan = Scan::prefix(DraftRecord::KIND, Order::Id, &prefix);
        let page = self.context.store.scan::<DraftRecord>(cell, scan).await?;
        Ok(page.items.into_iter().filter_map(|found| found.value.draft).collect())
    }

    /// Returns the writes that empty the caller's draft, for the commit that sends it.
    pub(crate) async fn empty_draft(
        &self,
        cell: u32,
        sent: Draft,
        caller: &Principal,
    ) -> Result<Transaction, Refusal> {
        let record =
            DraftRecord { user: user_of(caller), draft: Some(sent), recipient_keys: Vec::new() };
        Ok(self.replace_draft(cell, record, None).await?.0)
    }

    /// Returns the writes that store a draft, and its new time. The stored one must not be newer than
    /// `known_wall_ms`, if that is given.
    async fn replace_draft(
        &self,
        cell: u32,
        mut record: DraftRecord,
        known_wall_ms: Option<u64>,
    ) -> Result<(Transaction, u64), Refusal> {
        let stored = self.context.store.get::<DraftRecord>(cell, &record.id()).await?;
        let stored_wall_ms = stored.as_ref().map_or(0, |found| found.value.draft().saved_wall_ms);
        if let Some(known_wall_ms) = known_wall_ms
            && stored_wall_ms > known_wall_ms
        {
            check_revision("draft", stored_wall_ms, known_wall_ms)?;
        }
        let saved_wall_ms = self.context.now_ms().max(stored_wall_ms + 1);
        record.draft.get_or_insert_default().saved_wall_ms = saved_wall_ms;
        let mut writes = Transaction::default();
        writes.create_or_update(stored.as_ref(), &record);
        Ok((writes, saved_wall_ms))
    }

    /// Deletes a cell's drafts that have this index key.
    pub(crate) async fn erase_drafts(&self, cell: u32, key: &str) -> Result<(), Refusal> {
        let store = &self.context.store;
        let mut pages = store.pages(cell, Scan::index_key(DraftRecord::KIND, key));
        while let Some(page) = pages.next_page::<DraftRecord>().await? {
            let mut writes = Transaction::default();
            for found in page {
                writes.delete::<DraftRecord>(&found.value.id());
            }
            if !writes.is_empty() {
                store.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}

/// Returns the cell that stores a draft. For a new mail, that is the cell that would send it.
fn cell_of(service: &Tickets, request: &v1::SaveDraftRequest) -> Result<u32, Refusal> {
    let cluster = &service.context.cluster;
    match &request.draft {
        Some(draft) if !draft.ticket_id.is_empty() => Ok(service.locate(&draft.ticket_id)?.0),
        Some(draft) if !draft.content.is_empty() => {
            require(!request.account.is_empty(), "account", "is required for a new mail")?;
            let first = request.recipients.first().map(|address| normalize::customer(address));
            cluster.cell_for_customer(&request.account, &first.unwrap_or_default())
        }
        _ => cluster.first_cell().ok_or_else(no_routing_config),
    }
}

async fn save(
    service: &Tickets,
    request: &v1::SaveDraftRequest,
    call: &ForwardCall,
) -> Result<v1::SaveDraftResponse, Refusal> {
    let caller = principal(call)?;
    let given = request.draft.clone().unwrap_or_default();
    let is_new_mail = given.ticket_id.is_empty();
    require(!(is_new_mail && given.note), "draft.ticket_id", "is required for a note")?;
    let cell = cell_of(service, request)?;
    let named = if given.content.is_empty() { &[] } else { request.recipients.as_slice() };
    let keys = BTreeSet::from_iter(named.iter().map(|to| recipient_key(&normalize::customer(to))));
    let rule = || async {
        let mut draft = given.clone();
        let mut ticket = None;
        if !is_new_mail {
            let (_, found) = service.visible(&given.ticket_id, caller).await?;
            draft.ticket_id = found.value.id();
            ticket = Some(found);
        }
        // An erasure that has already listed the ticket's parts finds the draft by this key.
        let customer = ticket.as_ref().map(|found| owner_key(&found.value.ticket().identity()));
        let record = DraftRecord {
            user: user_of(caller),
            draft: Some(draft),
            recipient_keys: Vec::from_iter(keys.iter().cloned().chain(customer)),
        };
        let (mut writes, saved_wall_ms) =
            service.replace_draft(cell, record, Some(given.saved_wall_ms)).await?;
        // No draft may follow the deletion of its ticket.
        if let Some(ticket) = &ticket {
            writes.require_unchanged(ticket);
        }
        Ok((writes, v1::SaveDraftResponse { saved_wall_ms }))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await
}

/// Identifies a draft in a list. A new mail leaves an older copy behind when its recipient is in
/// another cell, and both have the same ID here.
fn listed_id(draft: &Draft) -> String {
    format!("{} {}", draft.ticket_id, draft.note && !draft.ticket_id.is_empty())
}

/// Returns a cell's newest drafts that the caller may read, and that no earlier page had.
async fn list_cell(
    service: &Tickets,
    cell: u32,
    caller: &Principal,
    returned: &Returned,
    size: usize,
) -> Result<Run<Draft>, Refusal> {
    let all = Scan::prefix(DraftRecord::KIND, Order::IndexKey, &user_prefix(&user_of(caller)));
    let scan = Scan { reverse: true, limit: size as u32, ..all };
    let position =
        |record: &DraftRecord| format!("{:013}{}", record.draft().saved_wall_ms, record.id());
    let select =
        |record: DraftRecord| record.draft.filter(|draft| !returned.contains(&listed_id(draft)));
    let mut run =
        service.context.store.scan_run(cell, scan, returned.depth(), position, select).await?;
    let mut checks = Vec::new();
    for (position, draft) in std::mem::take(&mut run.entries) {
        checks.push(async move {
            if !draft.ticket_id.is_empty() {
                service.visible(&draft.ticket_id, caller).await?;
            }
            Ok::<_, Refusal>((position, draft))
        });
    }
    for checked in join_all(checks).await {
        match checked {
            Ok(entry) => run.entries.push_back(entry),
            Err(refused) if refused.reason() == ErrorReason::NotFound => {}
            Err(refused) => return Err(refused),
        }
    }
    Ok(run)
}

async fn list(
    service: &Tickets,
    request: &v1::ListDraftsRequest,
    call: &ForwardCall,
) -> Result<v1::ListDraftsResponse, Refusal> {
    let caller = principal(call)?;
    let size = PAGE.size(request.page_size);
    let returned = Returned::parse(&request.page_token)?;
    let read = |cell| list_cell(service, cell, caller, &returned, size);
    let answers = service.context.store.ask_cells(read).await;
    let Merged { rows: drafts, next_page_token, missing_cells } =
        returned.merge(answers, size, listed_id)?;
    Ok(v1::ListDraftsResponse { drafts, next_page_token, missing_cells })
}
