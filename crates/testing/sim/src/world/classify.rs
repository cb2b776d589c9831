//! Classifies a connection from its first bytes so that faults can target one Raft channel (the
//! connection for one kind of Raft traffic, such as appends or heartbeats).
//!
//! Only the connection preamble and the `Hello` message are parsed.

use bytes::Bytes;
use prost::Message as _;
use proto_internal::raft::v1::exchange_request::Body;
use proto_internal::raft::v1::{ChannelKind, ExchangeRequest};

/// The preamble that starts every Raft connection.
const CONSENSUS: &[u8; platform::PREAMBLE_BYTES] = b"antiphon\0\0\0\x01\0\0\0\x01";
/// The HTTP/2 client connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Size of an HTTP/2 frame header: three bytes of length, one of type, one of flags and four of
/// stream ID.
const FRAME_HEAD_BYTES: usize = 9;
/// The HTTP/2 frame type that carries gRPC messages.
const DATA: u8 = 0;
/// Size of a gRPC message header: one byte for the compression flag and four for the length.
const MESSAGE_HEAD_BYTES: usize = 5;

/// The kind of traffic in one direction of a connection, as far as it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TrafficKind {
    /// No data has been seen yet.
    Unknown,
    /// A Raft connection whose opening `Hello` message, which names the kind of Raft traffic that
    /// it carries, has not been seen yet.
    Consensus,
    /// A Raft connection for the given kind of traffic, such as appends or heartbeats.
    Channel(ChannelKind),
    /// Any other traffic, such as client calls, forwarded calls or responses.
    Other,
}

impl TrafficKind {
    /// Returns the classification after also seeing `bytes`.
    pub(super) fn observe(self, bytes: &Bytes) -> Self {
        match self {
            Self::Unknown if bytes.starts_with(CONSENSUS) => {
                Self::Consensus.observe(&bytes.slice(CONSENSUS.len()..))
            }
            Self::Unknown => Self::Other,
            Self::Consensus => first_message(bytes).map_or(self, |message| hello(&message)),
            Self::Channel(_) | Self::Other => self,
        }
    }
}

/// Returns the first gRPC message in a sequence of complete HTTP/2 frames.
fn first_message(bytes: &Bytes) -> Option<Bytes> {
    let mut from = if bytes.starts_with(PREFACE) { PREFACE.len() } else { 0 };
    while let Some(head) = bytes.get(from..from + FRAME_HEAD_BYTES) {
        let payload = from + FRAME_HEAD_BYTES;
        let end = payload + u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let message = payload + MESSAGE_HEAD_BYTES;
        if head[3] == DATA && message <= end && end <= bytes.len() {
            return Some(bytes.slice(message..end));
        }
        from = end;
    }
    None
}

fn hello(message: &Bytes) -> TrafficKind {
    match ExchangeRequest::decode(message.clone()).map(|request| request.body) {
        Ok(Some(Body::Hello(hello))) => TrafficKind::Channel(hello.channel()),
        _ => TrafficKind::Other,
    }
}

/// Returns the bytes that a node sends after the preamble to open a Raft channel.
#[cfg(test)]
pub(super) fn opening(channel: ChannelKind) -> Vec<u8> {
    let hello = proto_internal::raft::v1::Hello { channel: channel.into(), ..Default::default() };
    let request = ExchangeRequest { body: Some(Body::Hello(hello)), ..Default::default() };
    let message = request.encode_to_vec();
    let (in_message, in_frame) = (message.len() as u8, message.len() as u8 + 5);
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let frame = [0, 0, in_frame, DATA, 0, 0, 0, 0, 1, 0, 0, 0, 0, in_message];
    [PREFACE, &settings, &frame, &message].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_raft_channels_and_client_connections() {
        let kind = TrafficKind::Unknown.observe(&Bytes::from_static(CONSENSUS));
        assert_eq!(kind, TrafficKind::Consensus);
        let hello = Bytes::from(opening(ChannelKind::Append));
        assert_eq!(kind.observe(&hello), TrafficKind::Channel(ChannelKind::Append));
        let in_one_write = Bytes::from([&CONSENSUS[..], &hello].concat());
        assert_eq!(
            TrafficKind::Unknown.observe(&in_one_write),
            TrafficKind::Channel(ChannelKind::Append)
        );
        assert_eq!(TrafficKind::Unknown.observe(&hello), TrafficKind::Other);
        let settings = Bytes::from_static(&[0, 0, 0, 4, 0, 0, 0, 0, 0]);
        assert_eq!(
            kind.observe(&settings),
            TrafficKind::Consensus,
            "the hello has not arrived yet"
        );
    }
}
