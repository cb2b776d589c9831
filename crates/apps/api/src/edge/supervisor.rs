//! The edge implementation of `SupervisorService`.
//!
//! List calls query every cell and merge the results. They are linearizable and report the cells
//! that did not respond. Per-cell listings are in `leader` and the statistics stream is in
//! `stats_stream`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cell_handlers::convert;
use futures::future::join_all;
use grpc::api::v1::supervisor_service_server::SupervisorService;
use proto_api::v1::*;
use proto_internal::raft::v1::forward_call::Request as ForwardedRequest;
use proto_internal::raft::v1::forward_reply;
use requests::errors::{internal, no_routing_config, partially_applied, status};
use requests::{limits, validate};
use tonic::{Request, Response, Status};
use types::ids::CellId;

use super::calls::{CallOptions, ask, call_options};
use super::merge_pages::{self, CellPage};
use super::stream::Responses;
use super::{Edge, stats_stream};
use crate::shifts;

/// Implements `SupervisorService` on one node.
#[derive(Clone)]
pub struct SupervisorApi(pub Edge);

/// The results of a request sent to several cells.
pub(super) struct CellResponses<T> {
    /// The response of each cell that responded.
    pub(super) responses: Vec<(CellId, T)>,
    /// The names of the cells that did not respond.
    pub(super) missing: Vec<String>,
}

impl SupervisorApi {
    /// Returns all running cells, waiting until this node knows them. While the cluster is forming,
    /// returns the first cell, which then reports that condition.
    pub(super) async fn cells(&self) -> Vec<CellId> {
        self.0.locator().wait_until_synced().await;
        self.at_least_one(self.0.locator().cells())
    }

    fn at_least_one(&self, cells: Vec<CellId>) -> Vec<CellId> {
        match cells.is_empty() {
            true => vec![self.0.locator().default_cell()],
            false => cells,
        }
    }

    /// Sends each request to its cell concurrently. A cell that currently has no leader is omitted
    /// and listed as missing.
    ///
    /// # Errors
    ///
    /// Returns the first cell's refusal if no cell responds successfully.
    pub(super) async fn fan_out<T>(
        &self,
        requests: Vec<(CellId, ForwardedRequest)>,
        options: CallOptions,
        take: impl Fn(forward_reply::Response) -> Option<T>,
    ) -> Result<CellResponses<T>, Status> {
        let options = match requests.len() {
            0 | 1 => options,
            _ => options.at_most(limits::CELLS_WAIT),
        };
        // If the list of cells may be incomplete, report its source as missing too.
        let unsynced = self.0.locator().unsynced_source();
        let pending = requests.into_iter().map(|(cell, request)| async move {
            let answer = self.0.forward(cell.0, request, options).await;
            (cell, answer)
        });
        let mut answers = CellResponses {
            responses: Vec::new(),
            missing: Vec::from_iter(unsynced),
        };
        let mut refused = None;
        for (cell, answer) in join_all(pending).await {
            match answer.map(&take) {
                Ok(Some(answer)) => answers.responses.push((cell, answer)),
                Ok(None) => {
                    return Err(status(internal(
                        "the leader's response does not match the request type",
                    )));
                }
                Err(refusal) => {
                    // A refusal without a retry hint means that the cell has no matching data, not
                    // that it is missing.
                    if refusal.retry_after_ms > 0 {
                        answers.missing.push(self.0.locator().cell_name(cell));
                    }
                    refused.get_or_insert(refusal);
                }
            }
        }
        match refused {
            Some(refusal) if answers.responses.is_empty() => Err(status(refusal)),
            _ => Ok(answers),
        }
    }

    /// Applies the same action in every cell, including cells that are about to start. A retry
    /// after an error applies it only once per cell.
    ///
    /// `already_applied` is the refusal reason of a cell that is already in the requested state.
    async fn broadcast(
        &self,
        request: ForwardedRequest,
        already_applied: ErrorReason,
        options: CallOptions,
    ) -> Result<(), Status> {
        let cells = self.at_least_one(self.0.locator().all_cells());
        let pending = cells.into_iter().map(|cell| {
            let request = request.clone();
            async move {
                let done = self.0.forward(cell.0, request, options).await.map(drop);
                (self.0.locator().cell_name(cell), done)
            }
        });
        combine_results(join_all(pending).await, already_applied).map_err(status)
    }
}

/// Combines the per-cell results of a broadcast action. If any cell applied the action, or may
/// have, the result never claims that it was not applied.
fn combine_results(
    outcome: Vec<(String, Result<(), Refusal>)>,
    already_applied: ErrorReason,
) -> Result<(), Refusal> {
    let is_done = outcome.iter().any(|(_, outcome)| outcome.is_ok());
    let refused = outcome.into_iter();
    let refused =
        refused.filter_map(|(cell, outcome)| outcome.err().map(|refusal| (cell, refusal)));
    let (already, left): (Vec<_>, Vec<_>) =
        refused.partition(|(_, refusal)| refusal.reason() == already_applied);
    let is_unknown = |(_, refusal): &&(_, Refusal)| refusal.reason() == ErrorReason::OutcomeUnknown;
    let unknown = left.iter().find(is_unknown).map(|(_, refusal)| refusal);
    match (left.first(), already.into_iter().next()) {
        (Some((_, why)), _) if is_done => {
            let cells: Vec<&str> = left.iter().map(|(cell, _)| cell.as_str()).collect();
            Err(partially_applied(&cells.join(", "), why))
        }
        (Some((_, why)), _) => Err(unknown.unwrap_or(why).clone()),
        (None, Some((_, already))) if !is_done => Err(already),
        (None, _) => Ok(()),
    }
}

/// Sends one request to each cell and unwraps the responses of the same kind.
macro_rules! fan_out {
    ($floors:expr, $patience:expr, $kind:ident, $asked:expr) => {{
        let asked = $asked.map(|(cell, request)| (cell, ForwardedRequest::$kind(request)));
        let take = |response| match response {
            forward_reply::Response::$kind(answer) => Some(answer),
            _ => None,
        };
        $floors.fan_out(asked.collect(), $patience, take)
    }};
}

/// The result of a unary RPC.
type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl SupervisorService for SupervisorApi {
    type WatchRealtimeStatsStream = Responses<WatchRealtimeStatsResponse>;

    async fn watch_realtime_stats(
        &self,
        request: Request<WatchRealtimeStatsRequest>,
    ) -> RpcResult<Self::WatchRealtimeStatsStream> {
        stats_stream::start(&self.0, request.into_inner()).map(Response::new)
    }

    async fn list_queues(
        &self,
        request: Request<ListQueuesRequest>,
    ) -> RpcResult<ListQueuesResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let requests = self.cells().await.into_iter().map(|cell| (cell, request));
        let answers = fan_out!(self, options, ListQueues, requests).await?;
        let (indexes, queues): (Vec<u64>, Vec<_>) = answers
            .responses
            .into_iter()
            .map(|(_, listed)| (listed.applied_index, listed.queues))
            .unzip();
        Ok(Response::new(ListQueuesResponse {
            queues: convert::merge_queues(queues),
            applied_index: indexes.into_iter().sum(),
            missing_cells: answers.missing,
        }))
    }

    async fn get_queue(&self, request: Request<GetQueueRequest>) -> RpcResult<GetQueueResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::name("queue", &request.queue).map_err(status)?;
        let requests = self.cells().await.into_iter();
        let requests = requests.map(|cell| (cell, request.clone()));
        let answers = fan_out!(self, options, GetQueue, requests).await?;
        let mut result = GetQueueResponse {
            missing_cells: answers.missing,
            ..GetQueueResponse::default()
        };
        let mut queues = Vec::new();
        for (_, answer) in answers.responses {
            result.applied_index += answer.applied_index;
            result.waiting.extend(answer.waiting);
            queues.push(Vec::from_iter(answer.queue));
        }
        result.queue = convert::merge_queues(queues).pop();
        result
            .waiting
            .sort_by_key(|waiting| Reverse(waiting.waited_ms));
        result.waiting.truncate(limits::QUEUE_HEAD_MAX);
        Ok(Response::new(result))
    }

    async fn list_agents(
        &self,
        request: Request<ListAgentsRequest>,
    ) -> RpcResult<ListAgentsResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::name_or_empty("site", &request.site).map_err(status)?;
        validate::name_or_empty("page_token", &request.page_token).map_err(status)?;
        let size = limits::AGENTS_PAGE.size(request.page_size);
        let cells = self.cells().await;
        let requests = cells.iter().map(|cell| (*cell, request.clone()));
        let answers = fan_out!(self, options, ListAgents, requests).await?;
        let mut result = ListAgentsResponse {
            missing_cells: answers.missing,
            ..ListAgentsResponse::default()
        };
        // Every cell lists all configured agents, but only an agent's home cell is authoritative.
        // The merged page ends at the earliest page end of any cell, even if some agents on it
        // belong to a cell that did not respond.
        let mut ends: Option<String> = None;
        // Home cells that were not queried because they are not running yet.
        let mut forming = BTreeSet::new();
        for (cell, answer) in answers.responses {
            result.applied_index += answer.applied_index;
            let next = Some(answer.next_page_token).filter(|next| !next.is_empty());
            ends = ends.into_iter().chain(next).min();
            for agent in answer.agents {
                match self.0.locator().cell_for_agent(&agent.agent) {
                    home if home == cell => result.agents.push(agent),
                    home if !cells.contains(&home) => drop(forming.insert(home)),
                    _ => {}
                }
            }
        }
        let forming = forming
            .into_iter()
            .map(|cell| self.0.locator().cell_name(cell));
        result.missing_cells.extend(forming);
        result
            .agents
            .sort_by(|one, other| one.agent.cmp(&other.agent));
        if let Some(last) = &ends {
            result.agents.retain(|agent| agent.agent <= *last);
        }
        if result.agents.len() > size {
            result.agents.truncate(size);
            ends = result.agents.last().map(|agent| agent.agent.clone());
        }
        result.next_page_token = ends.unwrap_or_default();
        Ok(Response::new(result))
    }

    async fn list_shifts(
        &self,
        request: Request<ListShiftsRequest>,
    ) -> RpcResult<ListShiftsResponse> {
        let mut request = request.into_inner();
        validate::name_or_empty("site", &request.site).map_err(status)?;
        validate::name_or_empty("page_token", &request.page_token).map_err(status)?;
        if request.at_wall_ms == 0 {
            request.at_wall_ms = self.0.clock().now_ms();
        }
        let plan = self
            .0
            .stats_source()
            .routing_config()
            .ok_or_else(|| status(no_routing_config()))?;
        Ok(Response::new(shifts::shifts(&plan, &request)))
    }

    async fn get_agent(&self, request: Request<GetAgentRequest>) -> RpcResult<GetAgentResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::name("agent", &request.agent).map_err(status)?;
        let home = self.0.locator().cell_for_agent(&request.agent);
        let mut result = ask!(self.0, home.0, options, GetAgent(request.clone()))?;
        let others = self.cells().await.into_iter().filter(|cell| *cell != home);
        let requests = others.map(|cell| (cell, request.clone()));
        // Add the agent's conversations in other cells. The call still succeeds if those cells do
        // not respond.
        if let Ok(answers) = fan_out!(self, options, GetAgent, requests).await {
            let more = answers.responses.into_iter();
            let more = more.flat_map(|(_, answer)| answer.conversations);
            result.conversations.extend(more);
        }
        Ok(Response::new(result))
    }

    async fn list_conversations(
        &self,
        request: Request<ListConversationsRequest>,
    ) -> RpcResult<ListConversationsResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::name_or_empty("queue", &request.queue).map_err(status)?;
        validate::name_or_empty("agent", &request.agent).map_err(status)?;
        let cursors =
            merge_pages::cell_cursors(&self.cells().await, &request.page_token).map_err(status)?;
        let requests = cursors.iter().map(|(cell, cursor)| {
            let page_token = cursor.clone();
            let request = ListConversationsRequest {
                page_token,
                ..request.clone()
            };
            (*cell, request)
        });
        let answers = fan_out!(self, options, ListConversations, requests).await?;
        let applied = answers
            .responses
            .iter()
            .map(|(_, answer)| answer.applied_index);
        let applied_index = applied.sum();
        let parts = answers
            .responses
            .into_iter()
            .map(|(cell, answer)| CellPage {
                cell,
                rows: answer.conversations,
                next: answer.next_page_token,
            });
        let size = limits::CONVERSATIONS_PAGE.size(request.page_size);
        let (conversations, next_page_token) = merge_pages::merge(
            &cursors,
            parts.collect(),
            size,
            merge_pages::longest_waiting_first,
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
    ) -> RpcResult<GetConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            GetConversation(request)
        )
        .map(Response::new)
    }

    async fn search_archive(
        &self,
        request: Request<SearchArchiveRequest>,
    ) -> RpcResult<SearchArchiveResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        for (field, name) in [
            ("customer", &request.customer),
            ("account", &request.account),
            ("agent", &request.agent),
        ] {
            validate::name_or_empty(field, name).map_err(status)?;
        }
        let cursors =
            merge_pages::cell_cursors(&self.cells().await, &request.page_token).map_err(status)?;
        let requests = cursors.iter().map(|(cell, cursor)| {
            let page_token = cursor.clone();
            let request = SearchArchiveRequest {
                page_token,
                ..request.clone()
            };
            (*cell, request)
        });
        let answers = fan_out!(self, options, SearchArchive, requests).await?;
        let mut found = SearchArchiveResponse {
            missing_cells: answers.missing,
            ..SearchArchiveResponse::default()
        };
        let mut parts = Vec::new();
        for (cell, answer) in answers.responses {
            found.damaged += answer.damaged;
            found.lost.extend(answer.lost);
            parts.push(CellPage {
                cell,
                rows: answer.conversations,
                next: answer.next_page_token,
            });
        }
        let size = limits::ARCHIVE_PAGE.size(request.page_size);
        (found.conversations, found.next_page_token) =
            merge_pages::merge(&cursors, parts, size, merge_pages::newest_end_first);
        Ok(Response::new(found))
    }

    async fn get_report(&self, request: Request<GetReportRequest>) -> RpcResult<GetReportResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::report(&request).map_err(status)?;
        let requests = self.cells().await.into_iter();
        let requests = requests.map(|cell| (cell, request.clone()));
        let answers = fan_out!(self, options, GetReport, requests).await?;
        let oldest_day_ms = answers
            .responses
            .iter()
            .map(|(_, answer)| answer.oldest_day_ms);
        let oldest_day_ms = oldest_day_ms.max().unwrap_or(0);
        let rows = answers.responses.into_iter().map(|(_, answer)| answer.rows);
        let mut rows = convert::merge_report(rows);
        if matches!(
            request.group_by(),
            ReportDimension::Unspecified | ReportDimension::Queue
        ) {
            convert::set_service_levels(&mut rows, self.0.stats_source().routing_config().as_ref());
        }
        Ok(Response::new(GetReportResponse {
            oldest_day_ms,
            rows,
            missing_cells: answers.missing,
        }))
    }

    async fn end_conversation(
        &self,
        request: Request<EndConversationRequest>,
    ) -> RpcResult<EndConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::supervisor::end(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            EndConversation(request)
        )
        .map(Response::new)
    }

    async fn transfer_conversation(
        &self,
        request: Request<SupervisorServiceTransferConversationRequest>,
    ) -> RpcResult<SupervisorServiceTransferConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::supervisor::transfer(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            TransferConversation(request)
        )
        .map(Response::new)
    }

    async fn requeue_conversation(
        &self,
        request: Request<RequeueConversationRequest>,
    ) -> RpcResult<RequeueConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::supervisor::requeue(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            RequeueConversation(request)
        )
        .map(Response::new)
    }

    async fn assign_conversation(
        &self,
        request: Request<AssignConversationRequest>,
    ) -> RpcResult<AssignConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::supervisor::assign(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            AssignConversation(request)
        )
        .map(Response::new)
    }

    async fn unquarantine_conversation(
        &self,
        request: Request<UnquarantineConversationRequest>,
    ) -> RpcResult<UnquarantineConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::supervisor::unquarantine(&request).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            UnquarantineConversation(request)
        )
        .map(Response::new)
    }

    async fn set_agent_status(
        &self,
        request: Request<SetAgentStatusRequest>,
    ) -> RpcResult<SetAgentStatusResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::supervisor::set_agent_status(&request).map_err(status)?;
        let cell = self.0.locator().cell_for_agent(&request.agent);
        ask!(self.0, cell.0, options, SetAgentStatus(request)).map(Response::new)
    }

    async fn reassign_agent(
        &self,
        request: Request<ReassignAgentRequest>,
    ) -> RpcResult<ReassignAgentResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::supervisor::reassign_agent(&request).map_err(status)?;
        let cell = self.0.locator().cell_for_agent(&request.agent);
        ask!(self.0, cell.0, options, ReassignAgent(request)).map(Response::new)
    }

    async fn pause_queue(
        &self,
        request: Request<PauseQueueRequest>,
    ) -> RpcResult<PauseQueueResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::supervisor::pause(&request).map_err(status)?;
        let requests = ForwardedRequest::PauseQueue(request);
        self.broadcast(requests, ErrorReason::QueuePaused, options)
            .await?;
        Ok(Response::new(PauseQueueResponse {}))
    }

    async fn resume_queue(
        &self,
        request: Request<ResumeQueueRequest>,
    ) -> RpcResult<ResumeQueueResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::supervisor::resume(&request).map_err(status)?;
        let requests = ForwardedRequest::ResumeQueue(request);
        self.broadcast(requests, ErrorReason::QueueNotPaused, options)
            .await?;
        Ok(Response::new(ResumeQueueResponse {}))
    }

    async fn explain_conversation(
        &self,
        request: Request<ExplainConversationRequest>,
    ) -> RpcResult<ExplainConversationResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        let conversation = validate::conversation(&request.conversation_id).map_err(status)?;
        ask!(
            self.0,
            conversation.cell.0,
            options,
            ExplainConversation(request)
        )
        .map(Response::new)
    }

    async fn explain_agent(
        &self,
        request: Request<ExplainAgentRequest>,
    ) -> RpcResult<ExplainAgentResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::name("agent", &request.agent).map_err(status)?;
        self.explain(request, options).await.map(Response::new)
    }
}

#[cfg(test)]
mod supervisor_test;
