//! Read-only listings of one cell, for supervisors and agents.
//!
//! Any replica that is recent enough for the caller serves them. They are paginated, with a capped
//! page size. Each response includes the applied index that it reflects. `convert` builds the response
//! messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use acd::State;
use acd::command::refusal::Refusal as Domain;
use acd::conversation::{Conversation, Phase};
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::errors::field_invalid;
use ports::requests::methods::{Handlers, Target};
use ports::requests::{limits, normalize, validate};
use ports::{ArchiveCursor, ArchiveFilter, ArchiveQuery};
use proto_api::v1::*;
use proto_internal::raft::v1::ForwardCall;
use types::ids::{AccountId, AgentId, ConversationId, CustomerKey, LogIndex, QueueId};
use types::routing_config::RoutingConfig;

use super::page_token::{PageCursor, limit_page_bytes};
use crate::actors::archive_key;
use crate::handlers::LeaderHandler;
use crate::handlers::convert::{self, StateAt};
use crate::handlers::customers::queue_position::{QueuePositions, is_in_line};
use crate::handlers::staff::access::missing;
use crate::requests::{acd_refusal as refused_by_domain, action_error};

/// Declares the reads. The edge sends those without a route to several cells and merges the results.
pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<ListQueuesRequest>(|leader, _, call| {
        Box::pin(async move {
            let (scope, mut found) = (leader.scope_of(call), leader.list_queues().await?);
            found.queues.retain(|row| scope.covers_queue(&row.queue));
            Ok(found)
        })
    });
    handlers.add::<GetQueueRequest>(|leader, request, call| {
        Box::pin(async move {
            let scope = leader.scope_of(call);
            StaffScope::require(scope.covers_queue(&request.queue), "this queue")?;
            let mut found = leader.get_queue(request).await?;
            leader.retain_covered(&scope, &mut found.waiting);
            Ok(found)
        })
    });
    handlers.add::<ListAgentsRequest>(|leader, request, call| {
        Box::pin(async move {
            let scope = leader.scope_of(call);
            // Services poll this, and their copy is soon older than a barrier could prevent.
            if call.principal.as_ref().is_some_and(|caller| caller.is_service()) {
                return Ok(leader.read_local(|state| list_agents(state, request, &scope)));
            }
            leader.read_linearizable(|state| list_agents(state, request, &scope)).await
        })
    });
    handlers.add::<GetAgentRequest>(|leader, request, call| {
        Box::pin(async move {
            let mut found = leader.get_agent(request).await?;
            leader.retain_covered(&leader.scope_of(call), &mut found.conversations);
            Ok(found)
        })
    });
    handlers.add::<ListConversationsRequest>(|leader, request, call| {
        Box::pin(leader.list_conversations(request, leader.scope_of(call)))
    });
    handlers.add::<ExplainAgentRequest>(|leader, request, call| {
        Box::pin(async move {
            let mut found = leader.explain_agent(request).await?;
            leader.filter_explanation(&leader.scope_of(call), &mut found);
            Ok(found)
        })
    });
    handlers.routed::<GetConversationRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.get_conversation(request, call)),
    );
    handlers.routed::<ExplainConversationRequest>(
        |request| Target::conversation(&request.conversation_id),
        |leader, request, call| Box::pin(leader.explain_conversation(request, call)),
    );
}

fn list_agents(
    state: StateAt<'_>,
    request: &ListAgentsRequest,
    scope: &StaffScope,
) -> ListAgentsResponse {
    let size = limits::AGENTS_PAGE.size(request.page_size);
    let config = state.routing_config().map(Arc::as_ref);
    let mut agents = state
        .agents()
        .filter(|agent| !agent.retired || agent.session.is_some())
        .filter(|agent| request.site.is_empty() || agent.profile.site.as_str() == request.site)
        .filter(|agent| agent.name.as_str() > request.page_token.as_str())
        .filter(|agent| scope.covers_agent(config, agent.name.as_str()));
    let page: Vec<_> = agents.by_ref().take(size).collect();
    let more = agents.next().is_some();
    let last = page.last().filter(|_| more);
    ListAgentsResponse {
        next_page_token: last.map(|agent| agent.name.to_string()).unwrap_or_default(),
        agents: page
            .iter()
            .filter_map(|agent| convert::agent_summary(state, &agent.name))
            .collect(),
        applied_index: state.meta().applied.0,
        missing_cells: Vec::new(),
    }
}

impl LeaderHandler {
    /// Runs a closure on the cell state as a linearizable read.
    pub(crate) async fn read_linearizable<T: Send>(
        &self,
        reader: impl FnOnce(StateAt<'_>) -> T + Send,
    ) -> Result<T, Refusal> {
        let view = self.handle.view();
        self.handle
            .read(|cell| reader(StateAt::new(cell.state(), view.now_with_state(cell))))
            .await
            .map_err(|error| action_error(&error))
    }

    /// Runs a closure on the local replica's state, without confirming leadership.
    pub(crate) fn read_local<T>(&self, reader: impl FnOnce(StateAt<'_>) -> T) -> T {
        let view = self.handle.view();
        view.with(|cell, _| reader(StateAt::new(cell.state(), view.now_with_state(cell))))
    }

    pub(crate) async fn list_queues(&self) -> Result<ListQueuesResponse, Refusal> {
        self.learn_of_other_cells()?;
        let mut found = self
            .read_linearizable(|state| ListQueuesResponse {
                queues: convert::queue_views_worst_first(state, &self.positions),
                applied_index: state.meta().applied.0,
                missing_cells: Vec::new(),
            })
            .await?;
        // `fill_hours` reads the cell state itself, so it must run after the read above has
        // finished.
        let queues = found.queues.iter_mut();
        queues.for_each(|view| self.fill_hours(view));
        Ok(found)
    }

    pub(crate) async fn get_queue(
        &self,
        request: &GetQueueRequest,
    ) -> Result<GetQueueResponse, Refusal> {
        let name = QueueId::new(&request.queue).map_err(|error| field_invalid("queue", error))?;
        self.learn_of_other_cells()?;
        let mut found = self
            .read_linearizable(|state| {
                let queue =
                    convert::queue_view(state, &self.positions, &name).ok_or_else(|| {
                        refused_by_domain(&Domain::QueueNotFound { queue: name.clone() })
                    })?;
                let head: Vec<_> =
                    state.queued_conversations(&name).take(limits::QUEUE_HEAD_MAX).collect();
                let waiting = self.positions.summaries(state, &head);
                Ok(GetQueueResponse {
                    queue: Some(queue),
                    waiting,
                    applied_index: state.meta().applied.0,
                    missing_cells: Vec::new(),
                })
            })
            .await??;
        if let Some(queue) = &mut found.queue {
            self.fill_hours(queue);
        }
        Ok(found)
    }

    pub(crate) async fn get_agent(
        &self,
        request: &GetAgentRequest,
    ) -> Result<GetAgentResponse, Refusal> {
        let name = convert::agent_name(&request.agent)?;
        self.learn_of_other_cells()?;
        self.read_linearizable(|state| {
            let agent = convert::agent_summary(state, &name)
                .ok_or_else(|| refused_by_domain(&Domain::AgentNotFound { agent: name.clone() }))?;
            let view = state.agent_view(&name);
            let ids = view
                .map(|view| [view.conversations, view.personal_queue].concat())
                .unwrap_or_default();
            let mut conversations = self.positions.summaries(state, &ids);
            for wrap_up in state.agent(&name).iter().flat_map(|found| &found.wrap_ups) {
                conversations.push(convert::wrap_up_summary(state, &name, wrap_up));
            }
            Ok(GetAgentResponse {
                agent: Some(agent),
                conversations,
                applied_index: state.meta().applied.0,
            })
        })
        .await?
    }

    pub(crate) async fn list_conversations(
        &self,
        request: &ListConversationsRequest,
        scope: StaffScope,
    ) -> Result<ListConversationsResponse, Refusal> {
        let criteria = ConversationFilter::from_request(request, scope, self.adopted_config())?;
        if matches!(criteria.state, ConversationState::Closed | ConversationState::Abandoned) {
            return self.list_ended_conversations(&criteria).await;
        }
        let mut scan = ListingScan::default();
        let begin = |state: StateAt<'_>| -> Result<(), Refusal> {
            criteria.check_names(&state)?;
            criteria.scan(&state, &mut scan);
            Ok(())
        };
        self.read_linearizable(begin).await??;
        let view = self.handle.view();
        while !scan.finished {
            // A cell can hold a million conversations. Yield between batches so that a listing does
            // not block other work.
            tokio::task::yield_now().await;
            view.with(|cell, _| criteria.scan(cell.state(), &mut scan));
        }

        if scan.has_position {
            self.learn_of_other_cells()?;
        }
        let mut page = self.read_local(|state| criteria.list(scan, state, &self.positions));
        page.conversations.retain(|row| {
            row.state() != ConversationState::WrapUp
                || validate::conversation(&row.conversation_id)
                    .is_ok_and(|id| self.check_not_erased(id, None).is_ok())
        });
        Ok(page)
    }

    /// Lists ended conversations from the state and the archive, so that one that is archived
    /// between two pages keeps its position.
    async fn list_ended_conversations(
        &self,
        criteria: &ConversationFilter,
    ) -> Result<ListConversationsResponse, Refusal> {
        let check =
            |state: StateAt<'_>| criteria.check_names(&state).map(|()| state.meta().applied.0);
        let applied_index = self.read_linearizable(check).await??;
        let query = ArchiveQuery {
            by: match (&criteria.customer, &criteria.agent) {
                (Some((account, key)), _) => ArchiveFilter::Customer(archive_key(account, key)),
                (None, Some(agent)) => ArchiveFilter::Agent(agent.to_string()),
                (None, None) => ArchiveFilter::Time,
            },
            from_ms: 0,
            to_ms: u64::MAX,
            after: criteria.after.map(ArchiveCursor::from),
            size: criteria.size,
        };
        let wanted = |found: &Conversation| {
            criteria.is_match(found) && (criteria.include_synthetic || !found.synthetic)
        };
        let page = self.list_ended(query, wanted).await?;
        Ok(ListConversationsResponse {
            conversations: page.conversations,
            next_page_token: page.next_page_token,
            applied_index,
            missing_cells: Vec::new(),
        })
    }

    pub(crate) async fn get_conversation(
        &self,
        request: &GetConversationRequest,
        call: &ForwardCall,
    ) -> Result<GetConversationResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        let found = self.find(id).await?;
        self.authorize_staff_read(call, &found).await?;
        let (receipts, names) = (found.routing_decisions.iter(), &|cell| self.cell_name(cell));
        Ok(GetConversationResponse {
            conversation: Some(self.current_summary(&found)?),
            routing_decisions: receipts.map(|one| convert::routing_decision(one, names)).collect(),
            applied_index: self.handle.view().with(|_, applied| applied.0),
        })
    }

    /// Looks up a conversation with a linearizable read, falling back to the archive. An erased
    /// conversation is not found.
    pub(crate) async fn find(&self, id: ConversationId) -> Result<Arc<Conversation>, Refusal> {
        let found = self.handle.conversation(id).await;
        let found = found.map_err(|error| action_error(&error))?;
        if self.is_erased(&found) { Err(missing(id)) } else { Ok(found) }
    }

    /// Returns a conversation's summary with its current queue position and wait estimate.
    pub(crate) fn summary(&self, found: &Conversation) -> ConversationSummary {
        self.read_local(|state| self.positions.summary(state, found))
    }

    /// Like [`Self::summary`], for a read that a follower can serve.
    pub(crate) fn current_summary(
        &self,
        found: &Conversation,
    ) -> Result<ConversationSummary, Refusal> {
        if is_in_line(found) {
            self.learn_of_other_cells()?;
        }
        Ok(self.summary(found))
    }

    pub(crate) async fn explain_conversation(
        &self,
        request: &ExplainConversationRequest,
        call: &ForwardCall,
    ) -> Result<ExplainConversationResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        let found = self.find(id).await?;
        self.authorize_staff_read(call, &found).await?;
        let summary = self.current_summary(&found)?;
        let names = &|cell| self.cell_name(cell);
        let mut explained = self.read_local(|state| {
            let position = u64::from(summary.position);
            let mut explained = convert::explain_conversation(state, &found, summary, names);
            if explained.queue_depth > 0 {
                // The position also counts the chats of other queues that its agents take first.
                let elsewhere =
                    self.positions.estimator().waiting_elsewhere(state.now(), &found.queue);
                explained.queue_depth = position.max(explained.queue_depth + elsewhere);
            }
            explained
        });
        let caller = call.principal.as_deref();
        if caller.is_some_and(|caller| caller.role() == Role::Agent) {
            // The status and workload of colleagues are for supervisors.
            explained.agents.clear();
            explained.agents_omitted = 0;
        }
        let scope = self.scope_of(call);
        let config = self.adopted_config();
        explained.agents.retain(|row| {
            let agent = row.agent.as_ref().map_or("", |summary| summary.agent.as_str());
            scope.covers_agent(config.as_deref(), agent)
        });
        if !explained.causes.is_empty() {
            explained.cells = self.query_peer_cells(&found).await;
            explained.cell = self.name();
        }
        Ok(explained)
    }

    pub(crate) async fn explain_agent(
        &self,
        request: &ExplainAgentRequest,
    ) -> Result<ExplainAgentResponse, Refusal> {
        let name = convert::agent_name(&request.agent)?;
        self.read_linearizable(|state| {
            let agent = name.clone();
            convert::explain_agent(state, &name, &|cell| self.cell_name(cell))
                .ok_or_else(|| refused_by_domain(&Domain::AgentNotFound { agent }))
        })
        .await?
    }
}

/// The filters and page bounds of a conversation listing.
struct ConversationFilter {
    scope: StaffScope,
    config: Option<Arc<RoutingConfig>>,
    queue: Option<QueueId>,
    agent: Option<AgentId>,
    customer: Option<(AccountId, CustomerKey)>,
    state: ConversationState,
    /// Whether synthetic conversations are listed after they have ended.
    include_synthetic: bool,
    after: Option<PageCursor>,
    size: usize,
}

impl ConversationFilter {
    fn from_request(
        request: &ListConversationsRequest,
        scope: StaffScope,
        config: Option<Arc<RoutingConfig>>,
    ) -> Result<Self, Refusal> {
        let queue = if request.queue.is_empty() {
            None
        } else {
            Some(QueueId::new(&request.queue).map_err(|error| field_invalid("queue", error))?)
        };
        let agent = if request.agent.is_empty() {
            None
        } else {
            Some(convert::agent_name(&request.agent)?)
        };
        let customer = if request.customer.is_empty() && request.account.is_empty() {
            None
        } else {
            let account = AccountId::new(&request.account);
            let key = CustomerKey::new(&normalize::customer(&request.customer));
            Some((
                account.map_err(|error| field_invalid("account", error))?,
                key.map_err(|error| field_invalid("customer", error))?,
            ))
        };
        Ok(Self {
            customer,
            scope,
            config,
            queue,
            agent,
            state: request.state(),
            include_synthetic: request.include_synthetic,
            after: PageCursor::parse(&request.page_token)?,
            size: limits::CONVERSATIONS_PAGE.size(request.page_size),
        })
    }

    /// Refuses an unknown queue or agent, so that a typo does not produce an empty list.
    fn check_names(&self, state: &State) -> Result<(), Refusal> {
        if let Some(queue) = self.queue.as_ref().filter(|name| state.queue(name).is_none()) {
            let queue = queue.clone();
            return Err(refused_by_domain(&Domain::QueueNotFound { queue }));
        }
        if let Some(agent) = self.agent.as_ref().filter(|name| state.agent(name).is_none()) {
            let agent = agent.clone();
            return Err(refused_by_domain(&Domain::AgentNotFound { agent }));
        }
        Ok(())
    }

    fn is_match(&self, found: &Conversation) -> bool {
        let state = convert::conversation_state(&found.phase);
        let state_fits = match self.state {
            ConversationState::Unspecified => !matches!(found.phase, Phase::Closed(_)),
            criteria => state == criteria,
        };
        let customer = self.customer.as_ref();
        state_fits
            && customer.is_none_or(|it| found.account == it.0 && found.customer == it.1)
            && self.scope.covers(self.config.as_deref(), &convert::request_facts(found))
            && self.queue.as_ref().is_none_or(|queue| found.queue == *queue)
            && self
                .agent
                .as_ref()
                .is_none_or(|agent| convert::phase_agent(&found.phase) == Some(agent))
    }

    /// Scans the next few shards of the cell's conversation table. Each shard is scanned whole, so
    /// that changes between calls cannot cause a conversation to be skipped.
    fn scan(&self, state: &State, scan: &mut ListingScan) {
        if let Some((account, key)) = &self.customer {
            for found in state.customer_conversations(account, key) {
                if self.is_match(found) {
                    self.keep(found, scan);
                }
            }
            scan.finished = true;
            return;
        }
        let mut looked = 0;
        while looked < limits::LISTING_SCAN_MAX
            && scan.next_shard < state.conversation_shard_count()
        {
            for found in state.conversations_in_shard(scan.next_shard) {
                looked += 1;
                if self.is_match(found) {
                    self.keep(found, scan);
                }
            }
            scan.next_shard += 1;
        }
        scan.finished = scan.next_shard == state.conversation_shard_count();
    }

    /// Adds a conversation to the candidates for the page. Keeps only the lowest `size + 1` keys after
    /// the previous page; the extra key shows whether another page follows.
    fn keep(&self, found: &Conversation, scan: &mut ListingScan) {
        let (sort_key, keys) = (sort_key(found), &mut scan.keys);
        if self.after.is_some_and(|after| sort_key <= after) {
            return;
        }
        if keys.len() <= self.size || keys.last().is_some_and(|last| sort_key < *last) {
            keys.insert(sort_key);
            scan.has_position |= is_in_line(found);
        }
        if keys.len() > self.size + 1 {
            keys.pop_last();
        }
    }

    fn list(
        &self,
        scan: ListingScan,
        state: StateAt<'_>,
        positions: &QueuePositions,
    ) -> ListConversationsResponse {
        let more = scan.keys.len() > self.size;
        let cell = state.meta().cell;
        let shown: Vec<PageCursor> = scan.keys.into_iter().take(self.size).collect();
        let id = |sort_key: &PageCursor| ConversationId { cell, index: LogIndex(sort_key.index) };
        let mut ids: Vec<ConversationId> = Vec::with_capacity(shown.len());
        let mut cursors = Vec::with_capacity(shown.len());
        for sort_key in &shown {
            let id = id(sort_key);
            // Skip a conversation that has changed since the scan and no longer matches.
            let is_match = state.conversation(id).is_some_and(|found| self.is_match(found));
            if is_match {
                ids.push(id);
                cursors.push(sort_key.token());
            }
        }
        let mut conversations = positions.summaries(state, &ids);
        for (summary, cursor) in conversations.iter_mut().zip(cursors) {
            summary.cursor = cursor;
        }
        let next = shown.last().filter(|_| more).map(|last| last.token());
        let (conversations, next_page_token) =
            limit_page_bytes(conversations, next.unwrap_or_default());
        ListConversationsResponse {
            conversations,
            next_page_token,
            applied_index: state.meta().applied.0,
            missing_cells: Vec::new(),
        }
    }
}

/// The progress of a listing's scan.
#[derive(Default)]
struct ListingScan {
    keys: BTreeSet<PageCursor>,
    /// True if a candidate waits in line.
    has_position: bool,
    /// The number of shards of the cell's conversation table scanned so far.
    next_shard: usize,
    finished: bool,
}

/// Returns an open conversation's sort key: oldest first. It does not depend on the state, queue or
/// wait time, which can change between pages.
fn sort_key(found: &Conversation) -> PageCursor {
    PageCursor { time: found.created_at.0, index: found.id.index.0 }
}
