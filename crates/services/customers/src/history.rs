//! A customer's conversations on all channels and in all cells.

use std::cmp::Reverse;
use std::sync::Arc;

use futures::future::try_join_all;
use kit::{Address, Returned, invalid_page_token, is_unlimited, principal};
use ports::requests::errors::{not_found, permission_denied};
use ports::requests::limits::PageLimits;
use proto_api::rpc::Rpc;
use proto_api::v1::{
    ConversationSummary, GetConversationRequest, ListConversationsRequest,
    ListConversationsResponse, Refusal, Role, SearchArchiveRequest,
    SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;

use crate::stored::Profile;
use crate::{Customers, v1};

pub(crate) const PAGE: PageLimits = PageLimits { default: 100, max: 200 };
/// How long a list waits for a cell before it reports the cell as missing. It is shorter than
/// [`kit::CELL_WAIT`], because two lists are read in turn within a client's attempt of 5 s.
pub(crate) const CELL_DEADLINE_MS: u64 = 2_000;

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::ListCustomerConversationsRequest => list(service, request, call).await,
    v1::GetCustomerTranscriptRequest => transcript(service, request, call).await,
});

/// Returns the request for an identity's conversations that have not ended.
pub(crate) fn open_request(identity: &Address) -> ListConversationsRequest {
    ListConversationsRequest {
        account: identity.account.clone(),
        customer: identity.customer.clone(),
        ..ListConversationsRequest::default()
    }
}

/// Returns the request for the first page of an identity's ended conversations.
pub(crate) fn ended_request(identity: &Address) -> SearchArchiveRequest {
    SearchArchiveRequest {
        account: identity.account.clone(),
        customer: identity.customer.clone(),
        page_size: PAGE.default as u32,
        include_synthetic: true,
        ..SearchArchiveRequest::default()
    }
}

/// Reads a list within a supervisor's limits. Other callers see all of it.
async fn read_list<R: Rpc>(
    service: &Customers,
    request: &R,
    call: &ForwardCall,
) -> Result<R::Response, Refusal> {
    let api = &service.context.api;
    let caller = principal(call)?;
    if is_unlimited(caller) {
        let read = api.call_as_system_with_deadline(request, CELL_DEADLINE_MS);
        return read.await;
    }
    let parent = ForwardCall { deadline_ms: CELL_DEADLINE_MS, ..call.clone() };
    api.call_as_caller(request, &parent).await
}

/// Returns an identity's open conversations, and at least `count` of its latest ended ones. The token
/// is empty if those are all.
async fn list_identity(
    service: &Customers,
    identity: Address,
    count: usize,
    call: &ForwardCall,
) -> Result<ListConversationsResponse, Refusal> {
    // In this order, a conversation that ends in between is not missed.
    let open = ListConversationsRequest { page_size: u32::MAX, ..open_request(&identity) };
    let mut found = read_list(service, &open, call).await?;
    let wanted = found.conversations.len() + count;
    let mut request = SearchArchiveRequest { page_size: count as u32, ..ended_request(&identity) };
    loop {
        let ended = read_list(service, &request, call).await?;
        let is_last = ended.next_page_token.is_empty() || !ended.missing_cells.is_empty();
        found.conversations.extend(ended.conversations);
        found.missing_cells.extend(ended.missing_cells);
        request.page_token = ended.next_page_token;
        if is_last || found.conversations.len() >= wanted {
            found.next_page_token.push_str(&request.page_token);
            return Ok(found);
        }
    }
}

async fn list(
    service: &Customers,
    request: &v1::ListCustomerConversationsRequest,
    call: &ForwardCall,
) -> Result<v1::ListCustomerConversationsResponse, Refusal> {
    let profile = service.visible(&request.customer_id, call).await?.value;
    let size = PAGE.size(request.page_size);
    // The archive is in the order of endings, so a conversation moves when it ends.
    let returned = Returned::parse(&request.page_token)?;
    let mut reads = Vec::new();
    for member in &profile.members {
        let identity = member.identity();
        // An identity that an agent merely added may belong to another person.
        let is_hidden = !profile.is_established(member)
            && service.is_hidden(principal(call)?, &identity).await.unwrap_or(true);
        if !is_hidden {
            reads.push(list_identity(service, identity, returned.count() + size, call));
        }
    }
    let mut conversations = Vec::new();
    let mut missing_cells = Vec::new();
    let mut is_cut = false;
    for found in try_join_all(reads).await? {
        is_cut |= !found.next_page_token.is_empty();
        conversations.extend(found.conversations);
        missing_cells.extend(found.missing_cells);
    }
    conversations.sort_by_key(|conversation| {
        Reverse((conversation.opened_wall_ms, conversation.conversation_id.clone()))
    });
    let id = |conversation: &ConversationSummary| conversation.conversation_id.clone();
    let (mut conversations, next_page_token) = returned.page(conversations, is_cut, size, id)?;
    let caller = principal(call)?;
    let mut checks = Vec::new();
    for conversation in &conversations {
        checks.push(service.context.is_private_from(caller, conversation));
    }
    let mut verdicts = try_join_all(checks).await?.into_iter();
    conversations.retain(|_| verdicts.next() == Some(false));
    if caller.role() == Role::Agent {
        // An agent may see that a conversation took place, but not what was written in it.
        for conversation in &mut conversations {
            conversation.rating_comment.clear();
            conversation.close_reason.clear();
            conversation.attributes.clear();
        }
    }
    missing_cells.sort();
    missing_cells.dedup();
    Ok(v1::ListCustomerConversationsResponse { conversations, missing_cells, next_page_token })
}

/// Returns true if the agent of `current` may read `past`. Agents can add any identity to a profile,
/// so that alone is not enough.
fn is_same_person(
    profile: &Profile,
    current: &ConversationSummary,
    past: &ConversationSummary,
) -> bool {
    let member = |conversation| profile.member(&Address::of(conversation));
    member(current).zip(member(past)).is_some_and(|(a, b)| {
        a == b || a.is_proven_same(b) || (profile.is_owner(a) && profile.is_owner(b))
    })
}

async fn transcript(
    service: &Customers,
    request: &v1::GetCustomerTranscriptRequest,
    call: &ForwardCall,
) -> Result<v1::GetCustomerTranscriptResponse, Refusal> {
    let api = &service.context.api;
    let caller = principal(call)?;
    let profile = service.visible(&request.customer_id, call).await?.value;
    let after_sequence = match request.page_token.as_str() {
        "" => request.after_sequence,
        token => token.parse().map_err(|_| invalid_page_token())?,
    };
    let read = SupervisorServiceGetTranscriptRequest {
        conversation_id: request.conversation_id.clone(),
        after_sequence,
        page_size: request.page_size,
        after_note: u64::MAX,
        ..Default::default()
    };
    let mut current = None;
    let mut page = if caller.role() == Role::Agent {
        let conversation_id = request.current_conversation_id.clone();
        let own = GetConversationRequest { conversation_id };
        current = api.call_as_caller(&own, call).await?.conversation;
        let is_own = |conversation: &ConversationSummary| {
            conversation.agent == caller.agent
                && conversation.ended_wall_ms == 0
                && !conversation.outbound
        };
        if caller.agent.is_empty() || !current.as_ref().is_some_and(is_own) {
            let message = "current_conversation_id must be a conversation that you are handling, \
                           and in which the customer has written";
            return Err(permission_denied(message));
        }
        api.call_as_system(&read).await?
    } else {
        api.call_as_caller(&read, call).await?
    };
    let past = page.conversation.clone().unwrap_or_default();
    if profile.member(&Address::of(&past)).is_none()
        || service.context.is_private_from(caller, &past).await?
    {
        return Err(not_found("conversation", &request.conversation_id));
    }
    if current.is_some_and(|current| !is_same_person(&profile, &current, &past)) {
        return Err(permission_denied(
            "the two conversations are not proven to be the same person's; verify the identity first",
        ));
    }
    let last = page.items.last().filter(|_| !page.next_page_token.is_empty());
    let next_page_token = last.map(|item| item.sequence.to_string()).unwrap_or_default();
    service.requests.get()?.add_replies(&mut page).await?;
    Ok(v1::GetCustomerTranscriptResponse { items: page.items, next_page_token })
}
