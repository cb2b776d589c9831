//! The demo's sample history, on which its reports, forecasts and scorecards rest.

/// Stores nine weeks of sample history that end now.
pub async fn store(admin: &client::Client) -> anyhow::Result<()> {
    let request = reporting::v1::CreateSampleHistoryRequest::default();
    admin.call(request).await?;
    Ok(())
}
