//! Tells a widget how to look and whether agents are available.
//!
//! Anyone may ask, so all calls on a node share one cached listing of the queues.

use std::sync::Arc;
use std::time::Duration;

use kit::ApiClient;
use ports::requests::shared_records::bot_records::BOT_ACCOUNT;
use proto_api::v1::{ListQueuesRequest, ListQueuesResponse, QueueView, Refusal, WaitEstimate};
use records::Key;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use types::ids::SiteId;
use types::routing_config::ChannelAccountConfig;

use crate::widget::Widgets;
use crate::widget::v1::{Availability, GetWidgetRequest, GetWidgetResponse, WidgetAppearance};

/// How long a listing, or the failure to get one, is reused.
const CACHE_TIME: Duration = Duration::from_secs(2);
/// How long a widget waits for the cells before it appears without its availability. It is
/// shorter than [`kit::CELL_WAIT`], because the visitor sees no widget in the meantime.
const LISTING_WAIT: Duration = Duration::from_millis(1_500);

/// The latest listing of the queues, and when it arrived.
#[derive(Default)]
pub(crate) struct QueueCache(Mutex<Option<(Instant, Arc<ListQueuesResponse>)>>);

impl QueueCache {
    /// Returns a recent listing, which is empty if the cells did not respond.
    async fn get(&self, api: &ApiClient) -> Arc<ListQueuesResponse> {
        // Concurrent callers wait for the lock, and then find the first caller's result.
        let mut cached = self.0.lock().await;
        if let Some((at, listing)) = &*cached
            && at.elapsed() < CACHE_TIME
        {
            return listing.clone();
        }
        let listed = timeout(LISTING_WAIT, api.call_as_system(&ListQueuesRequest {})).await;
        let listing = Arc::new(listed.ok().and_then(Result::ok).unwrap_or_default());
        *cached = Some((Instant::now(), listing.clone()));
        listing
    }
}

/// Gives the company's name to a widget without an English title, which all languages fall back to.
pub(crate) fn with_default_title(
    mut appearance: WidgetAppearance,
    company: String,
) -> WidgetAppearance {
    let has_title = appearance.texts.get("en").is_some_and(|texts| !texts.title.is_empty());
    if !has_title && !company.is_empty() {
        appearance.texts.entry("en".to_owned()).or_default().title = company;
    }
    appearance
}

impl Widgets {
    pub(crate) async fn get(
        &self,
        request: &GetWidgetRequest,
    ) -> Result<GetWidgetResponse, Refusal> {
        let (account, settings) = self.enabled(&request.account)?;
        let control = self.context.store.local_control().0;
        let appearance = settings.appearance.unwrap_or_default();
        let mut response = GetWidgetResponse {
            bot_available: (control.get(&Key::new(BOT_ACCOUNT, &request.account))).is_some(),
            appearance: Some(with_default_title(appearance, self.context.company_name())),
            site: account.site.to_string(),
            upgraded: self.is_upgraded(),
            ..GetWidgetResponse::default()
        };
        let listing = self.queues.get(&self.context.api).await;
        let mut queues = listing.queues.iter();
        if let Some(queue) = queues.find(|queue| queue.queue == account.queue.as_str()) {
            let (has_ready_agent, wait) = prospects(queue, &account);
            let availability =
                availability(queue, has_ready_agent, listing.missing_cells.is_empty());
            response.set_availability(availability);
            if availability == Availability::Online {
                response.wait_estimate = wait;
            }
            // A paused queue accepts no conversations, even for a bot.
            response.bot_available &= !queue.paused;
            if queue.out_of_hours {
                response.opens_wall_ms = queue.hours_change_wall_ms;
            }
        }
        Ok(response)
    }
}

/// Returns whether a ready agent may serve a new customer of an account, and the estimated wait.
fn prospects(queue: &QueueView, account: &ChannelAccountConfig) -> (bool, Option<WaitEstimate>) {
    let sites = || account.residency.sites().map(SiteId::as_str);
    let mut parts = queue.parts.iter().filter(|part| part.channel == account.channel.as_str());
    let is_anyone_ready = queue.staffing.is_some_and(|staffing| staffing.ready > 0);
    match parts.find(|part| part.sites.iter().eq(sites())) {
        Some(part) => (is_anyone_ready && part.has_ready_agent, part.estimated_wait),
        // Release 0.3.0 lists no parts.
        None => (is_anyone_ready, queue.estimated_wait),
    }
}

/// `is_complete` is false if some cells did not respond. They may have agents who are ready.
fn availability(queue: &QueueView, has_ready_agent: bool, is_complete: bool) -> Availability {
    if queue.paused || queue.out_of_hours {
        Availability::Closed
    } else if has_ready_agent {
        Availability::Online
    } else if is_complete {
        Availability::Away
    } else {
        Availability::Unspecified
    }
}
