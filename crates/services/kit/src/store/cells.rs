//! Asks several Raft groups at once, with one deadline.
//!
//! A response with partial data returns [`Answers::missing_cells`] in a field of that name. A caller
//! that needs complete data calls [`Answers::require_all`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{BoxFuture, join_all, try_join_all};
use ports::requests::errors::{no_routing_config, read_timed_out};
use proto_api::v1::Refusal;
use records::Key;
use tokio::time::timeout;

use crate::store::Pending;
use crate::{Entity, Scan, Store, Transaction, group_name};

/// How long a cell may take before it counts as missing. A client waits 5 s for one attempt, so
/// this leaves enough time to send it the data of the other cells.
pub const CELL_WAIT: Duration = Duration::from_millis(CELL_WAIT_MS);
/// [`CELL_WAIT`] in milliseconds, as the deadline of a call to the engine that asks several cells.
pub const CELL_WAIT_MS: u64 = 3_000;
/// The records that one transaction of [`Store::delete_all`] deletes.
const DELETED_PER_COMMIT: usize = 500;

/// The result of asking several groups.
#[derive(Debug)]
pub struct Answers<T> {
    /// The groups that answered, in the order in which they were asked.
    pub cells: Vec<u32>,
    /// The answer of each group in `cells`.
    pub found: Vec<T>,
    /// The names of the groups that failed, or did not answer in time.
    pub missing_cells: Vec<String>,
    /// Why the first of those is missing.
    cause: Option<Refusal>,
}

impl<T> Answers<T> {
    /// Converts each answer, given its group.
    pub fn map<U>(self, convert: impl Fn(u32, T) -> U) -> Answers<U> {
        let Self { cells, found, missing_cells, cause } = self;
        let found = cells.iter().zip(found).map(|(cell, answer)| convert(*cell, answer)).collect();
        Answers { cells, found, missing_cells, cause }
    }

    /// Checks that the answers are complete.
    ///
    /// # Errors
    /// Returns the first missing group's refusal, or `QUORUM_LOST` if it timed out, with a message
    /// that names all missing groups. Returns `CLUSTER_FORMING` if there was no group to ask.
    pub fn require_all(&self) -> Result<(), Refusal> {
        match &self.cause {
            Some(cause) => Err(incomplete(&self.missing_cells, cause)),
            None if self.cells.is_empty() => Err(no_routing_config()),
            None => Ok(()),
        }
    }
}

fn incomplete(missing_cells: &[String], cause: &Refusal) -> Refusal {
    let names = missing_cells.join(", ");
    let message = format!("the request needs an answer from {names}: {}", cause.message);
    Refusal { message, ..cause.clone() }
}

/// Runs `ask` for all of `groups` at once, and cancels what is unfinished after [`CELL_WAIT`].
pub async fn ask_groups<T, F>(groups: &[u32], ask: impl Fn(u32) -> F) -> Answers<T>
where
    T: Send,
    F: Future<Output = Result<T, Refusal>> + Send,
{
    ask_groups_within(CELL_WAIT, groups, ask).await
}

/// Like [`ask_groups`], with a longer deadline for work that grows with the data, such as a report.
/// `ask` should bound its own wait for a group that is silent.
pub async fn ask_groups_within<T, F>(
    wait: Duration,
    groups: &[u32],
    ask: impl Fn(u32) -> F,
) -> Answers<T>
where
    T: Send,
    F: Future<Output = Result<T, Refusal>> + Send,
{
    // The results are written to slots, so that the code that waits for them is not generic.
    let mut slots = Vec::new();
    slots.resize_with(groups.len(), || None);
    let mut calls: Vec<BoxFuture<'_, ()>> = Vec::new();
    for (group, slot) in groups.iter().zip(&mut slots) {
        let call = ask(*group);
        calls.push(Box::pin(async move { *slot = Some(call.await) }));
    }
    run_until_deadline(wait, calls).await;

    let mut answers =
        Answers { cells: Vec::new(), found: Vec::new(), missing_cells: Vec::new(), cause: None };
    for (group, slot) in groups.iter().zip(slots) {
        match slot.unwrap_or_else(|| Err(read_timed_out())) {
            Ok(answer) => {
                answers.cells.push(*group);
                answers.found.push(answer);
            }
            Err(refused) => {
                answers.missing_cells.push(group_name(*group));
                answers.cause.get_or_insert(refused);
            }
        }
    }
    answers
}

fn run_until_deadline(wait: Duration, calls: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, ()> {
    Box::pin(async move { drop(timeout(wait, join_all(calls)).await) })
}

impl Store {
    /// Runs `ask` for every running cell, as [`ask_groups`] does.
    pub async fn ask_cells<T, F>(&self, ask: impl Fn(u32) -> F) -> Answers<T>
    where
        T: Send,
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        ask_groups(&self.cells(), ask).await
    }

    /// Returns all entities of a scan in every cell, each with its cell. The caller must bound their
    /// number.
    ///
    /// # Errors
    /// Returns the refusal of [`Answers::require_all`] if a cell is missing.
    pub async fn scan_cells<E: Entity>(&self, scan: Scan) -> Result<Vec<(u32, E)>, Refusal> {
        let answers = self.ask_cells(|cell| self.scan_values(cell, scan.clone())).await;
        answers.require_all()?;
        let mut all = Vec::new();
        for (cell, found) in answers.cells.into_iter().zip(answers.found) {
            all.extend(found.into_iter().map(|entity| (cell, entity)));
        }
        Ok(all)
    }

    /// Deletes entities from their groups, in all of those at once. Without any, it commits nothing.
    ///
    /// # Errors
    /// Returns a failure to reach one of the groups. Some entities may have been deleted by then.
    pub fn delete_all<E: Entity>(&self, found: Vec<(u32, E)>) -> Pending<'_, ()> {
        let mut by_group = BTreeMap::<u32, BTreeSet<Key>>::new();
        for (group, entity) in found {
            by_group.entry(group).or_default().insert(Key::new(E::KIND, &entity.id()));
        }
        self.delete_keys(by_group)
    }

    fn delete_keys(&self, by_group: BTreeMap<u32, BTreeSet<Key>>) -> Pending<'_, ()> {
        let deletions = by_group.into_iter().map(move |(group, keys)| async move {
            for batch in Vec::from_iter(keys).chunks(DELETED_PER_COMMIT) {
                let mut writes = Transaction::default();
                writes.txn.deletes.extend_from_slice(batch);
                self.commit(group, writes).await?;
            }
            Ok::<(), Refusal>(())
        });
        let deletions = try_join_all(deletions);
        Box::pin(async move { deletions.await.map(drop) })
    }
}
