//! The customers of the soak benchmark.
//!
//! Each slot has one task, which opens a conversation, reads its stream, closes it and starts over
//! as a new customer. A customer whose stream fails is replaced in the same way.

use std::sync::Arc;

use client::api::author::Kind;
use client::api::customer_transcript_item::Content;
use client::api::stream_conversation_response::Response;
use client::api::{self, stream_conversation_request};
use testkit::bearer::AuthChannel;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::routing_config;
use super::state::{CALL_TIMEOUT, CustomerStream, Failure, RETRY_DELAY, Soak, customer_message};
use crate::load::{AttachedStream, ConversationStub};

/// One in this many replacement customers starts with the bot.
const BOT_STRIDE: usize = 20;
/// Capacity of a stream's request channel, which normally holds at most one message.
const REQUEST_CHANNEL_CAPACITY: usize = 8;

/// Keeps a customer in `slot` until the task is aborted.
pub async fn run(soak: Arc<Soak>, channel: AuthChannel, slot: usize) {
    let mut stub = ConversationStub::new(channel);
    for generation in 0..usize::MAX {
        if let Err((action, failure)) = converse(&soak, &mut stub, slot, generation).await {
            soak.count_failure(action, failure);
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Runs one conversation from start to end. An error names the action that failed.
async fn converse(
    soak: &Soak,
    stub: &mut ConversationStub,
    slot: usize,
    generation: usize,
) -> Result<(), (&'static str, Failure)> {
    let permit = soak.connecting.acquire().await;
    let opened = open(soak, stub, slot, generation).await;
    let id = opened.map_err(|failure| ("open", failure))?;
    let attached = timeout(CALL_TIMEOUT, attach(stub, id.clone())).await;
    drop(permit);
    let mut stream = match attached.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => stream,
        Err(failure) => {
            close(soak, stub, id).await;
            return Err(("attach", failure));
        }
    };
    soak.state().customers.now += 1;
    if let Err(failure) = read(soak, slot, &mut stream).await {
        soak.state().slots[slot].stream = None;
        soak.state().customers.remove_one();
        close(soak, stub, id).await;
        return Err(("customer stream", failure));
    }
    close(soak, stub, id).await;
    soak.state().customers.remove_one();
    // Half-close the stream and read it to its end, which avoids an HTTP/2 reset.
    drop(stream.requests);
    let mut responses = stream.responses;
    let drain = async { while let Ok(Some(_)) = responses.message().await {} };
    timeout(RETRY_DELAY, drain).await.ok();
    Ok(())
}

async fn open(
    soak: &Soak,
    stub: &mut ConversationStub,
    slot: usize,
    generation: usize,
) -> Result<String, Failure> {
    let has_bot = generation > 0 && slot % BOT_STRIDE == generation % BOT_STRIDE;
    let customer = soak.state().new_customer(slot, generation);
    let request = api::OpenRequest {
        request_id: soak.request_id(),
        account: routing_config::account(slot, has_bot),
        customer,
        language: "en".to_owned(),
        text: "Hello".to_owned(),
        ..Default::default()
    };
    let opened = timeout(CALL_TIMEOUT, stub.open(request)).await??;
    soak.state().activity.opened += 1;
    Ok(opened.into_inner().conversation_id)
}

async fn attach(
    stub: &mut ConversationStub,
    conversation_id: String,
) -> Result<AttachedStream, Failure> {
    let (requests, queue) = mpsc::channel(REQUEST_CHANNEL_CAPACITY);
    let start = api::ConversationStreamStart {
        conversation_id,
        ..Default::default()
    };
    let request = Some(stream_conversation_request::Request::Start(start));
    let start = api::StreamConversationRequest { request };
    requests.try_send(start).ok();
    let response = stub.stream_conversation(ReceiverStream::new(queue)).await?;
    let mut responses = response.into_inner();
    match responses.message().await?.and_then(|first| first.response) {
        Some(Response::Welcome(_)) => Ok(AttachedStream {
            requests,
            responses,
        }),
        Some(Response::Ended(ended)) => Err(Failure::ended(Some(&ended))),
        _ => Err(Failure::ended(None)),
    }
}

/// Makes the stream available to the schedule, and reads it until the schedule ends the
/// conversation.
async fn read(soak: &Soak, slot: usize, stream: &mut AttachedStream) -> Result<(), Failure> {
    let (stay, mut leave) = oneshot::channel();
    soak.state().slots[slot].stream = Some(CustomerStream {
        requests: stream.requests.clone(),
        _stay: stay,
    });
    let mut has_asked_for_agent = false;
    loop {
        let next = tokio::select! {
            biased;
            next = stream.responses.message() => next?,
            _ = &mut leave => return Ok(()),
        };
        let message = match next.ok_or_else(|| Failure::ended(None))?.response {
            Some(Response::Item(api::CustomerTranscriptItem {
                content: Some(Content::Message(message)),
                ..
            })) => message,
            Some(Response::Refused(refused)) => {
                soak.count_failure("customer message", Failure::refused(refused.refusal));
                continue;
            }
            Some(Response::Ended(ended)) => return Err(Failure::ended(Some(&ended))),
            _ => continue,
        };
        match message.author.unwrap_or_default().kind() {
            Kind::Agent => soak.state().on_delivery(&message.request_id),
            Kind::Bot => {
                soak.state().activity.bot_replies += 1;
                if !std::mem::replace(&mut has_asked_for_agent, true) {
                    // In every menu of the bot, 0 is the choice to talk to a person.
                    let request = customer_message(soak.request_id(), "0".to_owned());
                    stream.requests.try_send(request).ok();
                }
            }
            _ => {}
        }
    }
}

async fn close(soak: &Soak, stub: &mut ConversationStub, conversation_id: String) {
    let request = api::CloseRequest {
        conversation_id,
        request_id: soak.request_id(),
        ..Default::default()
    };
    match timeout(CALL_TIMEOUT, stub.close(request)).await {
        Ok(Ok(_)) => soak.state().activity.closed += 1,
        Ok(Err(status)) => soak.count_failure("close", status),
        Err(elapsed) => soak.count_failure("close", elapsed),
    }
}
