//! The methods with which a ticket directs its conversation. Only services can call them.

use acd::command::Command;
use acd::reply::CommandResult;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    AnswerConversationRequest, AnswerConversationResponse, RedactConversationRequest,
    RouteConversationRequest, RouteConversationResponse,
};
use requests::methods::{Handlers, Target};

use super::LeaderHandler;
use crate::convert;

pub(super) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.routed::<RouteConversationRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, _| Box::pin(leader.route_conversation(request)),
    );
    handlers.routed::<AnswerConversationRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, _| Box::pin(leader.answer_conversation(request)),
    );
    handlers.routed::<RedactConversationRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, _| Box::pin(leader.redact_conversation(request)),
    );
}

impl LeaderHandler {
    async fn route_conversation(
        &self,
        request: &RouteConversationRequest,
    ) -> Result<RouteConversationResponse, Refusal> {
        let route = convert::route(request)?;
        let id = route.conversation;
        self.commit(Command::Route(route)).await?;
        let unrouted = self.handle.view().with(|cell, _| {
            let found = cell.conversation(id);
            found.is_some_and(|found| found.awaits_route())
        });
        Ok(RouteConversationResponse { unrouted })
    }

    async fn answer_conversation(
        &self,
        request: &AnswerConversationRequest,
    ) -> Result<AnswerConversationResponse, Refusal> {
        let sequence = match self.execute(convert::answer(request)?).await? {
            CommandResult::Sent(sent) => sent.sequence.0,
            _ => 0,
        };
        Ok(AnswerConversationResponse { sequence })
    }
}
