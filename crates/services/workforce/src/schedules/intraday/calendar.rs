//! An agent's own schedule, and its iCalendar feed at `/calendar/TOKEN.ics`.
//!
//! The token's payload is the feed's random ID. The record store therefore holds no secret, and a
//! forged URL is refused before any record is read.

use std::ops::Range;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use ics::components::Property;
use jiff::tz::TimeZone;
use kit::recovery::endings::Ending;
use kit::token::TokenPurpose;
use kit::{CONTROL_GROUP, DAY_MS, Transaction, not_allowed, principal, token};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::Semaphore;

use super::period;
use crate::schedules::Workforce;
use crate::schedules::model::local_time;
use crate::schedules::setup::Setup;
use crate::schedules::stored::CalendarFeed;
use crate::schedules::v1::{
    self, ScheduleEntry, ScheduledActivity as Activity, ScheduledPeriod, ScheduledShift,
    ShiftActivityKind,
};

const PURPOSE: TokenPurpose = TokenPurpose::CalendarFeed;
const FEED_DAYS_BACK: u64 = 28;
const FEED_DAYS_AHEAD: u64 = 91;
/// How many feeds one node builds at the same time.
const DOWNLOADS_MAX: usize = 16;

kit::declare_handlers!(|service: &Arc<Workforce>, request, call| {
    v1::GetAgentScheduleRequest => get_schedule(service, request, call).await,
    v1::SetCalendarFeedRequest => set_feed(service, request, call).await,
});

pub(super) fn router(service: Arc<Workforce>) -> axum::Router {
    let router = axum::Router::new().route("/calendar/{file}", axum::routing::get(download));
    router.with_state((service, Arc::new(Semaphore::new(DOWNLOADS_MAX))))
}

kit::entity!(|feed| CalendarFeed {
    kind: "calendar_feed",
    id: feed.user.clone(),
    index_keys: vec![feed.feed_id.clone()],
});

fn scheduled(activity: Activity, wall_ms: Range<u64>) -> ScheduledPeriod {
    ScheduledPeriod {
        activity: activity.into(),
        start_wall_ms: wall_ms.start,
        end_wall_ms: wall_ms.end,
    }
}

impl ScheduledShift {
    pub(super) fn activity(&self) -> Activity {
        match (self.reserve, self.overtime() == self.wall_ms()) {
            (true, _) => Activity::Reserve,
            (_, true) => Activity::Overtime,
            _ => Activity::Work,
        }
    }

    /// Returns the periods whose activity differs from that of the shift, ordered by their start.
    pub(super) fn parts(&self) -> Vec<ScheduledPeriod> {
        let mut parts = Vec::from_iter(self.activities.iter().map(|planned| {
            let activity = match planned.kind() {
                ShiftActivityKind::Training => Activity::Training,
                _ => Activity::Break,
            };
            scheduled(activity, planned.start_wall_ms..planned.end_wall_ms)
        }));
        if self.activity() == Activity::Work && self.overtime_minutes > 0 {
            parts.insert(0, scheduled(Activity::Overtime, self.overtime()));
        }
        parts.sort_by_key(|part| part.start_wall_ms);
        parts
    }

    fn entry(&self, setup: &Setup, agent: &str) -> ScheduleEntry {
        ScheduleEntry {
            agent: Some(setup.describe(agent)),
            period: Some(scheduled(self.activity(), self.wall_ms())),
            template: self.template.clone(),
            parts: self.parts(),
        }
    }
}

impl Workforce {
    /// Returns an agent's shifts and time off that overlap a period, in order.
    async fn entries(
        &self,
        setup: &Setup,
        agent: &str,
        wall_ms: Range<u64>,
    ) -> Result<Vec<ScheduleEntry>, Refusal> {
        let shifts = self.shifts_of(agent, wall_ms.clone()).await?;
        let mut entries = Vec::from_iter(shifts.iter().map(|shift| shift.entry(setup, agent)));
        for off in self.time_off(Some(agent), wall_ms.start).await? {
            if off.start_wall_ms < wall_ms.end && wall_ms.start < off.end_wall_ms {
                entries.push(ScheduleEntry {
                    agent: Some(setup.describe(agent)),
                    period: Some(scheduled(Activity::TimeOff, off.start_wall_ms..off.end_wall_ms)),
                    ..ScheduleEntry::default()
                });
            }
        }
        entries.sort_by_key(|entry| entry.period.map(|period| period.start_wall_ms));
        Ok(entries)
    }

    /// Returns a feed's URL.
    fn feed_url(&self, feed_id: &str) -> String {
        let token = self.context.sign_token(PURPOSE, feed_id.as_bytes(), token::NEVER);
        format!("{}/calendar/{token}.ics", self.context.public_url())
    }

    /// Returns the feed's ID if the file name is genuine.
    fn verify_feed(&self, file: &str) -> Option<String> {
        let text = file.strip_suffix(".ics")?;
        let token = self.context.verify_token_across_restores(PURPOSE, text).ok()?;
        String::from_utf8(token.payload).ok()
    }

    /// Returns true if a feed was created before its user last lost access.
    fn has_ended(&self, feed: &CalendarFeed) -> Result<bool, Refusal> {
        Ok(self.context.password_history(&feed.user)?.ends_personal(feed.credential_generation))
    }

    /// Returns a feed's text, unless it is revoked or its user no longer works as its agent.
    async fn feed_text(&self, feed_id: &str) -> Result<Option<String>, Refusal> {
        let found = self.context.store.find::<CalendarFeed>(CONTROL_GROUP, feed_id);
        let Some(feed) = found.await?.map(|stored| stored.value) else {
            return Ok(None);
        };
        if self.staff.get(&feed.user)?.is_none_or(|user| user.agent != feed.agent)
            || self.has_ended(&feed)?
        {
            return Ok(None);
        }
        let setup = self.setup().await?;
        let now_ms = self.context.now_ms();
        let wall_ms =
            now_ms.saturating_sub(FEED_DAYS_BACK * DAY_MS)..now_ms + FEED_DAYS_AHEAD * DAY_MS;
        let entries = self.entries(&setup, &feed.agent, wall_ms).await?;
        let zone =
            (setup.profile(&feed.agent)).map_or(TimeZone::UTC, |profile| setup.zone(&profile.site));
        let owner = format!("{}@{}", feed.agent, self.context.cluster_id);
        Ok(Some(to_icalendar(&entries, &owner, &zone, now_ms)))
    }
}

fn title(activity: Activity) -> &'static str {
    match activity {
        Activity::Break => "Break",
        Activity::Training => "Training",
        Activity::Overtime => "Overtime",
        Activity::Reserve => "Reserve",
        Activity::TimeOff => "Time off",
        Activity::Work | Activity::Unspecified => "Shift",
    }
}

/// Formats entries by RFC 5545. A UID names the activity, the local date and the position on that
/// date, so a shift that moves within its day remains the same event.
fn to_icalendar(entries: &[ScheduleEntry], owner: &str, zone: &TimeZone, now_ms: u64) -> String {
    let utc = |wall_ms| local_time(wall_ms, &TimeZone::UTC).strftime("%Y%m%dT%H%M%SZ").to_string();
    let clock = |wall_ms| local_time(wall_ms, zone).strftime("%H:%M").to_string();
    let mut calendar = ics::ICalendar::new("2.0", "-//Antiphon//Schedule//EN");
    calendar.push(Property::new("X-WR-CALNAME", "Work schedule"));
    let mut earlier = Vec::new();
    for entry in entries {
        let period = entry.period.unwrap_or_default();
        let day = (period.activity, local_time(period.start_wall_ms, zone).date());
        let position = earlier.iter().filter(|seen| **seen == day).count();
        earlier.push(day);
        let mut event =
            ics::Event::new(format!("{}-{}-{position}-{owner}", day.1, day.0), utc(now_ms));
        event.push(Property::new("DTSTART", utc(period.start_wall_ms)));
        event.push(Property::new("DTEND", utc(period.end_wall_ms)));
        let summary = match entry.template.as_str() {
            "" => title(period.activity()).to_owned(),
            template => format!("{}: {template}", title(period.activity())),
        };
        event.push(Property::new("SUMMARY", ics::escape_text(summary)));
        let parts = Vec::from_iter(entry.parts.iter().map(|part| {
            format!(
                "{} {}-{}",
                title(part.activity()),
                clock(part.start_wall_ms),
                clock(part.end_wall_ms)
            )
        }));
        if !parts.is_empty() {
            event.push(Property::new("DESCRIPTION", ics::escape_text(parts.join("\n"))));
        }
        calendar.add_event(event);
    }
    calendar.to_string()
}

pub(super) async fn download(
    State((service, downloads)): State<(Arc<Workforce>, Arc<Semaphore>)>,
    Path(file): Path<String>,
) -> Response {
    let Some(feed_id) = service.verify_feed(&file) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let Ok(_permit) = downloads.try_acquire() else {
        return StatusCode::TOO_MANY_REQUESTS.into_response();
    };
    let headers = [
        (header::CONTENT_TYPE, "text/calendar; charset=utf-8"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    match service.feed_text(&feed_id).await {
        Ok(Some(text)) => (headers, text).into_response(),
        Ok(None) => StatusCode::NOT_FOUND.into_response(),
        Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

async fn get_schedule(
    service: &Workforce,
    request: &v1::GetAgentScheduleRequest,
    call: &ForwardCall,
) -> Result<v1::GetAgentScheduleResponse, Refusal> {
    let caller = principal(call)?;
    let setup = service.setup().await?;
    let agent = setup.subject(caller, &request.agent)?;
    let wall_ms = period("to_wall_ms", request.from_wall_ms..request.to_wall_ms, 35 * 24)?;
    let profile = setup.profile(agent)?;
    let mut response = v1::GetAgentScheduleResponse {
        entries: service.entries(&setup, agent, wall_ms.clone()).await?,
        time_zone: (setup.zone(&profile.site).iana_name().unwrap_or("UTC")).to_owned(),
        ..Default::default()
    };
    if agent == caller.agent {
        let feed = service.context.store.get::<CalendarFeed>(CONTROL_GROUP, &caller.name);
        let feed = match feed.await? {
            Some(stored) if stored.value.agent == agent && !service.has_ended(&stored.value)? => {
                Some(stored)
            }
            _ => None,
        };
        let url = feed.map(|stored| service.feed_url(&stored.value.feed_id));
        response.calendar_url = url.unwrap_or_default();
    }
    if request.include_colleagues {
        for (other, shifts) in service.published(wall_ms, None).await? {
            let can_swap = setup.profile(&other).is_ok_and(|colleague| {
                colleague.site == profile.site && setup.uncovered_queue(agent, &other).is_none()
            });
            if other != agent && can_swap {
                let shifts =
                    shifts.iter().filter(|shift| shift.is_swappable(service.context.now_ms()));
                response.colleague_entries.extend(shifts.map(|shift| ScheduleEntry {
                    parts: Vec::new(),
                    ..shift.entry(&setup, &other)
                }));
                response.colleagues.push(setup.describe(&other));
            }
        }
    }
    Ok(response)
}

async fn set_feed(
    service: &Workforce,
    request: &v1::SetCalendarFeedRequest,
    call: &ForwardCall,
) -> Result<v1::SetCalendarFeedResponse, Refusal> {
    let caller = principal(call)?;
    let context = &service.context;
    if request.enabled && caller.agent.is_empty() {
        return Err(not_allowed("only a user who is linked to an agent has a schedule"));
    }
    let rule = || async {
        let mut writes = Transaction::default();
        if request.enabled {
            writes.put(&CalendarFeed {
                user: caller.name.clone(),
                agent: caller.agent.clone(),
                credential_generation: caller.credential_generation,
                feed_id: context.env.random.uuid(),
            });
        } else {
            writes.delete::<CalendarFeed>(&caller.name);
        }
        // Either way, the previous link has ended.
        writes.outlast_restores(&Ending::without::<CalendarFeed>(&caller.name, context.now_ms()));
        Ok((writes, ()))
    };
    let store = &context.store;
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(store.get::<CalendarFeed>(CONTROL_GROUP, &caller.name)).await?;
    let url = shown.map(|stored| service.feed_url(&stored.value.feed_id));
    Ok(v1::SetCalendarFeedResponse { calendar_url: url.unwrap_or_default() })
}
