//! The Connect protocol's responses: JSON bodies, errors and the messages of streams.

use std::fmt::{self, Display};
use std::io::BufReader;
use std::time::Duration;

use flate2::read::GzDecoder;
use http_body_util::BodyExt as _;
use serde::Deserialize;
use serde_json::Value;
use tonic::body::Body;

/// A message of a stream follows one byte of flags and four of length.
const HEADER_BYTES: usize = 5;
/// The flag of a stream's last message, which has the error if there is one.
const END_STREAM: u8 = 2;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const NETWORK: &str = "NETWORK";

/// A failed call or stream.
#[derive(Debug, Clone)]
pub struct Failure {
    /// An `ErrorReason` without its prefix, or `NETWORK` if the node did not answer.
    pub reason: String,
    /// The explanation.
    pub message: String,
    /// The time after which a retry can succeed. It is zero if the node has named none.
    pub retry_after: Duration,
}

impl Failure {
    /// Describes a failure for which the node has named no delay.
    pub fn new(reason: &str, message: &dyn Display) -> Self {
        let message = message.to_string();
        Self { reason: reason.to_owned(), message, retry_after: Duration::ZERO }
    }

    pub(crate) fn network(error: impl Display) -> Self {
        Self::new(NETWORK, &error)
    }

    pub(crate) fn is_network(&self) -> bool {
        self.reason == NETWORK
    }

    /// Describes an error of the Connect protocol, or the `ended` message of a stream.
    pub(crate) fn refusal(error: &Value) -> Self {
        let reason = error["reason"].as_str().or(error["code"].as_str()).unwrap_or(NETWORK);
        let delay = &error["retryAfterMs"];
        let delay_ms = delay.as_u64().or_else(|| delay.as_str()?.parse().ok());
        let message = error.get("message").unwrap_or(error);
        Self {
            retry_after: Duration::from_millis(delay_ms.unwrap_or(0)),
            ..Self::new(reason.trim_start_matches("ERROR_REASON_"), &message)
        }
    }
}

impl Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.reason, self.message)
    }
}

impl std::error::Error for Failure {}

/// Parses a unary response, which may be compressed. Returns null if it is not JSON.
pub(crate) fn parse(body: &[u8]) -> Value {
    let parsed = if body.starts_with(&GZIP_MAGIC) {
        serde_json::from_reader(BufReader::new(GzDecoder::new(body)))
    } else {
        serde_json::from_slice(body)
    };
    parsed.unwrap_or_default()
}

/// Frames the request of a stream.
pub(crate) fn envelope(request: &Value) -> Vec<u8> {
    let json = request.to_string();
    [&[0], &(json.len() as u32).to_be_bytes()[..], json.as_bytes()].concat()
}

/// Returns why a stream must be opened again, if this message says so.
pub fn interruption(message: &[u8]) -> Option<Failure> {
    #[derive(Deserialize)]
    struct Notices {
        interrupted: Option<Value>,
        ended: Option<Value>,
    }
    let Notices { interrupted, ended } = serde_json::from_slice(message).ok()?;
    let interrupted = interrupted.map(|notice| Failure::new("QUORUM_LOST", &notice));
    interrupted.or_else(|| ended.as_ref().map(Failure::refusal))
}

/// The messages of a server stream.
pub struct Messages {
    body: Body,
    buffer: Vec<u8>,
}

impl Messages {
    pub(crate) fn new(body: Body) -> Self {
        Self { body, buffer: Vec::new() }
    }

    /// Returns the JSON of the next message. The end of the stream is a failure.
    pub async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        loop {
            if let Some((&[flags, ref length @ ..], rest)) =
                self.buffer.split_first_chunk::<HEADER_BYTES>()
                && let Some(message) = rest.get(..u32::from_be_bytes(*length) as usize)
            {
                let message = message.to_vec();
                self.buffer.drain(..HEADER_BYTES + message.len());
                if flags & END_STREAM == 0 {
                    return Ok(message);
                }
                return Err(match parse(&message).get("error") {
                    Some(error) => Failure::refusal(error),
                    None => Failure::new("NODE_DRAINING", &"the node has closed the stream"),
                });
            }
            let frame = self.body.frame().await;
            let frame = frame.ok_or_else(|| Failure::network("the stream has no end"))?;
            if let Some(data) = frame.map_err(Failure::network)?.data_ref() {
                self.buffer.extend_from_slice(data);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_stream_has_the_reason_and_the_delay_of_a_refused_call() {
        let ended = br#"{"ended": {"reason": "ERROR_REASON_RATE_LIMITED", "retryAfterMs": "50"}}"#;
        let failure = interruption(ended).unwrap();
        assert_eq!(failure.reason, "RATE_LIMITED");
        assert_eq!(failure.retry_after, Duration::from_millis(50));
        assert!(interruption(br#"{"item": {}}"#).is_none());
    }
}
