//! Sends a call's requests to the ACD, with the system's rights.

use kit::{ServiceContext, short_hash};
use ports::requests::errors::{is_conversation_over, is_transient};
use proto_api::v1::supervisor_service_transfer_conversation_request::Target;
use proto_api::v1::{
    CloseConversationRequest, CloseRequest, ConversationState, ConversationSummary,
    EndConversationRequest, HoldConversationRequest, KeepWaitingRequest, OpenRequest,
    PickConversationRequest, Refusal, RequeueConversationRequest, ResumeConversationRequest,
    SupervisorServiceTransferConversationRequest,
};

use crate::flow::Facts;
use crate::flow::requests::{self, Request};
use crate::stored::Call;

/// Makes a request, and applies its result to the call.
pub(crate) async fn send(
    context: &ServiceContext,
    call: &mut Call,
    request: &Request,
    facts: &Facts,
) -> Result<(), Refusal> {
    let api = &context.api;
    let (conversation_id, request_id) = (call.conversation_id.clone(), context.env.random.uuid());
    match request {
        Request::Open => return open(context, call, facts).await,
        Request::KeepWaiting => {
            api.call_as_system(&KeepWaitingRequest { conversation_id, request_id }).await?;
        }
        Request::Requeue => {
            let requeue = RequeueConversationRequest {
                conversation_id,
                request_id,
                reason: "The agent had no audio connection.".to_owned(),
                ..Default::default()
            };
            api.call_as_system(&requeue).await?;
        }
        Request::Transfer(agent) => {
            let transfer = SupervisorServiceTransferConversationRequest {
                conversation_id,
                request_id,
                target: Some(Target::ToAgent(agent.clone())),
                wait: true,
                reason: "The call was transferred after a consultation.".to_owned(),
                ..Default::default()
            };
            api.call_as_system(&transfer).await?;
        }
        Request::EndConsultation(id) => end(context, id).await?,
        Request::Pick(agent) => pick(context, agent, &conversation_id).await?,
        Request::CloseAsAgent => close_as_agent(context, &facts.conversation).await?,
        Request::CloseAsCustomer => {
            let close = CloseRequest { conversation_id, request_id, reason: String::new() };
            api.call_as_system(&close).await?;
        }
    }
    requests::done(call, request, facts.now_ms);
    Ok(())
}

/// Returns the request that opens a conversation with a call's customer.
pub(crate) fn open_request(call: &Call, request_id: String) -> OpenRequest {
    OpenRequest {
        request_id,
        account: call.account.clone(),
        customer: call.customer.clone(),
        display_name: call.display_name.clone(),
        language: call.language.clone(),
        thread: call.thread(),
        agent: call.preferred_agent.clone(),
        skip_bot: true,
        ..OpenRequest::default()
    }
}

async fn open(context: &ServiceContext, call: &mut Call, facts: &Facts) -> Result<(), Refusal> {
    let request_id = short_hash(&[&call.id, &call.steps.to_string()]);
    let request = OpenRequest { queue: call.target.clone(), ..open_request(call, request_id) };
    match context.api.call_as_system(&request).await {
        Ok(opened) => {
            // A message since the visitor pressed the button has resumed their chat.
            if let Some(chat) = source_in(context, call, ConversationState::Active).await {
                context.tolerate("hold a chat for its call", hold(context, &chat).await);
            }
            let queue = context.api.conversation_as_system(&opened.conversation_id).await?.queue;
            requests::opened(call, &opened.conversation_id, &queue, facts.now_ms);
        }
        Err(refused) if is_transient(&refused) && !requests::is_turned_away(&refused) => {
            return Err(refused);
        }
        Err(refused) => requests::not_opened(call, &refused, facts),
    }
    Ok(())
}

/// Gives a conversation to an agent, without an offer or by accepting theirs.
pub(crate) async fn pick(
    context: &ServiceContext,
    agent: &str,
    conversation_id: &str,
) -> Result<(), Refusal> {
    let request = PickConversationRequest {
        agent: agent.to_owned(),
        session: 0,
        request_id: context.env.random.uuid(),
        conversation_id: conversation_id.to_owned(),
    };
    context.api.call_as_system(&request).await.map(drop)
}

/// Ends a conversation that has served its purpose, unless it is over.
pub(crate) async fn end(context: &ServiceContext, conversation_id: &str) -> Result<(), Refusal> {
    let request = EndConversationRequest {
        conversation_id: conversation_id.to_owned(),
        request_id: context.env.random.uuid(),
        reason: "The call is over.".to_owned(),
        ..Default::default()
    };
    match context.api.call_as_system(&request).await {
        Err(refused) if is_conversation_over(&refused) => Ok(()),
        ended => ended.map(drop),
    }
}

async fn close_as_agent(
    context: &ServiceContext,
    conversation: &ConversationSummary,
) -> Result<(), Refusal> {
    let request = CloseConversationRequest {
        agent: conversation.agent.clone(),
        request_id: context.env.random.uuid(),
        conversation_id: conversation.conversation_id.clone(),
        owner_epoch: conversation.owner_epoch,
        ..Default::default()
    };
    match context.api.call_as_system(&request).await {
        // The agent has signed out, or has just lost the conversation.
        Err(refused) if !is_transient(&refused) => {
            end(context, &conversation.conversation_id).await
        }
        closed => closed.map(drop),
    }
}

/// Puts an agent's conversation on hold, so that they have the capacity for a call.
pub(crate) async fn hold(
    context: &ServiceContext,
    conversation: &ConversationSummary,
) -> Result<(), Refusal> {
    // The ACD keeps a chat with its agent during a call only if the agent has asked for the hold.
    if conversation.state() == ConversationState::OnHold
        && resume(context, conversation).await.is_err()
    {
        return Ok(());
    }
    let request = HoldConversationRequest {
        agent: conversation.agent.clone(),
        session: 0,
        request_id: context.env.random.uuid(),
        conversation_id: conversation.conversation_id.clone(),
        owner_epoch: conversation.owner_epoch,
    };
    context.api.call_as_system(&request).await.map(drop)
}

async fn resume(
    context: &ServiceContext,
    conversation: &ConversationSummary,
) -> Result<(), Refusal> {
    let request = ResumeConversationRequest {
        agent: conversation.agent.clone(),
        session: 0,
        request_id: context.env.random.uuid(),
        conversation_id: conversation.conversation_id.clone(),
        owner_epoch: conversation.owner_epoch,
    };
    context.api.call_as_system(&request).await.map(drop)
}

/// Returns the conversation that a call was started from, if it is in this state.
async fn source_in(
    context: &ServiceContext,
    call: &Call,
    state: ConversationState,
) -> Option<ConversationSummary> {
    if call.source_conversation_id.is_empty() {
        return None;
    }
    let source = context.api.conversation_as_system(&call.source_conversation_id).await;
    source.ok().filter(|source| source.state() == state)
}

/// Resumes the conversation that was put on hold for a call. If the agent is in wrap-up, this fails,
/// and the ACD resumes it afterward.
pub(crate) async fn resume_source(context: &ServiceContext, call: &Call) {
    if let Some(source) = source_in(context, call, ConversationState::OnHold).await {
        context.tolerate("resume a chat after its call", resume(context, &source).await);
    }
}
