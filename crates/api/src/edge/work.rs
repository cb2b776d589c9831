//! Edge handling of an agent's session stream.
//!
//! A refused action does not end the stream, and its text is returned as a draft. Responses are
//! numbered from 1 in delivery order. `stream` moves the messages and `leader` handles them.

use domain::ids::CellId;
use pb::api::v1::work_request::Request;
use pb::api::v1::work_response::Response;
use pb::api::v1::{Interrupted, Refusal, StreamEnded, WorkRefused, WorkRequest, WorkResponse};
use pb::raft::v1::{ForwardUp, forward_down, forward_up};
use ports::Opened;

use super::Edge;
use super::joined;
use super::stream::{End, Kind, Upward};
use crate::check;
use crate::errors::{field_invalid, stream_protocol};

/// The edge's state for an agent stream.
#[derive(Default)]
pub(crate) struct WorkKind {
    number: u64,
}

/// The parameters from the stream's `hello` message.
pub(crate) struct Desk {
    agent: String,
    /// The agent's home cell.
    home: CellId,
}

impl Kind for WorkKind {
    type Up = WorkRequest;
    type Down = WorkResponse;
    type Began = Desk;

    fn begin(edge: &Edge, first: WorkRequest) -> Result<(Desk, ForwardUp), Refusal> {
        let Some(request @ Request::Hello(hello)) = &first.request else {
            return Err(stream_protocol("the first message on this stream must be `hello`"));
        };
        check::act(request)?;
        let agent = hello.agent.clone();
        let home = edge.homes().of_agent(&agent);
        let first = ForwardUp {
            group: home.0,
            site: edge.cluster().site(),
            request: Some(forward_up::Request::Work(first)),
            ..ForwardUp::default()
        };
        Ok((Desk { agent, home }, first))
    }

    fn join(edge: &Edge, desk: &Desk, opened: Opened) -> Opened {
        joined::join(edge, (&desk.agent, desk.home), opened)
    }

    fn up(desk: &Desk, message: WorkRequest) -> Upward<WorkResponse> {
        let Some(request) = &message.request else {
            return Upward::Violation(stream_protocol("the stream message has no request; set exactly one action"));
        };
        if matches!(request, Request::Hello(_)) {
            return Upward::Violation(stream_protocol("`hello` must be sent only once, as the first message on the stream"));
        }
        match check::act(request).and_then(|()| own_agent(desk, request)) {
            Ok(()) => Upward::Pass(forward_up::Request::Work(message)),
            Err(refusal) => Upward::Refuse(refused(request, refusal)),
        }
    }

    fn down(&mut self, edge: &Edge, message: forward_down::Response) -> Option<WorkResponse> {
        let forward_down::Response::Work(mut message) = message else {
            return None;
        };
        match &mut message.response {
            Some(Response::Welcome(welcome)) => welcome.endpoints = edge.cluster().endpoints(),
            Some(Response::Ended(ended)) => {
                ended.endpoints = edge.cluster().endpoints();
                ended.cursor = self.number;
            }
            _ => {}
        }
        Some(self.own(message))
    }

    fn own(&mut self, mut message: WorkResponse) -> WorkResponse {
        self.number += 1;
        message.number = self.number;
        message
    }

    fn interrupted(since_ms: u64) -> WorkResponse {
        response(Response::Interrupted(Interrupted { since_ms }))
    }

    fn ended(ended: StreamEnded) -> WorkResponse {
        response(Response::Ended(ended))
    }

    fn end(message: &WorkResponse) -> Option<End> {
        match &message.response {
            Some(Response::Ended(ended)) => Some(End::of(ended)),
            _ => None,
        }
    }

    fn first_cursor(_desk: &Desk) -> u64 {
        0
    }

    fn set_cursor(&mut self, _cursor: u64) {}

    fn cursor(&self) -> u64 {
        self.number
    }
}

fn own_agent(desk: &Desk, request: &Request) -> Result<(), Refusal> {
    let named = check::described(request).agent;
    if named.is_empty() || named == desk.agent {
        return Ok(());
    }
    Err(field_invalid(
        "agent",
        format!("must be empty or match the stream's agent, {}", desk.agent),
    ))
}

/// Builds the response to a refused action. The action's text is returned as a draft.
pub(crate) fn refused(request: &Request, refusal: Refusal) -> WorkResponse {
    let said = check::described(request);
    response(Response::Refused(WorkRefused {
        request_id: said.request_id.to_owned(),
        refusal: Some(refusal),
        conversation_id: said.conversation_id.to_owned(),
        draft: said.draft.to_owned(),
    }))
}

fn response(response: Response) -> WorkResponse {
    WorkResponse {
        number: 0,
        response: Some(response),
    }
}

#[cfg(test)]
#[path = "work_test.rs"]
mod work_test;
