//! Fuzzes the Raft messages that replicas exchange.
//!
//! Decoded messages must round-trip. Frame streams (`raft::transport`) and openraft's handling of
//! the messages are not covered.

use prost::Message;
use proto_internal::raft::v1::exchange_request::Body as Call;
use proto_internal::raft::v1::exchange_response::Body as Answer;
use proto_internal::raft::v1::{ExchangeRequest, ExchangeResponse};
use raft::transport::wire;

/// Fuzzes a Raft frame. It is decoded as a request if the first byte is even, and as a response
/// otherwise.
pub fn raft_frame(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    if kind.is_multiple_of(2) {
        if let Some(call) = ExchangeRequest::decode(bytes).ok().and_then(|frame| frame.body) {
            read_call(call);
        }
    } else if let Some(answer) = ExchangeResponse::decode(bytes).ok().and_then(|frame| frame.body) {
        read_answer(answer);
    }
}

/// Decodes and encodes a message twice, and asserts that both encodings are equal.
macro_rules! comes_back {
    ($message:expr, $from:path, $to:path) => {
        if let Ok(read) = $from($message) {
            let written = $to(&read);
            let again = $from(written.clone()).expect("encoded output must decode");
            assert_eq!($to(&again), written);
        }
    };
}

fn read_call(call: Call) {
    match call {
        Call::Vote(vote) | Call::PreVote(vote) => {
            comes_back!(vote, wire::vote_request_from_proto, wire::vote_request_to_proto);
        }
        Call::Transfer(transfer) => {
            comes_back!(transfer, wire::transfer_from_proto, wire::transfer_to_proto);
        }
        Call::Heartbeat(append) | Call::Append(append) => {
            let entries = append.entries.len();
            if let Ok(read) = wire::append_from_proto(append.clone()) {
                assert_eq!(read.entries.len(), entries);
            }
            comes_back!(append, wire::append_from_proto, wire::append_to_proto);
        }
        Call::SnapshotBegin(begin) => {
            if let Some(meta) = begin.meta {
                comes_back!(meta, wire::meta_from_proto, wire::meta_to_proto);
            }
        }
        Call::Hello(_) | Call::Cancel(_) | Call::SnapshotChunk(_) | Call::SnapshotEnd(_) => {}
    }
}

fn read_answer(answer: Answer) {
    match answer {
        Answer::Vote(vote) => {
            comes_back!(vote, wire::vote_response_from_proto, wire::vote_response_to_proto);
        }
        Answer::Append(append) => {
            comes_back!(append, wire::append_response_from_proto, wire::append_response_to_proto);
        }
        Answer::Transfer(transfer) => {
            comes_back!(
                transfer,
                wire::transfer_response_from_proto,
                wire::transfer_response_to_proto
            );
        }
        Answer::Welcome(_)
        | Answer::Refused(_)
        | Answer::SnapshotResume(_)
        | Answer::SnapshotAck(_)
        | Answer::Snapshot(_)
        | Answer::Failed(_) => {}
    }
}
