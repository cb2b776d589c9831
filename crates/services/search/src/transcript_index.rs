//! The index of one cell's conversations, in two parts.
//!
//! The archived part follows the node's own archive, and is kept in a directory with a checkpoint.
//! A node without a real disk keeps it in memory. The recent part has the conversations in the
//! cell's state. It is updated only by searches, so that messages cost nothing to index otherwise.
//!
//! Invariant: an update reads the recent conversations before the archive's extent, so one that is
//! archived in between is in at least one part.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fulltext::{Index, Writer};
use parking_lot::Mutex;
use platform::{Compute, Env};
use records::Records;
use requests::customer_records::TOMBSTONE;
use service_kit::{ServiceContext, group_name};
use tokio::time::Instant;

use crate::directory::{self, Opened};
use crate::indexes::{Failure, Indexer, blocking};
use crate::model::{self, View};
use crate::{Cells, Conversations, Heading, Position};

/// The name of the index.
pub(crate) const TRANSCRIPTS: &str = "transcripts";
/// Changing this rebuilds every directory. It must change with the terms of a document.
const FORMAT: u32 = 1;
/// How long after the last search the recent part is dropped.
const RECENT_IDLE: Duration = Duration::from_secs(600);
/// The number of archive pages after which an update commits and ends.
const PAGES_PER_COMMIT: u32 = 64;

/// How far the archived part has got. It is committed together with the documents.
#[derive(Clone, Default, PartialEq)]
struct Checkpoint {
    /// The format and the cluster's ID.
    origin: String,
    /// Every conversation up to this position is indexed.
    position: Position,
    /// The first log index of each day that has documents.
    days: Vec<u64>,
    /// Every erasure up to this revision of the record store is applied.
    erased_upto: u64,
}

impl Checkpoint {
    fn encode(&self) -> String {
        serde_json::json!([self.origin, self.position, self.days, self.erased_upto]).to_string()
    }

    fn decode(text: &str) -> Option<Self> {
        let (origin, position, days, erased_upto) = serde_json::from_str(text).ok()?;
        Some(Self { origin, position, days, erased_upto })
    }
}

struct Archived {
    index: Index,
    writer: Writer,
    checkpoint: Checkpoint,
    committed: Checkpoint,
    /// The revision at which the tombstones were last read.
    scanned: u64,
}

impl Archived {
    /// Opens the index, or starts an empty one if it is damaged or from another cluster.
    fn open(directory: Option<&Path>, origin: String) -> Result<Self, Failure> {
        let is_usable =
            |text: &str| Checkpoint::decode(text).is_some_and(|found| found.origin == origin);
        let Opened { index, writer, checkpoint } = directory::open(directory, &is_usable)?;
        let empty = Checkpoint { origin, ..Checkpoint::default() };
        let checkpoint = Checkpoint::decode(&checkpoint).unwrap_or(empty);
        Ok(Self {
            index,
            writer,
            committed: checkpoint.clone(),
            scanned: checkpoint.erased_upto,
            checkpoint,
        })
    }

    /// Removes expired days and erased customers. This precedes every addition, so the index has
    /// none of the conversations that a customer opened after the erasure.
    fn prune(&mut self, records: &Records, expired_upto: u64) -> Result<(), Failure> {
        let checkpoint = &mut self.checkpoint;
        for day in checkpoint.days.extract_if(.., |day| *day <= expired_upto) {
            self.writer.delete_matching(&model::day_term(day));
        }
        if records.revision() > self.scanned {
            let new = records.of_kind(TOMBSTONE);
            for tombstone in new.filter(|tombstone| tombstone.revision > self.scanned) {
                let term = model::identity_term(tombstone.key.id());
                self.writer.delete_matching(&term);
                checkpoint.erased_upto = checkpoint.erased_upto.max(tombstone.revision);
            }
            self.scanned = records.revision();
        }
        self.commit()
    }

    fn add(&mut self, day: u64, page: Conversations, records: &Records) -> Result<(), Failure> {
        if !self.checkpoint.days.contains(&day) {
            self.checkpoint.days.push(day);
        }
        for conversation in
            page.filter(|conversation| !model::is_erased(&conversation.heading, records))
        {
            model::add(&mut self.writer, conversation, Some(day))?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), Failure> {
        if self.checkpoint != self.committed {
            self.writer.commit(&self.checkpoint.encode())?;
            self.committed.clone_from(&self.checkpoint);
        }
        Ok(())
    }
}

/// The archived part after an update.
#[derive(Default)]
struct Progress {
    /// `None` if the archive has never had a conversation.
    index: Option<Index>,
    /// True if conversations are left out, because the disk is nearly full.
    is_outdated: bool,
}

struct Recent {
    index: Index,
    writer: Writer,
    indexed: BTreeMap<String, Heading>,
}

impl Recent {
    fn new() -> Result<Self, Failure> {
        let Opened { index, writer, .. } = directory::in_memory()?;
        Ok(Self { index, writer, indexed: BTreeMap::new() })
    }

    fn update(&mut self, all: Conversations, records: &Records) -> Result<View, Failure> {
        let mut before = std::mem::take(&mut self.indexed);
        let mut is_changed = false;
        for conversation in
            all.filter(|conversation| !model::is_erased(&conversation.heading, records))
        {
            let heading = conversation.heading.clone();
            let earlier = before.remove(&heading.id);
            if earlier.as_ref() != Some(&heading) {
                if earlier.is_some() {
                    self.writer.delete(&heading.id);
                }
                model::add(&mut self.writer, conversation, None)?;
                is_changed = true;
            }
            self.indexed.insert(heading.id.clone(), heading);
        }
        before.keys().for_each(|id| self.writer.delete(id));
        if is_changed || !before.is_empty() {
            self.writer.commit("")?;
        }
        Ok(View::of(self.index.clone()).with_customers(self.indexed.values()))
    }
}

pub(crate) struct TranscriptIndex {
    env: Env,
    cells: Arc<dyn Cells>,
    cell: u32,
    origin: String,
    directory: Option<PathBuf>,
    archived: Option<Arc<Mutex<Archived>>>,
    /// The recent part, and when it was last searched.
    recent: Option<(Recent, Instant)>,
}

impl TranscriptIndex {
    pub(crate) fn new(context: &ServiceContext, cells: Arc<dyn Cells>, cell: u32) -> Self {
        Self {
            env: context.env.clone(),
            cells,
            cell,
            origin: format!("{FORMAT}/{}", context.cluster_id),
            directory: directory::root(context).map(|root| root.join(group_name(cell))),
            archived: None,
            recent: None,
        }
    }

    async fn update_recent(&mut self, pool: &Compute, records: Records) -> Result<View, Failure> {
        let recent = self.recent.take();
        let all = self.cells.recent(self.cell);
        let update = move || {
            let mut recent = recent.map_or_else(Recent::new, |kept| Ok(kept.0))?;
            Ok((recent.update(all, &records)?, recent))
        };
        let (view, recent) = blocking(pool, update).await?;
        self.recent = Some((recent, Instant::now()));
        Ok(view)
    }

    async fn open(&mut self, pool: &Compute) -> Result<Arc<Mutex<Archived>>, Failure> {
        if let Some(archived) = &self.archived {
            return Ok(archived.clone());
        }
        let directory = self.directory.clone();
        let origin = self.origin.clone();
        let opened = blocking(pool, move || Archived::open(directory.as_deref(), origin)).await?;
        Ok(self.archived.insert(Arc::new(Mutex::new(opened))).clone())
    }

    /// Catches up with the archive. Writes nothing while the disk is nearly full.
    async fn update_archived(
        &mut self,
        pool: &Compute,
        records: Records,
    ) -> Result<Progress, Failure> {
        let retained = self.cells.retained(self.cell);
        if retained == crate::Retained::default() {
            return Ok(Progress::default());
        }
        let archived = self.open(pool).await?;
        let part = archived.clone();
        let snapshot = records.clone();
        let index = Some(archived.lock().index.clone());
        let may_write = directory::has_room(&self.env, self.directory.as_deref()).await;
        let prune = move || {
            let mut part = part.lock();
            part.index.maintain()?;
            match may_write {
                true => part.prune(&snapshot, retained.expired_upto),
                false => Ok(()),
            }
        };
        blocking(pool, prune).await?;
        let mut position = archived.lock().checkpoint.position;
        let mut pages = 0;
        for day in retained.days {
            let end = (day.end.saturating_sub(1), u64::MAX);
            position = position.max((day.start.saturating_sub(1), u64::MAX));
            while position < end {
                // The next update has a new snapshot, so this one does not keep disk pages in use.
                if pages == PAGES_PER_COMMIT {
                    return Err(Failure::Behind);
                }
                if !may_write || !directory::has_room(&self.env, self.directory.as_deref()).await {
                    return Ok(Progress { index, is_outdated: true });
                }
                let page = self.cells.archived(self.cell, position, end.0).await;
                let page = page.map_err(|_| Failure::Unavailable)?;
                position = page.next.unwrap_or(end);
                pages += 1;
                let part = archived.clone();
                let records = records.clone();
                let add = move || {
                    let mut part = part.lock();
                    part.add(day.start, page.conversations, &records)?;
                    part.checkpoint.position = position;
                    match position == end || pages == PAGES_PER_COMMIT {
                        true => part.commit(),
                        false => Ok(()),
                    }
                };
                blocking(pool, add).await?;
            }
        }
        Ok(Progress { index, is_outdated: false })
    }
}

#[async_trait::async_trait]
impl Indexer for TranscriptIndex {
    const INTERVAL: Duration = Duration::from_secs(30);
    const PATIENCE: Duration = Duration::from_secs(2);
    // A conversation that has left the recent part may not be in the archived part yet.
    const IS_SEARCHABLE_WHEN_BEHIND: bool = false;

    async fn update(
        &mut self,
        pool: &Compute,
        records: Records,
        is_searched: bool,
    ) -> Result<Option<View>, Failure> {
        let recent = match is_searched {
            true => Some(self.update_recent(pool, records.clone()).await?),
            false => None,
        };
        self.recent.take_if(|kept| kept.1.elapsed() >= RECENT_IDLE);
        let Progress { index, is_outdated } = self.update_archived(pool, records).await?;
        match recent {
            Some(view) => Ok(Some(view.with_archive(index).outdated(is_outdated))),
            None if is_outdated => Err(Failure::DiskFull),
            None => Ok(None),
        }
    }

    fn discard(self) {
        drop(self.archived);
        if let Some(path) = &self.directory {
            directory::remove(path);
        }
    }
}
