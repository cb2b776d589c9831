//! The edge implementation of `SupervisorService`.
//!
//! List calls query every cell and merge the results. They are linearizable and report the cells
//! that did not respond. Per-cell listings are in `leader` and the statistics stream is in
//! `stats_stream`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use domain::ids::CellId;
use futures::future::join_all;
use pb::api::v1::*;
use pb::raft::v1::forward_answer;
use pb::raft::v1::forward_call::Request as Asked;
use rpc::api::v1::floor_service_server::FloorService;
use tonic::{Request, Response, Status};

use super::Edge;
use super::calls::{Patience, ask, patience};
use super::merged::{self, Part};
use super::stream::Responses;
use super::watching;
use crate::errors::{internal, no_plan, partly_done, status};
use crate::{check, convert, hours, limits};

/// Implements `SupervisorService` on one node.
#[derive(Clone)]
pub struct Floors(pub Edge);

/// The results of a request sent to several cells.
pub(super) struct Answers<T> {
    /// The response of each cell that responded.
    pub(super) given: Vec<(CellId, T)>,
    /// The names of the cells that did not respond.
    pub(super) missing: Vec<String>,
}

impl Floors {
    /// Returns all running cells, waiting until this node knows them. While the cluster is forming,
    /// returns the first cell, which then reports that condition.
    pub(super) async fn cells(&self) -> Vec<CellId> {
        self.0.homes().settled().await;
        self.at_least_one(self.0.homes().cells())
    }

    fn at_least_one(&self, cells: Vec<CellId>) -> Vec<CellId> {
        match cells.is_empty() {
            true => vec![self.0.homes().of_floor()],
            false => cells,
        }
    }

    /// Sends each request to its cell concurrently. A cell that currently has no leader is omitted
    /// and listed as missing.
    ///
    /// # Errors
    ///
    /// Returns the first cell's refusal if no cell responds successfully.
    pub(super) async fn ask_each<T>(
        &self,
        asked: Vec<(CellId, Asked)>,
        patience: Patience,
        take: impl Fn(forward_answer::Response) -> Option<T>,
    ) -> Result<Answers<T>, Status> {
        let patience = match asked.len() {
            0 | 1 => patience,
            _ => patience.at_most(limits::CELLS_WAIT),
        };
        // If the list of cells may be incomplete, report its source as missing too.
        let untold = self.0.homes().untold();
        let asking = asked.into_iter().map(|(cell, request)| async move {
            let answer = self.0.ask(cell.0, request, patience).await;
            (cell, answer)
        });
        let mut answers = Answers {
            given: Vec::new(),
            missing: Vec::from_iter(untold),
        };
        let mut refused = None;
        for (cell, answer) in join_all(asking).await {
            match answer.map(&take) {
                Ok(Some(answer)) => answers.given.push((cell, answer)),
                Ok(None) => return Err(status(internal("the leader's response does not match the request type"))),
                Err(refusal) => {
                    // A refusal without a retry hint means that the cell has no matching data, not
                    // that it is missing.
                    if refusal.retry_after_ms > 0 {
                        answers.missing.push(self.0.homes().name_of(cell));
                    }
                    refused.get_or_insert(refusal);
                }
            }
        }
        match refused {
            Some(refusal) if answers.given.is_empty() => Err(status(refusal)),
            _ => Ok(answers),
        }
    }

    /// Applies the same action in every cell, including cells that are about to start. A retry
    /// after an error applies it only once per cell.
    ///
    /// `already_applied` is the refusal reason of a cell that is already in the requested state.
    async fn do_in_each(
        &self,
        request: Asked,
        so_already: ErrorReason,
        patience: Patience,
    ) -> Result<(), Status> {
        let cells = self.at_least_one(self.0.homes().all_cells());
        let asking = cells.into_iter().map(|cell| {
            let request = request.clone();
            async move {
                let done = self.0.ask(cell.0, request, patience).await.map(drop);
                (self.0.homes().name_of(cell), done)
            }
        });
        done_in_each(join_all(asking).await, so_already).map_err(status)
    }
}

/// Combines the per-cell results of a broadcast action. If any cell applied the action, or may
/// have, the result never claims that it was not applied.
fn done_in_each(
    said: Vec<(String, Result<(), Refusal>)>,
    so_already: ErrorReason,
) -> Result<(), Refusal> {
    let is_done = said.iter().any(|(_, said)| said.is_ok());
    let refused = said.into_iter();
    let refused = refused.filter_map(|(cell, said)| said.err().map(|refusal| (cell, refusal)));
    let (already, left): (Vec<_>, Vec<_>) =
        refused.partition(|(_, refusal)| refusal.reason() == so_already);
    let is_unknown = |(_, refusal): &&(_, Refusal)| refusal.reason() == ErrorReason::OutcomeUnknown;
    let unknown = left.iter().find(is_unknown).map(|(_, refusal)| refusal);
    match (left.first(), already.into_iter().next()) {
        (Some((_, why)), _) if is_done => {
            let cells: Vec<&str> = left.iter().map(|(cell, _)| cell.as_str()).collect();
            Err(partly_done(&cells.join(", "), why))
        }
        (Some((_, why)), _) => Err(unknown.unwrap_or(why).clone()),
        (None, Some((_, already))) if !is_done => Err(already),
        (None, _) => Ok(()),
    }
}

/// Sends one request to each cell and unwraps the responses of the same kind.
macro_rules! ask_each {
    ($floors:expr, $patience:expr, $kind:ident, $asked:expr) => {{
        let asked = $asked.map(|(cell, request)| (cell, Asked::$kind(request)));
        let take = |response| match response {
            forward_answer::Response::$kind(answer) => Some(answer),
            _ => None,
        };
        $floors.ask_each(asked.collect(), $patience, take)
    }};
}

/// The result of a unary RPC.
type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl FloorService for Floors {
    type WatchFloorStream = Responses<WatchFloorResponse>;

    async fn watch_floor(
        &self,
        request: Request<WatchFloorRequest>,
    ) -> Answer<Self::WatchFloorStream> {
        watching::start(&self.0, request.into_inner()).map(Response::new)
    }

    async fn list_queues(&self, request: Request<ListQueuesRequest>) -> Answer<ListQueuesResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let asked = self.cells().await.into_iter().map(|cell| (cell, request));
        let answers = ask_each!(self, patience, ListQueues, asked).await?;
        let (indexes, queues): (Vec<u64>, Vec<_>) = answers
            .given
            .into_iter()
            .map(|(_, listed)| (listed.applied_index, listed.queues))
            .unzip();
        Ok(Response::new(ListQueuesResponse {
            queues: convert::merged_queues(queues),
            applied_index: indexes.into_iter().sum(),
            missing_cells: answers.missing,
        }))
    }

    async fn get_queue(&self, request: Request<GetQueueRequest>) -> Answer<GetQueueResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::name("queue", &request.queue).map_err(status)?;
        let asked = self.cells().await.into_iter();
        let asked = asked.map(|cell| (cell, request.clone()));
        let answers = ask_each!(self, patience, GetQueue, asked).await?;
        let mut shown = GetQueueResponse {
            missing_cells: answers.missing,
            ..GetQueueResponse::default()
        };
        let mut queues = Vec::new();
        for (_, answer) in answers.given {
            shown.applied_index += answer.applied_index;
            shown.line.extend(answer.line);
            queues.push(Vec::from_iter(answer.queue));
        }
        shown.queue = convert::merged_queues(queues).pop();
        shown.line.sort_by_key(|waiting| Reverse(waiting.waited_ms));
        shown.line.truncate(limits::LINE_HEAD_MAX);
        Ok(Response::new(shown))
    }

    async fn list_agents(&self, request: Request<ListAgentsRequest>) -> Answer<ListAgentsResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::name_or_empty("site", &request.site).map_err(status)?;
        check::name_or_empty("page_token", &request.page_token).map_err(status)?;
        let size = limits::AGENTS_PAGE.size(request.page_size);
        let cells = self.cells().await;
        let asked = cells.iter().map(|cell| (*cell, request.clone()));
        let answers = ask_each!(self, patience, ListAgents, asked).await?;
        let mut shown = ListAgentsResponse {
            missing_cells: answers.missing,
            ..ListAgentsResponse::default()
        };
        // Every cell lists all configured agents, but only an agent's home cell is authoritative.
        // The merged page ends at the earliest page end of any cell, even if some agents on it
        // belong to a cell that did not respond.
        let mut ends: Option<String> = None;
        // Home cells that were not queried because they are not running yet.
        let mut forming = BTreeSet::new();
        for (cell, answer) in answers.given {
            shown.applied_index += answer.applied_index;
            let next = Some(answer.next_page_token).filter(|next| !next.is_empty());
            ends = ends.into_iter().chain(next).min();
            for agent in answer.agents {
                match self.0.homes().of_agent(&agent.agent) {
                    home if home == cell => shown.agents.push(agent),
                    home if !cells.contains(&home) => drop(forming.insert(home)),
                    _ => {}
                }
            }
        }
        let forming = forming.into_iter().map(|cell| self.0.homes().name_of(cell));
        shown.missing_cells.extend(forming);
        shown
            .agents
            .sort_by(|one, other| one.agent.cmp(&other.agent));
        if let Some(last) = &ends {
            shown.agents.retain(|agent| agent.agent <= *last);
        }
        if shown.agents.len() > size {
            shown.agents.truncate(size);
            ends = shown.agents.last().map(|agent| agent.agent.clone());
        }
        shown.next_page_token = ends.unwrap_or_default();
        Ok(Response::new(shown))
    }

    async fn list_shifts(&self, request: Request<ListShiftsRequest>) -> Answer<ListShiftsResponse> {
        let mut request = request.into_inner();
        check::name_or_empty("site", &request.site).map_err(status)?;
        check::name_or_empty("page_token", &request.page_token).map_err(status)?;
        if request.at_wall_ms == 0 {
            request.at_wall_ms = self.0.clock().now_ms();
        }
        let plan = self.0.floor().plan().ok_or_else(|| status(no_plan()))?;
        Ok(Response::new(hours::shifts(&plan, &request)))
    }

    async fn get_agent(&self, request: Request<GetAgentRequest>) -> Answer<GetAgentResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::name("agent", &request.agent).map_err(status)?;
        let home = self.0.homes().of_agent(&request.agent);
        let mut shown = ask!(self.0, home.0, patience, GetAgent(request.clone()))?;
        let others = self.cells().await.into_iter().filter(|cell| *cell != home);
        let asked = others.map(|cell| (cell, request.clone()));
        // Add the agent's conversations in other cells. The call still succeeds if those cells do
        // not respond.
        if let Ok(answers) = ask_each!(self, patience, GetAgent, asked).await {
            let more = answers.given.into_iter();
            let more = more.flat_map(|(_, answer)| answer.conversations);
            shown.conversations.extend(more);
        }
        Ok(Response::new(shown))
    }

    async fn list_conversations(
        &self,
        request: Request<ListConversationsRequest>,
    ) -> Answer<ListConversationsResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::name_or_empty("queue", &request.queue).map_err(status)?;
        check::name_or_empty("agent", &request.agent).map_err(status)?;
        let places = merged::places(&self.cells().await, &request.page_token).map_err(status)?;
        let asked = places.iter().map(|(cell, place)| {
            let page_token = place.clone();
            let request = ListConversationsRequest {
                page_token,
                ..request.clone()
            };
            (*cell, request)
        });
        let answers = ask_each!(self, patience, ListConversations, asked).await?;
        let applied = answers.given.iter().map(|(_, answer)| answer.applied_index);
        let applied_index = applied.sum();
        let parts = answers.given.into_iter().map(|(cell, answer)| Part {
            cell,
            rows: answer.conversations,
            next: answer.next_page_token,
        });
        let size = limits::CONVERSATIONS_PAGE.size(request.page_size);
        let (conversations, next_page_token) = merged::merged(
            &places,
            parts.collect(),
            size,
            merged::longest_waiting_first,
        );
        Ok(Response::new(ListConversationsResponse {
            conversations,
            next_page_token,
            applied_index,
            missing_cells: answers.missing,
        }))
    }

    async fn get_conversation(
        &self,
        request: Request<GetConversationRequest>,
    ) -> Answer<GetConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::conversation(&request.conversation_id).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            GetConversation(request)
        )
        .map(Response::new)
    }

    async fn search_archive(
        &self,
        request: Request<SearchArchiveRequest>,
    ) -> Answer<SearchArchiveResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        for (field, name) in [
            ("customer", &request.customer),
            ("account", &request.account),
            ("agent", &request.agent),
        ] {
            check::name_or_empty(field, name).map_err(status)?;
        }
        let places = merged::places(&self.cells().await, &request.page_token).map_err(status)?;
        let asked = places.iter().map(|(cell, place)| {
            let page_token = place.clone();
            let request = SearchArchiveRequest {
                page_token,
                ..request.clone()
            };
            (*cell, request)
        });
        let answers = ask_each!(self, patience, SearchArchive, asked).await?;
        let mut found = SearchArchiveResponse {
            missing_cells: answers.missing,
            ..SearchArchiveResponse::default()
        };
        let mut parts = Vec::new();
        for (cell, answer) in answers.given {
            found.damaged += answer.damaged;
            found.lost.extend(answer.lost);
            parts.push(Part {
                cell,
                rows: answer.conversations,
                next: answer.next_page_token,
            });
        }
        let size = limits::ARCHIVE_PAGE.size(request.page_size);
        (found.conversations, found.next_page_token) =
            merged::merged(&places, parts, size, merged::newest_end_first);
        Ok(Response::new(found))
    }

    async fn get_report(&self, request: Request<GetReportRequest>) -> Answer<GetReportResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::report(&request).map_err(status)?;
        let asked = self.cells().await.into_iter();
        let asked = asked.map(|cell| (cell, request.clone()));
        let answers = ask_each!(self, patience, GetReport, asked).await?;
        let begins_ms = answers.given.iter().map(|(_, answer)| answer.begins_ms);
        let begins_ms = begins_ms.max().unwrap_or(0);
        let rows = answers.given.into_iter().map(|(_, answer)| answer.rows);
        let mut rows = convert::merged_report(rows);
        if matches!(request.by(), ReportBy::Unspecified | ReportBy::Queue) {
            convert::measure(&mut rows, self.0.floor().plan().as_ref());
        }
        Ok(Response::new(GetReportResponse {
            begins_ms,
            rows,
            missing_cells: answers.missing,
        }))
    }

    async fn end_conversation(
        &self,
        request: Request<EndConversationRequest>,
    ) -> Answer<EndConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::staff::end(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            EndConversation(request)
        )
        .map(Response::new)
    }

    async fn transfer_conversation(
        &self,
        request: Request<FloorServiceTransferConversationRequest>,
    ) -> Answer<FloorServiceTransferConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::staff::transfer(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            TransferConversation(request)
        )
        .map(Response::new)
    }

    async fn requeue_conversation(
        &self,
        request: Request<RequeueConversationRequest>,
    ) -> Answer<RequeueConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::staff::requeue(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            RequeueConversation(request)
        )
        .map(Response::new)
    }

    async fn assign_conversation(
        &self,
        request: Request<AssignConversationRequest>,
    ) -> Answer<AssignConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::staff::assign(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            AssignConversation(request)
        )
        .map(Response::new)
    }

    async fn release_conversation(
        &self,
        request: Request<ReleaseConversationRequest>,
    ) -> Answer<ReleaseConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::staff::release(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            ReleaseConversation(request)
        )
        .map(Response::new)
    }

    async fn set_agent_intent(
        &self,
        request: Request<SetAgentIntentRequest>,
    ) -> Answer<SetAgentIntentResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::staff::set_agent_intent(&request).map_err(status)?;
        let cell = self.0.homes().of_agent(&request.agent);
        ask!(self.0, cell.0, patience, SetAgentIntent(request)).map(Response::new)
    }

    async fn set_agent_group(
        &self,
        request: Request<SetAgentGroupRequest>,
    ) -> Answer<SetAgentGroupResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::staff::set_agent_group(&request).map_err(status)?;
        let cell = self.0.homes().of_agent(&request.agent);
        ask!(self.0, cell.0, patience, SetAgentGroup(request)).map(Response::new)
    }

    async fn pause_queue(&self, request: Request<PauseQueueRequest>) -> Answer<PauseQueueResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::staff::pause(&request).map_err(status)?;
        let asked = Asked::PauseQueue(request);
        self.do_in_each(asked, ErrorReason::QueuePaused, patience)
            .await?;
        Ok(Response::new(PauseQueueResponse {}))
    }

    async fn resume_queue(
        &self,
        request: Request<ResumeQueueRequest>,
    ) -> Answer<ResumeQueueResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::staff::resume(&request).map_err(status)?;
        let asked = Asked::ResumeQueue(request);
        self.do_in_each(asked, ErrorReason::QueueNotPaused, patience)
            .await?;
        Ok(Response::new(ResumeQueueResponse {}))
    }

    async fn explain_conversation(
        &self,
        request: Request<ExplainConversationRequest>,
    ) -> Answer<ExplainConversationResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        let conversation = check::conversation(&request.conversation_id).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            patience,
            ExplainConversation(request)
        )
        .map(Response::new)
    }

    async fn explain_agent(
        &self,
        request: Request<ExplainAgentRequest>,
    ) -> Answer<ExplainAgentResponse> {
        let patience = patience(request.metadata());
        let request = request.into_inner();
        check::name("agent", &request.agent).map_err(status)?;
        self.explain(request, patience).await.map(Response::new)
    }
}

#[cfg(test)]
#[path = "floor_test.rs"]
mod floor_test;
