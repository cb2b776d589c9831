//! Who has which ticket open. It is kept only in memory, and the nodes share their lists.

use std::collections::BTreeMap;
use std::time::Duration;

use kit::RemoteLists;
use tokio::time::Instant;

use crate::stored::NodePresence;
use crate::v1::{Presence, Ticket, Viewer};

const TYPING_LIFETIME: Duration = Duration::from_secs(10);

/// The ticket that a stream's caller has open.
#[derive(Clone, Default)]
pub struct OpenTicket {
    /// The ticket's ID.
    pub ticket_id: String,
    /// The ticket's open conversation. May be empty.
    pub conversation_id: String,
    is_live: bool,
    is_released: bool,
    assignee: String,
    display_name: String,
    typing_until: Option<Instant>,
}

impl OpenTicket {
    /// Notes that the user with this name has opened a ticket.
    pub fn new(ticket: &Ticket, display_name: String, is_typing: bool) -> Self {
        let ticket_id = ticket.ticket_id.clone();
        let mut open = Self { ticket_id, display_name, ..Self::default() };
        open.observe(ticket);
        open.set_typing(is_typing);
        open
    }

    /// Takes the values of a later version of the ticket.
    pub fn observe(&mut self, ticket: &Ticket) {
        self.conversation_id.clone_from(&ticket.conversation_id);
        self.is_live = ticket.live;
        self.is_released = ticket.released;
        self.assignee.clone_from(&ticket.assignee);
    }

    /// Marks the user as typing for ten seconds, or ends that.
    pub fn set_typing(&mut self, is_typing: bool) {
        self.typing_until = is_typing.then(|| Instant::now() + TYPING_LIFETIME);
    }

    /// Returns true if the ticket has a live chat that does not belong to `user`. That includes
    /// one that has returned to its queue, although its ticket keeps the assignee.
    pub fn has_others_chat(&self, user: &str) -> bool {
        self.is_live && (self.is_released || self.assignee != user)
    }

    /// Returns the entry of this node's list for the stream of `user`.
    pub fn into_entry(self, user: &str) -> Presence {
        let viewer = Viewer {
            user: user.to_owned(),
            display_name: self.display_name,
            typing: self.typing_until.is_some_and(|until| Instant::now() < until),
        };
        Presence { ticket_id: self.ticket_id, viewers: vec![viewer] }
    }
}

/// The viewers at all nodes of the tickets that are open at this one, by ticket ID and user name.
pub struct Viewers(BTreeMap<String, BTreeMap<String, Viewer>>);

impl Viewers {
    /// Merges the lists of the other nodes with that of this node.
    pub fn merge(local: &[Presence], remote: &RemoteLists<NodePresence>) -> Self {
        let open = local.iter().map(|entry| (entry.ticket_id.clone(), BTreeMap::new()));
        let mut viewers = Self(open.collect());
        viewers.add(local);
        remote.for_each(|list| viewers.add(&list.open));
        viewers
    }

    /// Adds a node's list. A user with several streams appears once.
    fn add(&mut self, entries: &[Presence]) {
        for entry in entries {
            let Some(viewers) = self.0.get_mut(&entry.ticket_id) else { continue };
            for viewer in &entry.viewers {
                let known = viewers.entry(viewer.user.clone()).or_insert_with(|| viewer.clone());
                known.typing |= viewer.typing;
            }
        }
    }

    /// Returns the viewers of a ticket other than `user`.
    pub fn colleagues(&self, ticket_id: &str, user: &str) -> Presence {
        let all = self.0.get(ticket_id).into_iter().flat_map(BTreeMap::values);
        let viewers = all.filter(|viewer| viewer.user != user).cloned().collect();
        Presence { ticket_id: ticket_id.to_owned(), viewers }
    }
}
