//! Ties each unary RPC's request type to its path, kind and response type.
//!
//! The build script implements [`Rpc`] for every unary RPC in `antiphon.api.v1`.

use prost::Message;
use prost::bytes::Bytes;

use crate::v1::{ErrorReason, Refusal};

/// The request of a unary RPC. Each RPC has its own request type, so the type identifies the RPC.
pub trait Rpc: Message + Default + Clone + 'static {
    /// The message that the RPC returns.
    type Response: Message + Default + 'static;
    /// The gRPC path, such as `/antiphon.api.v1.ConversationService/Send`.
    const PATH: &'static str;
    /// True if the RPC has `option idempotency_level = NO_SIDE_EFFECTS`. Nodes repeat such a call
    /// after a lost response. For any other call, they report `OUTCOME_UNKNOWN`.
    const READ_ONLY: bool = false;

    /// Returns the `request_id` field, if the request has one.
    fn request_id_mut(&mut self) -> Option<&mut String> {
        None
    }
}

/// Encodes a request or a response.
pub fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Decodes the result of a call.
///
/// # Errors
///
/// Returns the call's own refusal, or `INTERNAL` if the response is malformed.
pub fn decode_response<M: Message + Default>(result: Result<Bytes, Refusal>) -> Result<M, Refusal> {
    M::decode(result?).map_err(|error| Refusal {
        reason: ErrorReason::Internal.into(),
        message: format!("failed to decode the response from another node: {error}"),
        ..Refusal::default()
    })
}
