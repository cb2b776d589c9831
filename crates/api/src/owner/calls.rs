//! Handles unary calls on the leader of a cell.
//!
//! A write is a single log entry and a read is linearizable. Streams are handled in `customer` and
//! `agent_session`, and listings in `lists`.

use std::ops::ControlFlow;

use conversation::MarkFrom;
use domain::cell::command::{Command, Open};
use domain::cell::reply::{Done, Sent};
use domain::ids::{NodeId, Sequence};
use pb::api::v1::*;
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{WorkAnswer, forward_answer};
use ports::CallAnswer;

use super::customer::display_name;
use super::named::Failed;
use super::{CellOwner, desk};
use crate::convert::{self, Speakers};
use crate::errors::{act_error, domain as refused_by_domain, internal};
use crate::{check, limits};

impl CellOwner {
    /// Dispatches a unary call.
    pub(super) async fn answer(
        &self,
        request: Request,
        (site, edge): (&str, NodeId),
    ) -> CallAnswer {
        match request {
            Request::Open(request) => self
                .open_conversation(request, site)
                .await
                .map(Response::Open),
            Request::Send(request) => self.send(&request).await.map(Response::Send),
            Request::Mark(request) => self.mark(&request).map(Response::Mark),
            Request::GetTranscript(request) => {
                self.transcript(&request).await.map(Response::GetTranscript)
            }
            Request::Close(request) => self
                .done(convert::close(request)?)
                .await
                .map(|()| Response::Close(CloseResponse {})),
            Request::Rate(request) => self
                .done(convert::rate(request)?)
                .await
                .map(|()| Response::Rate(RateResponse {})),
            Request::Work(request) => self.work(request, (site, edge)).await.map(Response::Work),
            Request::EndConversation(request) => {
                let done = self.done(convert::end(request)?).await;
                done.map(|()| Response::EndConversation(EndConversationResponse {}))
            }
            Request::Reserve(_)
            | Request::Settle(_)
            | Request::AgentAway(_)
            | Request::AskAgents(_)
            | Request::ClaimStatus(_)
            | Request::IdleSlots(_)
            | Request::PassTo(_)
            | Request::GiveRegion(_)
            | Request::TakeRegion(_)
            | Request::GiveAgents(_) => self.answer_cell(request).await,
            request => self.supervise(request).await,
        }
    }

    /// Dispatches a supervisor action, and passes any other call to `read`.
    async fn supervise(&self, request: Request) -> CallAnswer {
        let (command, answer) = match request {
            Request::TransferConversation(request) => {
                let waits = request.wait;
                let command = convert::transfer(request)?;
                self.check_open(&command, waits)?;
                let done = FloorServiceTransferConversationResponse {};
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
            Request::ReleaseConversation(request) => (
                convert::release(request)?,
                Response::ReleaseConversation(ReleaseConversationResponse {}),
            ),
            Request::SetAgentIntent(request) => (
                convert::set_agent_intent(request)?,
                Response::SetAgentIntent(SetAgentIntentResponse {}),
            ),
            Request::SetAgentGroup(request) => (
                convert::set_agent_group(request)?,
                Response::SetAgentGroup(SetAgentGroupResponse {}),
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
        self.done(command).await.map(|()| answer)
    }

    /// Dispatches a read-only call.
    async fn read(&self, request: Request) -> Result<forward_answer::Response, Refusal> {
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

    pub(super) async fn act(&self, command: Command) -> Result<Done, Refusal> {
        self.perform(command).await.map_err(Failed::refusal)
    }

    pub(super) async fn done(&self, command: Command) -> Result<(), Refusal> {
        self.act(command).await.map(drop)
    }

    async fn open_conversation(
        &self,
        request: OpenRequest,
        site: &str,
    ) -> Result<OpenResponse, Refusal> {
        let free_in = match self.ask_before(&request, site).await? {
            ControlFlow::Break(opened) => return Ok(opened),
            ControlFlow::Continue(free_in) => free_in,
        };
        let time_zone = request.time_zone.clone();
        let mut open = Open {
            free_in,
            ..convert::open(request, site)?
        };
        let is_admitted = self.handle.admits(&open) && self.is_home_of(&open);
        if is_admitted {
            open.says = self.says(&open).await;
            open.decided = self.decided(&open).await;
        }
        open.closed = self.out_of_hours(&open);
        if is_admitted && open.closed.is_none() {
            open.served_by = self.served_before(&open).await;
            open.staffed_elsewhere = self.is_staffed_elsewhere(&open).await;
        }
        let account = open.account.clone();
        let opened = self.act(Command::Open(open)).await;
        let told = |refusal| self.tell_opening(refusal, (&account, time_zone.as_str()));
        match opened.map_err(told)? {
            Done::Opened(opened) => {
                if opened.existing {
                    self.sort_by_words(opened.conversation, opened.sequence);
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
            _ => Err(internal("opening a conversation produced an unexpected result type")),
        }
    }

    async fn send(&self, request: &SendRequest) -> Result<SendResponse, Refusal> {
        let conversation = check::conversation(&request.conversation_id)?;
        match self.act(convert::send(request, conversation)?).await? {
            Done::Sent(sent) => Ok(self.stored(request.request_id.clone(), sent)),
            _ => Err(internal("sending a message produced an unexpected result type")),
        }
    }

    /// Builds the acknowledgment for a committed customer message. If it is the first message, also
    /// starts classifying the conversation.
    pub(super) fn stored(&self, request_id: String, sent: Sent) -> SendResponse {
        self.sort_by_words(sent.conversation, Some(sent.sequence));
        SendResponse {
            request_id,
            conversation_id: sent.conversation.to_string(),
            sequence: sent.sequence.0,
            wall_ms: sent.wall_ms,
        }
    }

    fn mark(&self, request: &MarkRequest) -> Result<MarkResponse, Refusal> {
        let conversation = check::conversation(&request.conversation_id)?;
        let read = Sequence(request.read_sequence);
        let marked = self
            .handle
            .mark(conversation, MarkFrom::Customer, request.typing, read);
        marked
            .map(|()| MarkResponse {})
            .map_err(|error| act_error(&error))
    }

    async fn work(
        &self,
        request: WorkRequest,
        (site, edge): (&str, NodeId),
    ) -> Result<WorkAnswer, Refusal> {
        match request.request {
            Some(work_request::Request::Hello(hello)) => {
                let log_in = desk::log_in(self, &hello, site).await?;
                Ok(WorkAnswer {
                    done: None,
                    log_in: Some(log_in),
                })
            }
            Some(act) => Ok(WorkAnswer {
                done: Some(desk::unary(self, act, edge).await?),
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
        let id = check::conversation(&request.conversation_id)?;
        let size = limits::TRANSCRIPT_PAGE.size(request.page_size);
        let after = Sequence(request.after);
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
        let mut speakers = Speakers::of(&found);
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
        let shown: Vec<Item> = page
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
        let more = shown.last().map_or(after.0, |item| item.sequence) < last.0;
        Ok(GetTranscriptResponse {
            conversation: Some(conversation),
            items: shown,
            more,
            notes,
        })
    }
}
