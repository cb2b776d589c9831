//! Finds a customer's conversation from any of their identities, and changes its route.
//!
//! Invariant: an alias commits before the route that needs it, so a customer's answer always finds
//! the conversation. An identity that has its own open conversation never gets an alias.

use std::time::Duration;

use proto_api::v1::Refusal;
use service_kit::{Address, CustomerProfile, DAY_MS, Stored, Transaction, locate_conversation};

use crate::health::event;
use crate::model::{RETENTION_MS, identity_id, open_key};
use crate::rules::Purpose;
use crate::service::Service;
use crate::stored::{Account, Alias, Health, Routing};
use crate::v1::{Route, RouteChange, RouteChangeCause};

/// How long a channel must be up before conversations return to it.
pub(crate) const HOLD_DOWN_MS: u64 = 10_000;
/// How long an inbound message waits for a profile.
const PROFILE_TIMEOUT: Duration = Duration::from_secs(2);
const ALIASES_MAX: usize = 16;

/// The circumstances of a route change.
pub(crate) struct Move<'a> {
    pub(crate) cause: RouteChangeCause,
    /// The display name of the user who moves the conversation.
    pub(crate) by: &'a str,
    pub(crate) queue: &'a str,
    pub(crate) last_sequence: u64,
}

impl Service {
    pub(crate) async fn routing(&self, conversation_id: &str) -> Result<Option<Routing>, Refusal> {
        let (cell, id) = locate_conversation(conversation_id)?;
        match self.context.store.cells().contains(&cell) {
            true => self.get_available(cell, &id).await,
            false => Ok(None),
        }
    }

    /// Returns the open conversation that was opened with an identity.
    pub(crate) async fn open_routing(&self, owner: &Address) -> Result<Option<Routing>, Refusal> {
        for cell in self.cells_of(owner)? {
            if let Some(found) = self.find_available(cell, &open_key(owner)).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the conversation that an identity's alias names. It may have ended.
    pub(crate) async fn aliased_routing(
        &self,
        identity: &Address,
    ) -> Result<Option<Routing>, Refusal> {
        for cell in self.cells_of(identity)? {
            let alias = self.get_available::<Alias>(cell, &identity_id(identity)).await?;
            if let Some(alias) = alias.filter(|alias| alias.expires_wall_ms > self.context.now_ms())
            {
                return self.routing(&alias.conversation_id).await;
            }
        }
        Ok(None)
    }

    /// Returns an open conversation of the same person whose channel is down or has changed. A
    /// failed lookup finds none, because a second conversation is better than a delayed message.
    pub(crate) async fn interrupted_routing(&self, sender: &Address) -> Option<Routing> {
        let search = async {
            for other in self.profile(sender).await.ok()?.verified {
                if self.shares_residency(&sender.account, &other.account)
                    && let Ok(Some(found)) = self.open_routing(&other).await
                    && (found.version > 0 || !self.is_usable(&found.route().account))
                {
                    return Some(found);
                }
            }
            None
        };
        tokio::time::timeout(PROFILE_TIMEOUT, search).await.ok()?
    }

    /// Returns a customer's profile, which is empty if there is none.
    pub(crate) async fn profile(&self, identity: &Address) -> Result<CustomerProfile, Refusal> {
        let Ok(customers) = self.context.links.customers.get() else {
            return Ok(CustomerProfile::default());
        };
        Ok(customers.find(identity).await?.unwrap_or_default())
    }

    /// Returns the routes to an owner and to its verified identities within the same residency.
    pub(crate) async fn verified_routes(&self, owner: &Address) -> Result<Vec<Route>, Refusal> {
        let mut others = self.profile(owner).await?.verified;
        others.retain(|other| {
            other != owner && self.shares_residency(&owner.account, &other.account)
        });
        Ok(std::iter::once(owner).chain(&others).map(|identity| self.route_to(identity)).collect())
    }

    /// Returns true if an identity joined a conversation as a verified one, and staff have since
    /// separated it from the conversation's customer.
    pub(crate) async fn is_unlinked(
        &self,
        routing: &Routing,
        identity: &Address,
    ) -> Result<bool, Refusal> {
        let is_same = |route: &Route| route.identity() == *identity;
        if !routing.aliases.iter().any(is_same) {
            return Ok(false);
        }
        let verified = self.verified_routes(&routing.owner()).await?;
        Ok(!verified.iter().any(is_same))
    }

    /// Directs a verified identity's messages to a conversation, and notes that in `routing`.
    /// Returns false if the identity is in another open conversation.
    pub(crate) async fn claim(
        &self,
        routing: &mut Routing,
        route: &Route,
    ) -> Result<bool, Refusal> {
        let identity = route.identity();
        let store = &self.context.store;
        if identity == routing.owner() {
            return Ok(true);
        }
        let cell = self.cell_of(&identity)?;
        let id = identity_id(&identity);
        let (own, alias) =
            futures::try_join!(self.open_routing(&identity), store.get::<Alias>(cell, &id))?;
        let other = alias.as_ref().map(|alias| &alias.value.conversation_id);
        let other = match other.filter(|other| **other != routing.conversation_id) {
            Some(other) => self.routing(other).await?,
            None => None,
        };
        if own.is_some() || other.is_some_and(|other| !other.is_closed) {
            return Ok(false);
        }
        let claimed = Alias {
            id,
            conversation_id: routing.conversation_id.clone(),
            expires_wall_ms: self.context.now_ms() + RETENTION_MS,
        };
        let mut writes = Transaction::default();
        writes.create_or_update(alias.as_ref(), &claimed);
        self.commit(cell, writes).await?;
        routing.aliases.retain(|known| !known.is_same(route));
        routing.aliases.insert(0, route.clone());
        routing.aliases.truncate(ALIASES_MAX);
        Ok(true)
    }

    /// Ends the aliases of a finished conversation after a day, which leaves time for a last answer.
    pub(crate) async fn release_aliases(&self, routing: &Routing) -> Result<(), Refusal> {
        for identity in routing.aliases.iter().map(Route::identity) {
            let Ok(cell) = self.cell_of(&identity) else {
                continue;
            };
            let alias = self.context.store.get::<Alias>(cell, &identity_id(&identity)).await?;
            if let Some(alias) =
                alias.filter(|alias| alias.value.conversation_id == routing.conversation_id)
            {
                let ending = Alias {
                    expires_wall_ms: self.context.now_ms() + DAY_MS,
                    ..alias.value.clone()
                };
                let mut writes = Transaction::default();
                writes.update(&alias, &ending);
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }

    /// Changes a route in memory, and adds the event to `writes`.
    pub(crate) fn change_route(
        &self,
        routing: &mut Routing,
        to: Route,
        how: &Move<'_>,
        writes: &mut Transaction,
    ) {
        let from = routing.route.as_ref().map_or(&routing.account, |route| &route.account).clone();
        let cause = match how.cause {
            RouteChangeCause::Failover => "failover",
            RouteChangeCause::Failback => "failback",
            RouteChangeCause::Staff => "staff",
            RouteChangeCause::Customer | RouteChangeCause::Unspecified => "customer",
        };
        let data = [
            ("account", &*from),
            ("queue", how.queue),
            ("toAccount", &to.account),
            ("cause", cause),
        ];
        let changed = event("conversation.channel_changed", &routing.conversation_id, &data);
        let change = RouteChange {
            from: None,
            to: Some(to),
            cause: how.cause.into(),
            by: how.by.to_owned(),
            after_sequence: how.last_sequence,
            wall_ms: self.context.now_ms(),
        };
        if routing.apply(change) {
            writes.event(changed);
        }
    }

    /// Returns true if a reply on this route would be sent now.
    pub(crate) async fn can_reply(&self, cell: u32, route: &Route) -> Result<bool, Refusal> {
        if route.is_widget || !self.is_usable(&route.account) {
            return Ok(route.is_widget);
        }
        let allowance = self.allowance(cell, &route.identity()).await?;
        Ok(allowance.check(Purpose::Reply, 1, self.context.now_ms()).is_ok())
    }

    /// Claims the first verified identity in the fallback order that can receive replies.
    pub(crate) async fn claim_fallback(
        &self,
        cell: u32,
        routing: &mut Routing,
    ) -> Result<Option<Route>, Refusal> {
        let home = routing.home.clone().unwrap_or_else(|| routing.route());
        let account = self.control::<Account>(&home.account).unwrap_or_default();
        let mut order = account.settings().fallback_accounts;
        // A conversation that has stayed on another account can still return to its own.
        if home.account != routing.account && self.is_usable(&routing.account) {
            order.push(routing.account.clone());
        }
        if order.is_empty() {
            return Ok(None);
        }
        let routes = self.verified_routes(&routing.owner()).await?;
        for account in &order {
            for route in routes.iter().filter(|route| route.account == *account) {
                if self.can_reply(cell, route).await? && self.claim(routing, route).await? {
                    return Ok(Some(route.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Returns when conversations may return to an account, or `None` while it is down.
    pub(crate) fn failback_wall_ms(&self, account: &str) -> Option<u64> {
        let health = self.control::<Health>(account)?;
        let is_up = self.is_usable(account) && !health.health().is_outage();
        is_up.then_some(health.recovered_wall_ms + HOLD_DOWN_MS)
    }
}

/// Returns a stored value, or the default if there is none.
pub(crate) fn value_or_default<E: Clone + Default>(stored: Option<&Stored<E>>) -> E {
    stored.map(|stored| stored.value.clone()).unwrap_or_default()
}
