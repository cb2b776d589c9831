//! Generates and deletes sample history, with which the reports and the forecasts can be tried out.
//!
//! The shifts and the volumes are those of [`company`]. The random numbers are seeded by
//! the time, so a day has the same volume whenever it is generated.

pub mod company;
mod traffic;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kit::{DAY_MS, Entity, MINUTE_MS, Order, Scan, Transaction};
use platform::Random;
use ports::requests::errors::{no_routing_config, refusal};
use ports::requests::validate;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use records::{Query, limits};
use types::routing_config::RoutingConfig;

use crate::reporting::facts::{Entry, SAMPLE_PREFIX, Series, pack_all};
use crate::reporting::sample::company::{Activity, Company, Member};
use crate::reporting::sample::traffic::{steps, traffic};
use crate::reporting::stored::{FactBlock, Presence, StatusDay};
use crate::reporting::v1::ReportGrouping;
use crate::reporting::{Reporting, v1};

/// A rating in the sample history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SampleRating {
    /// The channel account.
    pub account: String,
    /// The queue.
    pub queue: String,
    /// The site that received the request.
    pub site: String,
    /// The agent's ID.
    pub agent: String,
    /// When the rated segment started.
    pub started_wall_ms: u64,
    /// When it ended.
    pub ended_wall_ms: u64,
    /// The overall score, from 1 to 5.
    pub score: u32,
}

/// Stores the surveys that the ratings of the sample history come from.
#[dyn_async::dyn_async]
pub trait SampleSurveys: Send + Sync {
    /// Replaces a cell's sample surveys with one for each rating.
    async fn replace(&self, cell: u32, ratings: Vec<SampleRating>) -> Result<(), Refusal>;
}

const DEFAULT_DAYS: u32 = 35;

kit::declare_handlers!(|service: &Arc<Reporting>, request, call| {
    v1::CreateSampleHistoryRequest where cell = service.context.cluster.first_cell()
        => create_in_task(service, request, call).await,
    v1::DeleteSampleHistoryRequest where cell = service.context.cluster.first_cell() => {
        let cell = clear(service, &request.request_id).await?;
        let done = || async { Ok((Transaction::default(), v1::DeleteSampleHistoryResponse {})) };
        service.context.store.write(call, cell, &request.request_id, done).await
    },
});

/// Deletes the sample history, and returns its cell.
async fn clear(service: &Reporting, request_id: &str) -> Result<u32, Refusal> {
    async fn delete<E: Entity>(service: &Reporting, cell: u32) -> Result<(), Refusal> {
        let store = &service.context.store;
        loop {
            let scan = Query::Scan(Scan::prefix(E::KIND, Order::Id, SAMPLE_PREFIX));
            let mut writes = Transaction::default();
            for record in store.query(cell, scan, None).await?.records {
                writes.delete::<E>(record.key.id());
            }
            if writes.is_empty() {
                return Ok(());
            }
            store.commit(cell, writes).await?;
        }
    }
    validate::request_id(request_id)?;
    let cell = (service.context.cluster.first_cell()).ok_or_else(no_routing_config)?;
    futures::try_join!(
        delete::<FactBlock>(service, cell),
        delete::<StatusDay>(service, cell),
        replace_surveys(service, cell, Vec::new()),
    )?;
    Ok(cell)
}

async fn replace_surveys(
    service: &Reporting,
    cell: u32,
    ratings: Vec<SampleRating>,
) -> Result<(), Refusal> {
    service.sample_surveys.get()?.replace(cell, ratings).await
}

/// Creates the history in a task that outlives the call, because a slow machine needs longer than a
/// call may take. A retry waits for that task, and then gets its stored response.
async fn create_in_task(
    service: &Arc<Reporting>,
    request: &v1::CreateSampleHistoryRequest,
    call: &ForwardCall,
) -> Result<v1::CreateSampleHistoryResponse, Refusal> {
    let guard = service.sampling.clone().lock_owned().await;
    let shared = service.clone();
    let request = request.clone();
    let call = call.clone();
    let creating = async move {
        let _guard = guard;
        shared.context.stop.run_until_cancelled(create(&shared, &request, &call)).await
    };
    match service.context.env.edge.spawn("sample history", creating).await {
        Ok(Some(result)) => result,
        _ => Err(refusal(ErrorReason::OutcomeUnknown, "the sample history may be incomplete")),
    }
}

async fn create(
    service: &Reporting,
    request: &v1::CreateSampleHistoryRequest,
    call: &ForwardCall,
) -> Result<v1::CreateSampleHistoryResponse, Refusal> {
    let days = if request.days == 0 { DEFAULT_DAYS } else { request.days };
    let context = &service.context;
    let now_ms = service.context.now_ms();
    let config = context.routing_config()?;
    let period = now_ms.saturating_sub(u64::from(days) * DAY_MS)..now_ms;
    // The rule does not run for a repeated request.
    let cell = context.cluster.first_cell().ok_or_else(no_routing_config)?;
    let rule = || async {
        let config = config.clone();
        let period = period.clone();
        let generating = context.env.compute.run(move || generate(&config, &period));
        let History { batches, ratings, conversations } = generating.await?;
        clear(service, &request.request_id).await?;
        for writes in batches {
            context.store.commit(cell, writes).await?;
        }
        replace_surveys(service, cell, ratings).await?;
        let response = v1::CreateSampleHistoryResponse { conversations };
        Ok((Transaction::default(), response))
    };
    // The task is outside the call's scope.
    let write = Box::pin(context.store.write(call, cell, &request.request_id, rule));
    context.store.as_leader("sample history", cell, write).await
}

/// Returns an agent's status on each day of a period. The last change signs the agent out.
fn status_days(member: &Member, period: &Range<u64>, random: &Random) -> BTreeMap<u32, StatusDay> {
    let mut changes = Vec::new();
    let mut last = Activity::Off;
    for start_ms in steps(period) {
        let activity = member.activity(start_ms);
        if activity != last {
            let presence = match activity {
                Activity::Off => Presence::Unspecified,
                Activity::Ready => Presence::Ready,
                Activity::Break => Presence::NotReady,
            };
            changes.push((start_ms + random.below(6 * MINUTE_MS), presence));
        }
        last = activity;
    }
    changes.retain(|change| period.contains(&change.0));
    changes.push((period.end, Presence::Unspecified));
    let mut days = BTreeMap::new();
    for (wall_ms, presence) in changes {
        let day = (wall_ms / DAY_MS) as u32;
        let empty = || StatusDay {
            agent: member.agent.clone(),
            day,
            is_sample: true,
            site: member.profile.site.to_string(),
            team: member.profile.team.clone(),
            changes: Vec::new(),
        };
        days.entry(day).or_insert_with(empty).push(wall_ms, presence);
    }
    days
}

/// Adds a record to the last transaction, or to a new one if that is half full.
fn put(batches: &mut Vec<(Transaction, usize)>, entity: &impl Entity) {
    let bytes = entity.encoded_len() + 2 * limits::OVERHEAD_BYTES as usize;
    if batches.last().is_none_or(|batch| batch.1 > limits::TXN_BYTES_MAX as usize / 2) {
        batches.push(Default::default());
    }
    if let Some((writes, used)) = batches.last_mut() {
        writes.put(entity);
        *used += bytes;
    }
}

/// The history of a period, ready to be stored.
struct History {
    batches: Vec<Transaction>,
    ratings: Vec<SampleRating>,
    conversations: u32,
}

fn rating_of(config: &RoutingConfig, segment: &Entry<'_>) -> SampleRating {
    let region = segment.names.get(ReportGrouping::Region);
    let channel = segment.names.get(ReportGrouping::Channel);
    let account = config.channel_accounts.iter().find(|(_, account)| {
        account.site.as_str() == region && account.channel.as_str() == channel
    });
    SampleRating {
        account: account.map(|(id, _)| id.to_string()).unwrap_or_default(),
        queue: segment.names.get(ReportGrouping::Queue).to_owned(),
        site: region.to_owned(),
        agent: segment.names.get(ReportGrouping::Agent).to_owned(),
        started_wall_ms: segment.fact.opened_wall_ms,
        ended_wall_ms: segment.fact.ended_wall_ms,
        score: segment.fact.score,
    }
}

fn generate(config: &RoutingConfig, period: &Range<u64>) -> Result<History, Refusal> {
    let company = Company::new(config)?;
    let mut batches = Vec::new();
    for (number, member) in (0..).zip(&company.members) {
        let days = status_days(member, period, &Random::from_seed(number));
        days.values().for_each(|day| put(&mut batches, day));
    }
    let traffic = traffic(config, &company, period);
    let segments = pack_all(Series::SampleConversations, &traffic.segments, period.end);
    let tickets = pack_all(Series::SampleTickets, &traffic.tickets, period.end);
    let waits = pack_all(Series::SampleWaits, &traffic.waits, period.end);
    for block in segments.iter().chain(&tickets).chain(&waits) {
        put(&mut batches, block);
    }
    let rated = traffic.segments.iter().filter(|segment| segment.fact.score != 0);
    Ok(History {
        batches: batches.into_iter().map(|batch| batch.0).collect(),
        ratings: rated.map(|segment| rating_of(config, segment)).collect(),
        conversations: traffic.conversations,
    })
}
