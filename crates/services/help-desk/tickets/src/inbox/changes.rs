//! Reads what has changed in this node's replica of a cell, for its own streams or for another node.
//!
//! Only a caller who could see a ticket may learn that it is gone. Each answer's snapshot is therefore
//! kept for a moment, and the next read finds the earlier versions in it. Views are counted in it too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kit::{Entity as _, ServiceContext, Snapshot};
use parking_lot::Mutex;
use ports::requests::errors::not_leader;
use prost::Message as _;
use proto_api::v1::Refusal;
use records::Records;
use tokio::time::timeout;

use crate::inbox::streams::topics::{self, changed_ids};
use crate::stored::{
    CellChanges, ChangedTicket, EntryRecord, Notification, ReplicaAnswer, TicketRecord,
};
use crate::views::scan::{ANSWER_BYTES, mentioned_in};

/// How long a read waits for a change.
pub(super) const POLL_WAIT: Duration = Duration::from_secs(2);
/// How long a snapshot waits for the next read. It keeps replaced pages of the table in use.
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(5);
/// The number of tickets in one answer. A follower reads five answers a second.
const TICKETS_MAX: usize = 500;

/// The snapshots of recent answers, by cell and revision.
#[derive(Default)]
pub(super) struct ChangeReader(Mutex<BTreeMap<(u32, u64), Weak<Records>>>);

impl ChangeReader {
    /// Waits up to [`POLL_WAIT`] for a revision above `after`, and returns the changes since then.
    /// They are incomplete unless this node has recently answered with that revision.
    pub(super) async fn read(
        &self,
        context: &ServiceContext,
        cell: u32,
        after: Option<u64>,
    ) -> Result<ReplicaAnswer, Refusal> {
        let replica = context.store.replica(cell).ok_or_else(|| not_leader(None))?;
        let mut previous = None;
        if let Some(after) = after {
            let records = replica.records();
            let is_unchanged = records.revision() == after;
            previous = is_unchanged.then_some(records).or_else(|| self.find(cell, after));
            let mut revisions = replica.revisions();
            let newer = async { revisions.wait_for(|revision| *revision > after).await.is_ok() };
            timeout(POLL_WAIT, newer).await.ok();
        }
        let current = replica.records();
        let revision = current.revision();
        let changes = match previous {
            Some(previous) if previous.revision() == revision => CellChanges::default(),
            Some(previous) => compare(context, previous, current.clone()).await?,
            None => CellChanges { is_incomplete: true, ..CellChanges::default() },
        };
        self.keep(context, cell, current);
        Ok(ReplicaAnswer { revision, changes: Some(changes), ..ReplicaAnswer::default() })
    }

    /// Returns the snapshot of a recent answer.
    pub(super) fn find(&self, cell: u32, revision: u64) -> Option<Records> {
        let kept = self.0.lock().get(&(cell, revision))?.upgrade()?;
        Some(Records::clone(&kept))
    }

    fn keep(&self, context: &ServiceContext, cell: u32, records: Records) {
        let kept = Arc::new(records);
        let mut snapshots = self.0.lock();
        snapshots.retain(|_, snapshot| snapshot.strong_count() > 0);
        snapshots.insert((cell, kept.revision()), Arc::downgrade(&kept));
        drop(snapshots);
        let stop = context.stop.clone();
        let release = async move {
            timeout(SNAPSHOT_LIFETIME, stop.cancelled()).await.ok();
            drop(kept);
        };
        context.env.edge.spawn("inbox snapshot", release).detach();
    }
}

/// Returns the changes between two snapshots of a cell.
async fn compare(
    context: &ServiceContext,
    previous: Records,
    current: Records,
) -> Result<CellChanges, Refusal> {
    let after = previous.revision();
    let read = move |records: &Snapshot| changes_after(records, after);
    let (changes, written) = context.store.read(current, read).await?;
    if changes.tickets.is_empty() {
        return Ok(changes);
    }
    let read = move |records: &Snapshot| with_previous_versions(records, changes, &written);
    context.store.read(previous, read).await
}

/// Returns the IDs of the tickets whose parts of one kind have changed.
fn with_changed_parts(records: &Snapshot, kind: &str, after: u64) -> BTreeSet<String> {
    let parts = changed_ids(records, kind, after);
    parts.iter().filter_map(|id| Some(id.split_once('/')?.0.to_owned())).collect()
}

/// Returns the changes, and the IDs of the tickets in which more than a notification was written.
fn changes_after(
    records: &Snapshot,
    after: u64,
) -> Result<(CellChanges, BTreeSet<String>), Refusal> {
    let mut changes = CellChanges {
        tickets: Vec::new(),
        topics: topics::changed(records, after)?,
        is_incomplete: topics::has_gap(records, after),
    };
    let mut written = changed_ids(records, TicketRecord::KIND, after);
    // The delivery of a reply can change without its ticket.
    written.extend(with_changed_parts(records, EntryRecord::KIND, after));
    // A ticket leaves the view of mentions when its notification expires.
    let ids = &written | &with_changed_parts(records, Notification::KIND, after);
    changes.is_incomplete |= ids.len() > TICKETS_MAX;
    for ticket_id in ids.into_iter().take(TICKETS_MAX) {
        let record = records.get::<TicketRecord>(&ticket_id)?.map(|stored| stored.value);
        changes.tickets.push(ChangedTicket {
            audience: record.as_ref().map(TicketRecord::audience),
            previous_audience: None,
            previous_ticket: None,
            previous_mentioned: Vec::new(),
            mentioned: mentioned_in(records, &ticket_id)?,
            ticket: record.and_then(|record| record.ticket),
            ticket_id,
        });
    }
    Ok((changes, written))
}

/// Completes the changed tickets. Drops those that are in fact unchanged, or do not fit an answer.
fn with_previous_versions(
    previous: &Snapshot,
    mut changes: CellChanges,
    written: &BTreeSet<String>,
) -> Result<CellChanges, Refusal> {
    let mut bytes = 0;
    for mut changed in std::mem::take(&mut changes.tickets) {
        if bytes >= ANSWER_BYTES {
            changes.is_incomplete = true;
            break;
        }
        changed.previous_mentioned = mentioned_in(previous, &changed.ticket_id)?;
        if changed.previous_mentioned == changed.mentioned && !written.contains(&changed.ticket_id)
        {
            continue;
        }
        let found = previous.get::<TicketRecord>(&changed.ticket_id)?;
        changed.previous_audience = found.as_ref().map(|stored| stored.value.audience());
        changed.previous_ticket = found.and_then(|stored| stored.value.ticket);
        bytes += changed.encoded_len();
        changes.tickets.push(changed);
    }
    Ok(changes)
}
