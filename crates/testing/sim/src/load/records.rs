//! The record load. It runs inside every node, as a service does: it competes with the other nodes for
//! unique keys, reads acknowledged records back, updates and deletes older ones, and consumes the event
//! feeds with a worker.

use std::sync::Arc;
use std::time::Duration;

use kit::{Entity, FeedEvent, Runner, Scan, ServiceContext, Snapshot, Store, Transaction, Worker};
use platform::Random;
use proto_api::v1::Refusal;
use tokio::time::sleep;

use crate::checker::{Checker, ViolationReport};
use crate::invariants::CheckResult;
use crate::invariants::records_consistent::{
    check_present, check_unexpired, check_unique, check_version,
};
use crate::world::BEGIN_MS;

/// The number of transactions that one process attempts. Faults restart processes often.
const ROUNDS: usize = 100;
/// The longest pause between two transactions of a node, in milliseconds.
const PAUSE_MS_MAX: u64 = 4_000;
/// How long all nodes compete for the same unique key, in microseconds.
const NAME_PERIOD_US: u64 = 3_000_000;
/// The worker writes a record, and with it its cursor, for one event in this many.
const EVENTS_PER_WRITE: u64 = 16;

/// When the expiring records expire: a month after the run begins, and so long after it ends.
const EXPIRY_WALL_MS: u64 = BEGIN_MS + 30 * 86_400_000;

/// A record that retention deletes at [`EXPIRY_WALL_MS`].
#[derive(Clone, PartialEq, prost::Message)]
struct Expiring {
    #[prost(string, tag = "1")]
    id: String,
}

impl Entity for Expiring {
    const KIND: &'static str = "expiring";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn expires_at_ms(&self) -> u64 {
        EXPIRY_WALL_MS
    }
}

kit::record_kind!(Expiring);

/// A record whose name is unique in its group.
#[derive(Clone, PartialEq, prost::Message)]
struct Claim {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    name: String,
}

impl Entity for Claim {
    const KIND: &'static str = "claim";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn unique_keys(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

kit::record_kind!(Claim);

/// The version of a [`Revised`] record that has been deleted.
const DELETED: u32 = u32::MAX;

/// A record that is updated, and finally deleted. Every update changes its index key.
#[derive(Clone, PartialEq, prost::Message)]
struct Revised {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint32, tag = "2")]
    version: u32,
}

impl Entity for Revised {
    const KIND: &'static str = "revised";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn unique_keys(&self) -> Vec<String> {
        vec![format!("{}/{}", self.id, self.version)]
    }
}

kit::record_kind!(Revised);

/// A worker that reports every event to the checker.
struct FeedReader(Checker);

impl Worker for FeedReader {
    fn name(&self) -> &'static str {
        "simulation"
    }

    fn handle(
        &self,
        group: u32,
        _records: &Snapshot,
        event: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let found = self.0.records(|facts| facts.worker_saw(group, event.sequence));
        report(&self.0, group, found);
        if event.sequence.is_multiple_of(EVENTS_PER_WRITE) {
            let id = format!("event-{}", event.sequence);
            writes.put(&Claim { name: id.clone(), id });
        }
        Ok(())
    }
}

pub(super) fn report(checker: &Checker, group: u32, found: CheckResult) {
    if let Err((rule, detail)) = found {
        checker.report(ViolationReport::new(rule, format!("group {group}"), detail));
    }
}

/// Starts the load and the worker on a node. They stop when the node does.
pub fn start(context: &ServiceContext, checker: &Checker) {
    Runner::start(context, vec![Arc::new(FeedReader(checker.clone()))], Vec::new());
    let (store, random) = (context.store.clone(), context.env.random.fork());
    let (stop, checker) = (context.stop.clone(), checker.clone());
    let rounds = async move {
        for _ in 0..ROUNDS {
            sleep(Duration::from_millis(random.below(PAUSE_MS_MAX) + 1)).await;
            // A refusal says nothing about the invariants, because faults cause many.
            drop(claim(&store, &random, &checker).await);
            drop(read_back(&store, &random, &checker).await);
        }
    };
    let task = async move {
        stop.run_until_cancelled(rounds).await;
    };
    context.env.edge.spawn("record load", task).detach();
}

/// Tries to take the current name in a random group, and checks that at most one record has it.
async fn claim(store: &Store, random: &Random, checker: &Checker) -> Result<(), Refusal> {
    let groups = store.groups();
    let group = groups[random.below(groups.len() as u64) as usize];
    let claim =
        Claim { id: random.uuid(), name: format!("name-{}", checker.now_us() / NAME_PERIOD_US) };
    let mut transaction = Transaction::default();
    transaction.create(&claim);
    transaction.create(&Expiring { id: claim.id.clone() });
    transaction.create(&Revised { id: claim.id.clone(), version: 0 });
    if store.commit(group, transaction).await?.is_some() {
        checker.records(|facts| facts.acknowledged.push((group, claim.id.clone())));
    }
    let owners = store.scan::<Claim>(group, Scan::index_key(Claim::KIND, &claim.name)).await?;
    report(checker, group, check_unique(&claim.name, owners.items.len()));
    Ok(())
}

/// Reads the records of a claim whose creation any node has seen acknowledged.
async fn read_back(store: &Store, random: &Random, checker: &Checker) -> Result<(), Refusal> {
    let chosen = checker.records(|facts| {
        let position = random.below(facts.acknowledged.len().max(1) as u64);
        facts.acknowledged.get(position as usize).cloned()
    });
    if let Some((group, id)) = chosen {
        let found = store.get::<Claim>(group, &id).await?;
        report(checker, group, check_present(&id, found.is_some()));
        let found = store.get::<Expiring>(group, &id).await?;
        report(checker, group, check_unexpired(&id, found.is_some()));
        revise(store, random, checker, group, &id).await?;
    }
    Ok(())
}

/// Checks that a record has kept its acknowledged changes, and then updates or deletes it. By now it
/// is usually in a table.
async fn revise(
    store: &Store,
    random: &Random,
    checker: &Checker,
    group: u32,
    id: &str,
) -> Result<(), Refusal> {
    let acknowledged = checker.records(|facts| facts.versions.get(id).copied().unwrap_or(0));
    let stored = store.get::<Revised>(group, id).await?;
    let found = stored.as_ref().map_or(DELETED, |stored| stored.value.version);
    report(checker, group, check_version(id, acknowledged, found));
    let Some(stored) = stored else {
        return Ok(());
    };
    let version = if random.below(2) == 0 { DELETED } else { found + 1 };
    let mut transaction = Transaction::default();
    match version {
        DELETED => transaction.require_unchanged(&stored).delete::<Revised>(id),
        _ => transaction.update(&stored, &Revised { id: id.to_owned(), version }),
    };
    if store.commit(group, transaction).await?.is_some() {
        checker.records(|facts| {
            let known = facts.versions.entry(id.to_owned()).or_default();
            *known = version.max(*known);
        });
    }
    Ok(())
}
