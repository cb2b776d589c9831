//! A ticket's route, and the aliases with which its customer's other identities find it.
//!
//! Invariant: an alias commits before the route that needs it, so a customer's answer always finds
//! the ticket. On a messenger, an identity that has its own open conversation never gets an alias.

use customers::CustomerProfile;
use kit::wording::locales;
use kit::{Address, Stored, Transaction, retry_on_conflict};
use proto_api::v1::Refusal;

use crate::accounts::health::event;
use crate::model::{WEEK_MS, hash, identity_id, queued_id, ticket_cell};
use crate::service::Channels;
use crate::stored::{Alias, Health, Purpose, Queued, Routing};
use crate::tokens::{RESUME_TTL_MS, Resume};
use crate::v1::{Route, RouteChange, RouteChangeCause};
use crate::{ChannelChange, OutboxMessage, Thread};

/// How long a channel must be up before tickets return to it.
const HOLD_DOWN_MS: u64 = 10_000;
const ALIASES_MAX: usize = 16;

impl Channels {
    /// Returns the routing of a ticket whose route has never changed.
    pub(crate) fn first_routing(&self, thread: &Thread) -> Routing {
        Routing {
            ticket_id: thread.ticket_id.clone(),
            account: thread.customer.account.clone(),
            customer: thread.customer.customer.clone(),
            route: Some(self.route_to(&thread.customer)).filter(|own| !own.is_widget),
            ..Routing::default()
        }
    }

    pub(crate) async fn routing(&self, thread: &Thread) -> Result<Routing, Refusal> {
        let stored = self.context.store.get::<Routing>(thread.cell, &thread.ticket_id).await?;
        Ok(stored.map_or_else(|| self.first_routing(thread), |stored| stored.value))
    }

    pub(crate) async fn alias(&self, identity: &Address) -> Result<Option<Alias>, Refusal> {
        let alias = self.get_near::<Alias>(identity, &identity_id(identity)).await?;
        Ok(alias.filter(|alias| !alias.ticket_id.is_empty()))
    }

    /// Returns the ticket that an identity's alias names, unless that is resolved and has not used
    /// the identity for a week.
    pub(crate) async fn aliased_thread(&self, alias: &Alias) -> Result<Option<Thread>, Refusal> {
        let tickets = self.tickets.get()?;
        let thread = tickets.thread(&alias.ticket_id).await?;
        let is_recent = self.context.now_ms() < alias.wall_ms + WEEK_MS;
        Ok(thread.filter(|thread| thread.is_active || is_recent))
    }

    /// Returns the ticket that an identity's alias names, if it has an open conversation.
    pub(crate) async fn moved_thread(&self, identity: &Address) -> Result<Option<Thread>, Refusal> {
        let Some(alias) = self.alias(identity).await? else {
            return Ok(None);
        };
        Ok(self.aliased_thread(&alias).await?.filter(|thread| thread.is_conversation_open))
    }

    /// Returns a customer's profile, which is empty if there is none.
    pub(crate) async fn profile(&self, identity: &Address) -> Result<CustomerProfile, Refusal> {
        Ok(self.customers.find(identity).await?.unwrap_or_default())
    }

    /// Returns the routes to an owner and to its verified identities within the same residency.
    pub(crate) async fn verified_routes(&self, owner: &Address) -> Result<Vec<Route>, Refusal> {
        let mut others = self.profile(owner).await?.verified;
        others.retain(|other| {
            other != owner
                && self.shares_residency(&owner.account, &other.account)
                && (self.may_use_widget(owner) || !self.route_to(other).is_widget)
        });
        Ok(std::iter::once(owner).chain(&others).map(|identity| self.route_to(identity)).collect())
    }

    /// Returns true if an owner's conversations may continue in the widget. It shows the whole
    /// transcript, which for a mail thread has the private answers of third parties.
    pub(crate) fn may_use_widget(&self, owner: &Address) -> bool {
        !self.is_mailbox(&owner.account)
    }

    /// Returns true if an identity is the owner, or is still a verified identity of the owner.
    pub(crate) async fn is_linked(
        &self,
        owner: &Address,
        identity: &Address,
    ) -> Result<bool, Refusal> {
        if owner == identity {
            return Ok(true);
        }
        let routes = self.verified_routes(owner).await?;
        Ok(routes.iter().any(|route| route.identity() == *identity))
    }

    /// Returns true if an identity is in an open conversation of another ticket.
    async fn is_busy(&self, identity: &Address, ticket_id: &str) -> Result<bool, Refusal> {
        let tickets = self.tickets.get()?;
        let (own, moved) =
            futures::try_join!(tickets.latest_thread(identity), self.moved_thread(identity))?;
        let mut threads = own.into_iter().chain(moved);
        Ok(threads.any(|thread| thread.is_conversation_open && thread.ticket_id != ticket_id))
    }

    /// Directs a verified identity's messages to a ticket, and notes that in `routing`. Returns false
    /// if the identity is busy. A mail address never is, because each mail names its own thread.
    pub(crate) async fn claim(
        &self,
        routing: &mut Routing,
        route: &Route,
    ) -> Result<bool, Refusal> {
        let identity = route.identity();
        if identity == routing.owner() {
            return Ok(true);
        }
        let cell = self.cell_of(&identity)?;
        let id = identity_id(&identity);
        let stored = self.context.store.get::<Alias>(cell, &id).await?;
        if !self.is_mailbox(&identity.account)
            && self.is_busy(&identity, &routing.ticket_id).await?
        {
            return Ok(false);
        }
        let claimed =
            Alias { id, ticket_id: routing.ticket_id.clone(), wall_ms: self.context.now_ms() };
        let mut writes = Transaction::default();
        writes.create_or_update(stored.as_ref(), &claimed).use_reserve();
        self.commit(cell, writes).await?;
        routing.aliases.retain(|known| !known.is_same(route));
        routing.aliases.insert(0, route.clone());
        routing.aliases.truncate(ALIASES_MAX);
        Ok(true)
    }

    /// Returns a change of route that happens now.
    pub(crate) fn change_to(&self, to: Route, cause: RouteChangeCause) -> RouteChange {
        RouteChange {
            to: Some(to),
            cause: cause.into(),
            wall_ms: self.context.now_ms(),
            ..RouteChange::default()
        }
    }

    /// Returns the writes that store a routing, with the events and the announcement of its changes.
    pub(crate) async fn routing_writes(
        &self,
        thread: &Thread,
        stored: Option<&Stored<Routing>>,
        routing: &mut Routing,
    ) -> Transaction {
        let mut writes = Transaction::default();
        let stored_version = stored.map_or(0, |stored| stored.value.version);
        if !thread.conversation_id.is_empty() {
            for (_, change) in routing.changes_after(stored_version) {
                let from = change.from.as_ref().map_or(&routing.account, |from| &from.account);
                let to = change.to.clone().unwrap_or_default();
                let data = [
                    ("account", from.as_str()),
                    ("queue", thread.queue.as_str()),
                    ("toAccount", to.account.as_str()),
                    ("cause", change.cause_name()),
                ];
                writes.event(event("conversation.channel_changed", &thread.conversation_id, &data));
            }
        }
        if routing.version != stored_version {
            routing.moved_conversation_id.clone_from(&thread.conversation_id);
            if routing.changes.last().is_some_and(RouteChange::is_announced) {
                let announcement = self.announcement(thread, routing).await;
                writes.put(&self.to_queued(&announcement));
            } else {
                writes.delete::<Queued>(&queued_id(&routing.ticket_id, 0));
            }
        }
        routing.used_wall_ms = self.context.now_ms();
        writes.create_or_update(stored, &*routing);
        writes
    }

    /// Returns the language of a ticket, or else of its customer's profile. It may be empty.
    pub(crate) async fn language_of(&self, thread: &Thread) -> String {
        if thread.language.is_empty() {
            self.profile(&thread.customer).await.unwrap_or_default().language
        } else {
            thread.language.clone()
        }
    }

    /// Returns true if a link to a ticket's open conversation may go to `recipient`.
    async fn may_receive_link(&self, thread: &Thread, recipient: &Address) -> bool {
        if !thread.is_conversation_open || !self.may_use_widget(&thread.customer) {
            return false;
        }
        let routes = Box::pin(self.link_routes(thread)).await.unwrap_or_default();
        routes.iter().any(|route| route.identity() == *recipient)
    }

    /// Returns the first message on a new route. A sentence whose value is empty is left out.
    async fn announcement(&self, thread: &Thread, routing: &Routing) -> OutboxMessage {
        let now_ms = self.context.now_ms();
        let language = self.language_of(thread).await;
        let down = routing.home.clone().filter(|home| !self.is_usable(&home.account));
        let down = down.unwrap_or_default();
        let hotline = self.settings(&down.account).hotline;
        let mut link = String::new();
        let mut credential = None;
        let recipient = routing.route().identity();
        if self.may_receive_link(thread, &recipient).await {
            let nonce = hash(&[&routing.ticket_id, &now_ms.to_string()]);
            let resume = Resume::new(&thread.conversation_id, &nonce, now_ms);
            link = self.resume_url(&resume);
            credential = resume.credential().ok().filter(|_| !link.is_empty());
        }
        let fill = |key, name: &str, value: &str| {
            (!value.is_empty()).then(|| locales::format(&language, key, &[(name, value)]))
        };
        let lines = [
            fill("server.channels.unavailable", "channel", &down.display_name),
            Some(locales::text(&language, "server.channels.moved").to_owned()),
            fill("server.channels.link", "link", &link),
            fill("server.channels.hotline", "hotline", &hotline),
        ];
        OutboxMessage {
            thread: routing.ticket_id.clone(),
            is_ticket: true,
            customer: routing.owner(),
            recipient: Some(recipient),
            purpose: crate::Purpose::Announcement,
            text: Vec::from_iter(lines.into_iter().flatten()).join("\n"),
            give_up_ms: now_ms + RESUME_TTL_MS,
            credential,
            language,
            ..OutboxMessage::default()
        }
    }

    /// Adds the changes of a route to the ticket's timeline. This is idempotent.
    pub(crate) async fn report_changes(&self, routing: &Routing) -> Result<(), Refusal> {
        retry_on_conflict!({
            let mut writes = Transaction::default();
            self.report_changes_in(&mut writes, routing).await?;
            let Some(cell) = ticket_cell(&routing.ticket_id).filter(|_| !writes.is_empty()) else {
                return Ok(());
            };
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }

    /// Like [`Self::report_changes`], in a transaction of the ticket's cell.
    pub(crate) async fn report_changes_in(
        &self,
        writes: &mut Transaction,
        routing: &Routing,
    ) -> Result<(), Refusal> {
        let mut changes = Vec::new();
        for (version, change) in routing.changes_after(routing.reported_version) {
            let from = change.from.clone().unwrap_or_else(|| self.route_to(&routing.owner()));
            let to = change.to.clone().unwrap_or_default();
            changes.push(ChannelChange {
                version,
                from: from.display_name,
                to: to.display_name,
                to_account: if to.is_widget { String::new() } else { to.account },
                cause: change.cause_name(),
                by: change.by.clone(),
            });
        }
        if changes.is_empty() {
            return Ok(());
        }
        self.tickets.get()?.change_channel(writes, &routing.ticket_id, &changes).await
    }

    /// Returns true if an external route would take a message now.
    pub(crate) async fn can_send(
        &self,
        cell: u32,
        route: &Route,
        purpose: Purpose,
    ) -> Result<bool, Refusal> {
        if route.is_widget || !self.is_usable(&route.account) {
            return Ok(false);
        }
        let allowance = self.allowance(cell, &route.identity()).await?;
        Ok(allowance.check(purpose, 1, self.context.now_ms()).is_ok())
    }

    /// Claims the first verified identity in the fallback order that can receive replies.
    pub(crate) async fn claim_fallback(
        &self,
        cell: u32,
        routing: &mut Routing,
        allows_widget: bool,
    ) -> Result<Option<Route>, Refusal> {
        let home = routing.home.clone().unwrap_or_else(|| routing.route());
        let mut order = self.settings(&home.account).fallback_accounts;
        // A ticket that has stayed on another account can still return to its own.
        if home.account != routing.account && self.is_usable(&routing.account) {
            order.push(routing.account.clone());
        }
        if order.is_empty() {
            return Ok(None);
        }
        let routes = self.verified_routes(&routing.owner()).await?;
        for account in &order {
            for route in routes.iter().filter(|route| route.account == *account) {
                let takes_replies = if route.is_widget {
                    allows_widget
                } else {
                    self.can_send(cell, route, Purpose::Reply).await?
                };
                if takes_replies && self.claim(routing, route).await? {
                    return Ok(Some(route.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Returns when tickets may return to an account, or `None` while it is down.
    pub(crate) fn failback_wall_ms(&self, account: &str) -> Option<u64> {
        let health = self.control::<Health>(account)?;
        let is_up = self.is_usable(account) && !health.health().is_outage();
        is_up.then_some(health.recovered_wall_ms + HOLD_DOWN_MS)
    }
}
