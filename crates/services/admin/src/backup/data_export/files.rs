//! Brings a destination's CSV files up to date with this node's replica of a group.
//!
//! A table has one file for each cell and UTC day. A day has changed if one of its records was
//! written after the revision of the previous export, or if its **fingerprint** differs. That counts
//! the day's records, and so reveals a deletion. Both come from indexes, so only the records of the
//! changed days are read. The few records that are scattered over too many days for an index are
//! hashed into the fingerprints instead. The destination keeps the revision and the fingerprints:
//!
//! ```text
//! TABLE/CELL/2027-03-01.csv
//! TABLE/CELL/header.csv
//! names/control/names.csv
//! .state/TABLE.CELL
//! ```
//!
//! Invariant: a row is in exactly one file, and a file is replaced as a whole. A file's fingerprint
//! is removed before the file changes, and is stored only once the new content is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use kit::{
    CONTROL_GROUP, DAY_MS, DisplayName, ExportRow, ExportTable, Order, Scan, Snapshot, group_name,
};
use ports::requests::errors::internal;
use prost::Message as _;
use proto_api::v1::Refusal;
use records::{Query, Record, Records};

use crate::backup::storage::{Storage, or_default_if_missing};
use crate::backup::stored::{Fingerprints, WriteTables};
use crate::backup::{BackupError, Result, Service};

/// A file without rows, so that a pattern such as `TABLE/*/*.csv` matches even if a table is empty.
const HEADER_FILE: &str = "header.csv";
/// The size of the records whose days are rendered together. Their rows take about ten times that.
const BATCH_BYTES: usize = 16 << 20;
/// The number of written records after which a read yields its thread.
const WRITTEN_PER_READ: usize = 256;
/// The size of a file with about three million segments.
const FILE_BYTES_MAX: usize = 1 << 30;
/// More than the fingerprints of a hundred years, and than the longest table of names.
const SMALL_FILE_BYTES_MAX: usize = 16 << 20;
/// How long the replica may take to reach the leader's revision.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The records that have rows on one day.
struct Day {
    fingerprint: u64,
    /// An estimate of their size.
    bytes: usize,
}

/// A table's files for one cell.
struct Folder {
    files: Storage,
    state: Storage,
    state_name: String,
}

impl Folder {
    /// Returns the stored fingerprints. Damaged ones count as none, so every file is written again.
    async fn fingerprints(&self) -> io::Result<Fingerprints> {
        let read = self.state.get(&self.state_name, SMALL_FILE_BYTES_MAX).await;
        Ok(Fingerprints::decode(or_default_if_missing(read)?).unwrap_or_default())
    }

    async fn store(&self, fingerprints: &Fingerprints) -> io::Result<()> {
        self.files.sync().await?;
        self.state.put(&self.state_name, fingerprints.encode_to_vec().into()).await?;
        self.state.sync().await
    }
}

fn file_name(day: u64) -> String {
    let second = i64::try_from(day * DAY_MS / 1_000).unwrap_or_default();
    let start = jiff::Timestamp::from_second(second).unwrap_or_default();
    start.strftime("%Y-%m-%d.csv").to_string()
}

fn hash(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(blake3::hash(bytes).as_bytes().first_chunk().copied().unwrap_or_default())
}

/// A CSV file in memory.
struct CsvFile(csv::Writer<Vec<u8>>);

impl CsvFile {
    /// Starts a file with the names of the example's columns.
    fn new(example: &ExportRow) -> Result<Self, Refusal> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let names = example.columns.iter().map(|column| column.0);
        writer.write_record(names).map_err(|error| internal(error.to_string()))?;
        Ok(Self(writer))
    }

    fn push(&mut self, row: &ExportRow) -> Result<(), Refusal> {
        if self.0.get_ref().len() > FILE_BYTES_MAX {
            let name = file_name(row.wall_ms / DAY_MS);
            return Err(internal(format!(
                "{name} would exceed {FILE_BYTES_MAX} bytes; add a cell"
            )));
        }
        let values = row.columns.iter().map(|column| &column.1);
        self.0.write_record(values).map_err(|error| internal(error.to_string()))
    }

    fn finish(self) -> Bytes {
        // Flushing into memory cannot fail.
        self.0.into_inner().unwrap_or_default().into()
    }
}

/// Divides days into runs of at most [`BATCH_BYTES`]. A larger day is a run of its own.
fn batches(days: &BTreeMap<u64, Day>) -> Vec<Vec<u64>> {
    let mut batches = Vec::<Vec<u64>>::new();
    let mut bytes = 0;
    for (number, day) in days {
        bytes += day.bytes;
        match batches.last_mut() {
            Some(batch) if bytes <= BATCH_BYTES => batch.push(*number),
            _ => {
                batches.push(vec![*number]);
                bytes = day.bytes;
            }
        }
    }
    batches
}

/// Creates the directory `TABLE/GROUP`.
async fn create_directory(root: &Storage, table: &str, group: u32) -> io::Result<Storage> {
    let parent = root.child(table);
    let directory = parent.child(&group_name(group));
    directory.create().await?;
    futures::try_join!(parent.sync(), root.sync())?;
    Ok(directory)
}

/// Writes a small file unless it already has this content. Returns the number of written files.
async fn put_if_changed(directory: &Storage, name: &str, content: Bytes) -> io::Result<u32> {
    if or_default_if_missing(directory.get(name, SMALL_FILE_BYTES_MAX).await)? == content {
        return Ok(0);
    }
    directory.put(name, content).await?;
    directory.sync().await?;
    Ok(1)
}

/// Returns the first day from `from` on that has indexed records, and their number.
fn next_day(
    table: ExportTable,
    records: &Records,
    from: u64,
) -> Result<Option<(u64, usize)>, Refusal> {
    let scan = Scan {
        kind: table.kind.to_owned(),
        order: Order::IndexKey,
        start: table.day_key(from),
        end: table.day_key(u64::MAX),
        limit: 1,
        ..Scan::default()
    };
    let Some(record) = records.query(&Query::Scan(scan)).records.pop() else {
        return Ok(None);
    };
    let day = (table.days)(&record)?.into_iter().filter(|day| *day >= from).min();
    let day = day.ok_or_else(|| internal(format!("a stored {} is corrupt", table.kind)))?;
    Ok(Some((day, records.count(table.kind, &table.day_key(day)))))
}

/// Returns the days of the first records that were written after a revision. If there are more, it
/// also returns the revision to continue after.
fn next_written(
    table: ExportTable,
    records: &Records,
    mut after: u64,
) -> Result<(Vec<u64>, Option<u64>), Refusal> {
    let mut days = Vec::new();
    for (count, record) in records.written_after(table.kind, after).enumerate() {
        // The records of one transaction have the same revision, so they must stay together.
        if count >= WRITTEN_PER_READ && record.revision > after {
            return Ok((days, Some(after)));
        }
        after = record.revision;
        days.extend((table.days)(&record)?);
    }
    Ok((days, None))
}

/// Deletes the files of a cell that has moved to another destination, where erasures now apply.
/// Returns their number.
async fn delete_cell(root: &Storage, table: &str, cell: u32) -> io::Result<u32> {
    let directory = root.child(table).child(&group_name(cell));
    let mut deleted = 0;
    for name in directory.list().await?.files {
        if is_table_file(&name) {
            directory.delete(&name).await?;
            deleted += 1;
        }
    }
    if deleted != 0 {
        directory.sync().await?;
    }
    Ok(deleted)
}

fn is_table_file(name: &str) -> bool {
    name.ends_with(".csv") || name.ends_with(".csv.partial")
}

fn name_row(kind: &str, id: &str, name: &str) -> ExportRow {
    let mut row = ExportRow::default();
    row.text("kind", kind).text("id", id).text("name", name);
    row
}

impl Service {
    /// Updates a group's files in the opened destination `root`. Returns the number of files that
    /// were written or deleted.
    pub(crate) async fn write_tables(
        &self,
        root: &Storage,
        group: u32,
        job: &WriteTables,
    ) -> Result<u32> {
        let records = self.records_at(group, job.revision).await?;
        let tables = self.context.extensions.export_tables.lock().clone();
        if group == CONTROL_GROUP {
            let names = self.names(&Snapshot(records))?;
            let directory = create_directory(root, "names", group).await?;
            let mut changed = put_if_changed(&directory, "names.csv", names).await?;
            for cell in &job.cells_elsewhere {
                for table in &tables {
                    changed += delete_cell(root, table.name, *cell).await?;
                }
            }
            return Ok(changed);
        }
        let state = root.child(".state");
        state.create().await?;
        let mut changed = 0;
        for table in tables {
            let folder = Folder {
                files: create_directory(root, table.name, group).await?,
                state: state.clone(),
                state_name: format!("{}.{}", table.name, group_name(group)),
            };
            changed += self.write_table(&folder, table, group, &records, job.may_overlap).await?;
        }
        Ok(changed)
    }

    /// Returns the records of the local replica, once it has reached `revision`.
    async fn records_at(&self, group: u32, revision: u64) -> Result<Records> {
        let caught_up = async {
            let replica = self.context.store.replica(group)?;
            let mut revisions = replica.revisions();
            while replica.records().revision() < revision {
                revisions.changed().await.ok()?;
            }
            Some(replica.records())
        };
        let records = tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await.ok().flatten();
        records.ok_or_else(|| BackupError::Cluster("the replica is behind its leader".to_owned()))
    }

    /// Renders the table of the names that staff know queues, agents and the like by.
    fn names(&self, control: &Snapshot) -> Result<Bytes, Refusal> {
        let mut file = CsvFile::new(&name_row("", "", ""))?;
        for stored in control.all::<DisplayName>()? {
            if let Some((kind, id)) = stored.value.key.split_once('/') {
                file.push(&name_row(kind, id, &stored.value.name))?;
            }
        }
        if let Some(config) = self.context.cluster.routing_config() {
            for (id, site) in &config.sites {
                file.push(&name_row("site", id.as_str(), &site.display_name))?;
            }
            for (id, agent) in &config.agents {
                file.push(&name_row("agent", id.as_str(), &agent.display_name))?;
            }
        }
        Ok(file.finish())
    }

    /// If `may_overlap`, an abandoned export may still replace a file with an older version. The
    /// fingerprints of the written files are then not stored, so the next export writes them again.
    async fn write_table(
        &self,
        folder: &Folder,
        table: ExportTable,
        cell: u32,
        records: &Records,
        may_overlap: bool,
    ) -> Result<u32> {
        let header = CsvFile::new(&(table.example)())?.finish();
        // Revisions are comparable only within one cluster and era.
        let origin = format!("{}/{}", self.context.cluster_id, records.era().number());
        let seed = hash(&[&header[..], origin.as_bytes()].concat());
        let mut days = self.days(table, records, seed).await?;
        let existing = BTreeSet::from_iter(folder.files.list().await?.files);
        let mut stored = folder.fingerprints().await?;
        stored.days.retain(|number, fingerprint| {
            days.get(number).is_some_and(|day| day.fingerprint == *fingerprint)
                && existing.contains(&file_name(*number))
        });
        self.forget_written_days(table, records, &mut stored).await?;
        folder.store(&stored).await?;

        let mut changed = put_if_changed(&folder.files, HEADER_FILE, header).await?;
        let wanted = BTreeSet::from_iter(days.keys().copied().map(file_name));
        for name in existing.difference(&wanted) {
            if name != HEADER_FILE && is_table_file(name) {
                folder.files.delete(name).await?;
                changed += 1;
            }
        }
        days.retain(|number, _| !stored.days.contains_key(number));
        for batch in batches(&days) {
            for (number, file) in self.render(table, cell, records, &batch).await? {
                folder.files.put(&file_name(number), file.finish()).await?;
                stored.days.extend(days.get(&number).map(|day| (number, day.fingerprint)));
                changed += 1;
            }
            if !may_overlap {
                folder.store(&stored).await?;
            }
        }
        folder.files.sync().await?;
        Ok(changed)
    }

    /// Advances the fingerprints to the revision of `records`, without the days that were written.
    async fn forget_written_days(
        &self,
        table: ExportTable,
        records: &Records,
        stored: &mut Fingerprints,
    ) -> Result<(), Refusal> {
        let mut next = Some(stored.revision);
        while let Some(after) = next.filter(|_| !stored.days.is_empty()) {
            let read = move |records: &Snapshot| next_written(table, &records.0, after);
            let (written, rest) = self.context.store.read(records.clone(), read).await?;
            for day in written {
                stored.days.remove(&day);
            }
            next = rest;
        }
        stored.revision = records.revision();
        Ok(())
    }

    /// Returns the days on which a table has rows. Another `seed` changes every fingerprint.
    async fn days(
        &self,
        table: ExportTable,
        records: &Records,
        seed: u64,
    ) -> Result<BTreeMap<u64, Day>, Refusal> {
        let usage = records.usage_of(table.kind);
        let record_bytes = usage.bytes.checked_div(usage.records).unwrap_or_default() as usize;
        let mut days = BTreeMap::new();
        let mut from = 0;
        loop {
            let read = move |records: &Snapshot| next_day(table, &records.0, from);
            let Some((number, count)) = self.context.store.read(records.clone(), read).await?
            else {
                break;
            };
            let fingerprint = seed.wrapping_add(count as u64);
            days.insert(number, Day { fingerprint, bytes: count * record_bytes });
            from = number + 1;
        }
        let add = move |days: &mut BTreeMap<u64, Day>, record: &Record| -> Result<(), Refusal> {
            let record_hash = hash(&record.value);
            let numbers = (table.days)(record)?;
            for number in &numbers {
                let day = days.entry(*number).or_insert(Day { fingerprint: seed, bytes: 0 });
                day.fingerprint = day.fingerprint.wrapping_add(record_hash);
                day.bytes += record.value.len() / numbers.len();
            }
            Ok(())
        };
        self.fold(records, Scan::index_key(table.kind, &table.many_days_key()), days, add).await
    }

    /// Returns the file of each of these days.
    async fn render(
        &self,
        table: ExportTable,
        cell: u32,
        records: &Records,
        days: &[u64],
    ) -> Result<BTreeMap<u64, CsvFile>, Refusal> {
        let add =
            move |files: &mut BTreeMap<u64, CsvFile>, record: &Record| -> Result<(), Refusal> {
                if (table.days)(record)?.iter().any(|day| files.contains_key(day)) {
                    for row in (table.rows)(cell, record)? {
                        if let Some(file) = files.get_mut(&(row.wall_ms / DAY_MS)) {
                            file.push(&row)?;
                        }
                    }
                }
                Ok(())
            };
        let mut files = BTreeMap::new();
        for day in days {
            // A record can have several days, so each scan fills only its own file.
            let file = BTreeMap::from([(*day, CsvFile::new(&(table.example)())?)]);
            let scan = Scan::index_key(table.kind, &table.day_key(*day));
            let filled = self.fold(records, scan, file, add).await?;
            files.extend(filled);
        }
        self.fold(records, Scan::index_key(table.kind, &table.many_days_key()), files, add).await
    }

    /// Passes every record of a scan to `add`, a page at a time and at the pace of backups.
    async fn fold<T: Send + 'static>(
        &self,
        records: &Records,
        mut scan: Scan,
        mut result: T,
        add: impl Fn(&mut T, &Record) -> Result<(), Refusal> + Copy + Send + 'static,
    ) -> Result<T, Refusal> {
        loop {
            let query = Query::Scan(scan.clone());
            let read = move |records: &Snapshot| Ok(records.0.query(&query));
            let page = self.context.store.read(records.clone(), read).await?;
            let found = page.records;
            let step = move || {
                let added = found.iter().try_for_each(|record| add(&mut result, record));
                added.map(|()| result)
            };
            result = self.pacer.run(step).await?;
            if page.next_cursor.is_empty() {
                return Ok(result);
            }
            scan.cursor = page.next_cursor;
        }
    }
}
