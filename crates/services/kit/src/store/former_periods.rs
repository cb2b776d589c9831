//! Converts the records that release 0.3.0 stored with a fixed period, which they no longer have.
//!
//! A group's leader rewrites such a record with the keys and the expiry that its [`Entity`] has now.
//! The records can appear at any time: from a node that is not upgraded yet, or from a backup.
//!
//! Invariants:
//! - No record of a listed kind is deleted by an expiry that its entity no longer has.
//! - A record of [`DataClass::Operations`] lasts at least as long as it did in 0.3.0, until an admin
//!   shortens the period of reports.

use std::sync::Arc;
use std::time::Duration;

use ports::RecordReplica;
use ports::requests::shared_records::retention::DataClass;
use proto_api::v1::Refusal;
use records::{Record, limits};
use tokio::time::sleep;
use types::version::VERSION_11;

use crate::{Entity, ServiceContext, Snapshot, Stored, Transaction};

/// How often a leader looks for records to convert.
const INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a batch.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(100);
/// The size at which a transaction takes no further conversion.
pub(crate) const BATCH_BYTES: u64 = limits::TXN_BYTES_MAX / 4;

/// Returns the days for which 0.3.0 kept a kind, given the control group's records.
type FormerDays = fn(&Snapshot) -> u32;
/// Returns the writes that convert a record, or `None` if it needs none.
type Convert = dyn Fn(&ServiceContext, &Record) -> Option<Transaction> + Send + Sync;

/// A kind of record that had a fixed period.
#[derive(Clone)]
pub struct FormerPeriod {
    kind: &'static str,
    /// Set if the kind now follows the period of reports.
    days: Option<FormerDays>,
    convert: Arc<Convert>,
}

impl ServiceContext {
    /// Declares that the records of `E` are in [`DataClass::Operations`], and had a period of `days`.
    /// They are converted at once. `edit` changes the value of each.
    pub fn follows_reports<E: Entity>(&self, days: FormerDays, edit: fn(&mut E, &Self)) {
        self.add_former_period(Some(days), edit);
    }

    /// Declares that some records of `E` no longer expire when they did. Each is converted when its
    /// stored expiry is reached. `edit` changes the value of each.
    pub fn outlives_former_period<E: Entity>(&self, edit: fn(&mut E)) {
        self.add_former_period(None, move |entity: &mut E, _: &Self| edit(entity));
    }

    fn add_former_period<E: Entity>(
        &self,
        days: Option<FormerDays>,
        edit: impl Fn(&mut E, &Self) + Send + Sync + 'static,
    ) {
        let convert = move |context: &Self, record: &Record| {
            let read = Stored::<E>::decode(record).ok()?;
            let mut converted = read.value.clone();
            edit(&mut converted, context);
            if converted.expires_at_ms() == record.expires_at_ms {
                return None;
            }

            let mut writes = Transaction::default();
            writes.update(&read, &converted);
            Some(writes)
        };
        let period = FormerPeriod { kind: E::KIND, days, convert: Arc::new(convert) };
        self.extensions.former_periods.lock().push(period);
    }

    /// Returns true if all of the control group's records of a kind that [follows
    /// reports](Self::follows_reports) have their present index keys.
    pub fn is_converted<E: Entity>(&self) -> bool {
        let control = self.store.local_control();
        self.cluster.cluster_version() >= VERSION_11
            && control.0.expiring(E::KIND, DataClass::FIXED_EXPIRIES).next().is_none()
    }

    fn former_period(&self, kind: &str) -> Option<FormerPeriod> {
        self.extensions.former_periods.lock().iter().find(|period| period.kind == kind).cloned()
    }

    /// Returns the days for which 0.3.0 kept a kind that now follows reports, or else 0.
    pub(crate) fn former_days(&self, kind: &str) -> u32 {
        let days = self.former_period(kind).and_then(|period| period.days);
        days.map_or(0, |days| days(&self.store.local_control()))
    }

    /// Returns the writes that convert a record, or `None` if its expiry is right.
    pub(crate) fn conversion(&self, record: &Record) -> Option<Transaction> {
        (self.former_period(record.key.kind())?.convert)(self, record)
    }

    /// Returns the writes that convert the next records of the kinds that follow reports.
    fn next_conversions(&self, records: &Snapshot) -> Transaction {
        let mut periods = self.extensions.former_periods.lock().clone();
        periods.retain(|period| period.days.is_some());

        let mut writes = Transaction::default();
        let mut bytes = 0;
        for period in periods {
            let expiring = records.0.expiring(period.kind, DataClass::FIXED_EXPIRIES);
            // A record that takes others with it was deleted by its timer, and had no expiry.
            let timed = records.0.timers(period.kind).filter(|record| record.expires_at_ms == 0);
            for converted in expiring.chain(timed).filter_map(|old| (period.convert)(self, &old)) {
                bytes += converted.bytes();
                writes.append(converted);
                if bytes > BATCH_BYTES {
                    return writes;
                }
            }
        }
        writes
    }
}

/// Converts the records that follow reports, in a group that this node leads. Never returns.
pub(crate) async fn convert_all(context: &ServiceContext, group: u32, replica: &dyn RecordReplica) {
    loop {
        let pause = match convert_batch(context, group, replica).await {
            Ok(true) => BACKLOG_INTERVAL,
            Ok(false) => INTERVAL,
            Err(refused) => {
                context.store.failures.note_in("retention", "convert old records", &refused);
                INTERVAL
            }
        };
        sleep(pause).await;
    }
}

/// Converts some records, and returns false if none needed it.
async fn convert_batch(
    context: &ServiceContext,
    group: u32,
    replica: &dyn RecordReplica,
) -> Result<bool, Refusal> {
    let reader = context.clone();
    let plan = move |records: &Snapshot| Ok(reader.next_conversions(records));
    let writes = context.store.read(replica.records(), plan).await?;
    if writes.is_empty() {
        return Ok(false);
    }

    // After a conflict, the next batch has the same records.
    context.store.commit(group, writes).await?;
    Ok(true)
}
