//! Reads scans of several pages, and builds one page of a list from the scans of several groups.
//!
//! Invariant: a row that matches throughout is on exactly one page. A list keeps it in one of two ways:
//!
//! - If a row's position never changes, the token has [`Cursors`]: where each group continues. A group
//!   that does not answer keeps its place, so the list cannot end without its rows.
//! - If rows can move, the token has the rows that were [`Returned`], and each page starts at the top.
//!
//! These tokens are plain text. The edge encrypts them, and refuses those of other requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::BoxFuture;
use ports::requests::errors::invalid_page_token;
use prost::Message;
use proto_api::v1::Refusal;
use records::{Query, QueryResult, Scan};
use ring::digest;
use tokio::time::Instant;

use crate::{Answers, Entity, Page, Store, Stored, ask_groups, not_allowed};

/// The least size of a run's later pages, which are needed only under a selective filter.
const LATER_PAGE_ITEMS_MIN: u32 = 250;
/// How long a run starts further pages. The last one must end within [`crate::CELL_WAIT`].
const RUN_TIME: Duration = Duration::from_secs(2);
const _: () = assert!(RUN_TIME.as_millis() < crate::CELL_WAIT.as_millis());
/// The size at which a merged page takes no further row.
const PAGE_BYTES: usize = 1 << 20;
/// The number of rows that a list reaches if they can move. Its last token has about 11 KB.
pub const RETURNED_MAX: usize = 1_000;
/// The highest [`Returned::depth`].
const DEPTH_MAX: usize = 20;
/// The length of a row's hash. A list of 1,000 in 20,000 rows has a collision once in 10 million times.
const HASH_BYTES: usize = 6;

/// The remaining pages of a scan.
pub struct Pages<'a> {
    store: &'a Store,
    group: u32,
    remaining: Option<Scan>,
}

impl Pages<'_> {
    /// Returns the next page, or `None` after the last one.
    ///
    /// # Errors
    /// Returns a failure to reach the leader, or `INTERNAL` if a record is not an `E`.
    pub async fn next_page<E: Entity>(&mut self) -> Result<Option<Vec<Stored<E>>>, Refusal> {
        match self.next_records().await? {
            Some(page) => Ok(Some(Page::decode(page)?.items)),
            None => Ok(None),
        }
    }

    /// Like [`Self::next_page`], without decoding the records.
    ///
    /// # Errors
    /// Returns a failure to reach the leader.
    pub fn next_records(&mut self) -> BoxFuture<'_, Result<Option<QueryResult>, Refusal>> {
        Box::pin(async move {
            let Some(scan) = self.remaining.clone() else {
                return Ok(None);
            };
            let page = self.store.query(self.group, Query::Scan(scan.clone()), None).await?;
            let cursor = page.next_cursor.clone();
            self.remaining = (!cursor.is_empty()).then_some(Scan { cursor, ..scan });
            Ok(Some(page))
        })
    }
}

/// The entries that were selected from the start of one scan.
#[derive(Debug)]
pub struct Run<T> {
    /// The entries with their positions, in the order of the scan.
    pub entries: VecDeque<(String, T)>,
    /// The position of the last record that was read, or empty if the scan was read to its end.
    pub frontier: String,
}

impl<T> Run<T> {
    /// Sorts all rows of a list, and keeps those `below` a position, unless that is empty.
    pub fn sorted(rows: Vec<T>, position: impl Fn(&T) -> String, below: &str) -> Self {
        let mut entries = Vec::from_iter(rows.into_iter().map(|row| (position(&row), row)));
        entries.retain(|(position, _)| below.is_empty() || position.as_str() < below);
        entries.sort_by(|a, b| b.0.cmp(&a.0));
        Self { entries: entries.into(), frontier: String::new() }
    }

    /// Joins runs that have different rows of one list, as far as all of them have been read.
    pub fn union(mut runs: Vec<Self>) -> Self {
        let frontier = runs.iter().map(|run| run.frontier.clone()).max().unwrap_or_default();
        let all = std::iter::from_fn(|| pop_highest(&mut runs));
        let entries = all.take_while(|(position, _)| *position >= frontier).collect();
        Self { entries, frontier }
    }
}

/// Returns a position that sorts in the opposite order, for a list that ascends. `text` is ASCII.
pub fn mirror(text: &str) -> String {
    // The last character is above all others, so that a text comes before its extensions.
    text.bytes().map(|byte| char::from(!byte & 0x7f)).chain(['\u{80}']).collect()
}

/// Returns the text of a position from [`mirror`].
pub fn unmirror(position: &str) -> String {
    position.bytes().filter(u8::is_ascii).map(|byte| char::from(!byte & 0x7f)).collect()
}

/// Merges runs in descending order of position. Returns at most `size` entries, and the position
/// below which the list continues, which is empty at its end. Entries with the same position appear once.
///
/// A run may have unread entries below its frontier, so the page ends at the highest one. A page can
/// therefore be short or empty although more follow.
pub fn merge_runs<T: Message>(mut runs: Vec<Run<T>>, size: usize) -> (Vec<T>, String) {
    let frontier = runs.iter().map(|run| run.frontier.clone()).max().unwrap_or_default();
    let mut page = Vec::new();
    let mut bytes = 0;
    let mut last = String::new();
    while let Some((position, entry)) = pop_highest(&mut runs)
        && position >= frontier
    {
        if position == last {
            continue;
        }
        if page.len() == size || bytes >= PAGE_BYTES {
            return (page, last);
        }
        bytes += entry.encoded_len();
        page.push(entry);
        last = position;
    }
    (page, frontier)
}

fn pop_highest<T>(runs: &mut [Run<T>]) -> Option<(String, T)> {
    fn head<T>(run: &Run<T>) -> Option<&String> {
        run.entries.front().map(|(position, _)| position)
    }
    runs.iter_mut().max_by(|a, b| head(a).cmp(&head(b)))?.entries.pop_front()
}

/// One page of a list over several groups.
#[derive(Debug)]
pub struct Merged<T> {
    /// The rows, in the order of the list.
    pub rows: Vec<T>,
    /// Empty if every group has been read to its end.
    pub next_page_token: String,
    /// The groups that did not answer. Later pages have their rows.
    pub missing_cells: Vec<String>,
}

/// Where a list continues in each group, if the positions of its rows never change.
pub struct Cursors {
    /// Empty for a group that has yet to be read. A group that has been read to its end is absent.
    positions: BTreeMap<u32, String>,
    is_first_page: bool,
}

impl Cursors {
    /// Parses a page token. The first page reads all of `groups`.
    ///
    /// # Errors
    /// Returns [`invalid_page_token`].
    pub fn parse(groups: &[u32], token: &str) -> Result<Self, Refusal> {
        let positions = match token {
            "" => groups.iter().map(|group| (*group, String::new())).collect(),
            token => serde_json::from_str(token).map_err(|_| invalid_page_token())?,
        };
        Ok(Self { positions, is_first_page: token.is_empty() })
    }

    /// Returns the token of the next page.
    pub fn token(&self) -> String {
        if self.positions.is_empty() {
            return String::new();
        }
        serde_json::json!(self.positions).to_string()
    }

    /// Runs `read` for each unfinished group, with the position at which it continues.
    ///
    /// # Errors
    /// On a later page, fails if no group answers. The same page can be requested again.
    pub async fn ask<T, F>(&self, read: impl Fn(u32, String) -> F) -> Result<Answers<T>, Refusal>
    where
        T: Send,
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        let groups = Vec::from_iter(self.positions.keys().copied());
        let answers =
            ask_groups(&groups, |group| read(group, self.positions[&group].clone())).await;
        if answers.found.is_empty() && !self.is_first_page {
            answers.require_all()?;
        }
        Ok(answers)
    }

    /// Moves a group to a position, or finishes it if that is empty.
    pub fn advance(&mut self, group: u32, position: String) {
        if position.is_empty() {
            self.positions.remove(&group);
        } else {
            self.positions.insert(group, position);
        }
    }

    /// Builds a page from the runs of the groups that have answered, as [`merge_runs`] does.
    pub fn merge<T: Message>(mut self, answers: Answers<Run<T>>, size: usize) -> Merged<T> {
        let (rows, end) = merge_runs(answers.found, size);
        for group in answers.cells {
            // While a group that was missing catches up, the others are already below the page's end.
            let is_below = |position: &String| !position.is_empty() && *position < end;
            if !self.positions.get(&group).is_some_and(is_below) {
                self.advance(group, end.clone());
            }
        }
        Merged { rows, next_page_token: self.token(), missing_cells: answers.missing_cells }
    }
}

/// Returns one page of a list whose positions never change. `read` returns a group's run below a
/// position, or from the top if that is empty.
///
/// # Errors
/// Returns the refusal of [`Cursors::parse`] or [`Cursors::ask`].
pub async fn merged_page<T, F>(
    groups: &[u32],
    token: &str,
    size: usize,
    read: impl Fn(u32, String) -> F,
) -> Result<Merged<T>, Refusal>
where
    T: Message,
    F: Future<Output = Result<Run<T>, Refusal>> + Send,
{
    let cursors = Cursors::parse(groups, token)?;
    let answers = cursors.ask(read).await?;
    Ok(cursors.merge(answers, size))
}

/// Limits a reverse scan to the keys under `prefix` that are below a position, unless that is empty.
pub fn scan_below(scan: &Scan, prefix: &str, position: &str) -> Scan {
    let mut scan = scan.clone();
    if !position.is_empty() {
        scan.end = format!("{prefix}{position}");
    }
    scan
}

/// The rows on the earlier pages of a list whose rows can move, such as one by the latest change.
#[derive(Debug, Default)]
pub struct Returned {
    earlier_pages: usize,
    hashes: BTreeSet<Vec<u8>>,
}

impl Returned {
    /// Parses a page token.
    ///
    /// # Errors
    /// Returns [`invalid_page_token`], or `NOT_ALLOWED` after [`RETURNED_MAX`] rows.
    pub fn parse(token: &str) -> Result<Self, Refusal> {
        if token.is_empty() {
            return Ok(Self::default());
        }
        let returned = token.split_once('.').and_then(|(pages, hashes)| {
            let hashes = URL_SAFE_NO_PAD.decode(hashes).ok()?;
            let hashes = hashes.chunks(HASH_BYTES).map(<[u8]>::to_vec).collect();
            Some(Self { earlier_pages: pages.parse::<usize>().ok()?.min(DEPTH_MAX), hashes })
        });
        let returned = returned.ok_or_else(invalid_page_token)?;
        if returned.count() >= RETURNED_MAX { Err(too_deep()) } else { Ok(returned) }
    }

    /// Returns the number of rows on earlier pages.
    pub fn count(&self) -> usize {
        self.hashes.len()
    }

    /// Returns true if an earlier page had the row with this ID.
    pub fn contains(&self, id: &str) -> bool {
        !self.hashes.is_empty() && self.hashes.contains(&hash(id))
    }

    /// Returns the factor by which this page may read further than the first, from 1 to 20.
    pub fn depth(&self) -> usize {
        (self.earlier_pages + 1).min(DEPTH_MAX)
    }

    /// Returns the first `size` of the sorted `rows` that no earlier page had, and the next page's
    /// token. `is_cut` is true if the list may have rows beyond these.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if even the deepest read has found no further row.
    pub fn page<T>(
        mut self,
        mut rows: Vec<T>,
        is_cut: bool,
        size: usize,
        id: impl Fn(&T) -> String,
    ) -> Result<(Vec<T>, String), Refusal> {
        let mut seen = self.hashes.clone();
        rows.retain(|row| seen.insert(hash(&id(row))));
        if !is_cut && rows.len() <= size {
            return Ok((rows, String::new()));
        }
        if rows.is_empty() && self.depth() == DEPTH_MAX {
            return Err(too_deep());
        }
        rows.truncate(size);
        self.hashes.extend(rows.iter().map(|row| hash(&id(row))));
        let pages = self.depth();
        let hashes = Vec::from_iter(self.hashes.into_iter().flatten());
        Ok((rows, format!("{pages}.{}", URL_SAFE_NO_PAD.encode(hashes))))
    }

    /// Like [`Self::page`], for the runs of several groups, which start at the top and already lack the
    /// returned rows.
    ///
    /// # Errors
    /// On a later page, also fails if only groups that do not answer remain.
    pub fn merge<T: Message>(
        self,
        answers: Answers<Run<T>>,
        size: usize,
        id: impl Fn(&T) -> String,
    ) -> Result<Merged<T>, Refusal> {
        let is_finished = |run: &Run<T>| run.entries.is_empty() && run.frontier.is_empty();
        if self.earlier_pages > 0 && answers.found.iter().all(is_finished) {
            answers.require_all()?;
        }
        let (rows, end) = merge_runs(answers.found, size);
        let is_cut = !end.is_empty() || !answers.missing_cells.is_empty();
        let (rows, next_page_token) = self.page(rows, is_cut, size, id)?;
        Ok(Merged { rows, next_page_token, missing_cells: answers.missing_cells })
    }
}

fn hash(id: &str) -> Vec<u8> {
    digest::digest(&digest::SHA256, id.as_bytes()).as_ref()[..HASH_BYTES].to_vec()
}

fn too_deep() -> Refusal {
    not_allowed(
        "this order can change, so it reaches only the first 1,000 results; narrow the filter, or \
         use an order by creation",
    )
}

impl Store {
    /// Starts a scan, for a caller that handles one page at a time.
    pub fn pages(&self, group: u32, scan: Scan) -> Pages<'_> {
        Pages { store: self, group, remaining: Some(scan) }
    }

    /// Reads every page of a scan. The caller must bound the number of records.
    ///
    /// # Errors
    /// Returns the refusal of [`Pages::next_page`].
    pub async fn scan_all<E: Entity>(
        &self,
        group: u32,
        scan: Scan,
    ) -> Result<Vec<Stored<E>>, Refusal> {
        let mut pages = self.pages(group, scan);
        let mut all = Vec::new();
        while let Some(page) = pages.next_page().await? {
            all.extend(page);
        }
        Ok(all)
    }

    /// Like [`Self::scan_all`], without the revisions.
    ///
    /// # Errors
    /// Returns the refusal of [`Pages::next_page`].
    pub async fn scan_values<E: Entity>(&self, group: u32, scan: Scan) -> Result<Vec<E>, Refusal> {
        let all = self.scan_all(group, scan).await?;
        Ok(all.into_iter().map(|stored| stored.value).collect())
    }

    /// Reads a scan until `select` has returned `scan.limit` entries, or to its end if the limit is 0.
    /// Stops early after `pages_max` pages or 2 s.
    ///
    /// `position` returns a nonempty text that sorts as the scan does.
    ///
    /// # Errors
    /// Returns the refusal of [`Pages::next_page`].
    pub async fn scan_run<E: Entity, T>(
        &self,
        group: u32,
        scan: Scan,
        pages_max: usize,
        position: impl Fn(&E) -> String,
        select: impl Fn(E) -> Option<T>,
    ) -> Result<Run<T>, Refusal> {
        let wanted = scan.limit;
        let deadline = Instant::now() + RUN_TIME;
        let mut pages = self.pages(group, scan);
        let mut run = Run { entries: VecDeque::new(), frontier: String::new() };
        for _ in 0..pages_max {
            for stored in pages.next_page::<E>().await?.unwrap_or_default() {
                run.frontier = position(&stored.value);
                if let Some(entry) = select(stored.value) {
                    run.entries.push_back((run.frontier.clone(), entry));
                }
            }
            let Some(remaining) = &mut pages.remaining else {
                run.frontier.clear();
                break;
            };
            let is_full = wanted != 0 && run.entries.len() >= wanted as usize;
            if is_full || deadline <= Instant::now() {
                break;
            }
            if wanted != 0 {
                remaining.limit = wanted.max(LATER_PAGE_ITEMS_MIN);
            }
        }
        Ok(run)
    }

    /// Lists the records of `groups`, one group after another. Returns a page of at most `scan.limit`
    /// entities, whose cursor is the next page token, and the missing groups' names.
    ///
    /// # Errors
    /// Returns the refusal of [`Cursors::parse`] or [`Cursors::ask`].
    pub async fn scan_in_turn<E: Entity>(
        &self,
        groups: Vec<u32>,
        scan: Scan,
        page_token: &str,
    ) -> Result<(Page<E>, Vec<String>), Refusal> {
        let mut cursors = Cursors::parse(&groups, page_token)?;
        let read = |group, cursor| self.scan::<E>(group, Scan { cursor, ..scan.clone() });
        let answers = cursors.ask(read).await?;
        let mut items = Vec::new();
        for (group, page) in answers.cells.into_iter().zip(answers.found) {
            if !items.is_empty() && items.len() + page.items.len() > scan.limit as usize {
                break;
            }
            items.extend(page.items);
            let is_finished = page.next_cursor.is_empty();
            cursors.advance(group, page.next_cursor);
            if !is_finished {
                break;
            }
        }
        Ok((Page { items, next_cursor: cursors.token() }, answers.missing_cells))
    }
}
