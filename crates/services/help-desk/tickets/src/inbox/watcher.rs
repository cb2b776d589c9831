//! The task that serves all inbox streams of a node. It ends when the last one has closed.
//!
//! It keeps a follower for each running cell. With each tick, it also follows the control group,
//! shares presence, and grants a few stale streams their `reset`.
//!
//! The messages of a live chat start no Sync, and only its agent has a stream of them. While someone
//! else has its ticket open, the watcher therefore runs Sync, whose copies reach them as changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::{Entity as _, ListAnnouncer, StaffUser, group_name};
use platform::AbortOnDrop;
use proto_api::v1::Refusal;
use tokio::time::{Instant, sleep};

use super::Inbox;
use super::follower::Follower;
use crate::inbox::streams::focus::RecentChanges;
use crate::inbox::streams::presence::Viewers;
use crate::inbox::streams::subscriber::{Subscriber, Tick};
use crate::inbox::streams::topics::{self, USER_KIND, changed_ids};
use crate::model::policy::Policy;
use crate::stored::{NodePresence, SavedViews};
use crate::v1::InboxTopic;
use crate::{Shared, views};

pub(super) const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// The number of streams that are reset in one tick. Their clients then read all of their lists, so
/// this bounds the load that a burst or a failover causes.
const RESETS_PER_TICK: usize = 3;
/// The number of streams that get the topics for all staff in one tick. Otherwise every client would
/// read a changed setting at the same moment, and an incident would add to the load that has caused it.
const BROADCASTS_PER_TICK: usize = 5;
/// The pause between two syncs of a live chat. A sync that finds nothing new writes nothing.
const CHAT_SYNC_PAUSE: Duration = Duration::from_secs(1);

struct Watcher {
    inbox: Arc<Inbox>,
    followers: BTreeMap<u32, (Arc<Follower>, AbortOnDrop<()>)>,
    /// The task that syncs each watched live chat, by conversation ID.
    chats: BTreeMap<String, AbortOnDrop<()>>,
    /// The task that reads the waits of live chats, while a client lists any.
    chat_waits: Option<AbortOnDrop<()>>,
    /// The revision up to which the changes of the control group have been read.
    control_revision: u64,
    staff: Vec<StaffUser>,
    /// It is replaced only when it gives other rights.
    policy: Option<Arc<Policy>>,
    announcer: ListAnnouncer<NodePresence>,
}

/// Serves the streams until there are none, or the node stops.
pub(super) async fn run(inbox: Arc<Inbox>) {
    let service = inbox.service.clone();
    let mut watcher = Watcher {
        inbox,
        followers: BTreeMap::new(),
        chats: BTreeMap::new(),
        chat_waits: None,
        control_revision: service.context.store.local_control().0.revision(),
        staff: service.staff.list().unwrap_or_default(),
        policy: None,
        announcer: ListAnnouncer::default(),
    };
    while !watcher.stop_if_idle() {
        // Only a corrupt record fails a tick, and the RPCs that read it report that.
        service.context.tolerate("update the inboxes", watcher.tick());
        tokio::select! {
            biased;
            () = service.context.stop.cancelled() => return,
            () = watcher.inbox.follower_started.notified() => {}
            () = sleep(TICK_INTERVAL) => {}
        }
    }
}

/// Syncs a live chat until it is dropped. A sync that fails is made up for by the next one.
async fn sync_chat(service: Shared, conversation_id: String) {
    loop {
        // The pause comes first, because a chat that the viewer has just accepted is not theirs
        // until its ticket has followed.
        sleep(CHAT_SYNC_PAUSE).await;
        service.context.tolerate("sync a live chat", service.sync(&conversation_id).await);
    }
}

/// Returns the streams that are waiting for something, from the one that has waited longest.
fn in_turn(
    subscribers: &[Arc<Subscriber>],
    waits_since: fn(&Subscriber) -> Option<Instant>,
) -> impl Iterator<Item = &Arc<Subscriber>> {
    let waiting =
        subscribers.iter().filter_map(|subscriber| Some((waits_since(subscriber)?, subscriber)));
    let mut waiting = Vec::from_iter(waiting);
    waiting.sort_by_key(|(since, _)| *since);
    waiting.into_iter().map(|(_, subscriber)| subscriber)
}

impl Watcher {
    /// Returns true if the watcher must end. The next stream then starts another.
    fn stop_if_idle(&self) -> bool {
        let mut streams = self.inbox.streams.lock();
        let is_idle = streams.by_id.is_empty() && self.announcer.is_idle();
        if is_idle {
            streams.has_watcher = false;
            *self.inbox.recent.lock() = RecentChanges::default();
            self.inbox.is_ready.send_replace(false);
        }
        is_idle
    }

    fn tick(&mut self) -> Result<(), Refusal> {
        let subscribers = self.inbox.subscribers();
        let running_cells = self.inbox.service.context.store.cells();
        let missing_cells = self.follow_cells(&running_cells);
        self.inbox.recent.lock().expire();
        let mut local = Vec::new();
        let mut chats = BTreeSet::new();
        for subscriber in &subscribers {
            let Some(open) = subscriber.open_ticket() else { continue };
            if open.has_others_chat(&subscriber.caller.name) {
                chats.insert(open.conversation_id.clone());
            }
            local.push(open.into_entry(&subscriber.caller.name));
        }
        self.follow_chats(chats);
        let viewers = Viewers::merge(&local, &self.inbox.remote_presence);
        let context = &self.inbox.service.context;
        if !subscribers.iter().any(|subscriber| subscriber.lists_chats()) {
            self.chat_waits = None;
        } else if self.chat_waits.is_none() {
            let reads = super::chats::run(self.inbox.clone());
            self.chat_waits = Some(context.env.edge.spawn("inbox waits", reads).abort_on_drop());
        }
        self.announcer.announce(context, NodePresence::of(&context.node_name, local));
        self.follow_control_group(&subscribers)?;
        let policy = self.current_policy()?;
        let tick = Tick {
            policy: &policy,
            running_cells: &running_cells,
            missing_cells: &missing_cells,
            viewers: &viewers,
            viewer_changes: &self.inbox.viewer_changes,
        };
        for subscriber in
            in_turn(&subscribers, Subscriber::awaits_broadcasts).take(BROADCASTS_PER_TICK)
        {
            subscriber.release_broadcasts();
        }
        for subscriber in &subscribers {
            subscriber.tick(&tick);
        }
        for subscriber in in_turn(&subscribers, Subscriber::awaits_reset).take(RESETS_PER_TICK) {
            subscriber.reset();
        }
        Ok(())
    }

    /// Keeps one task for each of these live chats.
    fn follow_chats(&mut self, conversation_ids: BTreeSet<String>) {
        let service = &self.inbox.service;
        self.chats.retain(|id, _| conversation_ids.contains(id));
        for id in conversation_ids {
            self.chats.entry(id).or_insert_with_key(|id| {
                let syncs = sync_chat(service.clone(), id.clone());
                service.context.env.edge.spawn("inbox chat", syncs).abort_on_drop()
            });
        }
    }

    /// Keeps one follower for each running cell, and returns the names of the missing cells.
    fn follow_cells(&mut self, cells: &[u32]) -> Vec<String> {
        let inbox = &self.inbox;
        let context = &inbox.service.context;
        self.followers.retain(|cell, _| cells.contains(cell));
        let mut missing_cells = Vec::new();
        let mut is_ready = true;
        for &cell in cells {
            let (follower, _) = self.followers.entry(cell).or_insert_with(|| {
                let follower = Arc::new(Follower::new(inbox.clone(), cell));
                let task = context.env.edge.spawn("inbox follower", follower.clone().run());
                (follower, task.abort_on_drop())
            });
            let status = follower.status();
            is_ready &= status.has_started;
            missing_cells.extend(status.is_missing.then(|| group_name(cell)));
        }
        if is_ready {
            inbox.is_ready.send_replace(true);
        }
        missing_cells
    }

    fn follow_control_group(&mut self, subscribers: &[Arc<Subscriber>]) -> Result<(), Refusal> {
        let service = &self.inbox.service;
        let records = service.context.store.local_control();
        let after = std::mem::replace(&mut self.control_revision, records.0.revision());
        if after == self.control_revision {
            return Ok(());
        }
        let mut changes = topics::changed(&records, after)?;
        let has_gap = topics::has_gap(&records, after);
        if has_gap || !changed_ids(&records, USER_KIND, after).is_empty() {
            let staff = service.staff.list()?;
            changes
                .extend((staff != self.staff).then(|| topics::for_all_staff(InboxTopic::Settings)));
            self.staff = staff;
        }
        let view_owners = changed_ids(&records, SavedViews::KIND, after);
        for subscriber in subscribers {
            subscriber.add_topics(&changes);
            if has_gap {
                subscriber.invalidate();
            } else if views::owners(&subscriber.caller).iter().any(|id| view_owners.contains(id)) {
                // A count begins by loading the views.
                subscriber.counter().invalidate();
            }
        }
        Ok(())
    }

    fn current_policy(&mut self) -> Result<Arc<Policy>, Refusal> {
        let current = self.inbox.service.policy()?;
        self.policy.take_if(|known| !known.has_same_rights(&current));
        Ok(self.policy.get_or_insert_with(|| Arc::new(current)).clone())
    }
}
