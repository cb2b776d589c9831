//! The load of reads without a quorum. It runs inside every node, as a service does: it raises the
//! counters of the groups that the node leads, and reads all counters for a session that the nodes
//! share.

use std::time::Duration;

use futures::future::join_all;
use kit::{Entity, ServiceContext, Store, Transaction};
use platform::Random;
use ports::{CONTROL_GROUP, Scope};
use proto_api::session::Positions;
use proto_api::v1::Refusal;
use tokio::time::sleep;

use super::records::report;
use crate::checker::Checker;

const CAUSE: &str = "simulation";
const COUNTER_ID: &str = "counter";
/// The number of writes and of reads that one process attempts.
const ROUNDS: usize = 150;
/// The longest pause before a read, and between a leader's read and its write, in milliseconds. A leader
/// can be replaced within it.
const PAUSE_MS_MAX: u64 = 3_000;

/// A number that only grows.
#[derive(Clone, PartialEq, prost::Message)]
struct Counter {
    #[prost(uint64, tag = "1")]
    value: u64,
}

impl Entity for Counter {
    const KIND: &'static str = "counter";

    fn id(&self) -> String {
        COUNTER_ID.to_owned()
    }
}

kit::record_kind!(Counter);

struct Load {
    store: Store,
    random: Random,
    checker: Checker,
}

/// Starts the load on a node. It stops when the node does.
pub fn start(context: &ServiceContext, checker: &Checker) {
    let random = context.env.random.fork();
    let load = Load { store: context.store.clone(), random, checker: checker.clone() };
    // A refusal says nothing about the invariants, because faults cause many.
    let rounds = async move {
        let writing = async {
            for _ in 0..ROUNDS {
                let led = Vec::from_iter(load.store.led_groups().into_iter().map(|led| led.0));
                let raised = join_all(led.into_iter().map(|led| load.raise(led)));
                tokio::join!(raised, load.pause());
            }
        };
        let reading = async {
            for _ in 0..ROUNDS {
                load.pause().await;
                let groups = load.store.groups();
                let group = groups[load.random.below(groups.len() as u64) as usize];
                let current = join_all(groups.iter().map(|group| load.read_current(*group)));
                drop(tokio::join!(current, load.read_in_sessions(group)));
            }
        };
        tokio::join!(writing, reading);
    };
    let task = context.stop.clone().run_until_cancelled_owned(rounds);
    context.env.edge.spawn("session load", task).detach();
}

impl Load {
    async fn pause(&self) {
        sleep(Duration::from_millis(self.random.below(PAUSE_MS_MAX) + 1)).await;
    }

    async fn value(&self, group: u32) -> Result<u64, Refusal> {
        let stored = self.store.get::<Counter>(group, COUNTER_ID).await?;
        Ok(stored.map_or(0, |stored| stored.value.value))
    }

    /// Adds one to a counter. After a read without a barrier, the write has no precondition, so only
    /// the term protects it.
    async fn raise(&self, group: u32) -> Result<(), Refusal> {
        let raising = async {
            let stored = self.store.get::<Counter>(group, COUNTER_ID).await?;
            let value = stored.as_ref().map_or(0, |stored| stored.value.value) + 1;
            let scope = Scope::current();
            let mut writes = Transaction::default();
            if scope.is_some_and(|scope| scope.leader_reads(|reads| reads.count > 0)) {
                writes.put(&Counter { value });
            } else {
                writes.create_or_update(stored.as_ref(), &Counter { value });
            }
            self.pause().await;
            Ok(self.store.commit(group, writes).await?.map(|_| value))
        };
        let scope = Scope::background(CAUSE);
        if let Some(value) = scope.run(self.store.as_leader(CAUSE, group, raising)).await? {
            let now_us = self.checker.now_us();
            let found = self.checker.records(|facts| {
                facts.local_reads.session.saw(group, value, &scope.seen());
                facts.local_reads.acknowledge(group, value, now_us)
            });
            report(&self.checker, group, found);
        }
        Ok(())
    }

    /// Reads a counter as a request that writes nothing: as the leader if this node believes that it
    /// leads, and otherwise after a barrier.
    async fn read_current(&self, group: u32) -> Result<(), Refusal> {
        let started_us = self.checker.now_us();
        let value = self.store.as_leader(CAUSE, group, self.value(group)).await?;
        let found =
            self.checker.records(|facts| facts.local_reads.check_current(group, started_us, value));
        report(&self.checker, group, found);
        Ok(())
    }

    /// Returns a counter as a session with this token reads it, and the token of the response.
    async fn read(&self, group: u32, token: Positions) -> Option<(u64, Positions)> {
        let scope = Scope::request(CAUSE, Some(token));
        let value = scope.read_replicas(self.value(group)).await?.ok()?;
        Some((value, scope.seen()))
    }

    /// Reads a counter for a new session, which any fresh replica serves, and for the shared one.
    async fn read_in_sessions(&self, group: u32) -> Option<()> {
        let checker = &self.checker;
        let started_us = checker.now_us();
        let check_recent = |group, value| {
            let found =
                checker.records(|facts| facts.local_reads.check_recent(group, started_us, value));
            report(checker, group, found);
        };
        let (value, _) = self.read(group, Positions::default()).await?;
        check_recent(group, value);
        // A read that took no time had no barrier. Its credential was checked against this replica.
        if checker.now_us() == started_us {
            let control = self.store.local_control().get::<Counter>(COUNTER_ID).ok()?;
            check_recent(CONTROL_GROUP, control.map_or(0, |stored| stored.value.value));
        }
        let session = checker.records(|facts| facts.local_reads.session.clone());
        let (value, seen) = self.read(group, session.positions.clone()).await?;
        report(checker, group, session.check_read(group, value));
        checker.records(|facts| facts.local_reads.session.saw(group, value, &seen));
        Some(())
    }
}
