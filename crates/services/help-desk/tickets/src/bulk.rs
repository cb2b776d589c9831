//! Runs the same step for many tickets, and sorts the results.

use futures::stream::{self, StreamExt as _};
use proto_api::v1::Refusal;
use requests::errors::{is_permanent, reason_text};

use crate::v1::BulkFailure;

/// The number of tickets that a bulk update or a problem changes at the same time.
pub(crate) const CONCURRENT_UPDATES: usize = 16;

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
            Err(refused) => failures.push(BulkFailure {
                ticket_id: id.clone(),
                reason: reason_text(refused.reason()).to_owned(),
                message: refused.message,
            }),
        }
    }
    (done, failures)
}
