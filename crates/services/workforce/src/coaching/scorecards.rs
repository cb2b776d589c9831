//! Collects one month's figures from the history, the quality reviews and the schedules.
//!
//! If one of those sources fails, the request fails, because a score that silently omits a measure
//! could decide someone's pay.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use jiff::civil::Date;
use jiff::{Timestamp, ToSpan as _};
use kit::{agent_profile, principal};
use ports::requests::errors::{field_invalid, internal};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use reports::{Dimension, MeasureQuery, MeasureRow};
use types::routing_config::RoutingConfig;

use crate::coaching::settings::SETTINGS_ID;
use crate::coaching::{Service, display_name, may_see, score, settings, v1};

/// How long a month's figures are reused. Settings apply immediately.
pub(crate) const CACHE_MS: u64 = 10_000;
const CACHED_MONTHS_MAX: usize = 12;

/// A month's figures, before goals and weights are applied.
#[derive(Clone)]
pub(crate) struct Figures {
    start_wall_ms: u64,
    read_wall_ms: u64,
    /// The measures of the reports, with one row for each agent.
    totals: Vec<MeasureRow>,
    /// The quality scores and the adherence, by agent.
    shares: [BTreeMap<String, f64>; 2],
    missing_sites: BTreeSet<String>,
    has_sample: bool,
}

/// Recent figures, oldest first. The lock is held while reading, so that one scan runs at a time.
pub(crate) type Cache = futures::lock::Mutex<Vec<Figures>>;

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::GetScorecardsRequest => get(service, request, call).await,
});

/// Returns the name of a month and the part of it that has passed. An empty name is the current one.
pub(crate) fn month(
    name: &str,
    time_zone: &str,
    now_ms: u64,
) -> Result<(String, Range<u64>), Refusal> {
    let zone = settings::zone(time_zone)?;
    let resolve = || {
        let now = Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?;
        let first: Date = match name {
            "" => zone.to_datetime(now).date().first_of_month(),
            name => format!("{name}-01").parse().ok()?,
        };
        let start_ms = |date: Date| {
            let start = date.to_zoned(zone.clone()).ok()?;
            u64::try_from(start.timestamp().as_millisecond()).ok()
        };
        let end_ms = start_ms(first.checked_add(1.month()).ok()?)?;
        let wall_ms = start_ms(first)?..end_ms.min(now_ms + 1);
        (!wall_ms.is_empty()).then(|| (first.strftime("%Y-%m").to_string(), wall_ms))
    };
    resolve()
        .ok_or_else(|| field_invalid("month", "must be a month that has started, such as 2026-12"))
}

/// Builds a scorecard for each agent who handled a segment, was rated or was reviewed.
fn build(
    config: &RoutingConfig,
    settings: &v1::CoachingSettings,
    totals: Vec<MeasureRow>,
    [quality, adherence]: [BTreeMap<String, f64>; 2],
) -> Vec<v1::AgentScorecard> {
    let reviewed = quality.keys().map(|agent| (agent.clone(), MeasureRow::default()));
    let has_worked = |row: &MeasureRow| {
        row.value("handled").is_some_and(|count| count > 0.0) || row.value("csat").is_some()
    };
    let named = |row: MeasureRow| {
        let agent = row.names.first().filter(|agent| !agent.is_empty())?.clone();
        Some((agent, row))
    };
    let handled = totals.into_iter().filter(has_worked).filter_map(named);
    let agents: BTreeMap<String, MeasureRow> = reviewed.chain(handled).collect();
    let card = |(agent, totals): (String, MeasureRow)| {
        let percent = |share: Option<f64>| share.map(|share| 100.0 * share);
        let values = [
            totals.value("reply_time"),
            totals.value("aht"),
            percent(totals.value("fcr")),
            percent(totals.value("csat")),
            percent(quality.get(&agent).copied()),
            percent(adherence.get(&agent).copied()),
        ];
        let profile = agent_profile(config, &agent);
        v1::AgentScorecard {
            display_name: display_name(profile, &agent),
            site: profile.map(|profile| profile.site.to_string()).unwrap_or_default(),
            team: profile.map(|profile| profile.team.clone()).unwrap_or_default(),
            handled: totals.value("handled").unwrap_or_default() as u32,
            agent,
            ..score::scorecard(settings, values)
        }
    };
    agents.into_iter().map(card).collect()
}

/// Returns a month's recent figures, or reads them.
async fn figures(service: &Service, wall_ms: Range<u64>) -> Result<Figures, Refusal> {
    let mut cache = service.figures.lock().await;
    let now_ms = service.context.now_ms();
    cache.retain(|cached| now_ms.abs_diff(cached.read_wall_ms) < CACHE_MS);
    if let Some(found) = cache.iter().find(|cached| cached.start_wall_ms == wall_ms.start) {
        return Ok(found.clone());
    }
    let query = MeasureQuery {
        wall_ms: wall_ms.clone(),
        group_by: vec![Dimension::Agent],
        ..MeasureQuery::default()
    };
    let (totals, reviews, adherence) = futures::try_join!(
        service.reporting.measures(&query),
        crate::quality::agent_scores(&service.context, wall_ms.clone()),
        service.schedules.adherence(wall_ms.clone()),
    )?;
    let missing = totals.missing_sites.into_iter();
    let figures = Figures {
        start_wall_ms: wall_ms.start,
        read_wall_ms: service.context.now_ms(),
        totals: totals.rows,
        shares: [reviews.rows, adherence].map(BTreeMap::from_iter),
        missing_sites: missing.chain(reviews.missing_sites).collect(),
        has_sample: totals.has_sample || reviews.has_sample,
    };
    if cache.len() == CACHED_MONTHS_MAX {
        cache.remove(0);
    }
    cache.push(figures.clone());
    Ok(figures)
}

/// Tests that need exact figures put them in place of a reading of the month that starts then.
#[cfg(test)]
pub(crate) async fn assume(
    service: &Service,
    start_wall_ms: u64,
    totals: Vec<MeasureRow>,
    shares: [BTreeMap<String, f64>; 2],
) {
    *service.figures.lock().await = vec![Figures {
        start_wall_ms,
        read_wall_ms: service.context.now_ms(),
        totals,
        shares,
        missing_sites: BTreeSet::new(),
        has_sample: false,
    }];
}

async fn get(
    service: &Service,
    request: &v1::GetScorecardsRequest,
    call: &ForwardCall,
) -> Result<v1::GetScorecardsResponse, Refusal> {
    let caller = principal(call)?;
    let config = service.context.routing_config()?;
    let store = &service.context.store;
    let now_ms = service.context.now_ms();
    let current = store.settings::<v1::CoachingSettings>(SETTINGS_ID).await?.value;
    let (name, _) = month(&request.month, &current.time_zone, now_ms)?;
    let settings = settings::of_month(store, &name).await?;
    let (month, wall_ms) = month(&name, &settings.time_zone, now_ms)?;

    service.context.require_history_from(wall_ms.start)?;
    let figures = figures(service, wall_ms).await?;
    let mut scorecards = build(&config, &settings, figures.totals, figures.shares);
    let board = score::rank(&settings, &mut scorecards);
    scorecards.retain(|card| may_see(&config, caller, &card.agent));
    let csv = request.csv.then(|| score::to_csv(&month, &scorecards, figures.has_sample));
    let csv = csv.transpose().map_err(|error| internal(error.to_string()))?;
    Ok(v1::GetScorecardsResponse {
        month,
        scorecards,
        board,
        settings: Some(settings),
        missing_sites: figures.missing_sites.into_iter().collect(),
        has_sample: figures.has_sample,
        csv: csv.unwrap_or_default(),
    })
}
