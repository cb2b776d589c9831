//! Converts messages between JSON and protobuf, and splits streams into messages.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use http_body_util::BodyExt as _;
use ports::requests::errors::{RefusalExt as _, internal, refusal, status};
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use proto_api::v1::ErrorReason;
use tonic::Status;
use tonic::codegen::http::HeaderMap;
use tonic::service::AxumBody;

use super::json::{JsonWriter, Malformed};

/// The length of an envelope's prefix, which Connect and gRPC share: one byte of flags and the
/// message's length as a big-endian 32-bit number.
pub(super) const PREFIX_BYTES: usize = 5;
/// The flag of the envelope that ends a Connect stream.
pub(super) const END_STREAM: u8 = 0b10;
/// How much of a unary request is read before its credential is checked, and for how long.
const PREFETCH_BYTES: usize = 16 * 1024;
const PREFETCH_WAIT: std::time::Duration = std::time::Duration::from_millis(500);
/// Maximum number of characters quoted from a JSON parser's error, which can contain input.
const PARSE_ERROR_CHARS_MAX: usize = 200;

/// The encoding of the messages in a Connect call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Encoding {
    Json,
    Proto,
}

impl Encoding {
    pub(super) fn content_type(self, streaming: bool) -> &'static str {
        match (self, streaming) {
            (Self::Json, false) => "application/json",
            (Self::Proto, false) => "application/proto",
            (Self::Json, true) => "application/connect+json",
            (Self::Proto, true) => "application/connect+proto",
        }
    }

    /// Converts a request to protobuf. An empty body is an empty message, and unknown JSON fields are
    /// refused.
    pub(super) fn decode(
        self,
        descriptor: &MessageDescriptor,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        if matches!(self, Self::Proto) || message.is_empty() {
            return Ok(message);
        }
        let mut json = serde_json::Deserializer::from_slice(&message);
        let parsed = DynamicMessage::deserialize(descriptor.clone(), &mut json);
        let parsed = parsed.and_then(|parsed| json.end().map(|()| parsed)).map_err(|error| {
            let problem: String = error.to_string().chars().take(PARSE_ERROR_CHARS_MAX).collect();
            malformed(format!("the body is not a valid {} in JSON: {problem}", descriptor.name()))
        })?;
        Ok(parsed.encode_to_vec().into())
    }

    /// Converts a response from protobuf. JSON includes the fields that have their default value.
    pub(super) fn encode(
        self,
        writer: &JsonWriter,
        descriptor: &MessageDescriptor,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        if matches!(self, Self::Proto) {
            return Ok(message);
        }
        let json = writer.write(descriptor, &message).map_err(|Malformed| {
            status(internal(format!("the response is not a valid {}", descriptor.name())))
        })?;
        Ok(json.into())
    }
}

fn malformed(message: impl Into<String>) -> Status {
    status(refusal(ErrorReason::MessageMalformed, message))
}

fn too_large(limit: usize) -> Status {
    let message = format!("the request is too large: a request can have at most {limit} bytes");
    status(refusal(ErrorReason::MessageTooLarge, message).with("limitBytes", limit))
}

/// Prefixes a message with its flags and length.
pub(super) fn envelope(flags: u8, message: &[u8]) -> Bytes {
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    framed.put_u8(flags);
    framed.put_u32(message.len() as u32);
    framed.put_slice(message);
    framed.freeze()
}

/// Waits briefly for a short body to arrive in full, and returns an equivalent request.
///
/// If an HTTP/2 server responds before the request has ended, it resets the stream. RFC 9113 allows
/// that, but some versions of curl then discard the response, and with it the refusal.
pub(super) async fn prefetch(request: super::Request) -> super::Request {
    let (parts, body) = request.into_parts();
    let mut reader = Envelopes::new(body, PREFETCH_BYTES);
    let filled = tokio::time::timeout(PREFETCH_WAIT, reader.fill(PREFETCH_BYTES)).await;
    let received = reader.buffer.freeze();
    let body = match filled {
        Ok(Ok(false)) => AxumBody::from(received),
        Ok(Err(failed)) => AxumBody::from_stream(stream::iter([Err::<Bytes, _>(failed)])),
        Ok(Ok(true)) | Err(_) => AxumBody::from_stream(
            stream::iter([Ok(received)]).chain(reader.body.into_data_stream()),
        ),
    };
    super::Request::from_parts(parts, body)
}

/// Reads a unary request, and converts it to protobuf of at most `limit` bytes.
pub(super) async fn read_whole(
    body: AxumBody,
    input: &MessageDescriptor,
    limit: usize,
    encoding: Encoding,
) -> Result<Bytes, Status> {
    let body_limit = match encoding {
        // A file takes a third more in Base64.
        Encoding::Json => limit + limit / 3,
        Encoding::Proto => limit,
    };
    let mut reader = Envelopes::new(body, body_limit);
    if reader.fill(body_limit + 1).await? {
        return Err(too_large(limit));
    }
    let message = encoding.decode(input, reader.buffer.freeze())?;
    if message.len() > limit { Err(too_large(limit)) } else { Ok(message) }
}

/// Reads the messages of a stream.
pub(super) struct Envelopes {
    body: AxumBody,
    buffer: BytesMut,
    /// The maximum size of a message in bytes.
    limit: usize,
    /// The body's trailers, once it has ended.
    pub(super) trailers: HeaderMap,
}

impl Envelopes {
    pub(super) fn new(body: AxumBody, limit: usize) -> Self {
        Self { body, buffer: BytesMut::new(), limit, trailers: HeaderMap::new() }
    }

    /// Returns the next message, or `None` at the end of the body.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let truncated = || {
            malformed("each message on a stream needs a zero byte and its 32-bit length in front")
        };
        if !self.fill(PREFIX_BYTES).await? {
            return if self.buffer.is_empty() { Ok(None) } else { Err(truncated()) };
        }
        let (flags, length) = (self.buffer.get_u8(), self.buffer.get_u32() as usize);
        if flags == 0 && length > self.limit {
            return Err(too_large(self.limit));
        }
        if flags != 0 || !self.fill(length).await? {
            return Err(truncated());
        }
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Reads until the buffer has `length` bytes. Returns false if the body ends first.
    async fn fill(&mut self, length: usize) -> Result<bool, Status> {
        while self.buffer.len() < length {
            let Some(frame) = self.body.frame().await else {
                return Ok(false);
            };
            match frame.map_err(|error| Status::from_error(error.into()))?.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => self.trailers = frame.into_trailers().unwrap_or_default(),
            }
        }
        Ok(true)
    }
}
