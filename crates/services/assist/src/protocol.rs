//! The JSON bodies of `/chat/completions` and `/embeddings`. Responses are untrusted.

use serde_json::{Value, json};
use service_kit::{ChatReply, ChatRequest, ChatRole, Embeddings};

use crate::stored::Endpoint;

/// The longest reply. It fits in a message.
const REPLY_BYTES_MAX: usize = 32 * 1024;
const DIMENSIONS_MAX: usize = 4_096;
/// The average size of a token, for endpoints that report no usage.
const BYTES_PER_TOKEN: usize = 3;

/// One kind of request, with its response.
pub(crate) trait Operation: Sync {
    type Output;
    /// The name in metrics.
    const NAME: &'static str;
    /// The path below the base URL.
    const PATH: &'static str;
    const RESPONSE_BYTES_MAX: usize;

    /// Returns the endpoint's model for this operation, which is empty if it has none.
    fn model(endpoint: &Endpoint) -> &str;

    fn body(&self, endpoint: &Endpoint) -> Value;

    /// Returns `None` if the response is not a usable answer to this request.
    fn parse(&self, endpoint: &Endpoint, response: &Value) -> Option<Self::Output>;
}

/// Returns the number of tokens that a response reports.
pub(crate) fn reported_tokens(response: &Value) -> Option<u32> {
    let tokens = response["usage"]["total_tokens"].as_u64()?;
    u32::try_from(tokens).ok().filter(|tokens| *tokens > 0)
}

impl Operation for ChatRequest {
    type Output = ChatReply;
    const NAME: &'static str = "chat";
    const PATH: &'static str = "/chat/completions";
    const RESPONSE_BYTES_MAX: usize = 256 * 1024;

    fn model(endpoint: &Endpoint) -> &str {
        &endpoint.chat_model
    }

    fn body(&self, endpoint: &Endpoint) -> Value {
        let messages = self.messages.iter().map(|message| {
            let role = match message.role {
                ChatRole::System => "system",
                ChatRole::User => "user",
                ChatRole::Assistant => "assistant",
            };
            json!({"role": role, "content": message.text})
        });
        let tokens_max = match endpoint.reply_tokens_max {
            0 => self.reply_tokens_max,
            limit => self.reply_tokens_max.min(limit),
        };
        json!({
            "model": endpoint.chat_model,
            "messages": Vec::from_iter(messages),
            "max_tokens": tokens_max.max(1),
            "temperature": 0,
            "stream": false,
        })
    }

    fn parse(&self, _: &Endpoint, response: &Value) -> Option<ChatReply> {
        let choice = &response["choices"][0];
        let content = choice["message"]["content"].as_str()?.trim_start();
        // Some servers return a model's reasoning as part of the reply.
        let content = match content.starts_with("<think>") {
            true => content.split_once("</think>")?.1,
            false => content,
        };
        let is_printable =
            |character: &char| !character.is_control() || matches!(character, '\n' | '\t');
        let text: String = content.trim().chars().filter(is_printable).collect();
        if text::is_blank(&text) || text.len() > REPLY_BYTES_MAX {
            return None;
        }
        let prompt_bytes: usize = self.messages.iter().map(|message| message.text.len()).sum();
        let estimate = (prompt_bytes + text.len()).div_ceil(BYTES_PER_TOKEN);
        let finish_reason = choice["finish_reason"].as_str();
        Some(ChatReply {
            text,
            tokens: reported_tokens(response).or(estimate.try_into().ok())?,
            is_truncated: matches!(finish_reason, Some("length" | "content_filter")),
        })
    }
}

/// A request for the embeddings of some texts.
pub(crate) struct EmbeddingRequest<'a>(pub(crate) &'a [String]);

impl Operation for EmbeddingRequest<'_> {
    type Output = Embeddings;
    const NAME: &'static str = "embeddings";
    const PATH: &'static str = "/embeddings";
    const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

    fn model(endpoint: &Endpoint) -> &str {
        &endpoint.embedding_model
    }

    fn body(&self, endpoint: &Endpoint) -> Value {
        json!({"model": endpoint.embedding_model, "input": self.0, "encoding_format": "float"})
    }

    fn parse(&self, endpoint: &Endpoint, response: &Value) -> Option<Embeddings> {
        let data = response["data"].as_array()?;
        let mut vectors = vec![Vec::new(); self.0.len()];
        for (position, item) in data.iter().enumerate() {
            let index = item["index"].as_u64().map_or(Ok(position), usize::try_from);
            *vectors.get_mut(index.ok()?)? = unit_vector(item["embedding"].as_array()?)?;
        }
        let dimensions = vectors.first()?.len();
        let is_complete = dimensions > 0 && vectors.iter().all(|vector| vector.len() == dimensions);
        is_complete.then(|| Embeddings { model: endpoint.embedding_model.clone(), vectors })
    }
}

fn unit_vector(numbers: &[Value]) -> Option<Vec<f32>> {
    let numbers: Vec<f64> = numbers.iter().map(Value::as_f64).collect::<Option<_>>()?;
    let length = numbers.iter().map(|number| number * number).sum::<f64>().sqrt();
    let is_valid = length.is_normal() && numbers.len() <= DIMENSIONS_MAX;
    is_valid.then(|| numbers.iter().map(|number| (number / length) as f32).collect())
}
