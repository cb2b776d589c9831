//! Exports and erases a [`SingleRequest`], and leaves the rest of its customer's data.
//!
//! Its job has the request's stand-in as its only identity, and finds the request anew in
//! each pass. Every conversation gets a tombstone of its own.
//!
//! Invariant: the tombstones come before the services' records, so that nothing is stored again. The
//! ticket goes last, because the request is found through it.

use std::sync::Arc;

use futures::future::{join_all, try_join_all};
use kit::block_list::ANONYMOUS_PREFIX;
use kit::{Address, PersonalData, SingleRequest, Transaction, has_ended};
use ports::requests::errors::is_conversation_gone;
use proto_api::v1::{ConversationSummary, Refusal};
use serde_json::Value;

use crate::model::{cell_of, hash_of};
use crate::privacy::matches::LISTED_TICKETS_MAX;
use crate::privacy::ordered_writes::OrderedWrites;
use crate::{Customers, v1};

/// A request that has an address.
#[derive(Clone)]
pub(crate) struct RequestMatch {
    pub(crate) stand_in: Address,
    pub(crate) request: SingleRequest,
    pub(crate) is_confirmed: bool,
}

impl RequestMatch {
    /// Returns the ID of the match, of its job and of its tombstone.
    pub(crate) fn id(&self) -> String {
        hash_of(&self.stand_in)
    }

    /// Returns true if its ticket is a part of another request, such as by a merge.
    pub(crate) fn is_part_of(&self, other: &Self) -> bool {
        let ticket_id = SingleRequest::ticket_of(&self.stand_in).unwrap_or_default();
        self.stand_in != other.stand_in && other.request.covers(ticket_id)
    }

    pub(crate) fn describe(&self) -> v1::CustomerMatch {
        let Address { account, customer: address } = self.request.customer.clone();
        let ids = &self.request.ticket_ids;
        let listed =
            |id: &String| v1::MatchedTicket { ticket_id: id.clone(), subject: String::new() };
        let mut tickets = Vec::from_iter(ids.iter().take(LISTED_TICKETS_MAX).map(listed));
        if let Some(own) = tickets.first_mut() {
            own.subject.clone_from(&self.request.subject);
        }

        v1::CustomerMatch {
            match_id: self.id(),
            name: self.request.customer_name.clone(),
            identities: vec![v1::Identity { account, address, verified: false }],
            confirmed: self.is_confirmed,
            tickets,
            has_more_tickets: ids.len() > LISTED_TICKETS_MAX,
            conversation_count: self.request.conversation_ids.len() as u32,
            single_request: true,
            ..v1::CustomerMatch::default()
        }
    }
}

impl Customers {
    /// Returns the request that an identity stands for, and the service that owns its ticket.
    pub(crate) async fn request_of(
        &self,
        stand_in: &Address,
    ) -> Result<Option<(SingleRequest, Arc<dyn PersonalData>)>, Refusal> {
        let ticket_id = SingleRequest::ticket_of(stand_in).unwrap_or_default();
        for service in self.personal_data() {
            let found = service.find_request(ticket_id).await?;
            if let Some(request) = found {
                return Ok(Some((request, service)));
            }
        }
        Ok(None)
    }

    /// Returns those of a request's conversations that are neither deleted nor erased.
    pub(crate) async fn conversations_in(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<ConversationSummary>, Refusal> {
        let mut found = Vec::new();
        for id in &request.conversation_ids {
            match self.context.api.conversation_as_system(id).await {
                // A ticket that was given to another customer still names its earlier conversations.
                Ok(conversation) if Address::of(&conversation) != request.customer => {}
                Ok(conversation) => found.push(conversation),
                Err(refused) if is_conversation_gone(&refused) => {}
                Err(refused) => return Err(refused),
            }
        }
        Ok(found)
    }

    /// Returns what all services store about a request.
    pub(crate) async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let services = self.personal_data();
        let mut exports = Vec::new();
        for service in &services {
            exports.push(service.export_request(request));
        }
        Ok(try_join_all(exports).await?.concat())
    }

    /// Erases the request that an identity stands for. `cell` is that of its job.
    pub(crate) async fn erase_request(&self, cell: u32, stand_in: &Address) -> Result<(), Refusal> {
        // With this tombstone, a restore repeats the erasure.
        let now_ms = self.context.now_ms();
        let mut writes = OrderedWrites::new(self);
        self.add_tombstone(cell, &hash_of(stand_in), now_ms, writes.to(cell).await?).await?;
        let Some((request, owner)) = self.request_of(stand_in).await? else {
            return writes.commit().await.map(drop);
        };

        let mut conversations = self.conversations_in(&request).await?;
        for conversation in &conversations {
            let (home, id) = SingleRequest::tombstone_of(conversation)?;
            self.add_tombstone(home, &id, now_ms, writes.to(home).await?).await?;
        }
        writes.commit().await?;
        conversations.retain(|conversation| !has_ended(conversation.state()));
        self.end_all(&conversations).await?;

        self.forget_name(&request).await?;

        let store = &self.context.store;
        let mut others = self.personal_data();
        others.retain(|service| !Arc::ptr_eq(service, &owner));
        let mut erasures = Vec::new();
        for service in &others {
            erasures.push(store.read_write_after_barriers(service.erase_request(&request)));
        }
        join_all(erasures).await.into_iter().collect::<Result<(), Refusal>>()?;
        owner.erase_request(&request).await
    }

    /// Removes the name that a shared identity's profile has taken from a request. The next request
    /// gives it another.
    async fn forget_name(&self, request: &SingleRequest) -> Result<(), Refusal> {
        let Some(found) = self.lookup(&request.customer).await?.profile else {
            return Ok(());
        };
        let name = &request.customer_name;
        let is_from_request =
            found.value.is_automatic() || request.customer.customer.starts_with(ANONYMOUS_PREFIX);
        if !is_from_request || name.is_empty() || found.value.details().name != *name {
            return Ok(());
        }

        let mut profile = found.value.clone();
        profile.details.get_or_insert_default().name.clear();
        profile.revision = self.context.store.era().next(profile.revision);
        let mut writes = Transaction::default();
        writes.update(&found, &profile).use_reserve();
        self.commit(cell_of(&profile.id)?, writes).await
    }
}
