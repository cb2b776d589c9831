//! Handles unary calls on the leader of a cell.
//!
//! A write is a single log entry and a read is linearizable. Streams are handled in `customer` and
//! `agent_session`, and listings in `lists`.

use std::ops::ControlFlow;

use acd::command::{Command, Open};
use acd::reply::{CommandResult, Sent};
use actors::IndicatorSender;
use ports::CallResult;
use proto_api::v1::*;
use proto_internal::raft::v1::forward_call::Request;
use proto_internal::raft::v1::forward_reply::Response;
use proto_internal::raft::v1::{AgentActionResponse, forward_reply};
use requests::errors::{acd_refusal as refused_by_domain, action_error, internal};
use requests::{limits, validate};
use types::ids::{NodeId, Sequence};

use super::customer::display_name;
use super::direct_transfer::ActionFailure;
use super::{LeaderHandler, agent_session};
use crate::convert::{self, AuthorCache};

impl LeaderHandler {
    /// Dispatches a unary call.
    pub(super) async fn dispatch(
        &self,
        request: Request,
        (site, edge): (&str, NodeId),
    ) -> CallResult {
        match request {
            Request::Open(request) => self
                .open_conversation(request, site)
                .await
                .map(Response::Open),
            Request::Send(request) => self.send(&request).await.map(Response::Send),
            Request::Indicator(request) => self.send_indicator(&request).map(Response::Indicator),
            Request::GetTranscript(request) => {
                self.transcript(&request).await.map(Response::GetTranscript)
            }
            Request::Close(request) => self
                .commit(convert::close(request)?)
                .await
                .map(|()| Response::Close(CloseResponse {})),
            Request::Rate(request) => self
                .commit(convert::rate(request)?)
                .await
                .map(|()| Response::Rate(RateResponse {})),
            Request::AgentAction(request) => self
                .agent_action(request, (site, edge))
                .await
                .map(Response::AgentAction),
            Request::EndConversation(request) => {
                let done = self.commit(convert::end(request)?).await;
                done.map(|()| Response::EndConversation(EndConversationResponse {}))
            }
            Request::ReserveAgent(_)
            | Request::ReleaseReservation(_)
            | Request::RemoteAgentPresence(_)
            | Request::AgentPresence(_)
            | Request::ReconcileReservations(_)
            | Request::CellLoad(_)
            | Request::CheckTransferTarget(_)
            | Request::HandOverRegion(_)
            | Request::TakeOverRegion(_)
            | Request::HandOverAgents(_) => self.handle_peer_request(request).await,
            request => self.dispatch_supervisor(request).await,
        }
    }

    /// Dispatches a supervisor action, and passes any other call to `read`.
    async fn dispatch_supervisor(&self, request: Request) -> CallResult {
        let (command, answer) = match request {
            Request::TransferConversation(request) => {
                let waits = request.wait;
                let command = convert::transfer(request)?;
                self.check_queue_open(&command, waits)?;
                let done = SupervisorServiceTransferConversationResponse {};
                (command, Response::TransferConversation(done))
            }
            Request::RequeueConversation(request) => (
                convert::requeue(request)?,
                Response::RequeueConversation(RequeueConversationResponse {}),
            ),
            Request::AssignConversation(request) => (
                convert::assign(request)?,
                Response::AssignConversation(AssignConversationResponse {}),
            ),
            Request::UnquarantineConversation(request) => (
                convert::unquarantine(request)?,
                Response::UnquarantineConversation(UnquarantineConversationResponse {}),
            ),
            Request::SetAgentStatus(request) => (
                convert::set_agent_status(request)?,
                Response::SetAgentStatus(SetAgentStatusResponse {}),
            ),
            Request::ReassignAgent(request) => (
                convert::reassign_agent(request)?,
                Response::ReassignAgent(ReassignAgentResponse {}),
            ),
            Request::PauseQueue(request) => (
                convert::pause(request)?,
                Response::PauseQueue(PauseQueueResponse {}),
            ),
            Request::ResumeQueue(request) => (
                convert::resume(request)?,
                Response::ResumeQueue(ResumeQueueResponse {}),
            ),
            request => return self.read(request).await,
        };
        self.commit(command).await.map(|()| answer)
    }

    /// Dispatches a read-only call.
    async fn read(&self, request: Request) -> Result<forward_reply::Response, Refusal> {
        match request {
            Request::ListEarlier(request) => {
                self.list_earlier(&request).await.map(Response::ListEarlier)
            }
            Request::ListQueues(_) => self.list_queues().await.map(Response::ListQueues),
            Request::GetQueue(request) => self.get_queue(&request).await.map(Response::GetQueue),
            Request::ListAgents(request) => {
                self.list_agents(&request).await.map(Response::ListAgents)
            }
            Request::GetAgent(request) => self.get_agent(&request).await.map(Response::GetAgent),
            Request::ListConversations(request) => self
                .list_conversations(&request)
                .await
                .map(Response::ListConversations),
            Request::GetConversation(request) => self
                .get_conversation(&request)
                .await
                .map(Response::GetConversation),
            Request::SearchArchive(request) => self
                .search_archive(&request)
                .await
                .map(Response::SearchArchive),
            Request::GetReport(request) => self.report(&request).await.map(Response::GetReport),
            Request::ExplainConversation(request) => self
                .explain_conversation(&request)
                .await
                .map(Response::ExplainConversation),
            Request::ExplainAgent(request) => self
                .explain_agent(&request)
                .await
                .map(Response::ExplainAgent),
            _ => Err(internal(
                "the request was routed to a cell, which does not handle this request type",
            )),
        }
    }

    pub(super) async fn execute(&self, command: Command) -> Result<CommandResult, Refusal> {
        self.perform(command)
            .await
            .map_err(ActionFailure::into_refusal)
    }

    pub(super) async fn commit(&self, command: Command) -> Result<(), Refusal> {
        self.execute(command).await.map(drop)
    }

    async fn open_conversation(
        &self,
        request: OpenRequest,
        site: &str,
    ) -> Result<OpenResponse, Refusal> {
        let cleared_by_cell = match self.try_previous_cell(&request, site).await? {
            ControlFlow::Break(opened) => return Ok(opened),
            ControlFlow::Continue(cleared_by_cell) => cleared_by_cell,
        };
        let time_zone = request.time_zone.clone();
        let mut open = Open {
            cleared_by_cell,
            ..convert::open(request, site)?
        };
        let is_admitted = self.handle.allows_open(&open) && self.serves_customer(&open);
        if is_admitted {
            open.intake_matches = self.classify(&open).await;
            open.hook_result = self.call_routing_hook(&open).await;
        }
        open.closed = self.out_of_hours(&open);
        if is_admitted && open.closed.is_none() {
            open.last_agent = self.last_agent(&open).await;
            open.staffed_elsewhere = self.is_staffed_elsewhere(&open).await;
        }
        let account = open.account.clone();
        let opened = self.execute(Command::Open(open)).await;
        let localize = |refusal| self.with_opening_time(refusal, (&account, time_zone.as_str()));
        match opened.map_err(localize)? {
            CommandResult::Opened(opened) => {
                if opened.existing {
                    self.spawn_reclassify(opened.conversation, opened.sequence);
                }
                Ok(OpenResponse {
                    conversation_id: opened.conversation.to_string(),
                    queue: opened.queue.to_string(),
                    sequence: opened.sequence.map_or(0, |sequence| sequence.0),
                    existing: opened.existing,
                    notice: opened.text.to_string(),
                    endpoints: Vec::new(),
                })
            }
            _ => Err(internal(
                "opening a conversation produced an unexpected result type",
            )),
        }
    }

    async fn send(&self, request: &SendRequest) -> Result<SendResponse, Refusal> {
        let conversation = validate::conversation(&request.conversation_id)?;
        match self.execute(convert::send(request, conversation)?).await? {
            CommandResult::Sent(sent) => {
                Ok(self.acknowledge_send(request.request_id.clone(), sent))
            }
            _ => Err(internal(
                "sending a message produced an unexpected result type",
            )),
        }
    }

    /// Builds the acknowledgment for a committed customer message. If it is the first message, also
    /// starts classifying the conversation.
    pub(super) fn acknowledge_send(&self, request_id: String, sent: Sent) -> SendResponse {
        self.spawn_reclassify(sent.conversation, Some(sent.sequence));
        SendResponse {
            request_id,
            conversation_id: sent.conversation.to_string(),
            sequence: sent.sequence.0,
            wall_ms: sent.wall_ms,
        }
    }

    fn send_indicator(
        &self,
        request: &SendIndicatorRequest,
    ) -> Result<SendIndicatorResponse, Refusal> {
        let conversation = validate::conversation(&request.conversation_id)?;
        let read = Sequence(request.read_sequence);
        let marked = self.handle.send_indicator(
            conversation,
            IndicatorSender::Customer,
            request.typing,
            read,
        );
        marked
            .map(|()| SendIndicatorResponse {})
            .map_err(|error| action_error(&error))
    }

    async fn agent_action(
        &self,
        request: AgentSessionRequest,
        (site, edge): (&str, NodeId),
    ) -> Result<AgentActionResponse, Refusal> {
        match request.request {
            Some(agent_session_request::Request::Hello(hello)) => {
                let log_in = agent_session::log_in(self, &hello, site).await?;
                Ok(AgentActionResponse {
                    done: None,
                    log_in: Some(log_in),
                })
            }
            Some(act) => Ok(AgentActionResponse {
                done: Some(agent_session::unary(self, act, edge).await?),
                log_in: None,
            }),
            None => Err(internal("the forwarded agent request has no action")),
        }
    }

    /// Returns one page of a transcript, reading from the archive if necessary.
    async fn transcript(
        &self,
        request: &GetTranscriptRequest,
    ) -> Result<GetTranscriptResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        let size = limits::TRANSCRIPT_PAGE.size(request.page_size);
        let after = Sequence(request.after_sequence);
        let found = self.find(id).await?;
        found
            .check_cursor(after)
            .map_err(|refusal| refused_by_domain(&refusal))?;
        let last = found.last_sequence();
        let items = found.items_after(after, size);
        let notes = match request.with_notes && after.0 == 0 {
            true => &found.remarks[..],
            false => &[],
        };
        let mut speakers = AuthorCache::for_conversation(&found);
        let mut conversation = self.summary(&found);
        if !request.with_notes {
            // Like notes, customer attributes are only for agents and supervisors.
            conversation.attributes.clear();
        }
        let mut bytes = 0;
        let page = items.take_while(|item| {
            let fits = bytes < limits::TRANSCRIPT_PAGE_BYTES;
            bytes += item.message().map_or(0, |message| message.body.bytes.len());
            fits
        });
        let shown: Vec<TranscriptItem> = page
            .map(|item| {
                convert::item(&item, &mut speakers, |agent| {
                    display_name(&self.handle, agent)
                })
            })
            .collect();
        let notes = notes
            .iter()
            .map(|note| {
                convert::note(note, &mut speakers, |agent| {
                    display_name(&self.handle, agent)
                })
            })
            .collect();
        let has_more = shown.last().map_or(after.0, |item| item.sequence) < last.0;
        Ok(GetTranscriptResponse {
            conversation: Some(conversation),
            items: shown,
            has_more,
            notes,
        })
    }
}
