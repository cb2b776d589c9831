//! Reads the reviews of all cells: the list, and each agent's mean score.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kit::{Entity as _, Merged, Order, Scan, ServiceContext, merged_page, principal, scan_below};
use ports::requests::limits::PageLimits;
use proto_api::v1::{GetLayoutRequest, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use reports::HistoryRows;

use crate::quality::Reviews;
use crate::quality::model::{SUBMITTED, list_prefix};
use crate::quality::stored::StoredReview;
use crate::quality::v1::{self, QualityReview, ReviewEvaluation, ReviewState};

const PAGE: PageLimits = PageLimits { default: 50, max: 100 };
/// The number of records that one request for a page reads from each cell.
const SCAN_LIMIT: u32 = 100;
/// How long a partial result waits for the names of its missing sites.
const LAYOUT_WAIT_MS: u64 = 1_000;
/// The latest time whose index key sorts correctly.
const WALL_MS_MAX: u64 = 9_999_999_999_999;

kit::declare_handlers!(|service: &Arc<Reviews>, request, call| {
    v1::ListReviewsRequest => list(service, request, call).await,
});

/// Returns the home sites of the named cells, or their names if the layout cannot be read.
async fn home_sites(context: &ServiceContext, cells: Vec<String>) -> Vec<String> {
    if cells.is_empty() {
        return cells;
    }
    let api = &context.api;
    let layout = api.call_as_system_with_deadline(&GetLayoutRequest {}, LAYOUT_WAIT_MS);
    let layout = layout.await.unwrap_or_default().cells;
    let home = |cell: String| {
        let found = layout.iter().find(|placement| placement.cell == cell);
        found.map_or(cell, |placement| placement.home.clone())
    };
    Vec::from_iter(BTreeSet::from_iter(cells.into_iter().map(home)))
}

/// Returns the agent and the score of each review of a scan.
async fn scores(
    context: &ServiceContext,
    cell: u32,
    scan: Scan,
) -> Result<Vec<(String, f64)>, Refusal> {
    let mut pages = context.store.pages(cell, scan);
    let mut scores = Vec::new();
    while let Some(page) = pages.next_page::<StoredReview>().await? {
        let reviews = page.into_iter().filter_map(|stored| stored.value.review);
        scores.extend(reviews.map(|review| (review.agent, review.score.unwrap_or_default())));
    }
    Ok(scores)
}

async fn list(
    service: &Reviews,
    request: &v1::ListReviewsRequest,
    call: &ForwardCall,
) -> Result<v1::ListReviewsResponse, Refusal> {
    let caller = principal(call)?;
    let state = request.state();
    let store = &service.context.store;
    let is_own = caller.role() == Role::Agent;
    let agent = if is_own { &caller.agent } else { &request.agent };
    if is_own && (agent.is_empty() || request.calibration) {
        return Ok(v1::ListReviewsResponse::default());
    }
    let prefix = list_prefix(request.calibration, agent, state);
    let mut scan = Scan::prefix(StoredReview::KIND, Order::IndexKey, &prefix);
    scan.reverse = true;
    scan.limit = SCAN_LIMIT;
    let position = |stored: &StoredReview| {
        stored.review.as_ref().map(QualityReview::position).unwrap_or_default()
    };
    let select = |stored: StoredReview| {
        stored.review.filter(|review| {
            (state == ReviewState::Unspecified || review.state() == state)
                && (agent.is_empty() || review.agent == *agent)
                && service.may_see(caller, review)
        })
    };
    let read = |cell, below: String| {
        store.scan_run(cell, scan_below(&scan, &prefix, &below), 1, position, select)
    };
    let size = PAGE.size(request.page_size);
    let Merged { rows: mut reviews, next_page_token, missing_cells } =
        merged_page(&store.cells(), &request.page_token, size, read).await?;
    if !is_own {
        let context = &service.context;
        reviews = context
            .without_private(caller, reviews, |row| &row.conversation_id, &missing_cells)
            .await?;
    }
    for review in &mut reviews {
        review.redact(caller);
        let evaluations = review.evaluations.iter();
        review.evaluations = evaluations.map(ReviewEvaluation::without_answers).collect();
        review.form.get_or_insert_default().questions.clear();
        review.appeal.clear();
        service.add_names(review)?;
        service.add_training(review)?;
    }
    Ok(v1::ListReviewsResponse { reviews, next_page_token, missing_cells })
}

/// Returns each reviewed agent's mean score, from 0 to 1, over the reviews that were submitted
/// in the range. Calibrations do not count.
pub(crate) async fn agent_scores(
    context: &ServiceContext,
    wall_ms: Range<u64>,
) -> Result<HistoryRows<(String, f64)>, Refusal> {
    let key = |wall_ms: u64| format!("{SUBMITTED}{:013}", wall_ms.min(WALL_MS_MAX));
    let scan = Scan {
        start: key(wall_ms.start),
        end: key(wall_ms.end.max(wall_ms.start)),
        ..Scan::prefix(StoredReview::KIND, Order::IndexKey, SUBMITTED)
    };
    let answers = context.store.ask_cells(|cell| scores(context, cell, scan.clone())).await;
    let missing_sites = home_sites(context, answers.missing_cells).await;
    let mut totals = BTreeMap::<String, (f64, f64)>::new();
    for (agent, score) in answers.found.into_iter().flatten() {
        let total = totals.entry(agent).or_default();
        *total = (total.0 + score, total.1 + 1.0);
    }
    let mean = |(agent, (sum, count)): (String, (f64, f64))| (agent, sum / count);
    Ok(HistoryRows {
        rows: totals.into_iter().map(mean).collect(),
        missing_sites,
        has_sample: false,
    })
}
