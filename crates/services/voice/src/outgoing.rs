//! Serves `StartCall`.
//!
//! Invariant: the agent has the call's conversation before the call is stored, and the number rings
//! only once they are connected. No customer is ever called without an agent.

use std::sync::Arc;

use customers::CustomerRequests as _;
use kit::{
    Address, Headroom, ServiceContext, Transaction, not_allowed, owner, principal, short_hash,
};
use platform::outbound::phone;
use ports::requests::errors::{field_invalid, is_target_unavailable, is_transient, refusal};
use ports::requests::normalize;
use proto_api::v1::{ConversationSummary, ErrorReason, OpenRequest, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::asterisk::servers;
use crate::call::{call_id, call_of_consultation, current_key};
use crate::lines::{self, dialing};
use crate::softphone::{agent_of, cell_of_calls};
use crate::stored::{Call, Stage};
use crate::v1::CallDirection;
use crate::{Service, engine, v1};

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::StartCallRequest where cell = expected_cell(&service.context, request, call)
        => start(service, request, call).await,
});

/// Returns the cell in which the line keeps the number's calls. For an unusual notation of the number,
/// it can be another of the line's cells, which only makes the call slower.
fn expected_cell(
    context: &ServiceContext,
    request: &v1::StartCallRequest,
    rpc: &ForwardCall,
) -> Option<u32> {
    let account = choose_line(context, principal(rpc).ok()?, &request.account).ok()?;
    context.cluster.cell_for_customer(&account, &phone::compact(&request.number)).ok()
}

async fn start(
    service: &Service,
    request: &v1::StartCallRequest,
    rpc: &ForwardCall,
) -> Result<v1::StartCallResponse, Refusal> {
    let context = &service.context;
    let user = principal(rpc)?;
    let agent = agent_of(user)?;
    let number = dialing::check_number(service, "number", &request.number).await?;
    let mut source = None;
    if !request.conversation_id.is_empty() {
        source = Some(context.api.conversation_as_caller(&request.conversation_id, rpc).await?);
    }
    if !request.ticket_id.is_empty() {
        // This fails unless the user may see the ticket.
        service.tickets.dialogue(&request.ticket_id, user).await?;
    }
    let source = source.filter(|source| owner(source) == agent);
    let callback =
        source.as_ref().filter(|source| lines::accounts(context).contains(&source.account));
    let (identity, cell) = match callback {
        Some(callback) => (Address::of(callback), cell_of_calls(callback)?),
        None => {
            let account = choose_line(context, user, &request.account)?;
            let home = context.cluster.cell_for_customer(&account, &number)?;
            let cell = context.cell_for_request(rpc, &request.request_id, &account, home).await?;
            (Address { account, customer: number.clone() }, cell)
        }
    };
    let call = Call {
        id: call_id(cell, &short_hash(&[&user.name, &request.request_id])),
        account: identity.account,
        customer: identity.customer,
        display_name: normalize::metadata(&request.display_name),
        number,
        direction: CallDirection::Outbound.into(),
        stage: Stage::Routed.into(),
        preferred_agent: agent.to_owned(),
        ..Call::default()
    };
    let rule = || async {
        let mut call = call.clone();
        (call.site, call.server_started) = servers::choose(service, &call.account)
            .await
            .map(|(server, started)| (server.site, started))?;
        match callback {
            Some(callback) => continue_in(service, &mut call, cell, callback, user).await?,
            None => {
                call.source_ticket_id.clone_from(&request.ticket_id);
                open(service, &mut call, source.as_ref(), user).await?;
            }
        }
        call.started_wall_ms = context.now_ms();
        let mut writes = Transaction::default();
        writes.create(&call).use_headroom(Headroom::Traffic);
        let response =
            v1::StartCallResponse { call_id: call.id, conversation_id: call.conversation_id };
        Ok((writes, response))
    };
    context.store.write(rpc, cell, &request.request_id, rule).await
}

fn choose_line(context: &ServiceContext, user: &Principal, asked: &str) -> Result<String, Refusal> {
    let mut accounts = lines::outbound(context, user)?.into_iter().map(|line| line.account);
    match asked {
        "" => accounts.next().ok_or_else(|| {
            not_allowed("no line can make calls; an admin must give one a caller ID")
        }),
        _ => accounts.find(|account| account == asked).ok_or_else(|| {
            field_invalid("account", "has no caller ID, or is not a line of your site")
        }),
    }
}

/// Makes the call part of a callback or a voicemail that the agent has accepted.
async fn continue_in(
    service: &Service,
    call: &mut Call,
    cell: u32,
    conversation: &ConversationSummary,
    user: &Principal,
) -> Result<(), Refusal> {
    let context = &service.context;
    let id = &conversation.conversation_id;
    choose_line(context, user, &call.account)?;
    if call_of_consultation(&conversation.thread).is_some() {
        return Err(not_allowed("a consultation cannot make a call of its own"));
    }
    if call.number != call.customer {
        let called = Address { customer: call.number.clone(), ..call.identity() };
        service.tickets.check_contact(user, &called).await?;
    }
    if context.store.find::<Call>(cell, &current_key(id)).await?.is_some() {
        return Err(refusal(ErrorReason::WrongState, "the conversation already has a call"));
    }
    dialing::spend(context, &call.id, dialing::Reason::User(&user.name)).await?;
    // This resumes a conversation that is on hold, so that the call has the agent's capacity.
    engine::pick(context, &call.preferred_agent, id).await?;
    call.conversation_id.clone_from(id);
    call.display_name.clone_from(&conversation.customer_display_name);
    call.language.clone_from(&conversation.language);
    call.is_continuation = true;
    Ok(())
}

/// Gives the agent a new conversation for the call. A refusal leaves their work as it was.
async fn open(
    service: &Service,
    call: &mut Call,
    source: Option<&ConversationSummary>,
    user: &Principal,
) -> Result<(), Refusal> {
    let context = &service.context;
    service.tickets.check_contact(user, &call.identity()).await?;
    dialing::spend(context, &call.id, dialing::Reason::User(&user.name)).await?;
    let request = engine::open_request(call, short_hash(&[&call.id]));
    let queue = source.map(|source| source.queue.clone()).unwrap_or_default();
    let request = OpenRequest { asynchronous: true, outgoing_call: true, queue, ..request };
    call.conversation_id = context.api.call_as_system(&request).await?.conversation_id;
    let take = || engine::pick(context, &call.preferred_agent, &call.conversation_id);
    let mut taken = take().await;
    let is_full = taken.as_ref().is_err_and(|e| e.reason() == ErrorReason::AgentAtCapacity);
    if let Some(source) = source.filter(|_| is_full)
        && engine::hold(context, source).await.is_ok()
    {
        taken = take().await;
    }
    call.source_conversation_id =
        source.map(|source| source.conversation_id.clone()).unwrap_or_default();
    if taken.as_ref().is_err_and(|refused| !is_transient(refused) || is_target_unavailable(refused))
    {
        engine::end(context, &call.conversation_id).await?;
        engine::resume_source(context, call).await;
    }
    // A retry with this request ID would find the conversation closed.
    taken.map_err(|refused| {
        if is_target_unavailable(&refused) {
            Refusal { retry_after_ms: 0, ..refused }
        } else {
            refused
        }
    })
}
