//! Edge handling of an agent's session stream.
//!
//! A refused action does not end the stream. The text of a refused reply or note is returned, so
//! that the client can keep it as a draft. Responses are numbered from 1 in delivery order.
//! `stream` moves the messages and `leader` handles them.

use cell::handlers::{action_refused, acts_as_self};
use futures::StreamExt as _;
use ports::requests::errors::{field_invalid, stream_protocol};
use ports::requests::validate;
use ports::{OpenedStream, StreamResponse};
use proto_api::v1::agent_session_request::Request;
use proto_api::v1::agent_session_response::Response;
use proto_api::v1::{
    AgentSessionRequest, AgentSessionResponse, Interrupted, Principal, Refusal, StreamEnded,
};
use proto_internal::raft::v1::{
    ForwardStreamRequest, forward_stream_request, forward_stream_response,
};
use types::ids::CellId;

use super::{fan_in, identity};
use crate::edge::Edge;
use crate::edge::stream::{EndKind, InboundVerdict, StreamKind};

/// The edge's state for an agent stream.
#[derive(Default)]
pub(crate) struct AgentStreamKind {
    number: u64,
}

/// The parameters from the stream's `hello` message.
pub(crate) struct AgentStreamParams {
    agent: String,
    /// The cell that the agent logs in to.
    home: CellId,
    principal: Option<Principal>,
}

impl StreamKind for AgentStreamKind {
    const PATH: &'static str = "/antiphon.api.v1.AgentService/AgentSession";
    type Up = AgentSessionRequest;
    type Down = AgentSessionResponse;
    type Params = AgentStreamParams;

    fn begin(
        edge: &Edge,
        mut first: AgentSessionRequest,
        principal: Option<&Principal>,
    ) -> Result<(AgentStreamParams, ForwardStreamRequest), Refusal> {
        if let Some(hello @ Request::Hello(_)) = &mut first.request {
            identity::bind(principal, hello)?;
        }
        let Some(request @ Request::Hello(hello)) = &first.request else {
            return Err(stream_protocol("the first message on this stream must be `hello`"));
        };
        validate::action(request)?;
        let agent = hello.agent.clone();
        let home = edge.locator().cell_for_agent(&agent);
        let first = ForwardStreamRequest {
            group: home.0,
            site: edge.cluster().site(),
            request: Some(forward_stream_request::Request::AgentSession(first)),
            ..ForwardStreamRequest::default()
        };
        let principal = principal.cloned();
        Ok((AgentStreamParams { agent, home, principal }, first))
    }

    fn fan_in(edge: &Edge, params: &AgentStreamParams, opened: OpenedStream) -> OpenedStream {
        let principal = params.principal.clone();
        let joined = fan_in::join(edge, &params.agent, params.home, principal, opened);
        if !acts_as_self(params.principal.as_ref()) {
            return joined;
        }
        OpenedStream::new(move |requests| Box::pin(joined.join(requests).map(conceal)))
    }

    fn on_request(
        params: &AgentStreamParams,
        message: AgentSessionRequest,
    ) -> InboundVerdict<AgentSessionResponse> {
        let Some(request) = &message.request else {
            return InboundVerdict::Violation(stream_protocol(
                "the stream message has no request; set exactly one action",
            ));
        };
        if matches!(request, Request::Hello(_)) {
            return InboundVerdict::Violation(stream_protocol(
                "`hello` must be sent only once, as the first message on the stream",
            ));
        }
        match validate::action(request).and_then(|()| check_same_agent(params, request)) {
            Ok(()) => {
                InboundVerdict::Forward(forward_stream_request::Request::AgentSession(message))
            }
            Err(refusal) => InboundVerdict::Refuse(action_refused(request, refusal)),
        }
    }

    fn on_response(
        &mut self,
        edge: &Edge,
        message: forward_stream_response::Response,
    ) -> Option<AgentSessionResponse> {
        let forward_stream_response::Response::AgentSession(mut message) = message else {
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
        Some(self.on_local_response(message))
    }

    fn on_local_response(&mut self, mut message: AgentSessionResponse) -> AgentSessionResponse {
        self.number += 1;
        message.number = self.number;
        message
    }

    fn interrupted(since_ms: u64) -> AgentSessionResponse {
        response(Response::Interrupted(Interrupted { since_ms }))
    }

    fn ended(ended: StreamEnded) -> AgentSessionResponse {
        response(Response::Ended(ended))
    }

    fn end_kind(message: &AgentSessionResponse) -> Option<EndKind> {
        match &message.response {
            Some(Response::Ended(ended)) => Some(EndKind::classify(ended)),
            _ => None,
        }
    }

    fn first_cursor(_params: &AgentStreamParams) -> u64 {
        0
    }

    fn set_cursor(&mut self, _cursor: u64) {}

    fn cursor(&self) -> u64 {
        self.number
    }
}

fn check_same_agent(params: &AgentStreamParams, request: &Request) -> Result<(), Refusal> {
    let named = validate::action_fields(request).agent;
    if named.is_empty() || named == params.agent {
        return Ok(());
    }
    if acts_as_self(params.principal.as_ref()) {
        return Err(identity::other_agent(&params.agent));
    }
    Err(field_invalid(
        "agent",
        format!("must be empty or match the stream's agent, {}", params.agent),
    ))
}

/// Removes what the refusal of an action says about the work of other agents.
fn conceal(mut response: StreamResponse) -> StreamResponse {
    if let StreamResponse::Message(message) = &mut response
        && let forward_stream_response::Response::AgentSession(message) = &mut **message
        && let Some(Response::Refused(refused)) = &mut message.response
        && let Some(refusal) = &mut refused.refusal
    {
        identity::conceal(refusal);
    }
    response
}

fn response(response: Response) -> AgentSessionResponse {
    AgentSessionResponse { number: 0, response: Some(response) }
}

#[cfg(test)]
mod agent_stream_test;
