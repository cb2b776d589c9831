//! The demo's staffing assumptions, and a campaign in the coming week.

use client::api::GetRoutingConfigRequest;
use forecasting::v1;
use futures::future::try_join_all;
use jiff::ToSpan as _;
use platform::WallClock as _;
use platform::real::SystemClock;

const CAMPAIGN_QUEUE: &str = "travel-en";

/// Stores the settings of every queue.
pub(super) async fn store(admin: &client::Client) -> anyhow::Result<()> {
    let active = admin.call(GetRoutingConfigRequest::default()).await?;
    let config: toml::Table = active.toml.parse()?;
    let queues = config.get("queue").and_then(toml::Value::as_table);
    let now = jiff::Timestamp::from_millisecond(SystemClock.now_ms().try_into()?)?;
    let today = now.in_tz("UTC")?.date();
    let campaign = v1::ForecastCampaign {
        name: "Sample: flash sale".to_owned(),
        first_date: today.saturating_add(2.days()).to_string(),
        last_date: today.saturating_add(4.days()).to_string(),
        uplift_percent: 25.0,
    };
    let requests = queues.into_iter().flatten().map(|(queue, _)| {
        let settings = v1::ForecastSettings {
            staffing: Some(v1::StaffingSettings {
                erlang_a: true,
                concurrency: Some(3.0),
                shrinkage_percent: Some(10.0),
                ..Default::default()
            }),
            campaigns: Vec::from_iter((queue == CAMPAIGN_QUEUE).then(|| campaign.clone())),
            ..Default::default()
        };
        admin.call(v1::SetForecastSettingsRequest {
            queue: queue.clone(),
            settings: Some(settings),
            ..Default::default()
        })
    });
    try_join_all(requests).await?;
    Ok(())
}
