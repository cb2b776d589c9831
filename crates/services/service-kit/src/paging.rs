//! Reads scans of several pages, and builds one page of a list from the scans of several groups.
//!
//! A list that is sorted across groups reads a [`Run`] from each and calls [`merge_runs`]. Its page
//! token is the position of the last entry. Any other list uses [`Store::scan_in_turn`].

use std::collections::VecDeque;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::BoxFuture;
use proto_api::v1::Refusal;
use records::limits::KEY_BYTES_MAX;
use records::{Query, QueryResult, Scan};
use requests::errors::field_invalid;
use tokio::time::Instant;

use crate::{CONTROL_GROUP, Entity, Page, Store, Stored, ask_groups};

/// The least size of a run's later pages, which are needed only under a selective filter.
const LATER_PAGE_ITEMS_MIN: u32 = 250;
/// How long a run starts further pages. The last one must end within [`crate::CELL_WAIT`].
const RUN_TIME: Duration = Duration::from_secs(2);
const _: () = assert!(RUN_TIME.as_millis() < crate::CELL_WAIT.as_millis());
/// The longest cursor: an index key, a separator and an ID.
const CURSOR_BYTES_MAX: usize = 2 * KEY_BYTES_MAX + 1;
/// The width of the time in milliseconds at the start of a position.
const TIME_DIGITS: usize = 13;
/// The longest position that consists of a time and an ID.
const TIME_TOKEN_BYTES_MAX: usize = 128;

/// Returns `FIELD_INVALID` for a page token that the RPC did not issue.
pub fn invalid_page_token() -> Refusal {
    field_invalid("page_token", "is not from a previous page")
}

/// Validates the page token of a list whose positions are a time of 13 digits followed by an ID.
///
/// # Errors
/// Returns [`invalid_page_token`] unless the token is empty or has that form.
pub fn check_time_token(token: &str) -> Result<(), Refusal> {
    let is_position = (TIME_DIGITS + 1..=TIME_TOKEN_BYTES_MAX).contains(&token.len())
        && token.bytes().take(TIME_DIGITS).all(|byte| byte.is_ascii_digit())
        && !token.contains(char::is_control);
    if token.is_empty() || is_position { Ok(()) } else { Err(invalid_page_token()) }
}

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

    fn next_records(&mut self) -> BoxFuture<'_, Result<Option<QueryResult>, Refusal>> {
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

/// Merges runs in descending order of position. Returns at most `size` entries and the next page's
/// token, which is empty on the last page. Entries with the same position appear once.
///
/// A run may have unread entries below its frontier, so the page ends at the highest one. A page can
/// therefore be short or empty although more follow.
pub fn merge_runs<T>(mut runs: Vec<Run<T>>, size: usize) -> (Vec<T>, String) {
    let frontier = runs.iter().map(|run| run.frontier.clone()).max().unwrap_or_default();
    let mut page = Vec::new();
    let mut last = String::new();
    while let Some((position, entry)) = pop_highest(&mut runs)
        && position >= frontier
    {
        if position == last {
            continue;
        }
        if page.len() == size {
            return (page, last);
        }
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

    /// Lists the records of ascending `groups`, one group after another. Returns a page of at most
    /// `scan.limit` entities, whose cursor is the next page token, and the missing groups' names.
    ///
    /// # Errors
    /// Returns [`invalid_page_token`].
    pub async fn scan_in_turn<E: Entity>(
        &self,
        mut groups: Vec<u32>,
        scan: Scan,
        page_token: &str,
    ) -> Result<(Page<E>, Vec<String>), Refusal> {
        let (first, cursor) = parse_token(page_token).ok_or_else(invalid_page_token)?;
        groups.retain(|group| *group >= first);
        let read = |group| {
            let cursor = if group == first { cursor.clone() } else { String::new() };
            self.scan::<E>(group, Scan { cursor, ..scan.clone() })
        };
        let answers = ask_groups(&groups, read).await;
        let mut all = Page { items: Vec::new(), next_cursor: String::new() };
        for (group, page) in answers.cells.into_iter().zip(answers.found) {
            if !all.items.is_empty() && all.items.len() + page.items.len() > scan.limit as usize {
                all.next_cursor = format_token(group, "");
                break;
            }
            all.items.extend(page.items);
            if !page.next_cursor.is_empty() {
                all.next_cursor = format_token(group, &page.next_cursor);
                break;
            }
        }
        Ok((all, answers.missing_cells))
    }
}

/// Encodes a group and its cursor, which can contain a NUL character.
fn format_token(group: u32, cursor: &str) -> String {
    URL_SAFE_NO_PAD.encode(format!("{group}:{cursor}"))
}

fn parse_token(token: &str) -> Option<(u32, String)> {
    if token.is_empty() {
        return Some((CONTROL_GROUP, String::new()));
    }
    let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
    let (group, cursor) = text.split_once(':')?;
    (cursor.len() <= CURSOR_BYTES_MAX).then_some((group.parse().ok()?, cursor.to_owned()))
}
