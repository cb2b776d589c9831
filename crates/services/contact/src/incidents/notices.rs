//! What customers and other services see of incidents.
//!
//! Each node renders the notices from its replica of the control group, once for each change, and
//! wakes the waiting widgets only if the result differs.
//!
//! Invariant: a [`CustomerNotice`] has nothing that staff entered outside the incident's notice,
//! apart from its severity and whether it is a planned peak.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use channels::ChannelInfo;
use kit::wording::locales;
use kit::{CONTROL_GROUP, DAY_MS};
use ports::requests::access::customer_access::CustomerAccess;
use ports::requests::errors::exhausted;
use prost::Message as _;
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use types::routing_config::RoutingConfig;

use crate::incidents::model::{self, contains};
use crate::incidents::stored::IncidentRecord;
use crate::incidents::v1::{self, AlternativeChannel, CustomerNotice, IncidentKind};
use crate::incidents::{Incidents, affected, texts, with_leader_timeout};

/// How long a call waits for a change, in milliseconds.
const WAIT_MS: u64 = 8_000;
/// Maximum number of calls that wait on one node.
const WAITERS_MAX: usize = 20_000;
/// How long the status page shows a resolved incident, in milliseconds.
const HISTORY_MS: u64 = 7 * DAY_MS;
const HISTORY_ITEMS_MAX: u32 = 50;
/// The longest time between renderings. Changes to the routing configuration take this long to show.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between renderings.
const REFRESH_PAUSE: Duration = Duration::from_millis(50);

/// An incident that is open or was resolved recently.
#[derive(PartialEq)]
pub(crate) struct VisibleIncident {
    pub(crate) record: IncidentRecord,
    /// The notice by language. Empty if customers see nothing.
    pub(crate) notices: BTreeMap<&'static str, CustomerNotice>,
    /// The accounts whose widgets show the notice because they replace a channel that is down.
    fallback_accounts: Vec<String>,
}

/// The open incidents, most severe first, and then the resolved ones, newest first.
#[derive(Default)]
pub(crate) struct View {
    pub(crate) incidents: Vec<VisibleIncident>,
    pub(crate) config: Option<Arc<RoutingConfig>>,
}

impl View {
    /// Returns the open incidents whose scope includes an account or a queue.
    pub(crate) fn covering(
        &self,
        account: &str,
        queue: &str,
    ) -> impl Iterator<Item = &VisibleIncident> {
        self.incidents.iter().filter(move |shown| {
            shown.record.is_open() && shown.record.covers(self.config.as_deref(), account, queue)
        })
    }

    /// Returns true if a notice depends on a conversation's queue.
    fn has_queue_notice(&self) -> bool {
        self.incidents.iter().any(|shown| {
            let has_queues = shown.record.scope().is_some_and(|scope| !scope.queues.is_empty());
            has_queues && shown.record.is_open() && !shown.notices.is_empty()
        })
    }

    /// Returns a widget's notices. `queue` is that of its conversation, or empty.
    fn for_widget(
        &self,
        request: &v1::WatchNoticesRequest,
        queue: &str,
    ) -> v1::WatchNoticesResponse {
        let account = &request.account;
        let language = locales::closest(&request.language);
        let shown = self.incidents.iter().filter(|shown| {
            let covers = |queue| shown.record.covers(self.config.as_deref(), account, queue);
            shown.record.is_open()
                && (covers("") || covers(queue) || contains(&shown.fallback_accounts, account))
        });
        let notices = shown.filter_map(|shown| shown.notices.get(language).cloned());
        let mut response =
            v1::WatchNoticesResponse { notices: notices.collect(), version: String::new() };
        // The version is an FNV-1a hash of the content, so that all nodes agree on it.
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let hash = (response.encode_to_vec().into_iter()).fold(0xcbf2_9ce4_8422_2325, mix);
        response.version = format!("{hash:016x}");
        response
    }
}

/// A node's current [`View`], and the calls that wait for the next one.
pub(crate) struct Board {
    view: watch::Sender<Arc<View>>,
    waiters: Semaphore,
}

impl Default for Board {
    fn default() -> Self {
        Self { view: watch::Sender::default(), waiters: Semaphore::new(WAITERS_MAX) }
    }
}

impl Board {
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }
}

/// Keeps the board current.
pub(crate) async fn publish_changes(service: &Incidents) {
    loop {
        let replica = service.context.store.replica(CONTROL_GROUP);
        let mut revisions = replica.map(|replica| replica.revisions());
        if let Some(revisions) = &mut revisions {
            revisions.mark_unchanged();
        }
        // A corrupt record leaves the previous view in place. The staff's calls report it.
        if let Ok(next) = build_view(service) {
            service.board.view.send_if_modified(|view| {
                let address = |view: &View| view.config.as_ref().map(Arc::as_ptr);
                let differs = view.incidents != next.incidents || address(view) != address(&next);
                *view = Arc::new(next);
                differs
            });
        }
        let earliest = Instant::now() + REFRESH_PAUSE;
        let latest = service.context.env.timer_clock.next_poll(REFRESH_INTERVAL);
        match &mut revisions {
            Some(revisions) => drop(timeout_at(latest, revisions.changed()).await),
            None => sleep_until(latest).await,
        }
        sleep_until(earliest).await;
    }
}

fn build_view(service: &Incidents) -> Result<View, Refusal> {
    let local = service.context.store.local_control();
    let mut records: Vec<IncidentRecord> = local.scan_values(model::newest(model::ACTIVE, 0))?;
    records.sort_by_key(|record| Reverse(record.severity()));
    let mut recent = model::newest(model::RESOLVED, HISTORY_ITEMS_MAX);
    recent.start += &format!("{:020}", service.context.now_ms().saturating_sub(HISTORY_MS));
    let resolved = local.scan::<IncidentRecord>(recent)?.items;
    records.extend(resolved.into_iter().map(|found| found.value));
    records.retain(|record| record.has_opened);
    Ok(View {
        incidents: records.into_iter().map(|record| show(service, record)).collect(),
        config: service.context.cluster.routing_config(),
    })
}

pub(crate) fn channel_info(service: &Incidents, account: &str) -> Option<ChannelInfo> {
    service.channels.info(account)
}

/// Renders an incident's notice.
pub(crate) fn show(service: &Incidents, record: IncidentRecord) -> VisibleIncident {
    let source = record.source.as_ref();
    let down = source.and_then(|source| channel_info(service, &source.account));
    let down = down.unwrap_or_default();
    let mut alternatives = Vec::new();
    for account in down.fallback_accounts.iter().filter(|_| record.is_open()) {
        // An account without an adapter is web chat.
        let info = channel_info(service, account).unwrap_or_default();
        let alternative = AlternativeChannel {
            display_name: info.display_name,
            public_address: info.public_address,
        };
        if !info.is_down && !alternatives.contains(&alternative) {
            alternatives.push(alternative);
        }
    }
    let kind = match record.details.as_ref().map(v1::IncidentDetails::kind) {
        Some(IncidentKind::PlannedPeak) => IncidentKind::PlannedPeak,
        _ if source.is_some() => IncidentKind::TechnicalFault,
        _ => IncidentKind::Unspecified,
    };
    let playbook = record.playbook.as_ref();
    let offer_callback = playbook.is_some_and(|playbook| playbook.offer_callbacks);
    let ask_to_return_later = playbook.is_some_and(|playbook| playbook.ask_to_return_later);
    // A playbook that addresses customers implies the standard notice.
    let standard = (offer_callback || ask_to_return_later).then(v1::Notice::default);
    let render = |notice: &v1::Notice, language: &str| CustomerNotice {
        incident_id: model::public_id(record.number),
        severity: record.severity().into(),
        kind: kind.into(),
        text: texts::pick(&notice.texts, language),
        workaround: texts::pick(&notice.workarounds, language),
        expected_recovery_wall_ms: notice.expected_recovery_wall_ms,
        hotline: if notice.hotline.is_empty() {
            down.hotline.clone()
        } else {
            notice.hotline.clone()
        },
        down_channel: down.display_name.clone(),
        alternatives: alternatives.clone(),
        offer_callback,
        ask_to_return_later,
        opened_wall_ms: record.opened_wall_ms,
        resolved_wall_ms: record.resolved_wall_ms,
    };
    let notice = record.notice().or(standard.as_ref());
    let languages = locales::languages().into_iter();
    let notices = languages.filter_map(|language| Some((language, render(notice?, language))));
    VisibleIncident {
        notices: notices.collect(),
        fallback_accounts: down.fallback_accounts,
        record,
    }
}

kit::declare_handlers!(|service: &Arc<Incidents>, request, call| {
    v1::WatchNoticesRequest => wait(service, request, call).await,
    v1::GetStatusPageRequest => {
        let view = service.board.view();
        let language = locales::closest(&request.language);
        let notices = view.incidents.iter();
        let notices = notices.filter_map(|shown| shown.notices.get(language).cloned());
        let notices = notices.collect();
        Ok(v1::GetStatusPageResponse { notices })
    },
});

/// Returns the queue of the request's conversation if the caller is its customer. All other callers
/// receive the same notices as they would without a conversation.
async fn own_queue(
    service: &Incidents,
    request: &v1::WatchNoticesRequest,
    call: &ForwardCall,
) -> Option<String> {
    let caller = call.principal.as_deref()?;
    let access = CustomerAccess::Only(caller);
    let id = &request.conversation_id;
    if caller.role() != Role::Customer || id.is_empty() || !access.reaches(id) {
        return None;
    }
    let found = with_leader_timeout(affected::conversation(service, id));
    let found = found.await.ok()??;
    (access.allows(&found.account, &found.customer)).then_some(found.queue)
}

async fn wait(
    service: &Incidents,
    request: &v1::WatchNoticesRequest,
    call: &ForwardCall,
) -> Result<v1::WatchNoticesResponse, Refusal> {
    let wait_ms = match call.deadline_ms {
        0 => WAIT_MS,
        deadline_ms => WAIT_MS.min(deadline_ms * 9 / 10),
    };
    let until = Instant::now() + Duration::from_millis(wait_ms);
    let mut views = service.board.view.subscribe();
    let mut queue = None;
    loop {
        let view = views.borrow_and_update().clone();
        if queue.is_none() && view.has_queue_notice() {
            queue = Some(own_queue(service, request, call).await.unwrap_or_default());
        }
        let response = view.for_widget(request, queue.as_deref().unwrap_or_default());
        if response.version != request.version {
            return Ok(response);
        }
        let permit = service.board.waiters.try_acquire();
        let _permit = permit.map_err(|_| exhausted("waiting widgets", WAITERS_MAX))?;
        tokio::select! {
            biased;
            () = service.context.stop.cancelled() => return Ok(response),
            () = sleep_until(until) => return Ok(response),
            _ = views.changed() => {}
        }
    }
}

impl Incidents {
    /// Returns true if a playbook offers callbacks to this account or queue. `queue` may be empty.
    pub fn offers_callback(&self, account: &str, queue: &str) -> bool {
        let view = self.board.view();
        let mut playbooks =
            (view.covering(account, queue)).flat_map(|shown| &shown.record.playbook);
        playbooks.any(|playbook| playbook.offer_callbacks)
    }

    /// Returns the SIP URI to which this account's calls are redirected, if there is one.
    pub fn announcement_uri(&self, account: &str) -> Option<String> {
        let view = self.board.view();
        let mut notices = (view.covering(account, "")).filter_map(|shown| shown.record.notice());
        let notice = notices.find(|notice| !notice.announcement_uri.is_empty())?;
        Some(notice.announcement_uri.clone())
    }

    /// Returns what to tell this account's callers, if its customers are shown a notice.
    pub fn spoken_notice(&self, account: &str, language: &str) -> Option<String> {
        let view = self.board.view();
        let language = locales::closest(language);
        let notice = view.covering(account, "").find_map(|shown| shown.notices.get(language))?;
        // A caller has no use for the hotline's number, or for a time in UTC.
        let spoken = CustomerNotice {
            text: notice.text.clone(),
            workaround: notice.workaround.clone(),
            ..CustomerNotice::default()
        };
        Some(texts::as_message(&spoken, language))
    }
}
