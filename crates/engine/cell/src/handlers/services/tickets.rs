//! The methods with which a ticket directs its conversation. Only services can call them.

use acd::command::Command;
use acd::command::reply::CommandResult;
use ports::requests::methods::{Handlers, Target};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    AnswerConversationRequest, AnswerConversationResponse, ForwardCall, PreviewIntakeRequest,
    PreviewIntakeResponse, RedactConversationRequest, RouteConversationRequest,
    RouteConversationResponse,
};
use types::ids::CellId;

use crate::handlers::{LeaderHandler, convert};

pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.routed::<PreviewIntakeRequest>(
        |request| Ok(Target::Cell(CellId(request.cell))),
        |leader, request, call| Box::pin(leader.preview_intake(request, call)),
    );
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
    async fn preview_intake(
        &self,
        request: &PreviewIntakeRequest,
        call: &ForwardCall,
    ) -> Result<PreviewIntakeResponse, Refusal> {
        let mut open = convert::open(request.open.clone().unwrap_or_default(), &call.site)?;
        self.add_profile_attributes(&mut open, call.principal.as_deref()).await;
        open.intake_matches = self.classify(&open).await;
        open.hook_result = self.call_routing_hook(&open).await;
        let place = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let queue = state.queue_for(&open)?;
            let (requested, _) = state.rank_for(&open)?;
            let priority =
                requested.unwrap_or(state.routing_config()?.queues.get(&queue)?.priority);
            Some(PreviewIntakeResponse {
                queue: queue.to_string(),
                priority: convert::priority_to_api(priority).into(),
            })
        });
        Ok(place.unwrap_or_default())
    }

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
