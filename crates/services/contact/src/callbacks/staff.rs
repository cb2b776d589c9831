//! Shows callbacks to the staff who may read their conversations.

use kit::{
    Entity as _, Merged, Order, RequestFacts, Scan, ServiceContext, locate_conversation,
    merged_page, mirror, principal, unmirror,
};
use ports::requests::limits::PageLimits;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::callbacks::lifecycle::OPEN_PREFIX;
use crate::callbacks::stored::Callback;
use crate::callbacks::{Callbacks, v1};

const PAGE: PageLimits = PageLimits { default: 500, max: 500 };
/// Maximum number of pages that are read from one cell for a supervisor who sees few callbacks.
const PAGES_MAX: usize = 40;

kit::declare_handlers!(|service: &Callbacks, request, call| {
    v1::GetCallbackRequest => get(&service.context, request, call).await,
    v1::ListCallbacksRequest => list(&service.context, request, call).await,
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
    request: &v1::ListCallbacksRequest,
    call: &ForwardCall,
) -> Result<v1::ListCallbacksResponse, Refusal> {
    let caller = principal(call)?;
    let store = &context.store;
    let size = PAGE.size(request.page_size);
    // A scan's cursor is an index key, a NUL and an ID.
    let position = |callback: &Callback| {
        mirror(&format!("{OPEN_PREFIX}{:013}\0{}", callback.requested_wall_ms, callback.id()))
    };
    let select = |callback: Callback| {
        let request = RequestFacts {
            account: &callback.account,
            queue: &callback.queue,
            site: &callback.site,
            // A callback does not record its agent, whose site would only add supervisors.
            agent: "",
            is_involved: false,
            is_for_supervisors: false,
            // `without_private` asks where the ticket's rules have put it.
            is_unrouted: false,
        };
        let is_visible = context.may_see(caller, &request);
        is_visible.then(|| v1::Callback::from(callback))
    };
    let read = |cell, below: String| {
        let open = Scan::prefix(Callback::KIND, Order::IndexKey, OPEN_PREFIX);
        let scan = Scan { cursor: unmirror(&below), limit: size as u32, ..open };
        store.scan_run(cell, scan, PAGES_MAX, position, select)
    };
    let Merged { rows: callbacks, next_page_token, missing_cells } =
        merged_page(&store.cells(), &request.page_token, size, read).await?;
    let callbacks = context
        .without_private(caller, callbacks, |row| &row.conversation_id, &missing_cells)
        .await?;
    Ok(v1::ListCallbacksResponse { callbacks, missing_cells, next_page_token })
}
