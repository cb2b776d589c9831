//! Runs this node's indexes, each in a task of its own.
//!
//! An index starts when it is first searched, when it has a directory, or when it would be too large
//! to build during a search. Until then it has no thread. If the index library fails or panics, the
//! task discards the index and ends, and the next one builds it again.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use kit::{LocalCopies, ServiceContext, group_name};
use parking_lot::Mutex;
use platform::Compute;
use records::Records;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::search::directory;
use crate::search::model::View;
use crate::search::query::SearchSource;
use crate::search::record_index::{RecordIndex, directory_name};
use crate::search::stored::{IndexHits, IndexQuery};

/// How often the node looks for indexes to start.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the directories without a replica are deleted, such as those of an abandoned cell.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// The number of records from which an index is built before it is searched.
const EAGER_RECORDS_MIN: u64 = 1_000;
/// Searches wait for a new index during this time. If it takes longer, they ask another node.
pub(crate) const BUILD_WAIT: Duration = Duration::from_secs(2);
/// The time between updates while there are no searches.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time that a change stays uncommitted.
const COMMIT_INTERVAL: Duration = Duration::from_secs(20);
/// How long after a search the updates keep making changes searchable, so that the next need not wait.
const SEARCHED_PERIOD: Duration = Duration::from_secs(30);
/// How long a search waits for an update before it uses the previous view, unless that lags.
const PATIENCE: Duration = Duration::from_millis(20);
/// After an update, an index rests for as long as the update took, up to this limit.
const REST_MAX: Duration = Duration::from_secs(1);

/// Why an index cannot be updated or searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Something else is missing for now, such as readable records.
    Unavailable,
    /// The update has made progress, but the index is incomplete until a later one.
    Behind,
    /// The disk is nearly full, and there is no view to search in the meantime.
    DiskFull,
    /// The index must be built again.
    Damaged,
}

/// The library's message is dropped, because it can contain indexed text.
impl From<fulltext::Error> for Failure {
    fn from(_: fulltext::Error) -> Self {
        Self::Damaged
    }
}

/// What an update must do with the changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Remember them, because the store soon forgets its list of changes.
    Note,
    /// Make them searchable.
    Search,
    /// Write them to the index's files.
    Commit,
}

/// Decides the demand of each update.
#[derive(Default)]
struct Schedule {
    /// The number of searches at the last update.
    searches: u64,
    searched_at: Option<Instant>,
    committed_at: Option<Instant>,
}

impl Schedule {
    fn next(&mut self, searches: u64, must_commit: bool) -> Demand {
        if std::mem::replace(&mut self.searches, searches) != searches {
            self.searched_at = Some(Instant::now());
        }
        if must_commit || self.committed_at.is_none_or(|at| at.elapsed() >= COMMIT_INTERVAL) {
            self.committed_at = Some(Instant::now());
            Demand::Commit
        } else if self.searched_at.is_some_and(|at| at.elapsed() < SEARCHED_PERIOD) {
            Demand::Search
        } else {
            Demand::Note
        }
    }
}

/// Keeps one index up to date.
#[dyn_async::dyn_async]
pub(crate) trait Indexer: Send + 'static {
    /// Applies the changes since the last call.
    async fn update(
        &mut self,
        pool: &Compute,
        records: Records,
        demand: Demand,
    ) -> Result<View, Failure>;

    /// Removes the deleted documents from the files, after an update has committed `records`.
    async fn purge(&mut self, pool: &Compute, records: Records) -> Result<(), Failure>;

    /// Deletes whatever the index has stored.
    fn discard(self);
}

/// Runs a blocking call to the index library.
pub(crate) async fn blocking<T: Send + 'static>(
    pool: &Compute,
    job: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let result = AssertUnwindSafe(pool.run(job)).catch_unwind().await;
    result.unwrap_or(Err(Failure::Damaged))
}

/// What searches share with the task of one index.
struct Running {
    /// The number of searches so far.
    searches: watch::Sender<u64>,
    /// The number of searches that preceded the last update, and its result.
    view: watch::Receiver<(u64, Option<View>)>,
    started: Instant,
    damaged: CancellationToken,
    /// Asks for a purge after the next update. The sender is dropped unless it succeeds.
    purge: Mutex<Option<oneshot::Sender<()>>>,
}

impl Running {
    /// Asks for an update, and returns the newest view.
    async fn view(&self) -> Option<View> {
        let mut number = 0;
        self.searches.send_modify(|searches| {
            *searches += 1;
            number = *searches;
        });
        let mut view = self.view.clone();
        let is_lagging = view.borrow().1.as_ref().is_some_and(|view| view.is_lagging);
        let patience = if is_lagging { BUILD_WAIT } else { PATIENCE };
        let deadline = (Instant::now() + patience).max(self.started + BUILD_WAIT);
        drop(timeout_at(deadline, view.wait_for(|view| view.0 >= number)).await);
        view.borrow().1.clone()
    }

    /// Asks for an update and a purge, and returns true if both have succeeded.
    async fn purge(&self) -> bool {
        let (sender, purged) = oneshot::channel();
        *self.purge.lock() = Some(sender);
        self.searches.send_modify(|searches| *searches += 1);
        let mut view = self.view.clone();
        let ended = async { while view.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            result = purged => result.is_ok(),
            () = ended => false,
        }
    }
}

/// The indexes of this node.
pub(crate) struct Indexes {
    context: ServiceContext,
    source: Weak<dyn SearchSource>,
    running: Mutex<BTreeMap<(u32, &'static str), Arc<Running>>>,
    /// Runs searches, so that they wait for neither updates nor snapshots.
    readers: Mutex<Option<Compute>>,
}

impl Indexes {
    pub(crate) fn start(context: &ServiceContext, source: Weak<dyn SearchSource>) -> Arc<Self> {
        let indexes = Arc::new(Self {
            context: context.clone(),
            source,
            running: Mutex::default(),
            readers: Mutex::default(),
        });
        let discovering = indexes.clone().discover();
        let task = context.stop.clone().run_until_cancelled_owned(discovering);
        context.env.edge.spawn("search discovery", task).detach();
        indexes
    }

    /// Returns the pool for searches.
    fn readers(&self) -> Result<Compute, Failure> {
        let mut readers = self.readers.lock();
        if readers.is_none() {
            *readers = self.context.env.indexes.compute().ok();
        }
        readers.clone().ok_or(Failure::Unavailable)
    }

    /// Searches an index of a local replica.
    pub(crate) async fn search(&self, query: IndexQuery) -> Result<IndexHits, Failure> {
        let replica = self.context.store.replica(query.cell);
        let replica = replica.ok_or(Failure::Unavailable)?;
        let source = self.source.upgrade().filter(|source| source.index() == query.index);
        let source = source.ok_or(Failure::Unavailable)?;
        if count(&replica.records(), &*source) == 0 {
            return Ok(IndexHits::default());
        }
        let running = self.records(query.cell, &source);
        let view = running.view().await.ok_or(Failure::Unavailable)?;
        let hits = blocking(&self.readers()?, move || Ok(view.search(&query)?)).await;
        hits.inspect_err(|_| running.damaged.cancel())
    }

    fn records(&self, cell: u32, source: &Arc<dyn SearchSource>) -> Arc<Running> {
        let create = || RecordIndex::new(&self.context, source.clone(), cell);
        self.get_or_start(cell, source.index(), create)
    }

    fn get_or_start<I: Indexer>(
        &self,
        cell: u32,
        index: &'static str,
        create: impl FnOnce() -> I,
    ) -> Arc<Running> {
        let key = (cell, index);
        let mut all = self.running.lock();
        if let Some(running) = all.get(&key).filter(|running| running.view.has_changed().is_ok()) {
            return running.clone();
        }
        let (views, view) = watch::channel((0, None));
        let running = Arc::new(Running {
            searches: watch::Sender::new(0),
            view,
            started: Instant::now(),
            damaged: CancellationToken::new(),
            purge: Mutex::default(),
        });
        all.insert(key, running.clone());
        let task = run(self.context.clone(), cell, index, create(), running.clone(), views);
        let task = self.context.stop.clone().run_until_cancelled_owned(task);
        self.context.env.edge.spawn("search index", task).detach();
        running
    }

    async fn discover(self: Arc<Self>) {
        let store = &self.context.store;
        let mut swept = Instant::now();
        let root = directory::root(&self.context);
        let stored = directory::names(&self.context).await;
        loop {
            sleep(DISCOVERY_INTERVAL).await;
            let mut local = Vec::new();
            for cell in store.cells() {
                let Some(replica) = store.replica(cell) else {
                    continue;
                };
                local.push(group_name(cell));
                if let Some(source) = self.source.upgrade() {
                    // An index on disk must drop erased records even if it is never searched.
                    let is_stored = stored.contains(&directory_name(cell, &*source));
                    if is_stored || count(&replica.records(), &*source) >= EAGER_RECORDS_MIN {
                        self.records(cell, &source);
                    }
                }
            }
            if let Some(root) = &root
                && swept.elapsed() >= SWEEP_INTERVAL
            {
                swept = Instant::now();
                directory::sweep(&self.context, root, &local).await;
            }
        }
    }
}

#[dyn_async::dyn_async]
impl LocalCopies for Indexes {
    async fn purge(&self) -> Result<(), String> {
        let Some(root) = directory::root(&self.context) else {
            return Ok(());
        };
        let store = &self.context.store;
        let mut unused = directory::names(&self.context).await;
        for cell in store.cells().into_iter().filter(|cell| store.replica(*cell).is_some()) {
            if let Some(source) = self.source.upgrade() {
                let name = directory_name(cell, &*source);
                if unused.contains(&name) && !self.records(cell, &source).purge().await {
                    return Err(format!("the search index {name} is not up to date"));
                }
                unused.retain(|other| *other != name);
            }
        }
        for name in unused {
            directory::remove_named(&self.context, &root, &name).await?;
        }
        Ok(())
    }

    async fn remove_cell(&self, cell: u32) -> Result<(), String> {
        let Some(root) = directory::root(&self.context) else {
            return Ok(());
        };
        let cell_name = group_name(cell);

        // An index closes soon after its replica is gone. Until then, it could write new files.
        let is_open = |((of, _), running): (&(u32, &str), &Arc<Running>)| {
            *of == cell && running.view.has_changed().is_ok()
        };
        if self.running.lock().iter().any(is_open) {
            return Err(format!("a search index of {cell_name} is still open"));
        }

        for name in directory::names(&self.context).await {
            if directory::belongs_to(&name, &cell_name) {
                directory::remove_named(&self.context, &root, &name).await?;
            }
        }
        Ok(())
    }
}

fn count(records: &Records, source: &dyn SearchSource) -> u64 {
    records.usage_of(source.kind()).records
}

fn disk_full(cell: u32, index: &str) -> String {
    format!(
        "the search index of the {index} in {} cannot grow, because the disk is nearly full; new \
         or unindexed data is not searchable on this node; enlarge the disk or shorten the retention",
        group_name(cell)
    )
}

/// Updates an index once, and then answers a request for a purge.
async fn update<I: Indexer>(
    indexer: &mut I,
    pool: &Compute,
    records: Records,
    demand: Demand,
    purge: Option<oneshot::Sender<()>>,
) -> Result<View, Failure> {
    // A long update can be the last user of a large snapshot. The indexer frees that on its own
    // thread, because this one serves clients.
    let purge = purge.map(|purged| (purged, records.clone()));
    let view = indexer.update(pool, records, demand).await?;

    if let Some((purged, records)) = purge.filter(|_| !view.is_outdated) {
        match indexer.purge(pool, records).await {
            Ok(()) => purged.send(()).unwrap_or_default(),
            Err(Failure::Damaged) => return Err(Failure::Damaged),
            Err(_) => tracing::warn!("failed to purge erased data from a search index"),
        }
    }
    Ok(view)
}

/// Updates an index until it is damaged, or until the node no longer has the replica.
async fn run<I: Indexer>(
    context: ServiceContext,
    cell: u32,
    index: &'static str,
    mut indexer: I,
    running: Arc<Running>,
    views: watch::Sender<(u64, Option<View>)>,
) {
    let Ok(pool) = context.env.indexes.compute() else {
        return;
    };
    // On a busy node, indexing yields to conversations and archiving.
    pool.lower_priority().await;
    let mut searches = running.searches.subscribe();
    let topic = format!("search {} {index}", group_name(cell));
    let mut schedule = Schedule::default();
    let is_damaged = loop {
        let number = *searches.borrow_and_update();
        let started = Instant::now();
        let purge = running.purge.lock().take();
        let Some(records) = context.store.replica(cell).map(|replica| replica.records()) else {
            // The replica may return, so its directory is left to the sweep.
            break false;
        };
        let result = if running.damaged.is_cancelled() {
            Err(Failure::Damaged)
        } else {
            let demand = schedule.next(number, purge.is_some());
            update(&mut indexer, &pool, records, demand, purge).await
        };
        let is_full = match &result {
            Ok(view) => view.is_outdated,
            Err(failure) => *failure == Failure::DiskFull,
        };
        context.problems.set(&topic, is_full.then(|| disk_full(cell, index)));
        if matches!(result, Err(Failure::Damaged)) {
            let cell = group_name(cell);
            tracing::warn!(cell, index, "a search index is not usable; building it again");
            break true;
        }
        if matches!(result, Err(Failure::Behind)) {
            // Searches keep waiting for as long as they may. A new index has no previous view.
            tokio::task::yield_now().await;
            continue;
        }
        views.send_replace((number, result.ok()));
        sleep(started.elapsed().min(REST_MAX)).await;
        tokio::select! {
            biased;
            () = running.damaged.cancelled() => {}
            _ = searches.changed() => {}
            () = sleep(UPDATE_INTERVAL) => {}
        }
    };
    context.problems.set(&topic, None);
    views.send_replace((u64::MAX, None));
    let close = move || {
        if is_damaged {
            indexer.discard();
        } else {
            drop(indexer);
        }
        Ok(())
    };
    if blocking(&pool, close).await.is_err() {
        tracing::warn!("failed to close a search index");
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use records::{ReadError, Row, Table};

    use super::*;

    /// Catches up once, and then stays behind.
    struct Overloaded(Option<View>);

    #[dyn_async::dyn_async]
    impl Indexer for Overloaded {
        async fn update(&mut self, _: &Compute, _: Records, _: Demand) -> Result<View, Failure> {
            sleep(Duration::from_secs(1)).await;
            self.0.take().ok_or(Failure::Behind)
        }

        async fn purge(&mut self, _: &Compute, _: Records) -> Result<(), Failure> {
            Ok(())
        }

        fn discard(self) {}
    }

    struct EmptyTable;

    impl Table for EmptyTable {
        fn revision(&self) -> u64 {
            0
        }

        fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
            Ok(None)
        }

        fn range(&self, _: Range<&[u8]>, _: bool, _: usize) -> Result<Vec<Row>, ReadError> {
            Ok(Vec::new())
        }
    }

    /// Drops its snapshot, and counts the users that the snapshot's table then has.
    struct CountsUsers {
        table: Weak<EmptyTable>,
        users: Option<usize>,
    }

    #[dyn_async::dyn_async]
    impl Indexer for CountsUsers {
        async fn update(
            &mut self,
            _: &Compute,
            records: Records,
            _: Demand,
        ) -> Result<View, Failure> {
            drop(records);
            self.users = Some(self.table.strong_count());
            Err(Failure::Behind)
        }

        async fn purge(&mut self, _: &Compute, _: Records) -> Result<(), Failure> {
            Ok(())
        }

        fn discard(self) {}
    }

    #[tokio::test(start_paused = true)]
    async fn task_leaves_freeing_a_snapshot_to_the_indexer() {
        let table = Arc::new(EmptyTable);
        let mut indexer = CountsUsers { table: Arc::downgrade(&table), users: None };
        let mut records = Records::default();
        records.set_table(table).unwrap();

        drop(update(&mut indexer, &Compute::inline(), records, Demand::Commit, None).await);
        assert_eq!(indexer.users, Some(0));
    }

    #[tokio::test(start_paused = true)]
    async fn record_index_that_cannot_keep_up_with_writes_is_still_searched() {
        let env = platform::memory::env(1);
        let (context, _memory) = kit::testing::context(env, platform::config::Config::default());
        let indexes = Indexes::start(&context, Weak::<crate::Tickets>::new());
        let view = View::of(fulltext::Index::in_memory().unwrap());
        let running = indexes.get_or_start(1, "notes", || Overloaded(Some(view)));
        sleep(Duration::from_secs(86_400)).await;
        assert!(running.view().await.is_some());
    }
}
