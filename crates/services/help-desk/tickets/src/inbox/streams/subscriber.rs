//! What one stream has yet to send.
//!
//! Everything here is bounded, whether or not the client reads. A later version of a ticket replaces
//! an earlier one. An update that does not fit makes the stream *stale*, and the watcher then grants
//! it a `reset`. The caller's own tickets, their open ticket and live chats have room of their own, so
//! that a burst of mail does not delay them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::RequestFacts;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use proto_api::v1::{ConversationSummary, Principal};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::inbox::streams::focus::{Focus, RecentChanges};
use crate::inbox::streams::placements::{BeforeAndAfter, Placements};
use crate::inbox::streams::presence::{OpenTicket, Viewers};
use crate::inbox::streams::topics::{self, ViewerChanges};
use crate::inbox::streams::view_counts::ViewCounter;
use crate::model::policy::Policy;
use crate::stored::{Audience, ChangedTicket, TopicChange};
use crate::v1::{
    ChatWaits, InboxFocus, Presence, Ticket, TicketUpdate, TicketView, WatchInboxResponse,
};
use crate::views::criteria::{AudienceCache, Criteria, KeyedAudience};

/// The number of updates that can wait.
const UPDATES_MAX: usize = 200;
/// The number of those that are not urgent. A bulk update has at most as many tickets.
const ORDINARY_UPDATES_MAX: usize = 100;
/// The number of ordinary updates that a stream earns with each tick, which makes 20 a second.
const ORDINARY_UPDATES_PER_TICK: usize = 5;
/// The shortest time between two resets, after which the client reads everything again.
const RESET_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two responses with topics, after which the client reads those lists.
const TOPICS_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between a response and one that only has counts.
const COUNTS_INTERVAL: Duration = Duration::from_secs(2);

/// The live chats that agents have, by conversation ID.
pub type Chats = BTreeMap<String, ConversationSummary>;

/// A ticket before or after a change.
pub struct Version {
    /// The ticket as staff see it.
    pub ticket: Ticket,
    audience: KeyedAudience,
    mentioned: Vec<String>,
}

impl Version {
    fn new(
        ticket: Option<Ticket>,
        audience: Option<Audience>,
        mentioned: Vec<String>,
    ) -> Option<Self> {
        Some(Self { ticket: ticket?, audience: KeyedAudience::new(audience?), mentioned })
    }

    /// Returns true if a view contains it. Words to search for are ignored.
    pub fn is_in(&self, view: &Criteria<'_>) -> bool {
        (!view.filter.mentioned || self.mentioned.contains(&view.user)) && view.passes(&self.ticket)
    }

    /// Returns the users on whom [`Self::is_in`] depends. It is the same for all other callers.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        let others = self.ticket.followers.iter().chain(&self.mentioned);
        others.chain([&self.ticket.assignee]).map(String::as_str)
    }
}

/// A changed ticket, which all subscribers share.
pub struct Change {
    ticket_id: String,
    /// Absent if the ticket was deleted.
    current: Option<Version>,
    /// Absent if the ticket is new.
    previous: Option<Version>,
}

impl Change {
    /// Prepares a change for the comparison with every subscriber's views.
    pub fn new(changed: ChangedTicket) -> Self {
        Self {
            ticket_id: changed.ticket_id,
            current: Version::new(changed.ticket, changed.audience, changed.mentioned),
            previous: Version::new(
                changed.previous_ticket,
                changed.previous_audience,
                changed.previous_mentioned,
            ),
        }
    }

    /// Returns the ticket after the change and before it, as far as it existed.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        self.current.iter().chain(&self.previous)
    }

    /// Applies a test to the ticket before and after the change.
    pub fn test(&self, mut holds: impl FnMut(&Version) -> bool) -> BeforeAndAfter {
        let before = self.previous.as_ref().is_some_and(&mut holds);
        let after = self.current.as_ref().is_some_and(&mut holds);
        BeforeAndAfter { before, after }
    }

    /// Returns true if the caller takes part in the ticket, or did before this change.
    pub fn involves(&self, caller: &Principal) -> bool {
        self.versions().any(|version| version.audience.audience.involved.contains(&caller.name))
    }

    fn is_urgent_for(&self, caller: &Principal) -> bool {
        self.current.as_ref().is_some_and(|version| version.ticket.live) || self.involves(caller)
    }

    /// Returns the update for a caller who may see the ticket.
    fn to_update(&self, views: &[(&str, Criteria<'_>)]) -> TicketUpdate {
        let mut view_ids = Vec::new();
        for (id, criteria) in views {
            if self.current.as_ref().is_some_and(|version| version.is_in(criteria)) {
                view_ids.push((*id).to_owned());
            }
        }
        let ticket = self.current.as_ref().map(|version| version.ticket.clone());
        TicketUpdate { ticket_id: self.ticket_id.clone(), ticket, view_ids }
    }
}

/// What the watcher gives all subscribers several times a second.
pub struct Tick<'a> {
    /// The current settings and routing configuration.
    pub policy: &'a Arc<Policy>,
    /// The cells whose tickets are counted.
    pub running_cells: &'a [u32],
    /// The names of the cells that do not answer.
    pub missing_cells: &'a [String],
    /// The users who have each ticket open.
    pub viewers: &'a Viewers,
    /// The latest changes for the viewers of conversations.
    pub viewer_changes: &'a Mutex<ViewerChanges>,
}

/// The state of one stream.
pub struct Subscriber {
    /// The user of the stream.
    pub caller: Principal,
    state: Mutex<State>,
    updated: Notify,
}

struct State {
    policy: Arc<Policy>,
    audiences: AudienceCache,
    /// The parts of the next response other than its updates, its counts and the missing cells.
    pending: WatchInboxResponse,
    /// The updates of the next response. `None` stands for a ticket that is gone for the caller.
    updates: BTreeMap<String, Option<Arc<Change>>>,
    /// The number of ordinary updates that the stream may still take.
    allowance: usize,
    is_stale: bool,
    last_reset: Instant,
    /// The topics that wait for `next_topics`.
    topics: BTreeSet<i32>,
    next_topics: Instant,
    /// The topics for all staff that wait for the stream's turn, and since when.
    broadcasts: Option<(Instant, BTreeSet<i32>)>,
    counter: ViewCounter,
    last_response: Instant,
    focus: Option<Arc<InboxFocus>>,
    missing_cells: Vec<String>,
    open_ticket: Option<OpenTicket>,
    /// The open ticket's conversation at the last tick. May be empty.
    viewed_conversation_id: String,
    sent_presence: Presence,
    sent_chat_waits: ChatWaits,
}

impl State {
    fn invalidate(&mut self) {
        self.is_stale = true;
        self.counter.invalidate();
    }

    /// Takes the watcher's policy. If it gives other rights, everything must be read again.
    fn adopt(&mut self, policy: &Arc<Policy>) {
        if !Arc::ptr_eq(&self.policy, policy) && !self.policy.has_same_rights(policy) {
            self.audiences = AudienceCache::default();
            self.updates.clear();
            self.invalidate();
        }
        self.policy = policy.clone();
    }

    /// Returns a version of a ticket if it exists, and the caller may see it.
    fn visible<'a>(
        &mut self,
        caller: &Principal,
        version: Option<&'a Version>,
    ) -> Option<&'a Version> {
        version.filter(|version| self.audiences.admits(&self.policy, caller, &version.audience))
    }

    /// Returns true if the caller may see a ticket, or could before this change.
    fn may_learn_of(&mut self, caller: &Principal, change: &Change) -> bool {
        change.versions().any(|version| self.visible(caller, Some(version)).is_some())
    }

    /// Replaces the views. If one in focus was edited, its old filter may have skipped changes.
    fn set_views(&mut self, views: Vec<TicketView>) {
        for id in self.focus.iter().flat_map(|focus| &focus.view_ids) {
            let old = self.counter.views().iter().find(|view| view.view_id == *id);
            let new = views.iter().find(|view| view.view_id == *id);
            self.is_stale |= old.zip(new).is_some_and(|(old, new)| old.filter != new.filter);
        }
        self.counter.set_views(views);
    }

    fn has_open(&self, ticket_id: &str) -> bool {
        self.open_ticket.as_ref().is_some_and(|open| open.ticket_id == ticket_id)
    }

    /// Adds a change that the caller may learn of to the next response. Returns true if it has.
    fn add(&mut self, caller: &Principal, change: &Arc<Change>) -> bool {
        let is_visible = self.visible(caller, change.current.as_ref()).is_some();
        let id = &change.ticket_id;
        let is_open = self.has_open(id);
        if is_open && !is_visible {
            self.open_ticket = None;
        }
        if is_open
            && let Some(open) = &mut self.open_ticket
            && let Some(current) = &change.current
        {
            open.observe(&current.ticket);
        }
        if !self.updates.contains_key(id) && !self.reserve(is_open || change.is_urgent_for(caller))
        {
            self.is_stale = true;
            return false;
        }
        self.updates.insert(id.clone(), is_visible.then(|| change.clone()));
        true
    }

    /// Adds the topics that the stream has skipped before the caller was a viewer of their open
    /// conversation.
    fn catch_up_as_viewer(&mut self, changes: &Mutex<ViewerChanges>) {
        let conversation_id = self.open_ticket.as_ref().map_or("", |open| &open.conversation_id);
        if conversation_id != self.viewed_conversation_id {
            conversation_id.clone_into(&mut self.viewed_conversation_id);
            self.topics.extend(changes.lock().topics_of(conversation_id));
        }
    }

    /// Takes room for one more update, and returns false if there is none.
    fn reserve(&mut self, is_urgent: bool) -> bool {
        if is_urgent {
            return self.updates.len() < UPDATES_MAX;
        }
        let has_room = self.allowance > 0 && self.updates.len() < ORDINARY_UPDATES_MAX;
        self.allowance -= usize::from(has_room);
        has_room
    }
}

impl Subscriber {
    /// Starts a stream that has nothing to send and no focus.
    pub fn new(caller: Principal, policy: Policy, counter: ViewCounter) -> Self {
        let state = State {
            policy: Arc::new(policy),
            audiences: AudienceCache::default(),
            pending: WatchInboxResponse::default(),
            updates: BTreeMap::new(),
            allowance: ORDINARY_UPDATES_MAX,
            is_stale: false,
            last_reset: Instant::now(),
            topics: BTreeSet::new(),
            next_topics: Instant::now(),
            broadcasts: None,
            counter,
            last_response: Instant::now(),
            focus: None,
            missing_cells: Vec::new(),
            open_ticket: None,
            viewed_conversation_id: String::new(),
            sent_presence: Presence::default(),
            sent_chat_waits: ChatWaits::default(),
        };
        Self { caller, state: Mutex::new(state), updated: Notify::new() }
    }

    /// Waits until the next response may have content.
    pub async fn wait_for_update(&self) {
        self.updated.notified().await;
    }

    /// Removes and returns the next response.
    pub fn take(&self) -> WatchInboxResponse {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let mut response = std::mem::take(&mut state.pending);
        response.missing_cells.clone_from(&state.missing_cells);
        state.counter.report(&mut response);
        state.last_response = Instant::now();
        if state.updates.is_empty() {
            return response;
        }
        let mut views = Vec::new();
        for view in state.counter.views() {
            let filter = view.filter.clone().unwrap_or_default();
            let criteria = Criteria::new(&state.policy, &self.caller, filter);
            if !criteria.is_search() {
                views.push((view.view_id.as_str(), criteria));
            }
        }
        for (ticket_id, change) in std::mem::take(&mut state.updates) {
            response.updates.push(match change {
                Some(change) => change.to_update(&views),
                None => TicketUpdate { ticket_id, ..TicketUpdate::default() },
            });
        }
        response
    }

    /// Counts the changed tickets of a cell, and adds those that the client shows.
    pub fn add_tickets(&self, cell: u32, placements: &mut Placements<'_>) {
        let changes = placements.changes();
        if changes.is_empty() {
            return;
        }

        let mut state = self.state.lock();
        let policy = state.policy.clone();
        let mut is_visible = Vec::with_capacity(changes.len());
        for change in changes {
            let may_see = |version: &Version| state.visible(&self.caller, Some(version)).is_some();
            is_visible.push(change.test(may_see));
        }
        let in_views = placements.in_views(&policy, &self.caller, state.counter.keyed_views());
        state.counter.apply(cell, &in_views, &is_visible);

        let shown = state.focus.clone();
        let focus = Focus::new(&policy, &self.caller, state.counter.views(), shown.as_deref());
        let mut has_updates = false;
        for (change, is_visible) in changes.iter().zip(is_visible) {
            let may_learn = is_visible.before || is_visible.after;
            if may_learn && (focus.includes(change) || state.has_open(&change.ticket_id)) {
                has_updates |= state.add(&self.caller, change);
            }
        }
        if has_updates {
            self.updated.notify_one();
        }
    }

    /// Replaces the focus, and adds the recent changes that only the new one includes.
    pub fn set_focus(&self, shown: Option<&InboxFocus>, recent: &RecentChanges) {
        let mut state = self.state.lock();
        let previous = std::mem::replace(&mut state.focus, shown.cloned().map(Arc::new));
        if previous.is_none() || previous.as_deref() == shown {
            return;
        }
        state.is_stale |= !recent.is_complete();
        let policy = state.policy.clone();
        let before = Focus::new(&policy, &self.caller, state.counter.views(), previous.as_deref());
        let after = Focus::new(&policy, &self.caller, state.counter.views(), shown);
        let mut skipped = BTreeSet::new();
        for change in recent.iter() {
            if after.includes(change) && !before.includes(change) {
                skipped.insert(&change.ticket_id);
            }
            // The later changes of a ticket follow, so that the client gets its newest version.
            if skipped.contains(&change.ticket_id)
                && state.may_learn_of(&self.caller, change)
                && state.add(&self.caller, change)
            {
                self.updated.notify_one();
            }
        }
    }

    /// Adds the topics that concern the caller. A later tick sends them.
    pub fn add_topics(&self, changes: &[TopicChange]) {
        if changes.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let mut recipients = topics::recipients_of(&state.policy, &self.caller);
        if let Some(open) = &state.open_ticket {
            recipients.push(topics::viewers(&open.conversation_id));
        }
        for change in changes.iter().filter(|change| recipients.contains(&change.recipient)) {
            if change.recipient == topics::STAFF {
                let (_, waiting) =
                    state.broadcasts.get_or_insert((Instant::now(), BTreeSet::new()));
                waiting.insert(change.topic);
            } else {
                state.topics.insert(change.topic);
            }
        }
    }

    /// Returns since when topics for all staff have been waiting, if any are.
    pub fn awaits_broadcasts(&self) -> Option<Instant> {
        self.state.lock().broadcasts.as_ref().map(|(since, _)| *since)
    }

    /// Lets the next tick send the topics for all staff.
    pub fn release_broadcasts(&self) {
        let mut state = self.state.lock();
        if let Some((_, waiting)) = state.broadcasts.take() {
            state.topics.extend(waiting);
        }
    }

    /// Notes that changes were missed.
    pub fn invalidate(&self) {
        self.state.lock().invalidate();
    }

    /// Returns the time of the last reset, if the stream needs another and may have it now.
    pub fn awaits_reset(&self) -> Option<Instant> {
        let state = self.state.lock();
        let is_due = state.is_stale && state.last_reset.elapsed() >= RESET_INTERVAL;
        is_due.then_some(state.last_reset)
    }

    /// Sets `reset` in the next response.
    pub fn reset(&self) {
        let mut state = self.state.lock();
        state.is_stale = false;
        state.last_reset = Instant::now();
        state.pending.reset = true;
        self.updated.notify_one();
    }

    /// Takes the node's current state, and wakes the stream if something is due.
    pub fn tick(&self, tick: &Tick<'_>) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        state.adopt(tick.policy);
        state.allowance = (state.allowance + ORDINARY_UPDATES_PER_TICK).min(ORDINARY_UPDATES_MAX);
        state.catch_up_as_viewer(tick.viewer_changes);
        let now = Instant::now();
        if !state.topics.is_empty() && state.pending.topics.is_empty() && now >= state.next_topics {
            state.pending.topics = Vec::from_iter(std::mem::take(&mut state.topics));
            state.next_topics = now + TOPICS_INTERVAL;
            self.updated.notify_one();
        }
        state.counter.set_cells(tick.running_cells);
        let may_send_counts = now >= state.last_response + COUNTS_INTERVAL;
        if state.counter.has_new_views() || (may_send_counts && state.counter.has_new_counts()) {
            self.updated.notify_one();
        }
        if state.missing_cells != tick.missing_cells {
            state.missing_cells = tick.missing_cells.to_vec();
            self.updated.notify_one();
        }
        let presence = match &state.open_ticket {
            Some(open) => tick.viewers.colleagues(&open.ticket_id, &self.caller.name),
            None => Presence::default(),
        };
        if presence != state.sent_presence {
            state.pending.presence = Some(presence.clone());
            state.sent_presence = presence;
            self.updated.notify_one();
        }
    }

    /// Returns true if the client lists a colleague's live chat.
    pub fn lists_chats(&self) -> bool {
        self.state.lock().focus.as_ref().is_some_and(|focus| !focus.chat_ids.is_empty())
    }

    /// Sends the waits of the chats in focus that the caller may see, if they have changed.
    pub fn show_chats(&self, chats: &Chats) {
        let mut state = self.state.lock();
        let mut waits = ChatWaits::default();
        for id in state.focus.iter().flat_map(|focus| &focus.chat_ids) {
            if let Some(chat) = chats.get(id)
                && state.policy.may_see(&self.caller, &RequestFacts::of(chat))
            {
                waits.since_wall_ms.insert(id.clone(), chat.unanswered_since_wall_ms);
            }
        }
        if waits != state.sent_chat_waits {
            state.pending.chat_waits = Some(waits.clone());
            state.sent_chat_waits = waits;
            self.updated.notify_one();
        }
    }

    /// Replaces the caller's views.
    pub fn set_views(&self, views: Vec<TicketView>) {
        self.state.lock().set_views(views);
    }

    /// Gives access to the counts. A later tick sends those that have changed.
    pub fn counter(&self) -> MappedMutexGuard<'_, ViewCounter> {
        MutexGuard::map(self.state.lock(), |state| &mut state.counter)
    }

    /// Returns the ticket that the caller has open.
    pub fn open_ticket(&self) -> Option<OpenTicket> {
        self.state.lock().open_ticket.clone()
    }

    /// Replaces the ticket that the caller has open.
    pub fn set_open_ticket(&self, open: Option<OpenTicket>) {
        self.state.lock().open_ticket = open;
    }

    /// Changes the open ticket if it has this ID, and returns true if it has.
    pub fn change_open_ticket(
        &self,
        ticket_id: &str,
        change: impl FnOnce(&mut OpenTicket),
    ) -> bool {
        let mut state = self.state.lock();
        let Some(open) = state.open_ticket.as_mut().filter(|open| open.ticket_id == ticket_id)
        else {
            return false;
        };
        change(open);
        true
    }

    /// Ends the caller's presence, if it is on this ticket.
    pub fn close_ticket(&self, ticket_id: &str) {
        self.state.lock().open_ticket.take_if(|open| open.ticket_id == ticket_id);
    }
}
