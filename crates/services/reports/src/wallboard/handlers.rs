//! The handlers of `WallboardService`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use kit::{HOUR_MS, ServiceContext, SharedRead, principal};
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::errors::field_invalid;
use proto_api::v1::{RealtimeStats, Refusal};
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::Distribution;

use crate::Reporting;
use crate::wallboard::LiveStats;
use crate::wallboard::alerts::{DRIFT_WINDOW_MS, alerts, is_needless};
use crate::wallboard::figures::{self, Measured};
use crate::wallboard::model::{SAMPLE_INTERVAL_MS, SETTINGS_ID, figures_of, samples_since};
use crate::wallboard::stored::{Sample, Settings};
use crate::wallboard::v1::{
    GetThresholdsRequest, GetThresholdsResponse, GetTrendRequest, GetTrendResponse,
    GetWallboardRequest, GetWallboardResponse, QueueTrend, SetThresholdsRequest,
    SetThresholdsResponse, TrendPoint,
};

/// How long callers share the engine's statistics.
const STATS_LIFETIME: Duration = Duration::from_secs(1);
/// How long callers share the measures.
const MEASURES_LIFETIME: Duration = Duration::from_secs(3);

pub(crate) struct Service {
    context: ServiceContext,
    reporting: Arc<Reporting>,
    live: Arc<dyn LiveStats>,
    stats: SharedRead<Result<Arc<RealtimeStats>, Refusal>>,
    measured: SharedRead<Arc<Measured>>,
}

kit::declare_handlers!(|service: &Service, request, call| {
    GetWallboardRequest => service.wallboard(call).await,
    GetTrendRequest => service.trend(request, call),
    GetThresholdsRequest => service.thresholds().await,
    SetThresholdsRequest => service.set_thresholds(request, call).await,
});

fn scope(call: &ForwardCall) -> Result<StaffScope, Refusal> {
    Ok(StaffScope::of(Some(principal(call)?)))
}

impl Service {
    pub(crate) fn new(
        context: ServiceContext,
        reporting: Arc<Reporting>,
        live: Arc<dyn LiveStats>,
    ) -> Self {
        Self {
            context,
            reporting,
            live,
            stats: SharedRead::default(),
            measured: SharedRead::default(),
        }
    }

    async fn wallboard(&self, call: &ForwardCall) -> Result<GetWallboardResponse, Refusal> {
        let scope = scope(call)?;
        let stats = self.stats.get(STATS_LIFETIME, figures::read_stats(&self.context, &*self.live));
        let measured =
            self.measured.get(MEASURES_LIFETIME, Measured::read(&self.context, &self.reporting));
        let (stats, measured) = join(stats, measured).await;
        let stats = stats?;
        let mut board = figures::board(&stats, &measured, self.context.now_ms());
        let control = self.context.store.local_control();
        let settings = self.context.store.local_settings::<Settings>(SETTINGS_ID)?;
        let thresholds = settings.thresholds.unwrap_or_default();
        let samples = samples_since(&control, board.wall_ms.saturating_sub(DRIFT_WINDOW_MS))?;
        board.alerts = alerts(&stats, &board, &samples, &thresholds);
        board.thresholds = Some(thresholds);
        if let Some(config) = self.context.cluster.routing_config() {
            let is_picked = |name: &str| {
                let found = config.queues.iter().find(|(id, _)| id.as_str() == name);
                found.is_some_and(|(_, queue)| queue.distribution == Distribution::Pick)
            };
            board.alerts.retain(|alert| !is_needless(alert, is_picked));
        }
        board.total = board.total.filter(|_| scope.is_unlimited());
        board.sites.retain(|row| scope.covers_site(&row.name));
        board.region_waits.retain(|wait| scope.covers_site(&wait.region));
        board.queues.retain(|row| scope.covers_queue(&row.name));
        (board.overflow)
            .retain(|flow| scope.covers_site(&flow.from_site) || scope.covers_site(&flow.to_site));
        (board.alerts)
            .retain(|alert| scope.covers_site(&alert.site) || scope.covers_queue(&alert.queue));
        Ok(board)
    }

    fn trend(
        &self,
        request: &GetTrendRequest,
        call: &ForwardCall,
    ) -> Result<GetTrendResponse, Refusal> {
        let scope = scope(call)?;
        let window_ms = check_trend(request, &scope)?;
        let step_ms = window_ms.div_ceil(HOUR_MS) * SAMPLE_INTERVAL_MS;
        let since_ms = self.context.now_ms().saturating_sub(window_ms);
        let samples = samples_since(&self.context.store.local_control(), since_ms)?;
        let steps = samples.chunk_by(|one, next| one.wall_ms / step_ms == next.wall_ms / step_ms);
        let samples: Vec<&Sample> = steps.filter_map(<[Sample]>::last).collect();
        let point = |sample: &&Sample| TrendPoint {
            wall_ms: sample.wall_ms,
            figures: match (request.site.as_str(), request.queue.as_str()) {
                ("", "") => sample.total.filter(|_| scope.is_unlimited()),
                ("", queue) => Some(figures_of(&sample.queues, queue)),
                (site, _) => Some(figures_of(&sample.sites, site)),
            },
            partial: sample.partial,
            history_partial: sample.history_partial,
        };
        Ok(GetTrendResponse {
            step_ms,
            points: samples.iter().map(point).collect(),
            queues: queue_trends(&samples, &scope),
        })
    }

    async fn thresholds(&self) -> Result<GetThresholdsResponse, Refusal> {
        let read = self.context.store.settings::<Settings>(SETTINGS_ID).await?;
        Ok(GetThresholdsResponse { thresholds: read.value.thresholds, revision: read.revision })
    }

    async fn set_thresholds(
        &self,
        request: &SetThresholdsRequest,
        call: &ForwardCall,
    ) -> Result<SetThresholdsResponse, Refusal> {
        let what = "the thresholds of all sites and queues";
        StaffScope::require(scope(call)?.is_unlimited(), what)?;
        let settings = Settings { thresholds: request.thresholds };
        let store = &self.context.store;
        store.set_settings(call, &request.request_id, &settings, request.revision).await?;
        let shown = store.read_back(self.thresholds()).await?;
        Ok(SetThresholdsResponse { thresholds: shown.thresholds, revision: shown.revision })
    }
}

/// Checks a request and the caller's right to its site or queue, and returns its window.
fn check_trend(request: &GetTrendRequest, scope: &StaffScope) -> Result<u64, Refusal> {
    let site = &request.site;
    let queue = &request.queue;
    if !site.is_empty() && !queue.is_empty() {
        return Err(field_invalid("queue", "cannot be combined with site"));
    }
    StaffScope::require(site.is_empty() || scope.covers_site(site), "this site")?;
    StaffScope::require(queue.is_empty() || scope.covers_queue(queue), "this queue")?;
    Ok(if request.window_ms == 0 { HOUR_MS } else { request.window_ms })
}

fn queue_trends(samples: &[&Sample], scope: &StaffScope) -> Vec<QueueTrend> {
    let mut trends = BTreeMap::<&str, Vec<u32>>::new();
    for (position, sample) in samples.iter().enumerate() {
        for row in &sample.queues {
            let waiting = row.figures.unwrap_or_default().waiting;
            if waiting > 0 && scope.covers_queue(&row.name) {
                let trend = trends.entry(&row.name);
                trend.or_insert_with(|| vec![0; samples.len()])[position] = waiting;
            }
        }
    }
    let trend = |(queue, waiting): (&str, _)| QueueTrend { queue: queue.to_owned(), waiting };
    trends.into_iter().map(trend).collect()
}
