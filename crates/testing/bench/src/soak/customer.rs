//! The customers of the soak benchmark.
//!
//! Each slot has one task, which opens a conversation, reads its stream, closes it and starts over
//! as a new customer. Like the SDK, it retries transient errors and resumes a failed stream. It does
//! not resend messages.

use std::sync::Arc;
use std::time::Duration;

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
/// The longest delay before a retry, in milliseconds, as in the SDK.
const BACKOFF_MS_MAX: usize = 2_000;

/// What a customer remembers when their stream fails.
#[derive(Default)]
struct Progress {
    /// The sequence number of the last message received.
    cursor: u64,
    has_asked_for_agent: bool,
}

/// Keeps a customer in `slot` until the task is aborted.
pub async fn run(soak: Arc<Soak>, channel: AuthChannel, slot: usize) {
    let stub = ConversationStub::new(channel);
    for generation in 0..usize::MAX {
        if converse(&soak, &stub, slot, generation).await.is_none() {
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Runs one conversation from start to end. Returns `None` if a step fails permanently.
async fn converse(
    soak: &Soak,
    stub: &ConversationStub,
    slot: usize,
    generation: usize,
) -> Option<()> {
    let mut permit = Some(soak.connecting.acquire().await);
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
    let open = || {
        let (mut stub, request) = (stub.clone(), request.clone());
        async move { Ok(stub.open(request).await?.into_inner()) }
    };
    let id = retry(soak, slot, "open", open).await?.conversation_id;
    soak.state().activity.opened += 1;

    let mut progress = Progress::default();
    let mut stream = loop {
        let cursor = progress.cursor;
        let attaching = || attach(stub.clone(), id.clone(), cursor);
        let mut stream = retry(soak, slot, "attach", attaching).await?;
        // Reconnections take no permit, because real customers all return at once.
        drop(permit.take());
        soak.state().customers.now += 1;
        let Err(failure) = read(soak, slot, &mut stream, &mut progress).await else {
            break stream;
        };
        soak.state().slots[slot].stream = None;
        soak.state().customers.remove_one();
        soak.count_failure("customer stream", failure);
        sleep(backoff(slot, 0)).await;
    };

    let request = api::CloseRequest {
        conversation_id: id,
        request_id: soak.request_id(),
        ..Default::default()
    };
    let close = || {
        let (mut stub, request) = (stub.clone(), request.clone());
        async move { Ok(stub.close(request).await?) }
    };
    let is_closed = retry(soak, slot, "close", close).await.is_some();
    soak.state().activity.closed += u64::from(is_closed);
    soak.state().customers.remove_one();
    // Half-close the stream and read it to its end, which avoids an HTTP/2 reset.
    drop(stream.requests);
    let drain = async { while let Ok(Some(_)) = stream.responses.message().await {} };
    timeout(RETRY_DELAY, drain).await.ok();
    Some(())
}

/// Repeats `attempt` until it succeeds or fails permanently, and counts each failure.
async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    soak: &Soak,
    slot: usize,
    action: &str,
    attempt: impl Fn() -> F,
) -> Option<T> {
    let mut failures = 0;
    loop {
        let failure = match timeout(CALL_TIMEOUT, attempt()).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(failure)) => failure,
            Err(elapsed) => elapsed.into(),
        };
        let is_retryable = failure.is_retryable;
        soak.count_failure(action, failure);
        if !is_retryable {
            return None;
        }
        failures += 1;
        sleep(backoff(slot, failures)).await;
    }
}

/// Returns the delay before a retry. It is spread over a range that doubles with each failure.
fn backoff(slot: usize, failures: usize) -> Duration {
    let range_ms = BACKOFF_MS_MAX >> 3_usize.saturating_sub(failures);
    // Multiplying by a prime scatters neighboring slots over the range.
    Duration::from_millis(((slot + failures) * 7_919 % range_ms) as u64)
}

async fn attach(
    mut stub: ConversationStub,
    conversation_id: String,
    cursor: u64,
) -> Result<AttachedStream, Failure> {
    let (requests, queue) = mpsc::channel(REQUEST_CHANNEL_CAPACITY);
    let start = api::ConversationStreamStart { conversation_id, cursor, ..Default::default() };
    let request = Some(stream_conversation_request::Request::Start(start));
    let start = api::StreamConversationRequest { request };
    requests.try_send(start).ok();
    let response = stub.stream_conversation(ReceiverStream::new(queue)).await?;
    let mut responses = response.into_inner();
    match responses.message().await?.and_then(|first| first.response) {
        Some(Response::Welcome(_)) => Ok(AttachedStream { requests, responses }),
        Some(Response::Ended(ended)) => Err(Failure::ended(Some(&ended))),
        _ => Err(Failure::ended(None)),
    }
}

/// Makes the stream available to the schedule, and reads it until the schedule ends the
/// conversation.
async fn read(
    soak: &Soak,
    slot: usize,
    stream: &mut AttachedStream,
    progress: &mut Progress,
) -> Result<(), Failure> {
    let (stay, mut leave) = oneshot::channel();
    soak.state().slots[slot].stream =
        Some(CustomerStream { requests: stream.requests.clone(), _stay: stay });
    loop {
        let next = tokio::select! {
            biased;
            next = stream.responses.message() => next?,
            _ = &mut leave => return Ok(()),
        };
        let message = match next.ok_or_else(|| Failure::ended(None))?.response {
            Some(Response::Item(api::CustomerTranscriptItem {
                content: Some(Content::Message(message)),
                sequence,
                ..
            })) => {
                progress.cursor = sequence;
                message
            }
            Some(Response::Sent(sent)) => {
                soak.state().on_acknowledgment(&sent.request_id);
                continue;
            }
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
                if !std::mem::replace(&mut progress.has_asked_for_agent, true) {
                    // In every menu of the bot, 0 is the choice to talk to a person.
                    let request = customer_message(soak.request_id(), "0".to_owned());
                    stream.requests.try_send(request).ok();
                }
            }
            _ => {}
        }
    }
}
