//! The demo's requests for time off, swaps and overtime. All are open, so no shift changes.

use client::Client;
use jiff::Timestamp;
use platform::WallClock as _;
use platform::real::SystemClock;
use types::time_units::{DAY_MS, HOUR_MS};
use workforce::schedules::v1::{
    CreateShiftRequestRequest, GetAgentScheduleRequest, ListCoverCandidatesRequest,
    ShiftRequestKind as Kind,
};

/// The agent, the days from now, the number of days and the note of each request for time off.
const TIME_OFF: [(&str, u64, u64, &str); 3] = [
    ("anna-becker", 4, 1, "Sample: moving house"),
    ("grace-miller", 20, 5, "Sample: a family vacation"),
    ("mia", 30, 2, "Sample: my sister's wedding"),
];
/// The agents who would like to swap a shift.
const SWAPPING: [&str; 4] = ["liam-foster", "sun-li", "james-carter", "jonas-weber"];

/// Stores the sample data. The sample schedules must be published.
pub async fn store(admin: &Client) -> anyhow::Result<()> {
    let midnight = SystemClock.now_ms() / DAY_MS * DAY_MS;
    let date = |ahead: u64| {
        let day = Timestamp::from_millisecond((midnight + ahead * DAY_MS).cast_signed());
        day.map(|day| day.strftime("%F").to_string())
    };
    for (agent, ahead, days, note) in TIME_OFF {
        let request = CreateShiftRequestRequest {
            kind: Kind::TimeOff.into(),
            agent: agent.to_owned(),
            first_date: date(ahead)?,
            last_date: date(ahead + days - 1)?,
            note: note.to_owned(),
            ..Default::default()
        };
        admin.call(request).await?;
    }
    for hours in (30..120).step_by(5) {
        if offer_overtime(admin, midnight + hours * HOUR_MS).await? {
            break;
        }
    }
    for agent in SWAPPING {
        if request_swap(admin, agent, midnight + 2 * DAY_MS).await? {
            break;
        }
    }
    Ok(())
}

/// Offers two hours of overtime. Returns false if the rules allow no agent to take them.
async fn offer_overtime(admin: &Client, start_wall_ms: u64) -> anyhow::Result<bool> {
    let end_wall_ms = start_wall_ms + 2 * HOUR_MS;
    let request = ListCoverCandidatesRequest { start_wall_ms, end_wall_ms, site: "fra".to_owned() };
    let free = admin.call(request).await?.candidates.into_iter();
    let free = free
        .filter(|candidate| candidate.obstacle.is_empty())
        .filter_map(|candidate| candidate.agent);
    let request = CreateShiftRequestRequest {
        kind: Kind::Overtime.into(),
        recipients: free.map(|agent| agent.id).take(3).collect(),
        start_wall_ms,
        end_wall_ms,
        note: "Sample: a rail strike is announced".to_owned(),
        ..Default::default()
    };
    if request.recipients.is_empty() {
        return Ok(false);
    }
    admin.call(request).await?;
    Ok(true)
}

/// Requests the first swap of two shifts on one day that the working-time rules allow.
/// Returns false if there is none.
async fn request_swap(admin: &Client, agent: &str, from_wall_ms: u64) -> anyhow::Result<bool> {
    let request = GetAgentScheduleRequest {
        agent: agent.to_owned(),
        from_wall_ms,
        to_wall_ms: from_wall_ms + 5 * DAY_MS,
        include_colleagues: true,
    };
    let found = admin.call(request).await?;
    let own = found.entries.iter().filter_map(|entry| entry.period);
    let swaps = own.flat_map(|own| {
        found.colleague_entries.iter().filter_map(move |other| {
            let (colleague, start_ms) = (other.agent.clone()?.id, other.period?.start_wall_ms);
            let is_near = (1..8 * HOUR_MS).contains(&start_ms.abs_diff(own.start_wall_ms));
            is_near.then(|| CreateShiftRequestRequest {
                kind: Kind::Swap.into(),
                agent: agent.to_owned(),
                recipients: vec![colleague],
                start_wall_ms: own.start_wall_ms,
                return_start_wall_ms: start_ms,
                note: "Sample: a dentist's appointment".to_owned(),
                ..Default::default()
            })
        })
    });
    for swap in Vec::from_iter(swaps.take(10)) {
        if admin.call(swap).await.is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}
