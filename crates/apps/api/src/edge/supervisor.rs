//! The parts of `SupervisorService` that run on the edge, most of which involve every cell.
//!
//! List calls query every cell and merge the results. They report the cells that did not
//! respond. Per-cell listings are in `cell::handlers`.

use std::collections::BTreeSet;

use cell::handlers::convert;
use futures::future::join_all;
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::errors::{field_invalid, no_routing_config, partially_applied};
use ports::requests::methods::{Handler, Handlers};
use ports::requests::{limits, normalize, validate};
use proto_api::rpc::Rpc;
use proto_api::v1::*;
use proto_internal::raft::v1::ForwardCall;
use types::ids::CellId;

use super::Edge;
use super::calls::with_timeout_at_most;
use super::merge_pages::{self, CellCursors, CellPage, Source};
use crate::shifts;

pub(super) fn declare(handlers: &mut Handlers<Edge>) {
    all_cells::<ListQueuesRequest>(handlers, |edge, request, call| {
        Box::pin(edge.list_queues(request, call))
    });
    all_cells::<GetQueueRequest>(handlers, |edge, request, call| {
        Box::pin(edge.get_queue(request, call))
    });
    all_cells::<ListAgentsRequest>(handlers, |edge, request, call| {
        Box::pin(edge.list_agents(request, call))
    });
    handlers.add::<ListShiftsRequest>(|edge, request, call| {
        Box::pin(async move { edge.list_shifts(request, call) })
    });
    all_cells::<GetAgentRequest>(handlers, |edge, request, call| {
        Box::pin(edge.get_agent(request, call))
    });
    all_cells::<ListConversationsRequest>(handlers, |edge, request, call| {
        Box::pin(edge.list_conversations(request, call))
    });
    all_cells::<SearchArchiveRequest>(handlers, |edge, request, call| {
        Box::pin(edge.search_archive(request, call))
    });
    all_cells::<PauseQueueRequest>(handlers, |edge, request, call| {
        Box::pin(edge.pause_queue(request, call))
    });
    all_cells::<ResumeQueueRequest>(handlers, |edge, request, call| {
        Box::pin(edge.resume_queue(request, call))
    });
    all_cells::<ExplainAgentRequest>(handlers, |edge, request, call| {
        Box::pin(edge.explain_agent(request, call))
    });
}

/// Declares a method whose handler sends the request to several cells and merges the responses.
///
/// # Panics
///
/// Panics if the cells have no handler for the method, which fails every test that builds the table.
fn all_cells<R: Rpc>(handlers: &mut Handlers<Edge>, handler: Handler<Edge, R>) {
    assert!(cell::handlers::HANDLERS.contains(R::PATH), "cells do not handle {}", R::PATH);
    handlers.add::<R>(handler);
}

/// The results of a request sent to several cells.
pub(super) struct CellResponses<T, K = CellId> {
    /// The response of each cell that responded.
    pub(super) responses: Vec<(K, T)>,
    /// The names of the cells that did not respond.
    pub(super) missing: Vec<String>,
}

impl Edge {
    /// Returns all running cells, waiting until this node knows them. While the cluster is still
    /// forming, returns only the first cell, whose response tells the caller that the cluster is
    /// not ready.
    pub(super) async fn cells(&self) -> Vec<CellId> {
        self.locator().wait_until_synced().await;
        self.at_least_one(self.locator().cells())
    }

    fn at_least_one(&self, cells: Vec<CellId>) -> Vec<CellId> {
        if cells.is_empty() { vec![self.locator().default_cell()] } else { cells }
    }

    /// Sends each request to its cell concurrently. A cell that currently has no leader is omitted
    /// and listed as missing.
    ///
    /// # Errors
    ///
    /// Returns the first cell's refusal if no cell responds successfully.
    pub(super) async fn fan_out<R: Rpc>(
        &self,
        requests: Vec<(CellId, R)>,
        call: &ForwardCall,
    ) -> Result<CellResponses<R::Response>, Refusal> {
        self.fan_out_by(requests, |cell| cell, call).await
    }

    /// Like [`Self::fan_out`], for requests of which several can go to the same cell.
    async fn fan_out_by<K: Copy, R: Rpc>(
        &self,
        requests: Vec<(K, R)>,
        cell_of: fn(K) -> CellId,
        call: &ForwardCall,
    ) -> Result<CellResponses<R::Response, K>, Refusal> {
        let call = &match requests.len() {
            0 | 1 => call.clone(),
            _ => with_timeout_at_most(call, limits::CELLS_WAIT),
        };
        // If the list of cells may be incomplete, report its source as missing too.
        let unsynced = self.locator().unsynced_source();
        let pending = requests.into_iter().map(|(key, request)| async move {
            let answer = self.forward(cell_of(key).0, &request, call).await;
            (key, answer)
        });
        let mut answers =
            CellResponses { responses: Vec::new(), missing: Vec::from_iter(unsynced) };
        let mut refused = None;
        for (key, answer) in join_all(pending).await {
            match answer {
                Ok(answer) => answers.responses.push((key, answer)),
                Err(refusal) => {
                    // A refusal without a retry hint means that the cell has no matching data, not
                    // that it is missing.
                    let name = self.locator().cell_name(cell_of(key));
                    if refusal.retry_after_ms > 0 && !answers.missing.contains(&name) {
                        answers.missing.push(name);
                    }
                    refused.get_or_insert(refusal);
                }
            }
        }
        match refused {
            Some(refusal) if answers.responses.is_empty() => Err(refusal),
            _ => Ok(answers),
        }
    }

    /// Applies the same action in every cell, including cells that are about to start. A retry
    /// after an error applies it only once per cell.
    ///
    /// `already_applied` lists the refusal reasons of a cell that is already in the requested state.
    async fn broadcast(
        &self,
        request: &impl Rpc,
        already_applied: &[ErrorReason],
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let cells = self.at_least_one(self.locator().all_cells());
        let pending = cells.into_iter().map(|cell| async move {
            let done = self.forward(cell.0, request, call).await.map(drop);
            (self.locator().cell_name(cell), done)
        });
        combine_results(join_all(pending).await, already_applied)
    }
}

/// Combines the per-cell results of a broadcast action. If any cell applied the action, or may
/// have, the result never claims that it was not applied.
fn combine_results(
    outcome: Vec<(String, Result<(), Refusal>)>,
    already_applied: &[ErrorReason],
) -> Result<(), Refusal> {
    let is_done = outcome.iter().any(|(_, outcome)| outcome.is_ok());
    let refused = outcome.into_iter();
    let refused =
        refused.filter_map(|(cell, outcome)| outcome.err().map(|refusal| (cell, refusal)));
    let (already, left): (Vec<_>, Vec<_>) =
        refused.partition(|(_, refusal)| already_applied.contains(&refusal.reason()));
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

impl Edge {
    async fn list_queues(
        &self,
        request: &ListQueuesRequest,
        call: &ForwardCall,
    ) -> Result<ListQueuesResponse, Refusal> {
        let requests = self.cells().await.into_iter().map(|cell| (cell, *request));
        let answers = self.fan_out(requests.collect(), call).await?;
        let (indexes, queues): (Vec<u64>, Vec<_>) = answers
            .responses
            .into_iter()
            .map(|(_, listed)| (listed.applied_index, listed.queues))
            .unzip();
        Ok(ListQueuesResponse {
            queues: convert::merge_queues(queues),
            applied_index: indexes.into_iter().sum(),
            missing_cells: answers.missing,
        })
    }

    async fn get_queue(
        &self,
        request: &GetQueueRequest,
        call: &ForwardCall,
    ) -> Result<GetQueueResponse, Refusal> {
        validate::name("queue", &request.queue)?;
        let requests = self.cells().await.into_iter();
        let requests = requests.map(|cell| (cell, request.clone()));
        let answers = self.fan_out(requests.collect(), call).await?;
        let mut result =
            GetQueueResponse { missing_cells: answers.missing, ..GetQueueResponse::default() };
        let (mut queues, mut heads) = (Vec::new(), Vec::new());
        for (cell, answer) in answers.responses {
            result.applied_index += answer.applied_index;
            let source = Source { cell, spelling: 0 };
            heads.push(CellPage { source, rows: answer.waiting, next: String::new() });
            queues.push(Vec::from_iter(answer.queue));
        }
        result.queue = convert::merge_queues(queues).pop();
        let (size, order) = (limits::QUEUE_HEAD_MAX, merge_pages::first_in_line);
        (result.waiting, _) = merge_pages::merge(&CellCursors::new(), heads, size, order);
        Ok(result)
    }

    async fn list_agents(
        &self,
        request: &ListAgentsRequest,
        call: &ForwardCall,
    ) -> Result<ListAgentsResponse, Refusal> {
        validate::name_or_empty("site", &request.site)?;
        let size = limits::AGENTS_PAGE.size(request.page_size);
        let cells = self.cells().await;
        let requests = cells.iter().map(|cell| (*cell, request.clone()));
        let answers = self.fan_out(requests.collect(), call).await?;
        let mut result =
            ListAgentsResponse { missing_cells: answers.missing, ..ListAgentsResponse::default() };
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
                match self.locator().cell_for_agent(&agent.agent) {
                    home if home == cell => result.agents.push(agent),
                    home if !cells.contains(&home) => drop(forming.insert(home)),
                    _ => {}
                }
            }
        }
        let forming = forming.into_iter().map(|cell| self.locator().cell_name(cell));
        result.missing_cells.extend(forming);
        result.agents.sort_by(|one, other| one.agent.cmp(&other.agent));
        if let Some(last) = &ends {
            result.agents.retain(|agent| agent.agent <= *last);
        }
        if result.agents.len() > size {
            result.agents.truncate(size);
            ends = result.agents.last().map(|agent| agent.agent.clone());
        }
        result.next_page_token = ends.unwrap_or_default();
        Ok(result)
    }

    fn list_shifts(
        &self,
        request: &ListShiftsRequest,
        call: &ForwardCall,
    ) -> Result<ListShiftsResponse, Refusal> {
        let mut request = request.clone();
        validate::name_or_empty("site", &request.site)?;
        if request.at_wall_ms == 0 {
            request.at_wall_ms = self.clock().now_ms();
        }
        let config = self.stats_source().routing_config().ok_or_else(no_routing_config)?;
        let scope = StaffScope::of(call.principal.as_deref());
        let plans = router::AgentPlans::read(&self.stats_source().control_records());
        Ok(shifts::shifts(&config, &plans, &request, &scope))
    }

    async fn get_agent(
        &self,
        request: &GetAgentRequest,
        call: &ForwardCall,
    ) -> Result<GetAgentResponse, Refusal> {
        validate::name("agent", &request.agent)?;
        let home = self.locator().cell_for_agent(&request.agent);
        let mut result = self.forward(home.0, request, call).await?;
        let others = self.cells().await.into_iter().filter(|cell| *cell != home);
        let requests = others.map(|cell| (cell, request.clone()));
        // Add the agent's conversations in other cells. The call still succeeds if those cells do
        // not respond.
        if let Ok(answers) = self.fan_out(requests.collect(), call).await {
            let more = answers.responses.into_iter();
            let more = more.flat_map(|(_, answer)| answer.conversations);
            result.conversations.extend(more);
        }
        Ok(result)
    }

    async fn cursors(&self, spellings: &[String], token: &str) -> Result<CellCursors, Refusal> {
        merge_pages::cell_cursors(&self.cells().await, spellings.len(), token)
    }

    /// Asks each source for its next page. `page_of` makes the request from a spelling and a cursor.
    async fn read_pages<R: Rpc>(
        &self,
        cursors: &CellCursors,
        spellings: &[String],
        page_of: impl Fn(String, String) -> R,
        call: &ForwardCall,
    ) -> Result<CellResponses<R::Response, Source>, Refusal> {
        let requests = cursors.iter().map(|(source, cursor)| {
            (*source, page_of(spellings[source.spelling].clone(), cursor.clone()))
        });
        self.fan_out_by(requests.collect(), |source| source.cell, call).await
    }

    async fn list_conversations(
        &self,
        request: &ListConversationsRequest,
        call: &ForwardCall,
    ) -> Result<ListConversationsResponse, Refusal> {
        validate::name_or_empty("queue", &request.queue)?;
        ConversationState::try_from(request.state)
            .map_err(|_| field_invalid("state", "is not a conversation state"))?;
        validate::name_or_empty("agent", &request.agent)?;
        let spellings = self.spellings(&request.account, &request.customer, call).await;
        let cursors = self.cursors(&spellings, &request.page_token).await?;
        let page_of = |customer, page_token| ListConversationsRequest {
            customer,
            page_token,
            ..request.clone()
        };
        let answers = self.read_pages(&cursors, &spellings, page_of, call).await?;
        let applied = answers.responses.iter().map(|(_, answer)| answer.applied_index);
        let applied_index = applied.sum();
        let parts = answers.responses.into_iter().map(|(source, answer)| CellPage {
            source,
            rows: answer.conversations,
            next: answer.next_page_token,
        });
        let size = limits::CONVERSATIONS_PAGE.size(request.page_size);
        let (conversations, next_page_token) =
            merge_pages::merge(&cursors, parts.collect(), size, merge_pages::list_order);
        Ok(ListConversationsResponse {
            conversations,
            next_page_token,
            applied_index,
            missing_cells: answers.missing,
        })
    }

    async fn search_archive(
        &self,
        request: &SearchArchiveRequest,
        call: &ForwardCall,
    ) -> Result<SearchArchiveResponse, Refusal> {
        let mut request = request.clone();
        if !request.customer.is_empty() {
            request.customer = normalize::customer(&request.customer);
            validate::customer_id(&request.customer)?;
        }
        validate::name_or_empty("account", &request.account)?;
        validate::name_or_empty("agent", &request.agent)?;
        let spellings = self.spellings(&request.account, &request.customer, call).await;
        let cursors = self.cursors(&spellings, &request.page_token).await?;
        let page_of =
            |customer, page_token| SearchArchiveRequest { customer, page_token, ..request.clone() };
        let answers = self.read_pages(&cursors, &spellings, page_of, call).await?;
        let mut found = SearchArchiveResponse {
            missing_cells: answers.missing,
            ..SearchArchiveResponse::default()
        };
        let mut parts = Vec::new();
        for (source, answer) in answers.responses {
            found.damaged += answer.damaged;
            for lost in answer.lost {
                if !found.lost.contains(&lost) {
                    found.lost.push(lost);
                }
            }
            parts.push(CellPage {
                source,
                rows: answer.conversations,
                next: answer.next_page_token,
            });
        }
        let size = limits::ARCHIVE_PAGE.size(request.page_size);
        (found.conversations, found.next_page_token) =
            merge_pages::merge(&cursors, parts, size, merge_pages::newest_end_first);
        Ok(found)
    }

    async fn pause_queue(
        &self,
        request: &PauseQueueRequest,
        call: &ForwardCall,
    ) -> Result<PauseQueueResponse, Refusal> {
        validate::supervisor::pause(request)?;
        self.broadcast(request, &[ErrorReason::QueuePaused], call).await?;
        Ok(PauseQueueResponse { queue: self.changed_queue(&request.queue, call).await })
    }

    async fn resume_queue(
        &self,
        request: &ResumeQueueRequest,
        call: &ForwardCall,
    ) -> Result<ResumeQueueResponse, Refusal> {
        validate::supervisor::resume(request)?;
        // Only some cells may still know a removed queue.
        let not_paused = [ErrorReason::QueueNotPaused, ErrorReason::QueueNotFound];
        self.broadcast(request, &not_paused, call).await?;
        Ok(ResumeQueueResponse { queue: self.changed_queue(&request.queue, call).await })
    }

    /// Returns a queue that a call has changed, unless its figures would lack those of a cell.
    async fn changed_queue(&self, queue: &str, call: &ForwardCall) -> Option<QueueView> {
        let request = GetQueueRequest { queue: queue.to_owned() };
        let mut read = call.clone();
        read.attached_txn.clear();
        let shown = self.get_queue(&request, &read).await.inspect_err(|refused| {
            tracing::warn!(queue, error = %refused.message, "failed to read a changed queue");
        });
        let shown = shown.ok()?;
        shown.queue.filter(|_| shown.missing_cells.is_empty())
    }
}

#[cfg(test)]
mod supervisor_test;
