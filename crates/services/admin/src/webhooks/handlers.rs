//! `WebhookService`: adds, lists, tests and removes webhooks, and replays or discards failed
//! deliveries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join};
use kit::recovery::endings::Ending;
use kit::{
    Answers, CONTROL_GROUP, Entity, Order, Page, Reference, Scan, SealedValue, ServiceContext,
    Stored, Transaction, address_refusal, ask_groups, authorize_private_host,
};
use platform::outbound::address_guard::parse_url;
use ports::requests::errors::{RefusalExt as _, exhausted, field_invalid, not_found, refusal};
use ports::requests::limits::PageLimits;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::Semaphore;

use crate::webhooks::event;
use crate::webhooks::model::{ENDPOINTS_MAX, State};
use crate::webhooks::sender::{Outcome, Sender, Target};
use crate::webhooks::stored::{Delivery, Endpoint, RemovedEndpoint};
use crate::webhooks::v1::{
    AddWebhookRequest, AddWebhookResponse, DeliveryCount, DiscardDeliveriesRequest,
    DiscardDeliveriesResponse, Event, ListFailedDeliveriesRequest, ListFailedDeliveriesResponse,
    ListWebhooksRequest, ListWebhooksResponse, RemoveWebhookRequest, RemoveWebhookResponse,
    ReplayDeliveriesRequest, ReplayDeliveriesResponse, TestWebhookRequest, TestWebhookResponse,
    WebhookStatus,
};

/// How long an endpoint has to respond to a test. Clients wait 5 s by default.
const TEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum number of tests in progress on a node.
const TESTS_MAX: usize = 8;
/// The number of deliveries per group at which a listing stops counting.
const COUNT_MAX: u32 = 1_000;
/// Maximum number of deliveries that one call replays, and the backlog above which it replays none.
const REPLAY_MAX: u32 = 250;
/// The size at which a replay's transaction ends early, which is half of the store's limit.
const REPLAY_BYTES_MAX: u64 = records::limits::TXN_BYTES_MAX / 2;
/// Maximum number of deliveries that one call discards.
const DISCARD_MAX: u32 = 250;
/// How long after a removal the deliveries are deleted, in milliseconds. By then, the leaders of the
/// cells have normally stopped creating them.
const CLEANUP_DELAY_MS: u64 = 5_000;
const FAILURES_PAGE: PageLimits = PageLimits { default: 100, max: 1_000 };

// They have counts and the names of cells.
impl kit::Rememberable for DiscardDeliveriesResponse {}
impl kit::Rememberable for ReplayDeliveriesResponse {}

kit::declare_handlers!(|service: &Service, request, call| {
    AddWebhookRequest => service.add(request, call).await,
    ListWebhooksRequest => service.list().await,
    TestWebhookRequest => service.test(request).await,
    ListFailedDeliveriesRequest => service.list_failed(request).await,
    ReplayDeliveriesRequest => service.replay(request, call).await,
    DiscardDeliveriesRequest => service.discard(request, call).await,
    RemoveWebhookRequest => service.remove(request, call).await,
});

/// The state of the handlers.
pub(crate) struct Service {
    pub(crate) context: ServiceContext,
    sender: Arc<dyn Sender>,
    tests: Semaphore,
}

/// The first pending and failed deliveries of one endpoint in one group.
struct Backlog {
    pending: Page<Delivery>,
    failed: Page<Delivery>,
}

impl Service {
    pub(crate) fn new(context: ServiceContext, sender: Arc<dyn Sender>) -> Self {
        Self { context, sender, tests: Semaphore::new(TESTS_MAX) }
    }

    async fn add(
        &self,
        request: &AddWebhookRequest,
        call: &ForwardCall,
    ) -> Result<AddWebhookResponse, Refusal> {
        authorize_private_host(call, request.allow_private_host, false)?;
        event::validate_filters(&request.event_types)?;
        let store = &self.context.store;
        let rule = || self.decide_add(request);
        let Reference { id, .. } =
            store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        let read = async {
            let webhook = Some(self.endpoint(&id).await?.value.into());
            Ok(AddWebhookResponse { webhook, secret: self.target(&id).await?.secret() })
        };
        store.read_back(read).await
    }

    async fn decide_add(
        &self,
        request: &AddWebhookRequest,
    ) -> Result<(Transaction, Reference), Refusal> {
        let refused = |error| address_refusal("url", error);
        let url = parse_url(&request.url).map_err(refused)?;
        let guard = self.context.guard(request.allow_private_host);
        guard.check_host(url.host_str().unwrap_or_default()).await.map_err(refused)?;
        let endpoints = self.endpoints().await?;
        let is_free = |slot: &u32| endpoints.iter().all(|other| other.slot != *slot);
        let Some(slot) = (0..ENDPOINTS_MAX).find(is_free) else {
            let message =
                format!("a cluster has at most {ENDPOINTS_MAX} webhooks; remove one first");
            let refused = refusal(ErrorReason::ResourceExhausted, message);
            return Err(refused.with("what", "webhooks").with("limit", ENDPOINTS_MAX));
        };
        let env = &self.context.env;
        let endpoint = Endpoint {
            id: format!("wh_{:016x}", env.random.next_u64()),
            slot,
            origin: url.origin().ascii_serialization(),
            event_types: request.event_types.clone(),
            description: request.description.clone(),
            created_wall_ms: env.clock.now_ms(),
            allow_private_host: request.allow_private_host,
        };
        let target = Target::generate(request.url.clone(), request.allow_private_host, &env.random);
        let mut writes = Transaction::default();
        writes.create(&endpoint);
        writes.create(&target.seal(&self.context.vault, &endpoint.id));
        Ok((writes, Reference::to(&endpoint.id)))
    }

    async fn list(&self) -> Result<ListWebhooksResponse, Refusal> {
        let mut endpoints = self.endpoints().await?;
        endpoints.sort_by_key(|endpoint| endpoint.created_wall_ms);
        let statuses = join_all(endpoints.into_iter().map(|endpoint| self.status(endpoint))).await;
        let (webhooks, missing): (Vec<_>, Vec<_>) = statuses.into_iter().unzip();
        let missing = BTreeSet::from_iter(missing.into_iter().flatten());
        Ok(ListWebhooksResponse { webhooks, missing_cells: Vec::from_iter(missing) })
    }

    /// Returns an endpoint's status, and the groups that did not respond.
    async fn status(&self, endpoint: Endpoint) -> (WebhookStatus, Vec<String>) {
        let mut pending = DeliveryCount::default();
        let mut failed = DeliveryCount::default();
        let mut last_error = String::new();
        let backlogs = self.backlogs(&endpoint.id, COUNT_MAX).await;
        for backlog in backlogs.found {
            for (total, page) in [(&mut pending, &backlog.pending), (&mut failed, &backlog.failed)]
            {
                total.count += page.items.len() as u32;
                total.more |= !page.next_cursor.is_empty();
            }
            for delivery in backlog.pending.items {
                if last_error.is_empty() {
                    last_error = delivery.value.error;
                }
            }
        }
        let status = WebhookStatus {
            webhook: Some(endpoint.into()),
            pending: Some(pending),
            failed: Some(failed),
            last_error,
        };
        (status, backlogs.missing_cells)
    }

    async fn test(&self, request: &TestWebhookRequest) -> Result<TestWebhookResponse, Refusal> {
        let permit = self.tests.try_acquire();
        let _permit = permit.map_err(|_| exhausted("webhook tests", TESTS_MAX))?;
        let target = self.target(&request.webhook_id).await?;
        let env = &self.context.env;
        let event = Event {
            id: format!("evt_test_{:016x}", env.random.next_u64()),
            source: event::source(&self.context.cluster_id),
            r#type: "webhook.test".to_owned(),
            subject: request.webhook_id.clone(),
            wall_ms: env.clock.now_ms(),
            ..Event::default()
        };
        let body = event::cloud_event(&event).to_string();
        let outcome = self.sender.send(&target, &event.id, &body, TEST_TIMEOUT).await;
        let http_status = match &outcome {
            Outcome::Responded { status, .. } => u32::from(*status),
            Outcome::Unreachable(_) => 0,
        };
        let failure = outcome.failure();
        Ok(TestWebhookResponse {
            delivered: failure.is_none(),
            http_status,
            error: failure.map(|(error, _)| error).unwrap_or_default(),
        })
    }

    async fn list_failed(
        &self,
        request: &ListFailedDeliveriesRequest,
    ) -> Result<ListFailedDeliveriesResponse, Refusal> {
        self.endpoint(&request.webhook_id).await?;
        let store = &self.context.store;
        let limit = FAILURES_PAGE.size(request.page_size) as u32;
        let scan = State::Failed.scan(&request.webhook_id, limit);
        let (page, missing_cells) =
            store.scan_in_turn::<Delivery>(store.groups(), scan, &request.page_token).await?;
        Ok(ListFailedDeliveriesResponse {
            deliveries: page.items.into_iter().map(|stored| stored.value.into()).collect(),
            next_page_token: page.next_cursor,
            missing_cells,
        })
    }

    async fn replay(
        &self,
        request: &ReplayDeliveriesRequest,
        call: &ForwardCall,
    ) -> Result<ReplayDeliveriesResponse, Refusal> {
        self.endpoint(&request.webhook_id).await?;
        if request.event_id.is_empty() {
            return self.replay_batch(request, call).await;
        }
        let group = self.group_of(&request.event_id)?;
        let rule = || async {
            let failed = self.failed(group, &request.webhook_id, &request.event_id).await?;
            Ok(self.reschedule(&[failed]))
        };
        self.context.store.write(call, group, &request.request_id, rule).await
    }

    fn group_of(&self, event_id: &str) -> Result<u32, Refusal> {
        event::group_of(event_id)
            .filter(|group| self.context.store.groups().contains(group))
            .ok_or_else(|| field_invalid("event_id", "is not the ID of an event"))
    }

    async fn failed(
        &self,
        group: u32,
        endpoint_id: &str,
        event_id: &str,
    ) -> Result<Stored<Delivery>, Refusal> {
        let id = format!("{endpoint_id}/{event_id}");
        let stored = self.context.store.get::<Delivery>(group, &id).await?;
        let failed = stored.filter(|stored| stored.value.state() == State::Failed);
        failed.ok_or_else(|| not_found("failed delivery", event_id))
    }

    /// Replays a batch in the first group that has failed deliveries and room for them.
    async fn replay_batch(
        &self,
        request: &ReplayDeliveriesRequest,
        call: &ForwardCall,
    ) -> Result<ReplayDeliveriesResponse, Refusal> {
        let mut chosen = None;
        let mut others_remain = false;
        let backlogs = self.backlogs(&request.webhook_id, REPLAY_MAX).await;
        for (group, backlog) in backlogs.cells.into_iter().zip(backlogs.found) {
            if backlog.failed.items.is_empty() {
                continue;
            }
            if chosen.is_none() && backlog.pending.next_cursor.is_empty() {
                chosen = Some(group);
            } else {
                others_remain = true;
            }
        }
        let store = &self.context.store;
        // An earlier attempt may have chosen another group.
        let earlier = store.remembered(call, &request.request_id).await?;
        others_remain |= earlier.is_some() && chosen.is_some();
        // A call that replays nothing still commits its audit entry.
        let group = chosen.unwrap_or(CONTROL_GROUP);
        let rule = || self.decide_replay_batch(chosen, &request.webhook_id);
        let mut response: ReplayDeliveriesResponse = match earlier {
            Some(earlier) => earlier,
            None => store.write(call, group, &request.request_id, rule).await?,
        };
        response.more |= others_remain;
        response.missing_cells = backlogs.missing_cells;
        Ok(response)
    }

    async fn decide_replay_batch(
        &self,
        group: Option<u32>,
        endpoint_id: &str,
    ) -> Result<(Transaction, ReplayDeliveriesResponse), Refusal> {
        let Some(group) = group else {
            return Ok(self.reschedule(&[]));
        };
        let scan = State::Failed.scan(endpoint_id, REPLAY_MAX);
        let page = self.context.store.scan::<Delivery>(group, scan).await?;
        let (writes, mut response) = self.reschedule(&page.items);
        response.more |= !page.next_cursor.is_empty();
        Ok((writes, response))
    }

    /// Makes failed deliveries due now, as many as fit in one transaction.
    fn reschedule(&self, failed: &[Stored<Delivery>]) -> (Transaction, ReplayDeliveriesResponse) {
        let mut writes = Transaction::default();
        let mut response = ReplayDeliveriesResponse::default();
        let now_ms = self.context.now_ms();
        for stored in failed {
            if writes.bytes() > REPLAY_BYTES_MAX {
                response.more = true;
                break;
            }
            writes.update(stored, &stored.value.clone().scheduled(now_ms));
            response.replayed += 1;
        }
        (writes, response)
    }

    async fn discard(
        &self,
        request: &DiscardDeliveriesRequest,
        call: &ForwardCall,
    ) -> Result<DiscardDeliveriesResponse, Refusal> {
        // An event ID that is empty by mistake must not delete everything.
        if request.all != request.event_id.is_empty() {
            return Err(field_invalid("event_id", "or `all` must be set, but not both"));
        }
        self.endpoint(&request.webhook_id).await?;
        if request.all {
            return self.discard_batch(request, call).await;
        }

        let group = self.group_of(&request.event_id)?;
        let rule = || async {
            Ok(deletion_of(&[self.failed(group, &request.webhook_id, &request.event_id).await?]))
        };
        self.context.store.write(call, group, &request.request_id, rule).await
    }

    /// Discards a batch in the first group that has failed deliveries.
    async fn discard_batch(
        &self,
        request: &DiscardDeliveriesRequest,
        call: &ForwardCall,
    ) -> Result<DiscardDeliveriesResponse, Refusal> {
        let store = &self.context.store;
        let backlogs = self.backlogs(&request.webhook_id, 1).await;
        let groups = backlogs.cells.into_iter().zip(backlogs.found);
        let mut failing =
            groups.filter_map(|(group, backlog)| backlog.failed.items.first().map(|_| group));

        // An earlier attempt may have chosen another group.
        let mut response = match store.remembered(call, &request.request_id).await? {
            Some(earlier) => earlier,
            None => {
                // A call that discards nothing still commits its audit entry.
                let group = failing.next().unwrap_or(CONTROL_GROUP);
                let rule = || async {
                    let scan = State::Failed.scan(&request.webhook_id, DISCARD_MAX);
                    let page = store.scan::<Delivery>(group, scan).await?;
                    let (writes, mut response) = deletion_of(&page.items);
                    response.more = !page.next_cursor.is_empty();
                    Ok((writes, response))
                };
                store.write(call, group, &request.request_id, rule).await?
            }
        };
        response.more |= failing.next().is_some();
        response.missing_cells = backlogs.missing_cells;
        Ok(response)
    }

    async fn remove(
        &self,
        request: &RemoveWebhookRequest,
        call: &ForwardCall,
    ) -> Result<RemoveWebhookResponse, Refusal> {
        let store = &self.context.store;
        let rule = || self.decide_remove(&request.webhook_id);
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }

    async fn decide_remove(
        &self,
        id: &str,
    ) -> Result<(Transaction, RemoveWebhookResponse), Refusal> {
        let endpoint = self.endpoint(id).await?;
        let mut writes = Transaction::default();
        writes
            .require_unchanged(&endpoint)
            .delete::<Endpoint>(id)
            .delete::<SealedValue>(&Target::vault_name(id))
            .put(&RemovedEndpoint {
                id: id.to_owned(),
                due_wall_ms: self.context.now_ms() + CLEANUP_DELAY_MS,
            });
        let now_ms = self.context.now_ms();
        writes.outlast_restores(&Ending::without::<Endpoint>(id, now_ms));
        Ok((writes, RemoveWebhookResponse {}))
    }

    async fn endpoints(&self) -> Result<Vec<Endpoint>, Refusal> {
        let scan = Scan::prefix(Endpoint::KIND, Order::Id, "");
        self.context.store.scan_values(CONTROL_GROUP, scan).await
    }

    async fn endpoint(&self, id: &str) -> Result<Stored<Endpoint>, Refusal> {
        self.context.store.existing(CONTROL_GROUP, id).await
    }

    async fn target(&self, id: &str) -> Result<Target, Refusal> {
        let store = &self.context.store;
        let name = Target::vault_name(id);
        let sealed = store.get::<SealedValue>(CONTROL_GROUP, &name).await?;
        let sealed = sealed.ok_or_else(|| not_found(Endpoint::KIND, id))?;
        let endpoint = self.endpoint(id).await?.value;
        Target::decode(&self.context.vault.open(&sealed.value)?, endpoint.allow_private_host)
    }

    /// Returns an endpoint's backlog in every group.
    async fn backlogs(&self, endpoint_id: &str, limit: u32) -> Answers<Backlog> {
        let store = &self.context.store;
        let backlog = |group| async move {
            let pending = store.scan(group, State::Pending.scan(endpoint_id, limit));
            let failed = store.scan(group, State::Failed.scan(endpoint_id, limit));
            let (pending, failed) = try_join(pending, failed).await?;
            Ok(Backlog { pending, failed })
        };
        ask_groups(&store.groups(), backlog).await
    }
}

/// Deletes failed deliveries, unless one has been replayed meanwhile.
fn deletion_of(failed: &[Stored<Delivery>]) -> (Transaction, DiscardDeliveriesResponse) {
    let mut writes = Transaction::default();
    // Discarding is the way out of a store that deliveries have filled.
    writes.use_reserve();
    for stored in failed {
        writes.require_unchanged(stored).delete::<Delivery>(&stored.value.id());
    }
    (writes, DiscardDeliveriesResponse { discarded: failed.len() as u32, ..Default::default() })
}
