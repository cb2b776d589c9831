//! Lets a visitor call the agent of their chat.
//!
//! The call is a conversation of its own, in that agent's personal queue. The chat is put on hold, so
//! that the agent has the capacity for it.

use std::sync::Arc;

use kit::{
    Address, Entity as _, Scan, ServiceContext, Stored, Transaction, not_allowed, owner, short_hash,
};
use ports::requests::errors::refusal;
use proto_api::v1::{ConversationSummary, ErrorReason, GetTranscriptRequest, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::asterisk::{servers, sip};
use crate::call::{call_id, chat_key};
use crate::softphone::browser_leg;
use crate::stored::leg::Role;
use crate::stored::{Call, Stage};
use crate::v1::{CallDirection, CallOutcome, RecordingState};
use crate::view::View;
use crate::{Service, engine, lines, v1};

/// Maximum number of calls from one chat.
const CALLS_PER_CHAT_MAX: usize = 10;

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::GetWebCallRequest => get(&service.context, request, call).await,
    v1::StartWebCallRequest where cell = kit::conversation_cell(&request.conversation_id)
        => start(service, request, call).await,
    v1::EndWebCallRequest where cell = kit::conversation_cell(&request.conversation_id)
        => end(&service.context, request, call).await,
});

/// A visitor's chat, and its calls.
struct Chat {
    conversation: ConversationSummary,
    /// The visitor's identity on the line.
    caller: Address,
    cell: u32,
    /// The calls, oldest first.
    calls: Vec<Stored<Call>>,
}

impl Chat {
    /// Returns `None` if the chat's account has no line.
    async fn read(
        context: &ServiceContext,
        conversation_id: &str,
        rpc: &ForwardCall,
    ) -> Result<Option<Self>, Refusal> {
        let read = GetTranscriptRequest {
            conversation_id: conversation_id.to_owned(),
            page_size: 1,
            ..GetTranscriptRequest::default()
        };
        // This fails unless the chat is the visitor's.
        let own = context.api.call_as_caller(&read, rpc).await?.conversation.unwrap_or_default();
        let line = lines::for_web_account(context, &own.account)?;
        let Some(account) = line.filter(|_| servers::all(context).is_ok_and(|all| !all.is_empty()))
        else {
            return Ok(None);
        };
        let conversation = context.api.conversation_as_system(&own.conversation_id).await?;
        let customer = format!("chat:{}", short_hash(&[&own.account, &own.customer]));
        let scan = Scan::index_key(Call::KIND, &chat_key(&own.conversation_id));
        let mut calls = context.scan_account::<Call>(&account, scan).await?;
        calls.sort_by_key(|read| read.value.started_wall_ms);
        // All calls of a chat stay in one cell, even if the line has moved since the first.
        let cell = match calls.last() {
            Some(latest) => crate::call::cell_of(&latest.value.id)?,
            None => context.cluster.cell_for_customer(&account, &customer)?,
        };
        Ok(Some(Self { conversation, caller: Address { account, customer }, cell, calls }))
    }

    fn current(&self) -> Option<&Stored<Call>> {
        self.calls.last().filter(|read| read.value.stage() != Stage::Ended)
    }

    fn check_callable(&self) -> Result<(), Refusal> {
        if self.current().is_some() {
            return Err(refusal(ErrorReason::WrongState, "the chat already has a call"));
        }
        if owner(&self.conversation).is_empty() || self.conversation.asynchronous {
            return Err(refusal(ErrorReason::WrongState, "no agent is in the chat"));
        }
        if self.calls.len() >= CALLS_PER_CHAT_MAX {
            return Err(not_allowed("the chat has had too many calls"));
        }
        Ok(())
    }
}

async fn get(
    context: &ServiceContext,
    request: &v1::GetWebCallRequest,
    rpc: &ForwardCall,
) -> Result<v1::GetWebCallResponse, Refusal> {
    let mut response = v1::GetWebCallResponse::default();
    let Some(chat) = Chat::read(context, &request.conversation_id, rpc).await? else {
        return Ok(response);
    };
    if chat.check_callable().is_ok() {
        response.available = true;
        response.ice_servers = servers::ice_servers(context)?;
    }
    if let Some(Stored { value: call, .. }) = chat.calls.last() {
        let mut conversation = ConversationSummary::default();
        if call.stage() == Stage::Routed {
            conversation = context.api.conversation_as_system(&call.conversation_id).await?;
        }
        let view = View { call, conversation: &conversation, consultation: None };
        response.set_state(view.state());
        response.held = call.is_held;
        response.recorded = view.recording() == RecordingState::On;
    }
    Ok(response)
}

async fn start(
    service: &Service,
    request: &v1::StartWebCallRequest,
    rpc: &ForwardCall,
) -> Result<v1::StartWebCallResponse, Refusal> {
    let context = &service.context;
    sip::check_offer(&request.offer_sdp)?;
    let chat = Chat::read(context, &request.conversation_id, rpc).await?;
    let chat = chat.ok_or_else(|| not_allowed("this chat does not offer calls"))?;
    chat.check_callable()?;
    context.store.check_room_for_anonymous(chat.cell)?;
    let (server, server_started) = servers::choose(service, &chat.caller.account).await?;
    let source = &chat.conversation;
    let leg = browser_leg(context, Role::Customer, "");
    let call = Call {
        // Concurrent requests choose the same ID, so only one of them is stored.
        id: call_id(
            chat.cell,
            &short_hash(&[&source.conversation_id, &chat.calls.len().to_string()]),
        ),
        site: server.site.clone(),
        server_started,
        account: chat.caller.account.clone(),
        customer: chat.caller.customer.clone(),
        display_name: source.customer_display_name.clone(),
        language: source.language.clone(),
        direction: CallDirection::Web.into(),
        stage: Stage::Entering.into(),
        target: source.queue.clone(),
        preferred_agent: source.agent.clone(),
        source_conversation_id: source.conversation_id.clone(),
        started_wall_ms: leg.added_wall_ms,
        legs: vec![leg.clone()],
        ..Call::default()
    };
    let extension = call.extension(leg.serial);
    let answer_sdp = sip::relay_offer(service, &server, &extension, &request.offer_sdp).await?;
    // The visitor's history and erasure must cover the call, whatever becomes of it.
    service.customers.attach(source, &chat.caller).await?;
    engine::hold(context, source).await?;
    let mut writes = Transaction::default();
    writes.create(&call);
    match context.store.commit(chat.cell, writes).await {
        Ok(Some(_)) => Ok(v1::StartWebCallResponse { answer_sdp }),
        Ok(None) => Err(refusal(ErrorReason::WrongState, "the chat already has a call")),
        Err(refused) => {
            engine::resume_source(context, &call).await;
            Err(refused)
        }
    }
}

async fn end(
    context: &ServiceContext,
    request: &v1::EndWebCallRequest,
    rpc: &ForwardCall,
) -> Result<v1::EndWebCallResponse, Refusal> {
    let read = || Chat::read(context, &request.conversation_id, rpc);
    let Some(chat) = read().await? else {
        return Ok(v1::EndWebCallResponse {});
    };
    let rule = || async {
        let mut writes = Transaction::default();
        if let Some(current) = read().await?.as_ref().and_then(Chat::current)
            && !current.value.is_over()
        {
            let call = Call { outcome: CallOutcome::HungUp.into(), ..current.value.clone() };
            writes.update(current, &call).use_reserve();
        }
        Ok((writes, v1::EndWebCallResponse {}))
    };
    context.store.write(rpc, chat.cell, &request.request_id, rule).await
}
