//! Tests how a cell's state machine version is raised and how replicas handle unsupported versions.
//!
//! The leader never appends a command newer than the active version. A replica that encounters one
//! halts with instructions for the operator. The halt mechanism, which catches a panic, is tested
//! in `raft`, and the encoding in `codec`.

#[expect(
    dead_code,
    reason = "these tests never change leadership or the quorum"
)]
mod group;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conversation::{
    ActError, CellHandle, CellParts, CellReplica, Faults, Registry, Seen, View, Voters, start_known,
};
use domain::cell::Cell;
use domain::cell::command::{Command, Entry};
use domain::cell::homes::HeldBuckets;
use domain::cell::version::{FIRST_VERSION, NEWEST_VERSION, TooNew};
use domain::ids::{CellId, CellTime, LogIndex, MachineVersion, SiteId};
use group::LocalGroup;
use parking_lot::Mutex;
use ports::{Machine, MustStop, Position};
use runtime::StopSource;
use tokio::sync::watch;

const CELL: CellId = CellId(1);

struct NoFault;

impl Faults for NoFault {
    fn our_fault(&self, _edge: &conversation::Edge) -> bool {
        false
    }

    fn is_degraded(&self, _site: &SiteId) -> bool {
        false
    }
}

/// A voter client for which no other replica responds.
struct Nobody;

#[async_trait::async_trait]
impl Voters for Nobody {
    async fn seen(&self, _node: u64, _index: LogIndex) -> Seen {
        Seen::Unknown
    }
}

/// A registry whose contents the test sets.
#[derive(Default)]
struct Known {
    versions: Mutex<BTreeMap<u64, MachineVersion>>,
    buckets: Mutex<Option<HeldBuckets>>,
}

impl Registry for Known {
    fn machine_version(&self, node: u64) -> Option<MachineVersion> {
        self.versions.lock().get(&node).copied()
    }

    fn buckets(&self, _cell: CellId) -> Option<HeldBuckets> {
        self.buckets.lock().clone()
    }
}

struct Running {
    cell: CellHandle,
    group: Arc<LocalGroup>,
    known: Arc<Known>,
    _plan: watch::Sender<Option<domain::plan::VersionedPlan>>,
    _stop: StopSource,
}

impl Running {
    /// Starts the leader of three voters, of which nodes 1 and 2 support the newest version.
    async fn new() -> Self {
        let (replica, view) = conversation::replica(CELL);
        let group = Arc::new(LocalGroup::new(replica));
        let known = Arc::new(Known::default());
        known.set(1, NEWEST_VERSION);
        known.set(2, NEWEST_VERSION);
        let (plan, newest) = watch::channel(None);
        let stop = StopSource::new();
        let parts = CellParts {
            cell: CELL,
            env: runtime::memory::env(1),
            group: group.clone(),
            view,
            plan: newest,
            faults: Arc::new(NoFault),
            interrupted_after_ms: 300,
            archives: conversation::Archives::none(),
            stop: stop.token(),
        };
        let (cell, task) = start_known(parts, known.clone(), Arc::new(Nobody));
        task.detach();
        group.lead(1);
        let running = Self {
            cell,
            group,
            known,
            _plan: plan,
            _stop: stop,
        };
        running.until(|running| running.cell.serves()).await;
        running
    }

    fn version(&self) -> MachineVersion {
        self.cell.view().with(|cell, _| cell.version())
    }

    fn buckets(&self) -> Option<HeldBuckets> {
        let view = self.cell.view();
        view.with(|cell, _| cell.state().meta().buckets.as_deref().cloned())
    }

    /// Waits until the condition is true. The paused clock advances automatically.
    async fn until(&self, holds: impl Fn(&Self) -> bool) {
        for _ in 0..10_000 {
            if holds(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("timed out waiting for the condition");
    }
}

impl Known {
    fn set(&self, node: u64, version: MachineVersion) {
        self.versions.lock().insert(node, version);
    }
}

fn newer_command() -> Command {
    Command::HoldBuckets(Arc::default())
}

#[tokio::test(start_paused = true)]
async fn command_newer_than_active_version_is_refused_and_not_appended() {
    let running = Running::new().await;
    let before = running.group.proposed();
    let refused = running.cell.act(newer_command()).await;
    assert_eq!(
        refused,
        Err(ActError::TooNew(TooNew {
            needs: MachineVersion(2),
            in_force: FIRST_VERSION
        }))
    );
    assert_eq!(running.group.proposed(), before);
}

#[tokio::test(start_paused = true)]
async fn version_is_raised_when_all_voters_support_it_then_buckets_are_recorded() {
    let running = Running::new().await;
    let held = HeldBuckets {
        others: true,
        ..HeldBuckets::default()
    };
    *running.known.buckets.lock() = Some(held.clone());
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(running.version(), FIRST_VERSION, "voter 3 is older");
    assert_eq!(running.buckets(), None);
    running.known.set(3, NEWEST_VERSION);
    running
        .until(|running| running.buckets() == Some(held.clone()))
        .await;
    assert_eq!(running.version(), NEWEST_VERSION);
    let settled = running.group.proposed();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(running.group.proposed(), settled, "each change is proposed only once");
    assert!(running.cell.act(newer_command()).await.is_ok());
}

fn entry(command: Command) -> Vec<u8> {
    wire::cell::encode_entry(&Entry {
        at: CellTime(1),
        wall_ms: 1,
        command,
    })
}

fn at(index: u64) -> Position {
    Position { index, term: 1 }
}

fn beyond() -> MachineVersion {
    MachineVersion(NEWEST_VERSION.0 + 1)
}

/// Runs `call`, which must halt the replica, and returns the halt reason.
fn halted<T>(call: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(call)).err();
    let panic = panic.expect("the replica should have halted");
    let stop = panic.downcast::<MustStop>().expect("the panic payload is a halt reason");
    stop.reason
}

fn says_what_to_do(reason: &str) -> bool {
    let beyond = format!("machine version {}", beyond());
    reason.contains(&beyond) && reason.contains("install the program")
}

#[test]
fn replica_halts_on_entry_with_unsupported_version() {
    let (mut replica, view) = conversation::replica(CELL);
    let raised = replica.apply(at(1), &entry(Command::RaiseVersion(NEWEST_VERSION)));
    assert!(raised.is_ok());
    let raise = entry(Command::RaiseVersion(beyond()));
    let reason = halted(|| replica.apply(at(2), &raise));
    assert!(says_what_to_do(&reason), "{reason}");
    assert!(reason.contains("log entry 2"), "{reason}");
    assert_eq!(view.with(|cell, _| cell.version()), NEWEST_VERSION);
}

#[test]
fn replica_halts_on_command_newer_than_active_version() {
    let (mut replica, _view) = conversation::replica(CELL);
    let newer = entry(newer_command());
    let reason = halted(|| replica.apply(at(1), &newer));
    assert!(
        reason.contains("requires machine version 2, but version 1 is active"),
        "{reason}"
    );
}

/// Returns the snapshot chunks of a cell in which `version` is active.
fn snapshot(version: MachineVersion) -> Vec<Bytes> {
    let mut cell = Cell::new(CELL);
    let raise = Entry {
        at: CellTime(1),
        wall_ms: 1,
        command: Command::RaiseVersion(version),
    };
    cell.apply(LogIndex(7), &raise);
    wire::snapshot::CellChunks::new(cell.freeze())
        .map(Bytes::from)
        .collect()
}

fn restored(replica: &mut CellReplica, view: &View) -> (u64, MachineVersion) {
    replica.flush();
    view.with(|cell, applied| (applied.0, cell.version()))
}

#[test]
fn newer_snapshot_halts_replica_until_readable_one_is_restored() {
    let (mut replica, view) = conversation::replica(CELL);
    let taken = replica.restore(snapshot(beyond()));
    assert!(taken.is_ok(), "log replication and voting continue");
    let reason = halted(|| replica.flush());
    assert!(says_what_to_do(&reason), "{reason}");
    assert_eq!(*view.applied().borrow(), 0, "nothing from the snapshot is served");
    assert!(replica.restore(snapshot(NEWEST_VERSION)).is_ok());
    assert_eq!(restored(&mut replica, &view), (7, NEWEST_VERSION));
}
