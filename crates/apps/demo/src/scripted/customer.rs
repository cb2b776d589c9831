//! The scripted customer, which reads one conversation's stream while its script waits or writes.
//!
//! The SDK resumes a stream that breaks. A stream that the SDK has given up stays closed until the
//! script reconnects, as a person would by reopening the chat window.

use std::pin::pin;

use client::api::customer_transcript_item::Content;
use client::api::{ConversationState, CustomerTranscriptItem, author};
use client::{CallError, Client, Conversation, ConversationEvent, ConversationWriter};
use tokio::time::Instant;

type ItemCheck = Box<dyn Fn(u64, &CustomerTranscriptItem) + Send + Sync>;

/// A customer who is connected to their conversation. Dropping it disconnects them.
pub struct ScriptedCustomer {
    /// The ID of the conversation.
    pub id: String,
    /// The sequence number of the last item received.
    pub cursor: u64,
    /// The most recently reported state of the conversation.
    pub state: ConversationState,
    /// Whether the conversation was asynchronous in that report.
    pub is_asynchronous: bool,
    /// When the last message of an agent arrived.
    pub replied_at: Option<Instant>,
    /// The error that most recently ended a stream.
    pub error: Option<CallError>,
    client: Client,
    stream: Conversation,
    check: ItemCheck,
}

impl ScriptedCustomer {
    /// Connects to an open conversation, and reads it from the start.
    pub fn connect(client: &Client, id: &str) -> Self {
        Self {
            id: id.to_owned(),
            cursor: 0,
            state: ConversationState::Unspecified,
            is_asynchronous: false,
            replied_at: None,
            error: None,
            client: client.clone(),
            stream: client.customer().stream_conversation(id, 0),
            check: Box::new(|_, _| {}),
        }
    }

    /// Calls `check` for each item that arrives, with the cursor before that item.
    pub fn with_check(
        self,
        check: impl Fn(u64, &CustomerTranscriptItem) + Send + Sync + 'static,
    ) -> Self {
        Self { check: Box::new(check), ..self }
    }

    /// Returns the writer of the current stream. Acknowledgments stall unless the stream is read.
    pub fn writer(&self) -> ConversationWriter {
        self.stream.writer()
    }

    /// Replaces the stream with one that continues from the cursor.
    pub fn reconnect(&mut self) {
        self.stream = self.client.customer().stream_conversation(&self.id, self.cursor);
    }

    /// Disconnects, and continues from the cursor when `absence` completes.
    pub async fn reconnect_after(self, absence: impl Future<Output = ()>) -> Self {
        drop(self.stream);
        absence.await;
        let stream = self.client.customer().stream_conversation(&self.id, self.cursor);
        Self { stream, ..self }
    }

    /// Reads the stream until `is_reached` returns true. Returns false if the stream ends first.
    pub async fn wait_until(&mut self, mut is_reached: impl FnMut(&Self) -> bool) -> bool {
        while !is_reached(self) {
            let Some(event) = self.stream.next().await else { return false };
            self.on_event(event);
        }
        true
    }

    /// Reads the stream until `future` completes.
    pub async fn listen_until<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                output = &mut future => return output,
                Some(event) = self.stream.next() => self.on_event(event),
            }
        }
    }

    fn on_event(&mut self, event: ConversationEvent) {
        match event {
            ConversationEvent::Item(item) => {
                (self.check)(self.cursor, &item);
                self.cursor = item.sequence;
                if let Some(Content::Message(message)) = item.content
                    && message.author.unwrap_or_default().kind() == author::Kind::Agent
                {
                    self.replied_at = Some(Instant::now());
                }
            }
            ConversationEvent::Summary(summary) => {
                self.state = summary.state();
                self.is_asynchronous = summary.asynchronous;
            }
            ConversationEvent::Ended(error) => self.error = Some(error),
            _ => {}
        }
    }
}
