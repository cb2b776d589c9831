//! Delivers a conversation's replies in order, and moves it between channels.
//!
//! One run of the timer reads the transcript after the cursor, updates the route, sends, and
//! schedules the next run.
//!
//! Invariant: one message is in flight, and the cursor commits before the next one is sent. Only
//! this timer writes the cursor, so no other write can make it repeat a message.

use std::sync::Arc;

use channel_adapter::ProviderError;
use proto_api::v1::{
    CloseRequest, ConversationState, CustomerConversationSummary, CustomerTranscriptItem,
    ErrorReason, GetTranscriptRequest, Refusal,
};
use records::Record;
use requests::disk_room::headroom_step_bytes;
use requests::errors::refusal;
use service_kit::{Entity, HOUR_MS, Headroom, Stored, Timer, Transaction, contended, locales};

use crate::model::{WEEK_MS, hash, identity, identity_id, template_id};
use crate::reports::put_status;
use crate::routing::{Move, value_or_default};
use crate::rules::{self, Allowance, Purpose, RETRY, millis};
use crate::service::Service;
use crate::stored::peer_request::Action;
use crate::stored::{Account, Heard, Outgoing, Progress, Routing, Sent, Status, Template, Wake};
use crate::tokens::{self, Resume};
use crate::v1::{DeliveryState, Route, RouteChangeCause};

/// The timers that one account may occupy, of the 64 that a cell runs.
const CONCURRENT_MAX: usize = 40;
/// The transcript items of one run.
const PAGE_SIZE: u32 = 50;
/// How long a reply waits for its channel.
const GIVE_UP_MS: u64 = WEEK_MS;
/// How often a conversation on a channel that is down looks for a new fallback identity.
const RECHECK_MS: u64 = 60_000;
/// The longest time for which a conversation is not looked at.
const WAKE_MS_MAX: u64 = 24 * HOUR_MS;
/// The most by which two nodes' times for the same message are assumed to differ.
const SKEW_MS: u64 = 15_000;

pub(crate) struct OutboxTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for OutboxTimer {
    fn kind(&self) -> &'static str {
        Wake::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(WAKE_MS_MAX)
    }

    fn is_outbound(&self) -> bool {
        true
    }

    fn admits(&self, due: &Record, running: &mut dyn Iterator<Item = &Record>) -> bool {
        // The index key names the account.
        running.filter(|other| other.index_keys == due.index_keys).count() < CONCURRENT_MAX
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let service = &*self.0;
        let due = Stored::<Wake>::decode(due)?;
        service.check_room_for_progress(cell)?;
        let next = match Run::load(service, cell, &due.value.conversation_id).await? {
            Some(run) => run.execute().await?,
            None => None,
        };
        // If the record has changed, there is new work and the timer fires again.
        let mut writes = Transaction::default();
        match next {
            Some(next) => writes.update(&due, &next),
            None => writes.require_unchanged(&due).delete::<Wake>(&due.value.id()),
        };
        writes.use_reserve();
        service.context.store.commit(cell, writes).await.map(drop)
    }
}

impl Service {
    /// Refuses to send if the store might not take the record of it, because the customer would then
    /// receive the same message on every retry.
    fn check_room_for_progress(&self, cell: u32) -> Result<(), Refusal> {
        let quota_bytes = self.context.store.quota_bytes(cell);
        let used_bytes = self.led(cell).ok_or_else(contended)?.0.usage().bytes;
        let margin_bytes = headroom_step_bytes(quota_bytes) / 4;
        if used_bytes + margin_bytes > Headroom::Reserve.limit_bytes(quota_bytes) {
            let advice = self.context.store.quota_advice(cell);
            let message = format!("the record store has used up its reserve; {advice}");
            return Err(refusal(ErrorReason::RecordQuotaExceeded, message));
        }
        Ok(())
    }
}

/// What became of a message.
enum Outcome {
    Sent,
    /// It will never be sent, for this reason.
    Refused(String),
    /// It is tried again at this time.
    Waits(u64),
}

/// One run of the timer for one conversation.
struct Run<'a> {
    service: &'a Service,
    cell: u32,
    summary: CustomerConversationSummary,
    items: Vec<CustomerTranscriptItem>,
    has_more: bool,
    routing: Routing,
    stored_routing: Option<Stored<Routing>>,
    progress: Progress,
    stored_progress: Option<Stored<Progress>>,
    /// The writes that commit with the next change of `progress`.
    writes: Transaction,
    /// The allowance of the current route, once it is needed.
    allowance: Option<Allowance>,
}

impl<'a> Run<'a> {
    /// Returns `None` if the conversation has nothing to deliver, now or later.
    async fn load(service: &'a Service, cell: u32, id: &str) -> Result<Option<Self>, Refusal> {
        let store = &service.context.store;
        let (stored_routing, stored_progress) =
            futures::try_join!(store.get::<Routing>(cell, id), store.get::<Progress>(cell, id))?;
        let mut routing = value_or_default(stored_routing.as_ref());
        let mut progress = value_or_default(stored_progress.as_ref());
        if progress.finished_wall_ms != 0 && stored_routing.is_none() {
            return Ok(None);
        }
        id.clone_into(&mut routing.conversation_id);
        id.clone_into(&mut progress.conversation_id);
        progress.sequence = progress.sequence.max(routing.start_sequence);
        let request = GetTranscriptRequest {
            conversation_id: id.to_owned(),
            after_sequence: progress.sequence,
            page_size: PAGE_SIZE,
        };
        let page = match service.context.api.call_as_system(&request).await {
            Ok(page) => page,
            Err(refused) if is_gone(&refused) => {
                let mut writes = Transaction::default();
                writes.delete::<Routing>(id).delete::<Progress>(id);
                return service.commit(cell, writes).await.map(|_| None);
            }
            Err(refused) => return Err(refused),
        };
        let summary = page.conversation.unwrap_or_default();
        if stored_routing.is_none() {
            let own = service.route_to(&identity(&summary.account, &summary.customer));
            (routing.account, routing.customer) = (own.account.clone(), own.address.clone());
            routing.route = Some(own).filter(|own| !own.is_widget);
        }
        routing.is_closed = service_kit::has_ended(summary.state());
        Ok(Some(Self {
            service,
            cell,
            summary,
            items: page.items,
            has_more: page.has_more,
            routing,
            stored_routing,
            progress,
            stored_progress,
            writes: Transaction::default(),
            allowance: None,
        }))
    }

    /// Returns the next run's schedule, or `None` if the conversation is finished.
    async fn execute(mut self) -> Result<Option<Wake>, Refusal> {
        let mut events = Transaction::default();
        self.follow_customer(&mut events).await?;
        if self.routing.route.is_none() {
            return Ok(None);
        }
        self.leave_unlinked_route(&mut events).await?;
        let reroute_ms = self.reroute(&mut events).await?;
        self.save_routing(events).await?;
        if self.progress.version != self.routing.version {
            let progress = &mut self.progress;
            progress.version = self.routing.version;
            (progress.parts_sent, progress.attempts, progress.retry_wall_ms) = (0, 0, 0);
        }
        let retry_ms = match self.announce().await? {
            None => self.drain().await?,
            waits => waits,
        };
        if self.routing.is_closed && retry_ms.is_none() {
            return self.finish().await.map(|()| None);
        }
        let idle_ms = self.close_if_idle().await?;
        self.save_progress().await?;
        Ok(Some(Wake {
            conversation_id: self.routing.conversation_id.clone(),
            account: self.routing.route().account,
            due_wall_ms: [retry_ms, reroute_ms]
                .into_iter()
                .flatten()
                .fold(idle_ms.min(self.now_ms() + WAKE_MS_MAX), u64::min),
            is_pending: retry_ms.is_some(),
        }))
    }

    fn now_ms(&self) -> u64 {
        self.service.context.now_ms()
    }

    fn is_down(&self, route: &Route) -> bool {
        !route.is_widget && !self.service.is_usable(&route.account)
    }

    /// Reads a record from this leader's replica, which has applied everything that `load` saw.
    async fn local<E: Entity>(&self, id: String) -> Result<Option<Stored<E>>, Refusal> {
        let records = self.service.led(self.cell).ok_or_else(contended)?.0;
        self.service.context.store.read(records, move |records| records.get(&id)).await
    }

    async fn move_to(
        &mut self,
        to: Route,
        cause: RouteChangeCause,
        events: &mut Transaction,
    ) -> Result<(), Refusal> {
        let api = &self.service.context.api;
        let queue = api.conversation_as_system(&self.routing.conversation_id).await?.queue;
        let how = Move { cause, by: "", queue: &queue, last_sequence: self.summary.last_sequence };
        self.service.change_route(&mut self.routing, to, &how, events);
        Ok(())
    }

    /// Moves to the route on which the customer last wrote.
    async fn follow_customer(&mut self, events: &mut Transaction) -> Result<(), Refusal> {
        let heard = self.local::<Heard>(identity_id(&self.routing.owner())).await?;
        let Some(Heard { route: Some(route), message_id, wall_ms, is_verified, .. }) =
            heard.map(|stored| stored.value)
        else {
            return Ok(());
        };
        let is_earlier = wall_ms + SKEW_MS < self.summary.opened_wall_ms;
        let is_later = self.routing.is_closed && self.routing.route.is_some();
        if message_id == self.routing.heard_id || is_earlier || is_later {
            return Ok(());
        }
        self.routing.heard_id = message_id;
        if is_verified {
            self.service.claim(&mut self.routing, &route).await?;
        }
        match self.routing.route.clone() {
            // A customer who writes on a fallback expects the replies there.
            Some(current) if current.is_same(&route) && !current.is_widget => {
                (self.routing.home, self.routing.announces) = (None, false);
            }
            // Webhooks can still arrive while nothing can be sent.
            Some(current) if self.is_down(&route) && !self.is_down(&current) => {
                self.routing.home = Some(route);
            }
            None if route.identity() == self.routing.owner() => self.routing.route = Some(route),
            current => {
                if current.is_none() && self.summary.opened_wall_ms + SKEW_MS < wall_ms {
                    // The conversation began in a widget, which has shown the earlier replies.
                    self.routing.start_sequence = self.summary.last_sequence;
                    self.progress.sequence = self.summary.last_sequence;
                    (self.items, self.has_more) = (Vec::new(), false);
                }
                self.move_to(route, RouteChangeCause::Customer, events).await?
            }
        }
        Ok(())
    }

    /// Returns to the conversation's own route before anything is sent to an identity that staff
    /// have removed from the customer's profile.
    async fn leave_unlinked_route(&mut self, events: &mut Transaction) -> Result<(), Refusal> {
        let service = self.service;
        let routing = &self.routing;
        let own = service.route_to(&routing.owner());
        if let Some(home) = &routing.home
            && service.is_unlinked(routing, &home.identity()).await?
        {
            self.routing.home = Some(own.clone());
        }
        let routing = &self.routing;
        let is_announcing = routing.announces && self.progress.announced_version != routing.version;
        let may_send =
            is_announcing || self.items.iter().any(|item| rules::outgoing(item).is_some());
        let current = routing.route().identity();
        if may_send && service.is_unlinked(routing, &current).await? {
            self.move_to(own, RouteChangeCause::Failback, events).await?;
        }
        Ok(())
    }

    /// Fails back or over. Returns when to decide again, if time alone can change the decision.
    async fn reroute(&mut self, events: &mut Transaction) -> Result<Option<u64>, Refusal> {
        let service = self.service;
        let is_down = self.is_down(&self.routing.route());
        let mut again_ms = None;
        if let Some(home) = self.routing.home.clone()
            && let Some(failback_ms) = service.failback_wall_ms(&home.account)
        {
            if failback_ms > self.now_ms() && !is_down {
                again_ms = Some(failback_ms);
            } else if service.can_reply(self.cell, &home).await? {
                self.move_to(home, RouteChangeCause::Failback, events).await?;
                return Ok(None);
            }
        }
        if !is_down || self.routing.is_closed {
            return Ok(again_ms);
        }
        match service.claim_fallback(self.cell, &mut self.routing).await? {
            Some(to) => self.move_to(to, RouteChangeCause::Failover, events).await.map(|()| None),
            None => Ok(Some(self.now_ms() + RECHECK_MS)),
        }
    }

    async fn save_routing(&mut self, mut writes: Transaction) -> Result<(), Refusal> {
        if self.stored_routing.as_ref().is_none_or(|stored| stored.value != self.routing) {
            writes.create_or_update(self.stored_routing.as_ref(), &self.routing);
            writes.use_reserve();
            let revision = self.service.commit(self.cell, writes).await?;
            self.stored_routing = Some(Stored { value: self.routing.clone(), revision });
        }
        Ok(())
    }

    async fn save_progress(&mut self) -> Result<(), Refusal> {
        let is_changed =
            self.stored_progress.as_ref().is_none_or(|stored| stored.value != self.progress);
        if is_changed || !self.writes.is_empty() {
            let mut writes = std::mem::take(&mut self.writes);
            writes.create_or_update(self.stored_progress.as_ref(), &self.progress);
            writes.use_reserve();
            let revision = self.service.commit(self.cell, writes).await?;
            self.stored_progress = Some(Stored { value: self.progress.clone(), revision });
        }
        Ok(())
    }

    /// Tells the customer on a new route why it has changed. Returns when to retry, if necessary.
    async fn announce(&mut self) -> Result<Option<u64>, Refusal> {
        let service = self.service;
        let routing = &self.routing;
        let is_due = routing.announces && self.progress.announced_version != routing.version;
        let Some(change) = routing.changes.last().filter(|_| is_due) else {
            return Ok(None);
        };
        let is_stale = routing.is_closed || change.wall_ms + GIVE_UP_MS <= self.now_ms();
        if !is_stale {
            let mut language = self.summary.language.clone();
            if language.is_empty() {
                language = service.profile(&routing.owner()).await.unwrap_or_default().language;
            }
            let home = routing.home.clone().unwrap_or_default();
            let hotline =
                service.control::<Account>(&home.account).unwrap_or_default().settings().hotline;
            // The name becomes an idempotency key and a nonce, which must not repeat after a restore.
            let era = service.context.store.era();
            let name = format!("route {}", era.number() + u64::from(routing.version));
            let nonce = hash(&[&routing.conversation_id, &name]);
            let link =
                service.resume_url(&Resume::new(&routing.conversation_id, &nonce, self.now_ms()));
            let text = announcement(&language, &home.display_name, &link, &hotline);
            let message = Outgoing { text, ..Outgoing::default() };
            if let Outcome::Waits(until_ms) =
                self.send(Purpose::Announcement, message, (&name, 0)).await?
            {
                return Ok(Some(until_ms));
            }
        }
        let progress = &mut self.progress;
        progress.announced_version = self.routing.version;
        (progress.parts_sent, progress.attempts, progress.retry_wall_ms) = (0, 0, 0);
        self.save_progress().await.map(|()| None)
    }

    /// Handles the transcript after the cursor. Returns when to continue, if anything is left.
    async fn drain(&mut self) -> Result<Option<u64>, Refusal> {
        let route = self.routing.route();
        let id = self.routing.conversation_id.clone();
        // After a failover to a widget, replies stay pending until the customer appears there.
        let is_streamed = route.is_widget && self.routing.home.is_none();
        for item in std::mem::take(&mut self.items) {
            let Some((mut purpose, mut message)) = rules::outgoing(&item).filter(|_| !is_streamed)
            else {
                self.progress.pass(&item);
                continue;
            };
            if purpose == Purpose::Notice
                && let Some(template) =
                    self.local::<Template>(template_id(&id, &message.text)).await?
            {
                message.template =
                    Some(template.value).filter(|template| template.account == route.account);
                purpose =
                    if message.template.is_some() { Purpose::Template } else { Purpose::Reply };
            }
            let name = item.sequence.to_string();
            let reason = match self.send(purpose, message, (&name, item.sequence)).await? {
                Outcome::Sent => None,
                Outcome::Refused(reason) => Some(reason),
                Outcome::Waits(until_ms) if self.now_ms() < item.wall_ms + GIVE_UP_MS => {
                    return Ok(Some(until_ms));
                }
                Outcome::Waits(_) => Some("the channel was unavailable for 7 days".to_owned()),
            };
            if let Some(reason) = reason {
                self.record_refusal(item.sequence, purpose, reason);
            }
            self.progress.pass(&item);
            self.save_progress().await?;
        }
        Ok(self.has_more.then(|| self.now_ms()))
    }

    fn record_refusal(&mut self, sequence: u64, purpose: Purpose, reason: String) {
        let (state, result) = match purpose.is_automatic() {
            true => (DeliveryState::Skipped, "skipped"),
            false => (DeliveryState::Failed, "failed"),
        };
        let account = self.routing.route().account;
        self.service.metrics.count_outbound(&account, result);
        let status = Status {
            conversation_id: self.routing.conversation_id.clone(),
            sequence,
            state: state.into(),
            reason,
            wall_ms: self.now_ms(),
        };
        put_status(&mut self.writes, &account, status);
    }

    async fn load_allowance(&mut self, route: &Route) -> Result<Allowance, Refusal> {
        let mut allowance = match self.allowance.clone() {
            Some(known) => known,
            None => self.service.allowance(self.cell, &route.identity()).await?,
        };
        // A spooled message reaches the transcript without its records.
        if self.routing.version == 0
            && self.progress.customer_wall_ms > allowance.contact.wall_ms + SKEW_MS
        {
            allowance.contact.wall_ms = self.progress.customer_wall_ms;
        }
        self.allowance = Some(allowance.clone());
        Ok(allowance)
    }

    /// Sends the parts of a message that are left. The caller commits the progress of the last one.
    /// `name` identifies the message in its conversation, and `sequence` is 0 if it has no item.
    async fn send(
        &mut self,
        purpose: Purpose,
        message: Outgoing,
        (name, sequence): (&str, u64),
    ) -> Result<Outcome, Refusal> {
        let service = self.service;
        let route = self.routing.route();
        if route.is_widget || self.is_down(&route) {
            return Ok(Outcome::Waits(self.now_ms() + RECHECK_MS));
        }
        // No wait is longer than an hour, unless the clock has stepped back.
        let wait_ms = self.progress.retry_wall_ms.saturating_sub(self.now_ms());
        if (1..=HOUR_MS).contains(&wait_ms) {
            return Ok(Outcome::Waits(self.progress.retry_wall_ms));
        }
        let id = self.routing.conversation_id.clone();
        let mut allowance = self.load_allowance(&route).await?;
        let message = Outgoing {
            recipient: route.address.clone(),
            owner_account: self.routing.account.clone(),
            owner_customer: self.routing.customer.clone(),
            is_automatic: purpose.is_automatic(),
            thread: allowance.contact.thread.clone(),
            reply_token: tokens::reply_token(&service.context, &route.account, &id),
            ..message
        };
        let parts = rules::split(message, &allowance.limits);
        let first = self.progress.parts_sent as usize;
        if let Err(reason) =
            allowance.check(purpose, parts.len().saturating_sub(first), self.now_ms())
        {
            return Ok(Outcome::Refused(reason.to_owned()));
        }
        for (index, mut part) in parts.into_iter().enumerate().skip(first) {
            if index > first {
                self.save_progress().await?;
            }
            if self
                .local::<Routing>(id.clone())
                .await?
                .is_none_or(|now| now.value.version != self.routing.version)
            {
                return Ok(Outcome::Waits(self.now_ms()));
            }
            let place = format!("{id}/{name}/{index}/{}", self.summary.opened_wall_ms);
            part.key = hash(&[&service.context.cluster_id, &place, &route.account, &route.address]);
            let sent =
                service.call_provider(&route.account, Action::Send(part), self.progress.attempts);
            let provider_id = match sent.await {
                Ok(provider_id) => String::from_utf8_lossy(&provider_id).into_owned(),
                Err(error) => return Ok(self.handle_failure(&route, error)),
            };
            allowance.spend(purpose, self.now_ms());
            self.writes.put(&allowance.usage);
            self.allowance = Some(allowance.clone());
            self.record_sent(&route.account, &provider_id, sequence);
            (self.progress.parts_sent, self.progress.attempts) = (index as u32 + 1, 0);
        }
        Ok(Outcome::Sent)
    }

    /// Counts a part that the provider accepted, and remembers its ID for delivery reports.
    fn record_sent(&mut self, account: &str, provider_id: &str, sequence: u64) {
        self.service.metrics.count_outbound(account, "sent");
        if sequence != 0 && !provider_id.is_empty() {
            let sent = Sent {
                id: hash(&[account, provider_id]),
                conversation_id: self.routing.conversation_id.clone(),
                sequence,
                wall_ms: self.now_ms(),
            };
            self.writes.put(&sent);
        }
    }

    fn handle_failure(&mut self, route: &Route, error: ProviderError) -> Outcome {
        let delay_ms = match error {
            ProviderError::Refused(reason) => return Outcome::Refused(reason),
            ProviderError::RetryAfter(delay) => millis(delay).clamp(100, HOUR_MS),
            ProviderError::Unavailable(_) => {
                self.progress.attempts = self.progress.attempts.saturating_add(1);
                millis(RETRY.delay(self.progress.attempts))
            }
        };
        self.service.metrics.count_outbound(&route.account, "retrying");
        self.progress.retry_wall_ms = self.now_ms() + delay_ms;
        Outcome::Waits(self.progress.retry_wall_ms)
    }

    /// Closes a waiting conversation whose reply window has passed. Returns when to check again.
    async fn close_if_idle(&mut self) -> Result<u64, Refusal> {
        let route = self.routing.route();
        let now_ms = self.now_ms();
        let is_down = self.is_down(&route) || (route.is_widget && self.routing.home.is_some());
        self.progress.pause(is_down, now_ms);
        if is_down || self.routing.is_closed {
            return Ok(now_ms + HOUR_MS);
        }
        let window = match route.is_widget {
            true => None,
            false => self.service.connect(&route.account).await?.limits.reply_window,
        };
        // The cursor can be behind the customer's last message.
        let heard = self.local::<Heard>(identity_id(&self.routing.owner())).await?;
        let active_ms =
            [heard.map_or(0, |stored| stored.value.wall_ms), self.summary.opened_wall_ms];
        let active_ms = active_ms.into_iter().fold(self.progress.customer_wall_ms, u64::max);
        let idle_ms =
            (active_ms + self.progress.paused_ms).saturating_add(window.map_or(WEEK_MS, millis));
        if now_ms < idle_ms {
            return Ok(idle_ms);
        }
        let may_close = self.service.context.env.clock.may_delete();
        if may_close && self.summary.state() == ConversationState::Queued {
            let request = CloseRequest {
                conversation_id: self.routing.conversation_id.clone(),
                request_id: hash(&[&self.routing.conversation_id, "idle"]),
                reason: "The reply window has ended.".to_owned(),
            };
            self.service.context.api.call_as_system(&request).await?;
        }
        Ok(now_ms + HOUR_MS)
    }

    /// Starts the retention of an ended conversation's records.
    async fn finish(&mut self) -> Result<(), Refusal> {
        let now_ms = self.now_ms();
        self.progress.finished_wall_ms = now_ms;
        self.save_progress().await?;
        if self.routing.finished_wall_ms == 0 {
            self.service.release_aliases(&self.routing).await?;
            self.routing.finished_wall_ms = now_ms;
        }
        self.save_routing(Transaction::default()).await
    }
}

/// Returns true if a transcript can never be read again.
fn is_gone(refused: &Refusal) -> bool {
    let reason = refused.reason();
    matches!(reason, ErrorReason::ConversationNotFound | ErrorReason::ConversationLost)
}

/// Returns the first message on a new route. A sentence whose value is empty is left out.
fn announcement(language: &str, unavailable: &str, link: &str, hotline: &str) -> String {
    let fill = |key, name: &str, value: &str| {
        (!value.is_empty()).then(|| locales::format(language, key, &[(name, value)]))
    };
    let lines = [
        fill("server.channels.unavailable", "channel", unavailable),
        Some(locales::text(language, "server.channels.moved").to_owned()),
        fill("server.channels.link", "link", link),
        fill("server.channels.hotline", "hotline", hotline),
    ];
    Vec::from_iter(lines.into_iter().flatten()).join("\n")
}
