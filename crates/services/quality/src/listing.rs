//! Reads the reviews of all cells: the list, and each agent's mean score.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::join_all;
use proto_api::v1::{GetLayoutRequest, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::methods::Handlers;
use requests::{limits, validate};
use service_kit::{Entity as _, HistoryRows, Order, Quality, Scan, group_name, principal};
use tokio::time::timeout;

use crate::Reviews;
use crate::model::{SUBMITTED, list_prefix};
use crate::store::v1::StoredReview;
use crate::v1::{self, QualityReview, ReviewEvaluation, ReviewState};

const PAGE_SIZE: usize = 50;
/// The number of records that one request for a page reads from each cell.
const SCAN_LIMIT: u32 = 100;
/// How long a partial result waits for the names of its missing sites.
const LAYOUT_WAIT_MS: u64 = 1_000;
/// The latest time whose index key sorts correctly.
const WALL_MS_MAX: u64 = 9_999_999_999_999;

pub(crate) fn declare(handlers: &mut Handlers<Arc<Reviews>>) {
    handlers.add::<v1::ListReviewsRequest>(|service, request, call| {
        Box::pin(list(service, request, call))
    });
}

impl Reviews {
    /// Reads every cell. Returns the results, and the home sites of the cells that gave none in time.
    async fn read_cells<T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        read: impl Fn(u32) -> F,
    ) -> (Vec<T>, Vec<String>) {
        let cells = self.cells();
        let reads =
            Vec::from_iter(cells.iter().map(|cell| timeout(limits::CELLS_WAIT, read(*cell))));
        let mut found = Vec::new();
        let mut missing = Vec::new();
        for (cell, result) in cells.into_iter().zip(join_all(reads).await) {
            match result {
                Ok(Ok(result)) => found.push(result),
                _ => missing.push(group_name(cell)),
            }
        }
        (found, self.home_sites(missing).await)
    }

    /// Returns the home sites of the named cells, or their names if the layout cannot be read.
    async fn home_sites(&self, cells: Vec<String>) -> Vec<String> {
        if cells.is_empty() {
            return cells;
        }
        let api = &self.context.api;
        let layout = api.call_as_system_with_deadline(&GetLayoutRequest {}, LAYOUT_WAIT_MS);
        let layout = layout.await.unwrap_or_default().cells;
        let home = |cell: String| {
            let found = layout.iter().find(|placement| placement.cell == cell);
            found.map_or(cell, |placement| placement.home.clone())
        };
        Vec::from_iter(BTreeSet::from_iter(cells.into_iter().map(home)))
    }

    /// Reads a scan to its end, and converts each review.
    pub(crate) async fn scan_all<T>(
        &self,
        cell: u32,
        mut scan: Scan,
        convert: fn(QualityReview) -> T,
    ) -> Result<Vec<T>, Refusal> {
        let store = &self.context.store;
        let mut all = Vec::new();
        loop {
            let page = store.scan::<StoredReview>(cell, scan.clone()).await?;
            let reviews = page.items.into_iter().filter_map(|stored| stored.value.review);
            all.extend(reviews.map(convert));
            if page.next_cursor.is_empty() {
                return Ok(all);
            }
            scan.cursor = page.next_cursor;
        }
    }
}

async fn list(
    service: &Reviews,
    request: &v1::ListReviewsRequest,
    call: &ForwardCall,
) -> Result<v1::ListReviewsResponse, Refusal> {
    let caller = principal(call)?;
    let state = request.state();
    let store = &service.context.store;
    validate::name_or_empty("agent", &request.agent)?;
    validate::name_or_empty("page_token", &request.page_token)?;
    let is_own = caller.role() == Role::Agent;
    let agent = if is_own { &caller.agent } else { &request.agent };
    if is_own && (agent.is_empty() || request.calibration) {
        return Ok(v1::ListReviewsResponse::default());
    }
    let prefix = list_prefix(request.calibration, agent, state);
    let mut scan = Scan::prefix(StoredReview::KIND, Order::IndexKey, &prefix);
    (scan.reverse, scan.limit) = (true, SCAN_LIMIT);
    if !request.page_token.is_empty() {
        scan.end = prefix + &request.page_token;
    }
    let read = |cell| store.scan::<StoredReview>(cell, scan.clone());
    let (pages, missing_sites) = service.read_cells(read).await;
    // Below the highest position at which a cell stopped, that cell may have unread reviews.
    let unfinished = pages.iter().filter(|page| !page.next_cursor.is_empty());
    let ends = unfinished.filter_map(|page| page.items.last()?.value.review.as_ref());
    let mut next = ends.map(QualityReview::position).max().unwrap_or_default();
    let records = pages.into_iter().flat_map(|page| page.items);
    let mut reviews = Vec::from_iter(records.filter_map(|stored| stored.value.review));
    reviews.retain(|review| {
        (state == ReviewState::Unspecified || review.state() == state)
            && (agent.is_empty() || review.agent == *agent)
            && review.position() >= next
            && service.may_see(caller, review)
    });
    reviews.sort_by_cached_key(|review| std::cmp::Reverse(review.position()));
    if reviews.len() > PAGE_SIZE {
        reviews.truncate(PAGE_SIZE);
        next = reviews[PAGE_SIZE - 1].position();
    }
    for review in &mut reviews {
        review.redact(caller);
        let evaluations = review.evaluations.iter();
        review.evaluations = evaluations.map(ReviewEvaluation::without_answers).collect();
        review.form.get_or_insert_default().questions.clear();
        review.appeal.clear();
        service.add_names(review)?;
    }
    Ok(v1::ListReviewsResponse { reviews, next_page_token: next, missing_sites })
}

#[async_trait::async_trait]
impl Quality for Reviews {
    async fn agent_scores(
        &self,
        wall_ms: Range<u64>,
    ) -> Result<HistoryRows<(String, f64)>, Refusal> {
        let key = |wall_ms: u64| format!("{SUBMITTED}{:013}", wall_ms.min(WALL_MS_MAX));
        let scan = Scan {
            start: key(wall_ms.start),
            end: key(wall_ms.end.max(wall_ms.start)),
            ..Scan::prefix(StoredReview::KIND, Order::IndexKey, SUBMITTED)
        };
        let read = |cell| self.scan_all(cell, scan.clone(), |review| (review.agent, review.score));
        let (cells, missing_sites) = self.read_cells(read).await;
        let mut totals = BTreeMap::<String, (f64, f64)>::new();
        for (agent, score) in cells.into_iter().flatten() {
            let total = totals.entry(agent).or_default();
            *total = (total.0 + score.unwrap_or_default(), total.1 + 1.0);
        }
        let mean = |(agent, (sum, count)): (String, (f64, f64))| (agent, sum / count);
        Ok(HistoryRows {
            rows: totals.into_iter().map(mean).collect(),
            missing_sites,
            has_sample: false,
        })
    }
}
