//! A node for the tests of views and of the inbox. It runs no timers, and tests store its tickets
//! directly.

use std::sync::Arc;
use std::time::Duration;

use channels::testing::Neighbors;
use futures::StreamExt as _;
use kit::testing::{FixedStaff, second_node};
use kit::{Entity, Responses, StaffDirectory, Transaction};
use proto_api::rpc::{Rpc, StreamRpc as _, decode_response};
use proto_api::v1::{ErrorReason, Role};
use proto_internal::raft::v1::ForwardCall;
use service_testkit::{SAMPLE_ROUTING, TestNode, deref_to_node, parse_routing};
use tokio::time::{Instant, timeout_at};
use types::ids::{AccountId, QueueId};
use types::routing_config::{QueueStaff, Residency, RoutingConfig};

use crate::model::policy::format_id;
use crate::stored::{Notification, TicketRecord};
use crate::v1::{
    ListTicketViewsRequest, ListTicketsRequest, NotificationKind, Ticket, TicketFilter,
    TicketNotification, TicketOrder, TicketStatus, TicketView, WatchInboxRequest,
    WatchInboxResponse,
};
use crate::{Shared, Tickets};

/// An agent at the site `iad`, who serves [`TRAVEL`].
pub(crate) const GRACE: &str = "grace-miller";
/// An agent at the site `fra`, who serves [`TRAVEL`].
pub(crate) const FELIX: &str = "felix-braun";
/// An agent at the site `iad`, who serves [`LEISURE`].
pub(crate) const OLIVIA: &str = "olivia-brooks";
pub(crate) const TRAVEL: &str = "travel-en";
pub(crate) const LEISURE: &str = "leisure-en";
const STAFF: FixedStaff = FixedStaff(&[
    (GRACE, Role::Agent),
    (FELIX, Role::Agent),
    (OLIVIA, Role::Agent),
    ("sam", Role::Supervisor),
]);

/// Returns a configuration in which only `account-en` overflows to every agent, no agent serves
/// `city-zh`, and only the site `fra` may serve the account `mail-de`.
pub(crate) fn routing() -> Arc<RoutingConfig> {
    let mut config = parse_routing(SAMPLE_ROUTING);
    config.agents.retain(|id, _| [GRACE, FELIX, OLIVIA].contains(&id.as_str()));
    for (name, queue) in &mut config.queues {
        if name.as_str() != "account-en" {
            queue.overflow.clear();
        }
    }
    let account = config.channel_accounts.get_mut(&AccountId::new("mail-de").unwrap()).unwrap();
    account.residency = Residency::restricted_to([account.site.clone()].into());
    Arc::new(config)
}

/// Returns a new, unassigned ticket of cell 1, which was created and updated at the time `number`.
pub(crate) fn ticket(number: u64, queue: &str, change: impl FnOnce(&mut Ticket)) -> TicketRecord {
    let mut ticket = Ticket {
        ticket_id: format_id(1, number),
        account: "mail-us".to_owned(),
        customer: format!("customer-{number}"),
        queue: queue.to_owned(),
        status: TicketStatus::New.into(),
        created_wall_ms: number,
        updated_wall_ms: number,
        ..Ticket::default()
    };
    change(&mut ticket);
    TicketRecord { ticket: Some(ticket), ..TicketRecord::default() }
}

/// Returns the notification of a note that mentions a user.
pub(crate) fn mention(number: u64, user: &str) -> Notification {
    let ticket_id = format_id(1, number);
    let content = TicketNotification {
        notification_id: format!("{ticket_id}/{user}"),
        kind: NotificationKind::Mention.into(),
        ticket_id,
        ..TicketNotification::default()
    };
    Notification { notification: Some(content), users: vec![user.to_owned()], ..Default::default() }
}

/// Returns the staff of a queue with these members.
pub(crate) fn members(people: &[&str]) -> QueueStaff {
    QueueStaff { members: people.iter().map(ToString::to_string).collect(), ..Default::default() }
}

/// Returns the staff of a private queue with these members.
pub(crate) fn private(people: &[&str]) -> QueueStaff {
    QueueStaff { private: true, ..members(people) }
}

/// Returns the staff of an open queue with these people in tiers 1 and 2.
pub(crate) fn tiers(first: &[&str], second: &[&str]) -> QueueStaff {
    let tiers = [first, second, &[]].map(|people| members(people).members);
    QueueStaff { tiers, ..Default::default() }
}

pub(crate) fn number_of(ticket_id: &str) -> u64 {
    ticket_id.rsplit('-').next().unwrap().parse().unwrap()
}

pub(crate) struct Node {
    pub(crate) node: TestNode,
    pub(crate) service: Shared,
    pub(crate) lower: Neighbors,
}

deref_to_node!(Node);

impl Node {
    pub(crate) fn start() -> Self {
        let node = TestNode::default();
        *node.cluster.routing.lock() = Some(routing());
        Self::with(node, Arc::new(STAFF))
    }

    /// Starts another node, which has no replica of any cell.
    pub(crate) fn start_second(&self) -> Self {
        Self::with(self.sibling(second_node(&self.context, &self.memory)), Arc::new(STAFF))
    }

    /// Registers the service on `node`.
    pub(crate) fn with(mut node: TestNode, staff: Arc<dyn StaffDirectory>) -> Self {
        let lower = Neighbors::start(&node.context, &mut node.registry, &node.memory);
        let service = Tickets::above(&lower, node.context.clone(), staff);
        crate::install(&service, &mut node.registry);
        Self { node, service, lower }
    }

    /// Writes records to a group, at most 250 in one transaction.
    pub(crate) async fn put<E: Entity>(&self, group: u32, records: impl IntoIterator<Item = E>) {
        for records in Vec::from_iter(records).chunks(250) {
            let mut writes = Transaction::default();
            for record in records {
                writes.put(record);
            }
            self.context.store.commit(group, writes).await.unwrap().unwrap();
        }
    }

    /// Replaces the people of a queue, and adds the queue if it is missing.
    pub(crate) fn set_queue_staff(&self, queue: &str, staff: QueueStaff) {
        self.edit_routing(|routing| {
            routing.queues.entry(QueueId::new(queue).unwrap()).or_default().staff = staff;
        });
    }

    pub(crate) async fn call<R: Rpc>(
        &self,
        user: &str,
        request: R,
    ) -> Result<R::Response, ErrorReason> {
        self.try_as(STAFF.principal(user), request).await
    }

    /// Returns the numbers on the inbox's first page of a view that `filter` narrows.
    pub(crate) async fn list_with(&self, user: &str, view: &str, filter: TicketFilter) -> Vec<u64> {
        let request = ListTicketsRequest {
            view_id: view.to_owned(),
            filter: Some(filter),
            order: TicketOrder::Inbox.into(),
            ..Default::default()
        };
        let page = self.call(user, request).await.unwrap();
        page.tickets.iter().map(|ticket| number_of(&ticket.ticket_id)).collect()
    }

    pub(crate) async fn list(&self, user: &str, view: &str) -> Vec<u64> {
        self.list_with(user, view, TicketFilter::default()).await
    }

    /// Returns a view's count, and whether it may have more tickets.
    pub(crate) async fn count(&self, user: &str, view_id: &str) -> (u32, bool) {
        let views = self.call(user, ListTicketViewsRequest {}).await.unwrap().views;
        let view = views.iter().find(|view| view.view_id == view_id).unwrap();
        (view.count, view.has_more)
    }

    /// Opens a stream, and reads it until its views have arrived.
    pub(crate) async fn watch(&self, user: &str) -> Watch {
        let mut streams = self.registry.methods.streams();
        let (_, open) = streams.find(|(path, _)| *path == WatchInboxRequest::PATH).unwrap();
        let principal = Some(Box::new(STAFF.principal(user)));
        let responses = open(&ForwardCall { principal, ..ForwardCall::default() }).unwrap();
        let mut watch =
            Watch { responses, opening: WatchInboxResponse::default(), views: Vec::new() };
        watch.opening = watch.read(6).await;
        watch
    }
}

pub(crate) struct Watch {
    responses: Responses<bytes::Bytes>,
    /// What the stream has sent in its first seconds.
    pub(crate) opening: WatchInboxResponse,
    /// The views as a client has them after the responses so far.
    pub(crate) views: Vec<TicketView>,
}

impl Watch {
    /// Returns the responses of the next seconds.
    pub(crate) async fn responses(&mut self, seconds: u64) -> Vec<WatchInboxResponse> {
        let deadline = Instant::now() + Duration::from_secs(seconds);
        let mut all = Vec::new();
        while let Ok(response) = timeout_at(deadline, self.responses.next()).await {
            let response = decode_response(response.unwrap()).unwrap();
            self.apply_counts(&response);
            all.push(response);
        }
        all
    }

    fn apply_counts(&mut self, response: &WatchInboxResponse) {
        if !response.views.is_empty() {
            self.views.clone_from(&response.views);
        }
        for (view_id, count) in &response.counts {
            let view = self.views.iter_mut().find(|view| view.view_id == *view_id).unwrap();
            view.count = *count;
            view.has_more = response.has_more.contains(view_id);
        }
    }

    /// Returns the responses of the next seconds as one. It has all views if a count has changed.
    pub(crate) async fn read(&mut self, seconds: u64) -> WatchInboxResponse {
        let mut merged = WatchInboxResponse::default();
        for response in self.responses(seconds).await {
            merged.reset |= response.reset;
            merged.stream_id.push_str(&response.stream_id);
            merged.updates.extend(response.updates);
            merged.topics.extend(response.topics);
            merged.presence = response.presence.or(merged.presence);
            merged.chat_waits = response.chat_waits.or(merged.chat_waits);
            merged.missing_cells = response.missing_cells;
            if !response.views.is_empty() || !response.counts.is_empty() {
                merged.views.clone_from(&self.views);
            }
        }
        merged
    }
}
