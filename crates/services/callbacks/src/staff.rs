//! Shows callbacks to the staff who may read their conversations.

use futures::future::join_all;
use proto_api::v1::{GetConversationRequest, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::methods::Handlers;
use requests::{limits, validate};
use service_kit::{CONTROL_GROUP, Entity as _, Order, Scan, ServiceContext, group_name, principal};
use tokio::time::timeout;

use crate::lifecycle::OPEN_PREFIX;
use crate::stored::Callback;
use crate::v1;

const LISTED_MAX: usize = 500;
/// Maximum number of pages that are read from one cell for a supervisor who sees few callbacks.
const PAGES_MAX: usize = 20;

pub(crate) fn declare(handlers: &mut Handlers<ServiceContext>) {
    handlers.add::<v1::GetCallbackRequest>(|context, request, call| {
        Box::pin(get(context, request, call))
    });
    handlers.add::<v1::ListCallbacksRequest>(|context, _, call| Box::pin(list(context, call)));
}

async fn get(
    context: &ServiceContext,
    request: &v1::GetCallbackRequest,
    call: &ForwardCall,
) -> Result<v1::GetCallbackResponse, Refusal> {
    // The engine does not restrict a call without a principal.
    principal(call)?;
    let id = validate::conversation(&request.conversation_id)?;
    let cell = id.cell.0;
    let id = id.to_string();
    let read = GetConversationRequest { conversation_id: id.clone() };
    context.api.call_as_caller(&read, call).await?;
    let stored = context.store.get::<Callback>(cell, &id).await?;
    Ok(v1::GetCallbackResponse { callback: stored.map(|stored| stored.value.into()) })
}

async fn list(
    context: &ServiceContext,
    call: &ForwardCall,
) -> Result<v1::ListCallbacksResponse, Refusal> {
    let caller = principal(call)?;
    let mut cells = context.store.groups();
    cells.retain(|group| *group != CONTROL_GROUP);
    let read = |cell: &u32| timeout(limits::CELLS_WAIT, oldest(context, *cell, caller));
    let results = join_all(cells.iter().map(read)).await;
    let mut response = v1::ListCallbacksResponse::default();
    for (cell, result) in cells.into_iter().zip(results) {
        match result {
            Ok(Ok(found)) => response.callbacks.extend(found),
            _ => response.missing_cells.push(group_name(cell)),
        }
    }
    response.callbacks.sort_by_key(|callback| callback.requested_wall_ms);
    response.callbacks.truncate(LISTED_MAX);
    Ok(response)
}

/// Returns a cell's oldest open callbacks within the caller's sites and queues.
async fn oldest(
    context: &ServiceContext,
    cell: u32,
    caller: &Principal,
) -> Result<Vec<v1::Callback>, Refusal> {
    let allows = |limit: &[String], name: &String| limit.is_empty() || limit.contains(name);
    let is_visible = |callback: &Callback| {
        allows(&caller.queues, &callback.queue) && allows(&caller.sites, &callback.site)
    };
    let mut scan = Scan::prefix(Callback::KIND, Order::IndexKey, OPEN_PREFIX);
    let mut found = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = context.store.scan::<Callback>(cell, scan.clone()).await?;
        let callbacks = page.items.into_iter().map(|stored| stored.value);
        found.extend(callbacks.filter(is_visible).map(v1::Callback::from));
        if page.next_cursor.is_empty() || found.len() >= LISTED_MAX {
            break;
        }
        scan.cursor = page.next_cursor;
    }
    Ok(found)
}
