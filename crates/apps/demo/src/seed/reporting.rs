//! The demo's sample history, on which its reports, forecasts and scorecards rest.

use std::time::Duration;

use client::{Client, Options};

/// How long one call waits for the history.
const CALL_BUDGET: Duration = Duration::from_secs(120);
/// The number of calls that follow a failed one.
const RETRIES_MAX: usize = 4;

/// Stores five weeks of sample history that end now.
///
/// On a slow machine, the work outlasts a call. Each retry therefore goes to the same node with the
/// same request ID, where it waits for the work that has begun.
pub async fn store(address: &str) -> anyhow::Result<()> {
    let options = Options { call_budget: CALL_BUDGET, ..Options::default() };
    let admin = Client::connect(vec![address.to_owned()], options)?.with_token(auth::DEV_TOKEN)?;
    let request = reports::reporting::v1::CreateSampleHistoryRequest {
        request_id: "demo-sample-history".to_owned(),
        days: 0,
    };
    for _ in 0..RETRIES_MAX {
        if admin.call(request.clone()).await.is_ok() {
            return Ok(());
        }
    }
    admin.call(request).await?;
    Ok(())
}
