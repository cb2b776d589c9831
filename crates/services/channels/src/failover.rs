//! Decides where a ticket's replies go, each time before the outbox sends them.
//!
//! A ticket follows its customer, leaves an identity that is no longer theirs, fails back, and fails
//! over. It fails over only if a reply waits or its customer has just written, whether or not it has
//! an open conversation.

#[cfg(test)]
mod failover_test;
mod routing;

use kit::{DAY_MS, HOUR_MS, MINUTE_MS, Stored, Transaction};
use proto_api::v1::author::Kind as AuthorKind;
use proto_api::v1::customer_transcript_item::Content;
use proto_api::v1::{CustomerTranscriptItem, GetTranscriptRequest, Refusal};

use crate::Thread;
use crate::model::{WEEK_MS, identity_id};
use crate::outbound::rules::{self, SendRestriction};
use crate::service::Channels;
use crate::stored::{Contact, LastInbound, Purpose, Queued, Routing};
use crate::v1::{Route, RouteChangeCause};

/// How long after their last message an outage is announced to a customer.
pub(crate) const RECENT_MS: u64 = HOUR_MS;
/// How often a ticket that is away from its own route is looked at, if nothing wakes it.
const RECHECK_MS: u64 = 15 * MINUTE_MS;
/// The most by which two nodes' times for the same message are assumed to differ.
pub(crate) const SKEW_MS: u64 = 15_000;
/// The transcript items in which a spooled message is searched.
const TAIL_ITEMS: u32 = 50;

/// The result of updating a ticket's route.
#[derive(Default)]
pub(crate) struct RouteDecision {
    pub(crate) routing: Routing,
    /// The precondition that the route is still this one.
    pub(crate) guard: Transaction,
    /// True if the route has changed, which also replaces the announcement in the outbox.
    pub(crate) has_moved: bool,
    /// When to decide again, even if no message waits.
    pub(crate) again_ms: Option<u64>,
}

/// One decision about one ticket.
struct Rerouting<'a> {
    service: &'a Channels,
    thread: Thread,
    routing: Routing,
    /// The first messages in the outbox.
    queue: &'a [Stored<Queued>],
    /// When the decision began.
    started_ms: u64,
}

impl Channels {
    /// Brings a ticket's route up to date, given its first messages in the outbox.
    pub(crate) async fn update_route(
        &self,
        cell: u32,
        ticket_id: &str,
        queue: &[Stored<Queued>],
    ) -> Result<RouteDecision, Refusal> {
        let store = &self.context.store;
        let tickets = self.tickets.get()?;
        let (thread, stored, last_inbound) = futures::try_join!(
            tickets.thread(ticket_id),
            store.get::<Routing>(cell, ticket_id),
            store.get::<LastInbound>(cell, ticket_id),
        )?;
        let of_message = |first: &Stored<Queued>| Thread {
            customer: first.value.customer(),
            ..Thread::default()
        };
        let Some(thread) = thread.or_else(|| queue.first().map(of_message)) else {
            return Ok(RouteDecision::default());
        };
        // A merged ticket's last replies still go out on its own route.
        let thread = Thread { ticket_id: ticket_id.to_owned(), cell, ..thread };
        let mut routing = match &stored {
            Some(stored) => stored.value.clone(),
            None => self.first_routing(&thread),
        };
        if routing.route.is_none() && queue.iter().any(|stored| stored.value.is_external) {
            // The account was disconnected, which does not make its customers visitors.
            routing.route = Some(Route { is_widget: false, ..self.route_to(&routing.owner()) });
        }
        let started_ms = self.context.now_ms();
        let mut rerouting = Rerouting { service: self, thread, routing, queue, started_ms };
        if let Some(last_inbound) = last_inbound {
            rerouting.follow_customer(last_inbound.value).await?;
        }
        if rerouting.routing.route.is_some() {
            rerouting.leave_unlinked_route().await?;
            rerouting.leave_widget();
            rerouting.fail_back().await?;
            rerouting.fail_over().await?;
        }
        rerouting.save(stored).await
    }
}

impl Rerouting<'_> {
    fn now_ms(&self) -> u64 {
        self.service.context.now_ms()
    }

    fn is_down(&self, route: &Route) -> bool {
        !route.is_widget && !self.service.is_usable(&route.account)
    }

    fn own_route(&self) -> Route {
        self.service.route_to(&self.routing.owner())
    }

    fn move_to(&mut self, to: Route, cause: RouteChangeCause) {
        self.routing.apply(self.service.change_to(to, cause));
    }

    /// Moves to the route on which the customer last wrote.
    async fn follow_customer(&mut self, last_inbound: LastInbound) -> Result<(), Refusal> {
        let Some(route) = last_inbound.route else {
            return Ok(());
        };
        if last_inbound.message_id == self.routing.last_inbound_id {
            return Ok(());
        }
        self.routing.last_inbound_id = last_inbound.message_id;
        if !self.service.claim(&mut self.routing, &route).await? {
            return Ok(());
        }
        match self.routing.route.clone() {
            // A customer who writes on a fallback expects the replies there.
            Some(current) if current.is_same(&route) && !current.is_widget => {
                self.routing.home = None;
            }
            // Webhooks can still arrive while nothing can be sent.
            Some(current) if self.is_down(&route) && !self.is_down(&current) => {
                self.routing.home = Some(route);
            }
            _ => self.move_to(route, RouteChangeCause::Customer),
        }
        Ok(())
    }

    /// Returns to the ticket's own route before anything is sent to an identity that staff have
    /// removed from the customer's profile.
    async fn leave_unlinked_route(&mut self) -> Result<(), Refusal> {
        let service = self.service;
        let owner = self.routing.owner();
        if let Some(home) = self.routing.home.clone()
            && !service.is_linked(&owner, &home.identity()).await?
        {
            self.routing.home = Some(self.own_route());
        }
        let current = self.routing.route().identity();
        if !self.queue.is_empty() && !service.is_linked(&owner, &current).await? {
            self.move_to(self.own_route(), RouteChangeCause::Failback);
        }
        Ok(())
    }

    /// Returns true if the customer of an external channel continues in the widget.
    fn is_visiting(&self) -> bool {
        self.routing.route().is_widget && self.routing.home.is_none() && !self.own_route().is_widget
    }

    /// Ends a visit to the widget with its conversation, which is all that its token reaches.
    fn leave_widget(&mut self) {
        let is_open = self.thread.is_conversation_open
            && self.thread.conversation_id == self.routing.moved_conversation_id;
        if self.is_visiting() && !is_open {
            self.move_to(self.own_route(), RouteChangeCause::Failback);
        }
    }

    async fn fail_back(&mut self) -> Result<(), Refusal> {
        let service = self.service;
        if let Some(home) = self.routing.home.clone()
            && let Some(failback_ms) = service.failback_wall_ms(&home.account)
            && (failback_ms <= self.now_ms() || self.is_down(&self.routing.route()))
            && service.can_send(self.thread.cell, &home, Purpose::Reply).await?
        {
            self.move_to(home, RouteChangeCause::Failback);
        }
        Ok(())
    }

    /// Returns why each message is sent that waits for the route.
    fn waiting_purposes(&self) -> Vec<Purpose> {
        let now_ms = self.now_ms();
        let messages = self.queue.iter().map(|stored| &stored.value);
        let waiting = messages.filter(|message| message.follows_route() && message.is_due(now_ms));
        waiting.map(Queued::purpose).collect()
    }

    async fn fail_over(&mut self) -> Result<(), Refusal> {
        let route = self.routing.route();
        let waiting = self.waiting_purposes();
        let has_reply = waiting.contains(&Purpose::Reply);
        let is_down = self.is_down(&route);
        let needs_fallback = if is_down {
            has_reply || self.has_just_written(&route).await?
        } else if route.is_widget || waiting.is_empty() {
            false
        } else {
            self.is_closed(&route).await? && has_reply
        };
        if !needs_fallback {
            return Ok(());
        }
        let allows_widget = is_down && self.thread.is_conversation_open;
        let claimed =
            self.service.claim_fallback(self.thread.cell, &mut self.routing, allows_widget);
        if let Some(to) = claimed.await? {
            self.move_to(to, RouteChangeCause::Failover);
        }
        Ok(())
    }

    /// Returns true if the customer of an active ticket has recently written to it on this route.
    async fn has_just_written(&self, route: &Route) -> Result<bool, Refusal> {
        let id = identity_id(&route.identity());
        let found = self.service.context.store.get::<Contact>(self.thread.cell, &id).await?;
        let Some(Stored { value: contact, .. }) = found else {
            return Ok(false);
        };
        let is_this_ticket = match contact.ticket_id.as_str() {
            "" => !contact.is_mailbox,
            ticket_id => ticket_id == self.thread.ticket_id,
        };
        Ok(self.thread.is_active && is_this_ticket && self.now_ms() < contact.wall_ms + RECENT_MS)
    }

    /// Returns true if a route takes no reply until the customer writes again, and has no template
    /// that asks them to. First counts a message that has come through the spool.
    async fn is_closed(&self, route: &Route) -> Result<bool, Refusal> {
        let service = self.service;
        let limits = service.connect(&route.account).await?.limits;
        if limits.reply_window.is_none() && limits.reply_quota.is_none() {
            return Ok(false);
        }
        let allowance = service.allowance(self.thread.cell, &route.identity()).await?;
        let checked = allowance.check(Purpose::Reply, 1, self.now_ms());
        if !matches!(checked, Err(SendRestriction::WindowClosed | SendRestriction::QuotaUsed)) {
            return Ok(false);
        }
        let written_ms = self.last_written_ms().await.unwrap_or(0);
        if written_ms > allowance.contact.wall_ms + SKEW_MS {
            let mut writes = Transaction::default();
            writes.use_reserve().put(&Contact {
                id: identity_id(&route.identity()),
                account: route.account.clone(),
                address: route.address.clone(),
                wall_ms: written_ms,
                ..allowance.contact
            });
            service.commit(self.thread.cell, writes).await?;
            return Ok(false);
        }
        Ok(!limits.templates || service.settings(&route.account).reopening_template.is_empty())
    }

    /// Returns when the customer last wrote on the ticket's only route. A spooled message reaches its
    /// conversation without any record, so only the transcript knows that.
    async fn last_written_ms(&self) -> Option<u64> {
        let id = &self.thread.conversation_id;
        if self.routing.version > 0 || id.is_empty() {
            return None;
        }
        let api = &self.service.context.api;
        let last_sequence = api.conversation_as_system(id).await.ok()?.last_sequence;
        let request = GetTranscriptRequest {
            conversation_id: id.clone(),
            after_sequence: last_sequence.saturating_sub(TAIL_ITEMS.into()),
            page_size: TAIL_ITEMS,
            ..Default::default()
        };
        let items = api.call_as_system(&request).await.ok()?.items;
        items.iter().filter_map(customer_wrote_ms).max()
    }

    /// Returns when time alone can bring the ticket back to its own route.
    fn again_ms(&self) -> Option<u64> {
        let now_ms = self.now_ms();
        let Some(home) = &self.routing.home else {
            return self.is_visiting().then_some(now_ms + RECHECK_MS);
        };
        match self.service.failback_wall_ms(&home.account) {
            Some(failback_ms) => (self.started_ms < failback_ms).then_some(failback_ms),
            // After a longer outage, the ticket returns with its next message.
            None => {
                let moved_ms = self.routing.changes.last()?.wall_ms;
                (now_ms < moved_ms + WEEK_MS).then_some(now_ms + RECHECK_MS)
            }
        }
    }

    /// Stores the routing if it has changed, and tells the ticket.
    async fn save(mut self, mut stored: Option<Stored<Routing>>) -> Result<RouteDecision, Refusal> {
        let service = self.service;
        let cell = self.thread.cell;
        let has_moved = self.routing.version != stored.as_ref().map_or(0, |old| old.value.version);
        let needs_renewal = stored.as_ref().is_some_and(|stored| {
            !self.queue.is_empty() && stored.value.used_wall_ms + DAY_MS < self.now_ms()
        });
        if needs_renewal && !has_moved {
            let route = self.routing.route();
            service.claim(&mut self.routing, &route).await?;
        }
        let is_changed = stored.as_ref().is_some_and(|stored| stored.value != self.routing);
        if has_moved || is_changed || needs_renewal {
            let mut writes =
                service.routing_writes(&self.thread, stored.as_ref(), &mut self.routing).await;
            writes.use_reserve();
            let revision = service.commit(cell, writes).await?;
            stored = Some(Stored { value: self.routing.clone(), revision });
        }
        if let Some(stored) = &mut stored
            && stored.value.reported_version != stored.value.version
        {
            service.report_changes(&self.routing).await?;
            self.routing.reported_version = self.routing.version;
            let mut writes = Transaction::default();
            writes.update(&*stored, &self.routing).use_reserve();
            stored.revision = service.commit(cell, writes).await?;
        }
        let mut guard = Transaction::default();
        match &stored {
            Some(stored) => guard.require_unchanged(stored),
            None => guard.require_absent::<Routing>(&self.thread.ticket_id),
        };
        let again_ms = self.again_ms();
        Ok(RouteDecision { routing: self.routing, guard, has_moved, again_ms })
    }
}

/// Returns when an item was written, if it is a message from the customer.
fn customer_wrote_ms(item: &CustomerTranscriptItem) -> Option<u64> {
    let Some(Content::Message(message)) = &item.content else {
        return None;
    };
    let is_from_customer = message.author.as_ref()?.kind() == AuthorKind::Customer;
    is_from_customer.then(|| rules::written_ms(message.sent_ms, item.wall_ms))
}
