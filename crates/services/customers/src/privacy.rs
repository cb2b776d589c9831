//! Exports and erases everything that is stored about a customer.
//!
//! Erasure goes from the leaves to the root: the other services need the conversations' IDs, which
//! the tombstones hide, and a repeat needs the profile. So it can be repeated after any step.
//!
//! A profile is optional: tickets and transcripts can outlive it, and a ticket does not create one.
//!
//! Until the tombstones are written, a service can still read a conversation and store something
//! about it, such as a translation. The services therefore erase once more after that. A ticket can also
//! open a conversation until it is deleted, so the erasure repeats while one is open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use futures::future::try_join_all;
use proto_api::v1::{
    ConversationState, ConversationSummary, EndConversationRequest, ErrorReason,
    ListConversationsRequest, ListConversationsResponse, Refusal,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, internal, refusal};
use requests::{customer_records, limits, validate};
use serde_json::{Value, json};
use service_kit::{
    Address, DAY_MS, DataSubject, Event, PersonalData, Stored, Transaction, invalid_page_token,
    not_allowed, principal,
};

use crate::directory::{busy, within_lease};
use crate::history::{ended_request, open_request};
use crate::model::{address_of, cell_of, hash_of};
use crate::stored::{Erasure, Profile};
use crate::{Service, v1};

/// Starts the token of a further page of open conversations. A customer has one for each mail thread.
const OPEN_PAGE: &str = "open/";
const CONCURRENT_ENDS: usize = 32;
/// How often an erasure runs before it gives up on a customer who keeps opening conversations.
const ROUNDS_MAX: usize = 3;

// A tombstone never expires, because a backup or a longer retention can outlast any fixed time.
service_kit::entity!(|erasure| Erasure {
    kind: customer_records::TOMBSTONE,
    reserved: true,
    id: erasure.id.clone(),
});

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ExportCustomerRequest => export(service, request, call).await,
    v1::EraseCustomerRequest => erase(service, request, call).await,
});

/// Refuses a list that lacks some cells' conversations, or some that are being repaired.
fn require_complete(missing_cells: &[String], damaged: u32) -> Result<(), Refusal> {
    let message = match (missing_cells, damaged) {
        ([], 0) => return Ok(()),
        ([], _) => "some of the customer's conversations are being repaired; retry".to_owned(),
        (cells, _) => format!("no response from {}; retry later", cells.join(", ")),
    };
    Err(refusal(ErrorReason::QuorumLost, message).retry(limits::RETRY_QUORUM_MS))
}

/// The customer that a request names.
enum Target {
    /// The ID of a profile.
    Profile(String),
    /// An identity that has no profile.
    Identity(Address),
}

impl Service {
    async fn target(&self, id: &str, key: Option<&v1::IdentityKey>) -> Result<Target, Refusal> {
        if id.is_empty() == key.is_none() {
            let problem = "or identity is required; set only one of them";
            return Err(field_invalid("customer_id", problem));
        }
        if key.is_none() {
            return Ok(Target::Profile(id.to_owned()));
        }
        let identity = address_of(key)?;
        // The audit log names a customer only by the request's `customer_id`.
        if self.lookup(&identity).await?.profile.is_some() {
            return Err(field_invalid("identity", "has a profile; set customer_id instead"));
        }
        Ok(Target::Identity(identity))
    }

    fn personal_data(&self) -> Vec<Arc<dyn PersonalData>> {
        let services = self.context.links.personal_data.lock();
        services.iter().filter_map(Weak::upgrade).collect()
    }

    async fn list_open(
        &self,
        identity: &Address,
        token: &str,
    ) -> Result<ListConversationsResponse, Refusal> {
        let request =
            ListConversationsRequest { page_token: token.to_owned(), ..open_request(identity) };
        let found = self.context.api.call_as_system(&request).await?;
        require_complete(&found.missing_cells, 0)?;
        Ok(found)
    }

    /// Returns all of an identity's conversations that have not ended for the customer.
    async fn unended(&self, identity: &Address) -> Result<Vec<ConversationSummary>, Refusal> {
        let mut found = Vec::new();
        let mut token = String::new();
        loop {
            let page = self.list_open(identity, &token).await?;
            found.extend(page.conversations);
            token = page.next_page_token;
            if token.is_empty() {
                found.retain(|open| open.state() != ConversationState::WrapUp);
                return Ok(found);
            }
        }
    }

    /// Returns a page of an identity's conversations, and the next page's token. The open ones come
    /// first.
    async fn list_page(
        &self,
        identity: &Address,
        token: &str,
    ) -> Result<(Vec<ConversationSummary>, String), Refusal> {
        let mut found = Vec::new();
        let mut request = ended_request(identity);
        if token.is_empty() || token.starts_with(OPEN_PAGE) {
            let open_token = token.strip_prefix(OPEN_PAGE).unwrap_or_default();
            let open = self.list_open(identity, open_token).await?;
            if !open.next_page_token.is_empty() {
                return Ok((open.conversations, format!("{OPEN_PAGE}{}", open.next_page_token)));
            }
            found = open.conversations;
        } else {
            token.clone_into(&mut request.page_token);
        }
        let ended = self.context.api.call_as_system(&request).await?;
        require_complete(&ended.missing_cells, ended.damaged)?;
        let has_ended = |id: &str| {
            ended.conversations.iter().any(|conversation| conversation.conversation_id == id)
        };
        found.retain(|open| !has_ended(&open.conversation_id));
        found.extend(ended.conversations);
        Ok((found, ended.next_page_token))
    }

    /// Returns all conversations of an identity, and when the last ended one was opened.
    async fn subject(&self, identity: Address) -> Result<(DataSubject, u64), Refusal> {
        let mut conversation_ids = Vec::new();
        let mut latest_ms = 0;
        let mut token = String::new();
        loop {
            let (page, next) = self.list_page(&identity, &token).await?;
            for conversation in page {
                if conversation.ended_wall_ms != 0 {
                    latest_ms = conversation.opened_wall_ms.max(latest_ms);
                }
                conversation_ids.push(conversation.conversation_id);
            }
            if next.is_empty() {
                let subject = DataSubject { identity, conversation_ids };
                return Ok((subject, latest_ms));
            }
            token = next;
        }
    }

    /// Returns the records of the merged profiles and of the other services, by kind.
    async fn other_records(&self, profile: &Profile) -> Result<String, Refusal> {
        let mut records: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
        for merged in &profile.merged {
            let found = self.read(&merged.id).await?;
            let details = found.map(|found| found.value.details()).unwrap_or_default();
            records.entry("merged_profile").or_default().push(json!({
                "customerId": merged.id, "name": details.name, "language": details.language,
                "region": details.region, "timeZone": details.time_zone, "level": details.level,
                "tags": details.tags, "fields": details.fields, "externalId": details.external_id,
            }));
        }
        for identity in profile.identities() {
            let (subject, _) = self.subject(identity).await?;
            for service in self.personal_data() {
                for (kind, value) in service.export(&subject).await? {
                    records.entry(kind).or_default().push(value);
                }
            }
        }
        Ok(json!(records).to_string())
    }

    /// Returns true if an export of the identity would contain a conversation or a record.
    async fn has_data(&self, identity: Address) -> Result<bool, Refusal> {
        let (subject, _) = self.subject(identity).await?;
        if !subject.conversation_ids.is_empty() {
            return Ok(true);
        }
        for service in self.personal_data() {
            if !service.export(&subject).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn erase_in_services(&self, subject: &DataSubject) -> Result<(), Refusal> {
        for service in self.personal_data() {
            service.erase(subject).await?;
        }
        Ok(())
    }

    async fn end(&self, open: &ConversationSummary) -> Result<(), Refusal> {
        let request = EndConversationRequest {
            conversation_id: open.conversation_id.clone(),
            request_id: self.context.env.random.uuid(),
            supervisor: "system".to_owned(),
            reason: "The customer's data was erased.".to_owned(),
        };
        match self.context.api.call_as_system(&request).await {
            Err(refused) if refused.reason() != ErrorReason::ConversationClosed => Err(refused),
            _ => Ok(()),
        }
    }

    async fn erase_identity(&self, identity: Address) -> Result<(), Refusal> {
        let mut open = self.unended(&identity).await?;
        for _ in 0..ROUNDS_MAX {
            self.erase_once(identity.clone(), &open).await?;
            open = self.unended(&identity).await?;
            if open.is_empty() {
                return Ok(());
            }
        }
        Err(busy())
    }

    async fn erase_once(
        &self,
        identity: Address,
        open: &[ConversationSummary],
    ) -> Result<(), Refusal> {
        let mut latest_ms = self.context.now_ms();
        for batch in open.chunks(CONCURRENT_ENDS) {
            let mut ends = Vec::new();
            for conversation in batch {
                latest_ms = latest_ms.max(conversation.opened_wall_ms);
                ends.push(self.end(conversation));
            }
            try_join_all(ends).await?;
        }
        let mut cells = BTreeSet::from_iter(self.cells(&identity)?);
        let (subject, opened_ms) = self.subject(identity).await?;
        self.erase_in_services(&subject).await?;
        for id in &subject.conversation_ids {
            cells.insert(validate::conversation(id)?.cell.0);
        }
        let id = hash_of(&subject.identity);
        for cell in cells {
            let before = self.context.store.get::<Erasure>(cell, &id).await?;
            let earlier_ms = before.as_ref().map_or(0, |erasure| erasure.value.erased_wall_ms);
            let tombstone = Erasure {
                // A cell's clock can be ahead of this node's.
                erased_wall_ms: latest_ms.max(opened_ms).max(earlier_ms),
                id: id.clone(),
            };
            let mut writes = Transaction::default();
            writes.create_or_update(before.as_ref(), &tombstone);
            self.commit(cell, writes).await?;
        }
        self.erase_in_services(&subject).await
    }

    /// Empties the record of a merged profile. For a repeat, its ID still resolves for a while.
    async fn erase_merged(&self, id: &str, merged_into: &str) -> Result<(), Refusal> {
        if self.read(id).await?.is_none() {
            return Ok(());
        }
        let mut writes = Transaction::default();
        writes.put(&Profile {
            merged_into: merged_into.to_owned(),
            expires_wall_ms: self.context.now_ms() + 7 * DAY_MS,
            ..Profile::new(id.to_owned(), 0)
        });
        writes.use_reserve();
        self.commit(cell_of(id)?, writes).await
    }
}

async fn export(
    service: &Service,
    request: &v1::ExportCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::ExportCustomerResponse, Refusal> {
    let profile = match service.target(&request.customer_id, request.identity.as_ref()).await? {
        Target::Profile(id) => service.visible(&id, call).await?.value,
        Target::Identity(identity) => {
            let mut unsaved = Profile::default();
            unsaved.add(&identity)?;
            unsaved
        }
    };
    // A customer who merely claimed an address must not receive its owner's conversations.
    if let Some(claimed) = (profile.members.iter()).find(|member| !profile.is_established(member)) {
        return Err(not_allowed(format!(
            "the identity on {} may be another person's; verify or remove it before the export",
            claimed.account
        )));
    }
    // The token is the number of an identity, and the archive's token for that identity.
    let (number, token) = match request.page_token.as_str() {
        "" => ("0", ""),
        token => token.split_once(':').unwrap_or_default(),
    };
    let number: usize = number.parse().map_err(|_| invalid_page_token())?;
    let identity = profile.members.get(number).ok_or_else(invalid_page_token)?.identity();
    let (conversations, next) = service.list_page(&identity, token).await?;
    let next_page_token = match next.is_empty() {
        false => format!("{number}:{next}"),
        true if number + 1 < profile.members.len() => format!("{}:", number + 1),
        true => String::new(),
    };
    let records_json = match request.page_token.is_empty() {
        true => service.other_records(&profile).await?,
        false => String::new(),
    };
    Ok(v1::ExportCustomerResponse {
        customer: (!profile.id.is_empty()).then(|| profile.to_api()),
        conversations,
        next_page_token,
        records_json,
    })
}

async fn erase(
    service: &Service,
    request: &v1::EraseCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::EraseCustomerResponse, Refusal> {
    let request_id = request.request_id.as_str();
    match service.target(&request.customer_id, request.identity.as_ref()).await? {
        Target::Profile(id) => erase_profile(service, &id, request_id, call).await,
        Target::Identity(identity) => {
            erase_without_profile(service, &identity, request_id, call).await
        }
    }
}

async fn erase_without_profile(
    service: &Service,
    identity: &Address,
    request_id: &str,
    call: &ForwardCall,
) -> Result<v1::EraseCustomerResponse, Refusal> {
    let cell = service.cells(identity)?.first().copied();
    let cell = cell.ok_or_else(|| internal("the cluster has no cell"))?;
    let rule = || async {
        let identities = u32::from(service.has_data(identity.clone()).await?);
        service.erase_identity(identity.clone()).await?;
        // The transaction carries only the audit entry and the response.
        let mut writes = Transaction::default();
        writes.use_reserve();
        Ok((writes, v1::EraseCustomerResponse { identities }))
    };
    within_lease(service.context.store.write(call, (cell, request_id), rule)).await
}

async fn erase_profile(
    service: &Service,
    id: &str,
    request_id: &str,
    call: &ForwardCall,
) -> Result<v1::EraseCustomerResponse, Refusal> {
    let rule = |found: Stored<Profile>| async move {
        let profile = &found.value;
        service.check_unlocked(profile)?;
        let mut erasures = Vec::new();
        for identity in profile.identities() {
            erasures.push(service.erase_identity(identity));
        }
        let identities = try_join_all(erasures).await?.len() as u32;
        for merged in &profile.merged {
            service.erase_merged(&merged.id, &profile.id).await?;
        }
        let mut writes = Transaction::default();
        writes.require_unchanged(&found);
        writes.delete::<Profile>(&profile.id);
        writes.put(&service.pointer_update(&profile.id, profile.members.clone()));
        writes.event(Event {
            kind: "customer.erased".to_owned(),
            subject: profile.id.clone(),
            principal: principal(call)?.label(),
            data: Vec::new(),
        });
        Ok((writes, v1::EraseCustomerResponse { identities }))
    };
    service.change(call, (id, request_id), rule).await
}
