//! How services call language models through OpenAI-compatible endpoints.

use std::time::Duration;

use proto_api::v1::Refusal;

/// The author of a message in a prompt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChatRole {
    /// The instructions. They must not contain a customer's text.
    System,
    /// Untrusted input.
    User,
    /// An earlier reply.
    Assistant,
}

/// One message of a prompt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChatMessage {
    /// The author.
    pub role: ChatRole,
    /// The text.
    pub text: String,
}

/// A request for a chat completion.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChatRequest {
    /// The channel account whose data is in the prompt. Its residency selects the endpoint.
    pub account: String,
    /// The prompt.
    pub messages: Vec<ChatMessage>,
    /// The most tokens that the reply may have.
    pub reply_tokens_max: u32,
    /// How long to wait for the whole reply.
    pub timeout: Duration,
}

/// A model's reply.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChatReply {
    /// The text, which is not blank. It is untrusted.
    pub text: String,
    /// The tokens of the prompt and the reply, as the endpoint counted them, or else an estimate.
    pub tokens: u32,
    /// True if the reply was cut off at the token limit.
    pub is_truncated: bool,
}

/// Vectors of unit length, one for each text.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Embeddings {
    /// The model's name. Vectors of different models are not comparable.
    pub model: String,
    /// The vectors, in the order of the texts.
    pub vectors: Vec<Vec<f32>>,
}

/// Calls the configured model endpoints, each behind a circuit breaker.
///
/// Calls return `NOT_ALLOWED` if no endpoint may receive the account's data, and `NODE_UNREACHABLE`
/// if the endpoint fails, is too slow, returns garbage or has an open circuit.
#[async_trait::async_trait]
pub trait Models: Send + Sync {
    /// Requests a chat completion.
    async fn chat(&self, request: &ChatRequest) -> Result<ChatReply, Refusal>;

    /// Returns the embedding model that may receive an account's data, from the local replica.
    /// `None` as the account stands for text that has no residency, such as articles.
    fn embedding_model(&self, account: Option<&str>) -> Option<String>;

    /// Computes the embeddings of at most 64 texts with [`Self::embedding_model`].
    async fn embed(
        &self,
        account: Option<&str>,
        texts: &[String],
        timeout: Duration,
    ) -> Result<Embeddings, Refusal>;
}
