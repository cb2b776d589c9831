//! Runs the same step for many tickets, and sorts the results.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use kit::require;
use ports::requests::errors::{is_permanent, reason_text};
use ports::requests::validate;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::Tickets;
use crate::model::BulkRequest;
use crate::model::policy::parse_id;
use crate::v1::BulkFailure;

/// The number of tickets that a bulk update or a problem changes at the same time.
pub(crate) const CONCURRENT_UPDATES: usize = 16;

/// Validates a request's IDs, and runs `in_one_cell` if one cell has all of its tickets.
///
/// Any other request becomes one call for each cell. That runs on the cell's leader, whereas this
/// node would cross the sites several times for every ticket. Unless all calls fail, the tickets of
/// a failed one are among the response's failures.
///
/// The calls share the request ID but not their content, so no two of them may use the same receipt.
pub(crate) async fn by_cell<R: BulkRequest>(
    service: &Tickets,
    request: &R,
    call: &ForwardCall,
    in_one_cell: impl Future<Output = Result<R::Response, Refusal>>,
) -> Result<R::Response, Refusal> {
    request.clone().request_id_mut().map_or(Ok(()), |id| validate::request_id(id).map(drop))?;
    let mut distinct = BTreeSet::new();
    let mut cells = BTreeMap::<u32, Vec<&String>>::new();
    for given in request.ticket_ids() {
        let (cell, id) = parse_id(given)?;
        require(distinct.insert(id), R::FIELD, "has a ticket twice")?;
        cells.entry(cell).or_default().push(given);
    }
    if cells.len() <= 1 {
        return in_one_cell.await;
    }
    // The response must be on time even if a cell is silent.
    let parent = ForwardCall { deadline_ms: call.deadline_ms / 10 * 9, ..call.clone() };
    let parts = Vec::from_iter(cells.values().map(|ids| request.only(ids)));
    let mut calls = Vec::new();
    for part in &parts {
        calls.push(service.context.api.call_as_caller(part, &parent));
    }
    let results = join_all(calls).await;
    if results.iter().all(Result::is_err) {
        return results.into_iter().next().unwrap_or_else(|| Ok(R::Response::default()));
    }
    let mut total = R::Response::default();
    for (ids, result) in cells.values().zip(results) {
        match result {
            Ok(response) => R::join(&mut total, response),
            Err(refused) => {
                R::failures(&mut total).extend(ids.iter().map(|id| failure(id, &refused)))
            }
        }
    }
    Ok(total)
}

fn failure(ticket_id: &str, refused: &Refusal) -> BulkFailure {
    BulkFailure {
        ticket_id: ticket_id.to_owned(),
        reason: reason_text(refused.reason()).to_owned(),
        message: refused.message.clone(),
    }
}

/// Runs all steps, a few at a time, and returns their results in order.
pub(crate) async fn run<F: Future>(steps: Vec<F>) -> Vec<F::Output> {
    stream::iter(steps).buffered(CONCURRENT_UPDATES).collect().await
}

/// Returns the first failure that is not permanent.
pub(crate) fn ignore_permanent<T>(results: Vec<Result<T, Refusal>>) -> Result<(), Refusal> {
    let mut failures = results.into_iter().filter_map(Result::err);
    failures.find(|refused| !is_permanent(refused)).map_or(Ok(()), Err)
}

/// Separates the results for these tickets into successes and failures.
pub(crate) fn partition<'a, T>(
    ticket_ids: impl IntoIterator<Item = &'a String>,
    results: Vec<Result<T, Refusal>>,
) -> (Vec<T>, Vec<BulkFailure>) {
    let mut done = Vec::new();
    let mut failures = Vec::new();
    for (id, result) in ticket_ids.into_iter().zip(results) {
        match result {
            Ok(value) => done.push(value),
            Err(refused) => failures.push(failure(id, &refused)),
        }
    }
    (done, failures)
}
