//! The demo's staffing assumptions, and a campaign in the week whose schedule is still a draft.

use client::api::GetRoutingConfigRequest;
use futures::future::try_join_all;
use jiff::ToSpan as _;
use platform::WallClock as _;
use platform::real::SystemClock;
use workforce::forecasting::v1;

const CAMPAIGN_QUEUE: &str = "travel-en";

/// Returns the assumptions of every queue. An agent has four chats, and breaks are in the schedule.
pub(crate) fn staffing() -> v1::StaffingSettings {
    v1::StaffingSettings { erlang_a: true, concurrency: Some(4.0), ..Default::default() }
}

/// Stores the settings of every queue.
pub(crate) async fn store(admin: &client::Client) -> anyhow::Result<()> {
    let active = admin.call(GetRoutingConfigRequest::default()).await?;
    let config: toml::Table = active.toml.parse()?;
    let queues = config.get("queue").and_then(toml::Value::as_table);
    let now = jiff::Timestamp::from_millisecond(SystemClock.now_ms().try_into()?)?;
    let today = now.in_tz("UTC")?.date();
    let monday = today.saturating_sub(today.weekday().to_monday_zero_offset().days());
    let campaign = v1::ForecastCampaign {
        name: "Sample: flash sale".to_owned(),
        first_date: monday.saturating_add(15.days()).to_string(),
        last_date: monday.saturating_add(17.days()).to_string(),
        uplift_percent: 25.0,
    };
    let requests = queues.into_iter().flatten().map(|(queue, _)| {
        let settings = v1::ForecastSettings {
            staffing: Some(staffing()),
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
