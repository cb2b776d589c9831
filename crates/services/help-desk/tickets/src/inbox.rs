//! `InboxService`: pushes changes to staff, so that an idle client makes no requests.
//!
//! While a node has streams, it runs one `watcher`. The watcher has a `follower` for each cell, which
//! reads the `changes` from a replica and hands them to every subscriber, whose state is in
//! [`streams`]. The nodes share their lists of open tickets.
//!
//! Invariants: a client receives a change or else a `reset`. It learns a ticket's ID only if it may
//! see the ticket, or could until this change. Following changes needs no quorum.

mod changes;
mod chats;
#[cfg(test)]
mod counts_test;
mod follower;
#[cfg(test)]
mod inbox_test;
mod open_tickets;
mod streams;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kit::{CELL_WAIT, NodeList as _, PeerHandler, Registry, RemoteLists, Responses, principal};
use parking_lot::Mutex;
use ports::requests::errors::{message_malformed, not_found, not_leader};
use ports::requests::methods::Handlers;
use prost::Message as _;
use proto_api::rpc::encode;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use self::changes::ChangeReader;
use crate::Shared;
use crate::inbox::streams::focus::RecentChanges;
use crate::inbox::streams::presence::OpenTicket;
use crate::inbox::streams::subscriber::Subscriber;
use crate::inbox::streams::topics;
use crate::inbox::streams::view_counts::ViewCounter;
use crate::model::policy::user_of;
use crate::stored::replica_query::Kind;
use crate::stored::{NodePresence, ReplicaAnswer, ReplicaQuery};
use crate::v1::{self, WatchInboxResponse};
use crate::views::{self, replica};

/// The shortest time between two responses, in which changes are coalesced.
const RESPONSE_PAUSE: Duration = Duration::from_millis(200);
/// How long a stream waits for updates before it sends an empty response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a `reset` waits for the check that the caller may still see their open ticket.
const RECHECK_WAIT: Duration = Duration::from_secs(1);

/// The inbox streams of one node.
pub(crate) struct Inbox {
    service: Shared,
    streams: Mutex<Streams>,
    /// True while the watcher runs and has tried to read every cell.
    is_ready: watch::Sender<bool>,
    /// Wakes the watcher after the first read of a cell, so that no stream waits for its next tick.
    follower_started: Notify,
    changes: ChangeReader,
    recent: Mutex<RecentChanges>,
    viewer_changes: Mutex<topics::ViewerChanges>,
    remote_presence: Arc<RemoteLists<NodePresence>>,
}

#[derive(Default)]
struct Streams {
    by_id: BTreeMap<String, Arc<Subscriber>>,
    has_watcher: bool,
}

kit::declare_handlers!(|inbox: &Arc<Inbox>, request, call| {
    v1::SetPresenceRequest => set_presence(inbox, request, call).await,
});

/// Adds `InboxService` and the peer methods of views. It must precede [`Registry::serve`].
pub(crate) fn register(service: &Shared, registry: &mut Registry) {
    let inbox = Arc::new(Inbox {
        service: service.clone(),
        streams: Mutex::default(),
        is_ready: watch::Sender::new(false),
        follower_started: Notify::new(),
        changes: ChangeReader::default(),
        recent: Mutex::default(),
        viewer_changes: Mutex::default(),
        remote_presence: Arc::default(),
    });
    let peers = &service.context.peers;
    peers.serve(replica::METHOD, &(inbox.clone() as Arc<dyn PeerHandler>));
    peers.serve(NodePresence::METHOD, &(inbox.remote_presence.clone() as Arc<dyn PeerHandler>));
    registry.methods.add_local(Handlers::new(&[declare]), inbox.clone());
    registry.serve_stream(move |_: v1::WatchInboxRequest, call: &ForwardCall| open(&inbox, call));
}

impl Inbox {
    fn subscribers(&self) -> Vec<Arc<Subscriber>> {
        self.streams.lock().by_id.values().cloned().collect()
    }

    /// Answers a query from this node's replica.
    async fn answer(&self, query: &ReplicaQuery) -> Result<ReplicaAnswer, Refusal> {
        let service = &self.service;
        match &query.kind {
            Some(Kind::Changes(wanted)) => {
                self.changes.read(&service.context, query.cell, wanted.after).await
            }
            Some(Kind::CountsAtRevision(views)) => {
                let records = self.changes.find(query.cell, query.min_revision);
                let records = records.ok_or_else(|| not_leader(None))?;
                let counts = replica::count_views(service, query.cell, records, views).await?;
                Ok(ReplicaAnswer { counts, ..ReplicaAnswer::default() })
            }
            _ => replica::answer(service, query).await,
        }
    }
}

#[dyn_async::dyn_async]
impl PeerHandler for Inbox {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let query = ReplicaQuery::decode(request).map_err(|_| message_malformed())?;
        let context = &self.service.context;
        if !context.store.replica(query.cell).is_some_and(|replica| replica.is_leader()) {
            return Err(not_leader(None));
        }
        Ok(encode(&self.answer(&query).await?))
    }
}

/// One open stream. Dropping it removes its subscriber.
struct Subscription {
    inbox: Arc<Inbox>,
    subscriber: Arc<Subscriber>,
    id: String,
    has_responded: bool,
}

impl Subscription {
    async fn next_response(&mut self) -> WatchInboxResponse {
        if !std::mem::replace(&mut self.has_responded, true) {
            // The client reads its lists after this response, so later changes must be followed.
            let mut is_ready = self.inbox.is_ready.subscribe();
            let ready = async { is_ready.wait_for(|is_ready| *is_ready).await.is_ok() };
            timeout(CELL_WAIT, ready).await.ok();
            self.subscriber.reset();
            return WatchInboxResponse { stream_id: self.id.clone(), ..self.subscriber.take() };
        }
        sleep(RESPONSE_PAUSE).await;
        timeout(KEEPALIVE_INTERVAL, self.subscriber.wait_for_update()).await.ok();
        let response = self.subscriber.take();
        if response.reset {
            self.recheck_open_ticket().await;
        }
        response
    }

    /// Reads the open ticket after missed changes, and ends the caller's presence if they have
    /// hidden it.
    async fn recheck_open_ticket(&self) {
        let Some(open) = self.subscriber.open_ticket() else { return };
        let read = self.inbox.service.visible(&open.ticket_id, &self.subscriber.caller);
        match timeout(RECHECK_WAIT, read).await {
            Ok(Ok((_, found))) => {
                let ticket = found.value.ticket();
                self.subscriber.change_open_ticket(&open.ticket_id, |open| open.observe(ticket));
            }
            Ok(Err(refused)) if refused.reason() == ErrorReason::NotFound => {
                self.subscriber.close_ticket(&open.ticket_id);
            }
            _ => {}
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.inbox.streams.lock().by_id.remove(&self.id);
    }
}

fn open(inbox: &Arc<Inbox>, call: &ForwardCall) -> Result<Responses<WatchInboxResponse>, Refusal> {
    let caller = principal(call)?;
    let service = &inbox.service;
    let env = &service.context.env;
    let views = views::local(service, caller)?.views;
    let counter = ViewCounter::new(views, &service.context.store.cells());
    let subscriber = Arc::new(Subscriber::new(caller.clone(), service.policy()?, counter));
    let id = env.random.uuid();
    let mut streams = inbox.streams.lock();
    streams.by_id.insert(id.clone(), subscriber.clone());
    if !std::mem::replace(&mut streams.has_watcher, true) {
        env.edge.spawn("inbox watcher", watcher::run(inbox.clone())).detach();
    }
    drop(streams);
    let subscription = Subscription { inbox: inbox.clone(), subscriber, id, has_responded: false };
    let responses = stream::unfold(subscription, |mut subscription| async move {
        let response = subscription.next_response().await;
        Some((Ok(response), subscription))
    });
    Ok(responses.take_until(service.context.stop.clone().cancelled_owned()).boxed())
}

async fn set_presence(
    inbox: &Inbox,
    request: &v1::SetPresenceRequest,
    call: &ForwardCall,
) -> Result<v1::SetPresenceResponse, Refusal> {
    let caller = principal(call)?;
    let subscriber = inbox.streams.lock().by_id.get(&request.stream_id).cloned();
    let subscriber = subscriber
        .filter(|subscriber| user_of(&subscriber.caller) == user_of(caller))
        .ok_or_else(|| not_found("stream", &request.stream_id))?;
    subscriber.set_focus(request.focus.as_ref(), &inbox.recent.lock());
    if request.ticket_id.is_empty() {
        subscriber.set_open_ticket(None);
        return Ok(v1::SetPresenceResponse {});
    }
    // The stream closes a ticket that the caller may no longer see, so typing needs no read.
    if !subscriber.change_open_ticket(&request.ticket_id, |open| open.set_typing(request.typing)) {
        subscriber.set_open_ticket(None);
        let (_, found) = inbox.service.visible(&request.ticket_id, caller).await?;
        let display_name = inbox.service.staff.display_name(&caller.name)?;
        let open = OpenTicket::new(found.value.ticket(), display_name, request.typing);
        subscriber.set_open_ticket(Some(open));
    }
    Ok(v1::SetPresenceResponse {})
}
