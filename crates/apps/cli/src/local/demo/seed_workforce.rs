//! The demo's schedules. This week and the next are published, and the week after is a draft.
//!
//! They are advisory, so that the simulated agents and the people who sign in get chats at any hour.

use std::time::Duration;

use anyhow::{Context as _, bail};
use client::Client;
use futures::future::try_join_all;
use jiff::Span;
use jiff::civil::Date;
use workforce::v1::{self, ScheduleGenerationState as State};

const TIME_LIMIT_SECONDS: u32 = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The shifts of the agents that people sign in as: the agent, the template and the days.
const CONCIERGES: [(&str, &str, [u32; 4]); 3] = [
    ("mia", "early", [0, 1, 3, 4]),
    ("noah", "middle", [2, 3, 5, 6]),
    ("sam", "late", [0, 1, 2, 4]),
];

/// Stores the sample data.
pub async fn store(admin: &Client) -> anyhow::Result<()> {
    configure(admin).await?;
    let monday: Date = read(admin, "").await?.week.parse()?;
    let [this, next, after] =
        [0, 1, 2].map(|n| monday.saturating_add(Span::new().weeks(n)).to_string());
    try_join_all(CONCIERGES.map(|concierge| set_shifts(admin, &this, concierge))).await?;
    copy(admin, &next).await?;
    copy(admin, &after).await?;
    for week in [&this, &next] {
        let request = v1::PublishScheduleRequest {
            week: week.clone(),
            revision: generate(admin, week).await?,
            accept_violations: true,
            ..Default::default()
        };
        admin.call(request).await?;
    }
    generate(admin, &after).await.map(drop)
}

async fn configure(admin: &Client) -> anyhow::Result<()> {
    let found = admin.call(v1::GetScheduleSettingsRequest {}).await?;
    let mut settings = found.settings.context("there are no default settings")?;
    settings.advisory = true;
    settings.rules.get_or_insert_default().min_weekly_hours = 24;
    let request = v1::SetScheduleSettingsRequest {
        request_id: String::new(),
        settings: Some(settings),
        revision: found.revision,
    };
    admin.call(request).await?;
    Ok(())
}

async fn read(admin: &Client, week: &str) -> anyhow::Result<v1::GetScheduleResponse> {
    let request = v1::GetScheduleRequest { week: week.to_owned(), ..Default::default() };
    Ok(admin.call(request).await?)
}

async fn set_shifts(
    admin: &Client,
    week: &str,
    (agent, template, days): (&str, &str, [u32; 4]),
) -> anyhow::Result<()> {
    let request = v1::SetShiftRequest {
        week: week.to_owned(),
        agent: agent.to_owned(),
        days: days.into(),
        template: template.to_owned(),
        ..Default::default()
    };
    admin.call(request).await?;
    Ok(())
}

async fn copy(admin: &Client, week: &str) -> anyhow::Result<()> {
    let request = v1::CopyScheduleRequest { week: week.to_owned(), ..Default::default() };
    admin.call(request).await?;
    Ok(())
}

/// Generates a week, and returns the draft's revision.
async fn generate(admin: &Client, week: &str) -> anyhow::Result<u64> {
    let request = v1::GenerateScheduleRequest {
        request_id: String::new(),
        week: week.to_owned(),
        time_limit_seconds: TIME_LIMIT_SECONDS,
    };
    admin.call(request).await?;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let found = read(admin, week).await?;
        let job = found.generation.unwrap_or_default();
        match job.state() {
            State::Running => {}
            State::Succeeded => return Ok(found.revision),
            State::Failed | State::Unspecified => bail!("{}", job.error),
        }
    }
}
