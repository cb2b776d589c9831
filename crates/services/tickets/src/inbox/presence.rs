//! Who has which ticket open. It is kept only in memory.
//!
//! A node sends its whole list to the others when the list changes, and repeats it while it is not
//! empty. The list of a node that has failed lapses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use platform::Task;
use prost::Message as _;
use proto_api::rpc::encode;
use proto_api::v1::Refusal;
use requests::errors::message_malformed;
use service_kit::{PeerHandler, ServiceContext};
use tokio::time::Instant;

use crate::stored::NodePresence;
use crate::v1::{Presence, Ticket, Viewer};

/// The peer method that takes a node's list.
pub(super) const METHOD: &str = "tickets.presence";
const TYPING_LIFETIME: Duration = Duration::from_secs(10);
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node's list holds. One or two of its calls can be lost.
const LIST_LIFETIME: Duration = Duration::from_secs(15);
const PEER_WAIT: Duration = Duration::from_secs(1);
/// The number of entries that are sent. With the longest names, they still fit a peer call.
const ENTRIES_MAX: usize = 2_000;

/// The ticket that a stream's caller has open.
#[derive(Clone, Default)]
pub(super) struct OpenTicket {
    pub(super) ticket_id: String,
    /// The ticket's open conversation. May be empty.
    pub(super) conversation_id: String,
    is_live: bool,
    assignee: String,
    display_name: String,
    typing_until: Option<Instant>,
}

impl OpenTicket {
    pub(super) fn new(ticket: &Ticket, display_name: String, is_typing: bool) -> Self {
        let ticket_id = ticket.ticket_id.clone();
        let mut open = Self { ticket_id, display_name, ..Self::default() };
        open.observe(ticket);
        open.set_typing(is_typing);
        open
    }

    /// Takes the values of a later version of the ticket.
    pub(super) fn observe(&mut self, ticket: &Ticket) {
        self.conversation_id.clone_from(&ticket.conversation_id);
        self.is_live = ticket.live;
        self.assignee.clone_from(&ticket.assignee);
    }

    pub(super) fn set_typing(&mut self, is_typing: bool) {
        self.typing_until = is_typing.then(|| Instant::now() + TYPING_LIFETIME);
    }

    /// Returns true if the ticket has a live chat that does not belong to `user`.
    pub(super) fn has_others_chat(&self, user: &str) -> bool {
        self.is_live && self.assignee != user
    }

    /// Returns the entry of this node's list for the stream of `user`.
    pub(super) fn into_entry(self, user: &str) -> Presence {
        let viewer = Viewer {
            user: user.to_owned(),
            display_name: self.display_name,
            typing: self.typing_until.is_some_and(|until| Instant::now() < until),
        };
        Presence { ticket_id: self.ticket_id, viewers: vec![viewer] }
    }
}

/// The viewers of all nodes, by ticket ID and user name.
#[derive(Default)]
pub(super) struct Viewers(BTreeMap<String, BTreeMap<String, Viewer>>);

impl Viewers {
    /// Adds a node's list. A user with several streams appears once.
    fn add(&mut self, entries: &[Presence]) {
        for entry in entries {
            let viewers = self.0.entry(entry.ticket_id.clone()).or_default();
            for viewer in &entry.viewers {
                let known = viewers.entry(viewer.user.clone()).or_insert_with(|| viewer.clone());
                known.typing |= viewer.typing;
            }
        }
    }

    /// Returns the viewers of a ticket other than `user`.
    pub(super) fn colleagues(&self, ticket_id: &str, user: &str) -> Presence {
        let all = self.0.get(ticket_id).into_iter().flat_map(BTreeMap::values);
        let viewers = all.filter(|viewer| viewer.user != user).cloned().collect();
        Presence { ticket_id: ticket_id.to_owned(), viewers }
    }
}

/// The lists of the other nodes by name, each with the time of its arrival.
#[derive(Default)]
pub(super) struct RemotePresence(Mutex<BTreeMap<String, (Instant, Vec<Presence>)>>);

impl RemotePresence {
    /// Merges the lists that have not lapsed with that of this node.
    pub(super) fn viewers(&self, local: &[Presence]) -> Viewers {
        let mut viewers = Viewers::default();
        viewers.add(local);
        for (received, entries) in self.0.lock().values() {
            if received.elapsed() < LIST_LIFETIME {
                viewers.add(entries);
            }
        }
        viewers
    }
}

#[async_trait::async_trait]
impl PeerHandler for RemotePresence {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let list = NodePresence::decode(request).map_err(|_| message_malformed())?;
        let mut lists = self.0.lock();
        lists.retain(|_, (received, _)| received.elapsed() < LIST_LIFETIME);
        lists.insert(list.node, (Instant::now(), list.open));
        Ok(Bytes::new())
    }
}

/// Sends this node's list to the others, one round at a time.
#[derive(Default)]
pub(super) struct Announcer {
    sent: Vec<Presence>,
    /// The start of the last round, and its calls.
    round: Option<(Instant, Task<()>)>,
}

impl Announcer {
    /// Returns true if the other nodes have been sent an empty list, or none.
    pub(super) fn is_idle(&self) -> bool {
        self.sent.is_empty()
    }

    /// Starts a round if one is due and the last one has ended.
    pub(super) fn announce(&mut self, context: &ServiceContext, mut local: Vec<Presence>) {
        local.truncate(ENTRIES_MAX);
        let is_changed = local != self.sent;
        let is_due = match &self.round {
            Some((started, calls)) => {
                let is_repeated = !local.is_empty() && started.elapsed() >= REPEAT_INTERVAL;
                calls.is_finished() && (is_changed || is_repeated)
            }
            None => is_changed,
        };
        if !is_due {
            return;
        }
        let list = NodePresence { node: context.node_name.clone(), open: local };
        let calls = send_to_others(context.clone(), encode(&list));
        self.round = Some((Instant::now(), context.env.edge.spawn("inbox presence", calls)));
        self.sent = list.open;
    }
}

async fn send_to_others(context: ServiceContext, request: Bytes) {
    let nodes = context.cluster.nodes();
    let mut calls = Vec::new();
    for node in &nodes {
        if node.is_reachable && node.name != context.node_name {
            calls.push(context.peers.call(&node.name, METHOD, request.clone(), PEER_WAIT));
        }
    }
    // A node that misses the list gets the next one, or lets the previous one lapse.
    join_all(calls).await;
}
