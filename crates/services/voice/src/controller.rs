//! Runs the calls of the cells that this node leads: one driver for each call, and one connection to
//! each Asterisk.
//!
//! Invariant: ARI has no fencing, so nothing changes Asterisk unless this node has just confirmed
//! that it leads the cell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::{Entity as _, Snapshot, Stored};
use parking_lot::Mutex;
use platform::Task;
use ports::RecordReplica;
use ports::requests::errors::not_leader;
use proto_api::v1::Refusal;
use records::{Key, Query, Record};
use tokio::time::{Instant, sleep, timeout};

use crate::Service;
use crate::asterisk::ari;
use crate::asterisk::servers::{self, Server};
use crate::asterisk::site::Site;
use crate::call::LIVE_KEY;
use crate::driver::{Driver, Mailbox};
use crate::stored::Call;

/// How often a node with Asterisks checks which cells it leads. This adds to every failover.
const LEADERSHIP_INTERVAL: Duration = Duration::from_millis(200);
/// How often a node without any checks for them, and a leader for changed settings.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two looks at a cell's changes, which bounds the work on a busy cell.
const CHANGES_INTERVAL: Duration = Duration::from_millis(25);
/// How long a confirmation of leadership permits commands. It is below every election timeout.
const CONFIRMATION_LIFE: Duration = Duration::from_millis(250);
/// Maximum number of feed events that are read at once. Drivers notice the others when they poll.
const EVENTS_MAX: u64 = 10_000;

/// A task that ends with its owner.
struct Owned(Task<()>);

impl Drop for Owned {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Starts and stops a controller as this node gains and loses the leadership of cells.
pub(crate) async fn run(service: Arc<Service>) {
    let context = &service.context;
    let mut controllers: BTreeMap<u32, Owned> = BTreeMap::new();
    loop {
        let has_servers = servers::all(context).is_ok_and(|servers| !servers.is_empty());
        let led = |cell| {
            let replica = context.store.replica(cell).filter(|replica| replica.is_leader())?;
            // The calls of a deleted server must still end.
            let is_needed = has_servers || replica.records().usage_of(Call::KIND).records > 0;
            is_needed.then_some((cell, replica))
        };
        let led = BTreeMap::from_iter(context.store.cells().into_iter().filter_map(led));
        controllers.retain(|cell, task| led.contains_key(cell) && !task.0.is_finished());
        for (number, replica) in led {
            controllers.entry(number).or_insert_with(|| {
                let cell = Arc::new(Cell::new(service.clone(), number, replica));
                Owned(context.env.edge.spawn("voice controller", Controller::new(cell).run()))
            });
        }
        let interval = if has_servers { LEADERSHIP_INTERVAL } else { SETTINGS_INTERVAL };
        context.env.timer_clock.wait_for_poll(interval).await;
    }
}

/// What the tasks of one cell's controller share.
pub(crate) struct Cell {
    pub(crate) service: Arc<Service>,
    pub(crate) number: u32,
    replica: Arc<dyn RecordReplica>,
    /// When the latest successful confirmation of leadership began.
    confirmed: Mutex<Option<Instant>>,
    /// The drivers, by the conversations and the channels that they follow.
    subjects: Mutex<BTreeMap<String, Arc<Mailbox>>>,
    sites: Mutex<BTreeMap<String, Arc<Site>>>,
}

impl Cell {
    fn new(service: Arc<Service>, number: u32, replica: Arc<dyn RecordReplica>) -> Self {
        Self {
            service,
            number,
            replica,
            confirmed: Mutex::default(),
            subjects: Mutex::default(),
            sites: Mutex::default(),
        }
    }

    /// Confirms that this node leads the cell. A node that was frozen still believes so, but its
    /// linearizable read cannot succeed before it has learned better.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), Refusal> {
        if self.confirmed.lock().is_some_and(|at| at.elapsed() < CONFIRMATION_LIFE) {
            return Ok(());
        }
        let began = Instant::now();
        let read = Query::Get(Key::new(Call::KIND, LIVE_KEY));
        self.service.context.store.query(self.number, read, None).await?;
        if !self.replica.is_leader() {
            return Err(not_leader(None));
        }
        *self.confirmed.lock() = Some(began);
        Ok(())
    }

    /// Makes the next command confirm the leadership again.
    pub(crate) fn require_leader_check(&self) {
        *self.confirmed.lock() = None;
    }

    /// Returns the state of a site's Asterisk. A site without one counts as not answering.
    pub(crate) fn site(&self, name: &str) -> Arc<Site> {
        let mut sites = self.sites.lock();
        sites.entry(name.to_owned()).or_insert_with(|| Arc::new(Site::new(name))).clone()
    }

    /// Returns the driver that follows a conversation, or a channel by its [`Site::subject`].
    pub(crate) fn follower(&self, subject: &str) -> Option<Arc<Mailbox>> {
        self.subjects.lock().get(subject).cloned()
    }

    /// Changes what a driver follows.
    pub(crate) fn follow(
        &self,
        mailbox: &Arc<Mailbox>,
        before: &BTreeSet<String>,
        after: &BTreeSet<String>,
    ) {
        let mut subjects = self.subjects.lock();
        for subject in before.difference(after) {
            // A later call may have taken over the conversation.
            if subjects.get(subject).is_some_and(|follower| Arc::ptr_eq(follower, mailbox)) {
                subjects.remove(subject);
            }
        }
        subjects.extend(after.difference(before).map(|subject| (subject.clone(), mailbox.clone())));
    }
}

/// A position in a cell's records and in its feed.
#[derive(Clone, Copy)]
struct Position {
    revision: u64,
    sequence: u64,
}

/// What has happened in a cell since a position.
struct Changes {
    position: Position,
    /// The calls that have changed and have not ended.
    calls: Vec<Arc<Record>>,
    /// The IDs of the calls that were deleted, and the subjects of the feed's events.
    subjects: BTreeSet<String>,
}

impl Changes {
    /// Without a position, every call that has not ended counts as changed.
    fn read(Snapshot(records): &Snapshot, since: Option<Position>) -> Self {
        let sequence = *records.feed_range().end();
        let position = Position { revision: records.revision(), sequence };
        let all = || Vec::from_iter(records.find(Call::KIND, LIVE_KEY));
        let Some(since) = since else {
            return Self { position, calls: all(), subjects: BTreeSet::new() };
        };
        let events = records.events_after(since.sequence.max(sequence.saturating_sub(EVENTS_MAX)));
        let mut subjects = BTreeSet::from_iter(events.map(|entry| entry.event.subject.clone()));
        let kind = Call::KIND.to_owned();
        let changes = records.query(&Query::Changes { kind, after: since.revision });
        let mut calls = if changes.truncated { all() } else { Vec::new() };
        for key in &changes.changed {
            match records.get(key) {
                Some(record) if record.index_keys.iter().any(|key| &**key == LIVE_KEY) => {
                    calls.push(record);
                }
                Some(_) => {}
                None => drop(subjects.insert(key.id().to_owned())),
            }
        }
        Self { position, calls, subjects }
    }
}

/// One call's driver.
struct Running {
    task: Owned,
    site: String,
    mailbox: Arc<Mailbox>,
}

/// One cell's connection to one Asterisk.
struct Connected {
    task: Owned,
    server: Server,
    is_entry: bool,
}

/// Owns the tasks of one cell.
struct Controller {
    cell: Arc<Cell>,
    position: Option<Position>,
    drivers: BTreeMap<String, Running>,
    connections: BTreeMap<String, Connected>,
}

impl Controller {
    fn new(cell: Arc<Cell>) -> Self {
        Self { cell, position: None, drivers: BTreeMap::new(), connections: BTreeMap::new() }
    }

    async fn run(mut self) {
        let mut revisions = self.cell.replica.revisions();
        let mut maintenance_at = Instant::now();
        loop {
            if maintenance_at <= Instant::now() {
                maintenance_at = Instant::now() + SETTINGS_INTERVAL;
                self.connect();
                self.reap();
            }
            revisions.mark_unchanged();
            if let Err(refused) = self.follow_changes().await {
                tracing::warn!(reason = ?refused.reason(), "cannot read the changed calls");
                sleep(SETTINGS_INTERVAL).await;
            }
            sleep(CHANGES_INTERVAL).await;
            if let Ok(Err(_)) = timeout(SETTINGS_INTERVAL, revisions.changed()).await {
                return;
            }
        }
    }

    /// Makes the connections match the settings.
    fn connect(&mut self) {
        let cell = &self.cell;
        let context = &cell.service.context;
        let Ok(servers) = servers::all(context) else {
            return;
        };
        let is_entry = |site: &str| servers::entry_cell(context, site) == Some(cell.number);
        self.connections.retain(|site, connected| {
            let is_current = servers.contains(&connected.server)
                && connected.is_entry == is_entry(site)
                && !connected.task.0.is_finished();
            if !is_current {
                cell.site(site).disconnect();
                cell.service.health.forget(cell.number, site);
            }
            is_current
        });
        for server in servers {
            self.connections.entry(server.site.clone()).or_insert_with(|| {
                let is_entry = is_entry(&server.site);
                let mut applications = vec![crate::call::application(cell.number)];
                applications.extend(is_entry.then(|| ari::ENTRY_APPLICATION.to_owned()));
                let task = cell.site(&server.site).run(cell.clone(), server.clone(), applications);
                let task = Owned(context.env.edge.spawn("voice connection", task));
                Connected { task, server, is_entry }
            });
        }
    }

    /// Forgets the drivers that have finished, and reports the number of the others.
    fn reap(&mut self) {
        self.drivers.retain(|_, running| {
            let is_finished = running.task.0.is_finished();
            // A driver that has panicked is started again.
            if is_finished && !running.mailbox.is_done() {
                self.position = None;
            }
            !is_finished
        });
        for site in self.connections.keys() {
            let count = self.drivers.values().filter(|running| running.site == *site).count();
            self.cell.service.health.set_calls(self.cell.number, site, count);
        }
    }

    /// Starts a driver for each new call, and wakes those whose call or conversation has changed.
    async fn follow_changes(&mut self) -> Result<(), Refusal> {
        let cell = &self.cell;
        let context = &cell.service.context;
        let since = self.position;
        let read = move |records: &Snapshot| Ok(Changes::read(records, since));
        let changes = context.store.read(cell.replica.records(), read).await?;
        self.position = Some(changes.position);
        for record in &changes.calls {
            if let Some(running) = self.drivers.get(record.key.id()) {
                running.mailbox.wake_for(record.revision);
            } else if let Ok(Stored { value: call, .. }) = Stored::<Call>::decode(record) {
                let mailbox = Arc::new(Mailbox::default());
                let driver = Driver::new(cell.clone(), &call, mailbox.clone());
                let task = Owned(context.env.edge.spawn("call", driver.run()));
                self.drivers.insert(call.id, Running { task, site: call.site, mailbox });
            }
        }
        for follower in changes.subjects.iter().filter_map(|subject| cell.follower(subject)) {
            follower.wake();
        }
        Ok(())
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        for site in self.connections.keys() {
            self.cell.service.health.forget(self.cell.number, site);
        }
    }
}
