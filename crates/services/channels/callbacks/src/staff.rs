//! Shows callbacks to the staff who may read their conversations.

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use service_kit::{
    Answers, Entity as _, Order, RequestFacts, Scan, ServiceContext, locate_conversation, principal,
};

use crate::lifecycle::OPEN_PREFIX;
use crate::stored::Callback;
use crate::v1;

const LISTED_MAX: usize = 500;
/// Maximum number of pages that are read from one cell for a supervisor who sees few callbacks.
const PAGES_MAX: usize = 40;

service_kit::declare_handlers!(|context: &ServiceContext, request, call| {
    v1::GetCallbackRequest => get(context, request, call).await,
    v1::ListCallbacksRequest => list(context, call).await,
});

async fn get(
    context: &ServiceContext,
    request: &v1::GetCallbackRequest,
    call: &ForwardCall,
) -> Result<v1::GetCallbackResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    context.api.conversation_as_caller(&id, call).await?;
    let stored = context.store.get::<Callback>(cell, &id).await?;
    Ok(v1::GetCallbackResponse { callback: stored.map(|stored| stored.value.into()) })
}

async fn list(
    context: &ServiceContext,
    call: &ForwardCall,
) -> Result<v1::ListCallbacksResponse, Refusal> {
    let caller = principal(call)?;
    let store = &context.store;
    let mut scan = Scan::prefix(Callback::KIND, Order::IndexKey, OPEN_PREFIX);
    scan.limit = LISTED_MAX as u32;
    let position = |callback: &Callback| format!("{:020}", callback.requested_wall_ms);
    let select = |callback: Callback| {
        let request = RequestFacts {
            account: &callback.account,
            queue: &callback.queue,
            site: &callback.site,
            ..RequestFacts::default()
        };
        let is_visible = context.may_see(caller, &request);
        is_visible.then(|| v1::Callback::from(callback))
    };
    let read = |cell| store.scan_run(cell, scan.clone(), PAGES_MAX, position, select);
    let Answers { found, missing_cells, .. } = store.ask_cells(read).await;
    let entries = found.into_iter().flat_map(|run| run.entries);
    let mut callbacks = Vec::from_iter(entries.map(|(_, callback)| callback));
    callbacks.sort_by_key(|callback| callback.requested_wall_ms);
    callbacks.truncate(LISTED_MAX);
    Ok(v1::ListCallbacksResponse { callbacks, missing_cells })
}
