//! The RPCs that export and erase everything that is stored about a customer. The erasure itself is
//! in [`crate::erasure`].
//!
//! A profile is optional: tickets and transcripts can outlive it, and a ticket does not create one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::try_join_all;
use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, ListConversationsRequest,
    ListConversationsResponse, Refusal,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, outcome_unknown, refusal};
use requests::limits;
use serde_json::{Value, json};
use service_kit::{
    Address, DataSubject, PersonalData, Stored, Transaction, has_ended, invalid_page_token,
    not_allowed, principal,
};
use tokio::time::timeout;

use crate::directory::{busy, within_lease};
use crate::history::{PAGE, ended_request, open_request};
use crate::model::{address_of, cell_of};
use crate::stored::{ErasureJob, Profile};
use crate::{Service, v1};

/// Starts the token of a further page of open conversations. A customer has one for each mail thread.
const OPEN_PAGE: &str = "open/";
/// The token of the first page of ended conversations, if the open ones have filled theirs.
const FIRST_ENDED_PAGE: &str = "ended";
/// How long `EraseCustomer` waits for the erasure to complete. It leaves time to say that it continues.
const ERASURE_WAIT: Duration = limits::SERVER_CALL_WAIT.saturating_sub(Duration::from_secs(8));

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ExportCustomerRequest => export(service, request, call).await,
    v1::EraseCustomerRequest => erase(service, request, call).await,
});

/// Refuses a list that lacks some cells' conversations, or some that are being repaired.
pub(crate) fn require_complete(missing_cells: &[String], damaged: u32) -> Result<(), Refusal> {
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

    pub(crate) fn personal_data(&self) -> Vec<Arc<dyn PersonalData>> {
        let services = self.context.links.personal_data.lock();
        services.iter().filter_map(Weak::upgrade).collect()
    }

    async fn list_open(
        &self,
        identity: &Address,
        token: &str,
        page_size: u32,
    ) -> Result<ListConversationsResponse, Refusal> {
        let page_token = token.to_owned();
        let request = ListConversationsRequest { page_token, page_size, ..open_request(identity) };
        let found = self.context.api.call_as_system(&request).await?;
        require_complete(&found.missing_cells, 0)?;
        Ok(found)
    }

    /// Returns all of an identity's conversations that have not ended for the customer.
    pub(crate) async fn unended(
        &self,
        identity: &Address,
    ) -> Result<Vec<ConversationSummary>, Refusal> {
        let mut found = Vec::new();
        let mut token = String::new();
        loop {
            let page = self.list_open(identity, &token, 0).await?;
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
        page_size: u32,
    ) -> Result<(Vec<ConversationSummary>, String), Refusal> {
        let size = PAGE.size(page_size);
        let mut found = Vec::new();
        let mut request = ended_request(identity);
        if token.is_empty() || token.starts_with(OPEN_PAGE) {
            let open_token = token.strip_prefix(OPEN_PAGE).unwrap_or_default();
            let open = self.list_open(identity, open_token, size as u32).await?;
            if !open.next_page_token.is_empty() {
                return Ok((open.conversations, format!("{OPEN_PAGE}{}", open.next_page_token)));
            }
            if open.conversations.len() >= size {
                return Ok((open.conversations, FIRST_ENDED_PAGE.to_owned()));
            }
            found = open.conversations;
        } else if token != FIRST_ENDED_PAGE {
            token.clone_into(&mut request.page_token);
        }
        request.page_size = (size - found.len()) as u32;
        let ended = self.context.api.call_as_system(&request).await?;
        require_complete(&ended.missing_cells, ended.damaged)?;
        let is_listed = |id: &str| {
            ended.conversations.iter().any(|conversation| conversation.conversation_id == id)
        };
        found.retain(|open| !is_listed(&open.conversation_id));
        found.extend(ended.conversations);
        Ok((found, ended.next_page_token))
    }

    /// Returns all conversations of an identity, and when the last ended one was opened.
    pub(crate) async fn subject(&self, identity: Address) -> Result<(DataSubject, u64), Refusal> {
        let mut conversation_ids = Vec::new();
        let mut latest_ms = 0;
        let mut token = String::new();
        loop {
            let (page, next) = self.list_page(&identity, &token, 0).await?;
            for conversation in page {
                if conversation.ended_wall_ms != 0 || has_ended(conversation.state()) {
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
        let mut exports = Vec::new();
        for identity in profile.identities() {
            exports.push(async move {
                let (subject, _) = self.subject(identity).await?;
                self.export_from_services(&subject).await
            });
        }
        for (kind, value) in try_join_all(exports).await?.into_iter().flatten() {
            records.entry(kind).or_default().push(value);
        }
        Ok(json!(records).to_string())
    }

    /// Asks all services at once. Their reads of one subject share a barrier for each cell.
    async fn export_from_services(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let services = self.personal_data();
        let mut exports = Vec::new();
        for service in &services {
            exports.push(service.export(subject));
        }
        let found = self.context.store.read_after_barriers(try_join_all(exports)).await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns true if an export of the identity would contain a conversation or a record.
    async fn has_data(&self, identity: Address) -> Result<bool, Refusal> {
        let (subject, _) = self.subject(identity).await?;
        if !subject.conversation_ids.is_empty() {
            return Ok(true);
        }
        Ok(!self.export_from_services(&subject).await?.is_empty())
    }

    /// Refuses to erase a profile that only claims an identity from which a person has written.
    async fn check_claims_unused(&self, profile: &Profile) -> Result<(), Refusal> {
        for identity in profile.identities() {
            if !profile.only_claims(&identity) {
                continue;
            }
            let (conversations, next) = self.list_page(&identity, "", 0).await?;
            // A mail whose sender is not proven leaves its conversation outbound.
            let is_written = |conversation: &ConversationSummary| {
                !conversation.outbound || conversation.thread.starts_with("mail:")
            };
            if !next.is_empty() || conversations.iter().any(is_written) {
                return Err(not_allowed(format!(
                    "the identity on {} has requests that may be another person's; verify or \
                     remove it before the erasure",
                    identity.account
                )));
            }
        }
        Ok(())
    }

    /// Waits for an erasure that a client has asked for.
    async fn await_erasure(&self, cell: u32, id: &str) -> Result<(), Refusal> {
        let unfinished = |_| Refusal {
            message:
                "the erasure has begun but is not complete, because sites are distant or a cell \
                      does not respond; it continues by itself; repeat the request to wait for it"
                    .to_owned(),
            ..outcome_unknown().with("cause", "erasureRunning")
        };
        timeout(ERASURE_WAIT, self.until_erased(cell, id)).await.map_err(unfinished)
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
    let (conversations, next) = service.list_page(&identity, token, request.page_size).await?;
    let next_page_token = if !next.is_empty() {
        format!("{number}:{next}")
    } else if number + 1 < profile.members.len() {
        format!("{}:", number + 1)
    } else {
        String::new()
    };
    let records_json = if request.page_token.is_empty() {
        service.other_records(&profile).await?
    } else {
        String::new()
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
    let store = &service.context.store;
    let home = service.erasure_cell(identity)?;
    let cell = service.context.cell_for_request(call, request_id, &identity.account, home).await?;
    let job = ErasureJob::of_identity(identity, principal(call)?.label(), &service.context);
    let rule = || async {
        let mut writes = Transaction::default();
        writes.use_reserve();
        if store.get::<ErasureJob>(cell, &job.id).await?.is_some() {
            return Ok((writes, v1::EraseCustomerResponse { identities: 1 }));
        }
        writes.create(&job);
        let identities = u32::from(service.has_data(identity.clone()).await?);
        Ok((writes, v1::EraseCustomerResponse { identities }))
    };
    let response = within_lease(store.write(call, cell, request_id, rule)).await?;
    service.await_erasure(cell, &job.id).await?;
    Ok(response)
}

async fn erase_profile(
    service: &Service,
    id: &str,
    request_id: &str,
    call: &ForwardCall,
) -> Result<v1::EraseCustomerResponse, Refusal> {
    let target = service.resolve(id).await?;
    let target = &target.map_or_else(|| id.to_owned(), |found| found.value.id);
    let rule = |found: Stored<Profile>| async move {
        let profile = &found.value;
        // After a merge in the meantime, this call would wait for the wrong job.
        if profile.id != *target {
            return Err(busy());
        }
        let running = service.context.store.get::<ErasureJob>(cell_of(&profile.id)?, &profile.id);
        let mut writes = Transaction::default();
        if running.await?.is_none() {
            service.check_unlocked(profile)?;
            Box::pin(service.check_claims_unused(profile)).await?;
            // The lock keeps the identities as they are until the erasure deletes the profile.
            let locked = Profile {
                merged_into: String::new(),
                locked_until_wall_ms: u64::MAX,
                ..profile.clone()
            };
            let requested_by = principal(call)?.label();
            writes.update(&found, &locked);
            writes.create(&ErasureJob::of_profile(profile, requested_by, &service.context));
        }
        writes.use_reserve();
        let identities = profile.members.len() as u32;
        Ok((writes, v1::EraseCustomerResponse { identities }))
    };
    let response = service.change(call, id, request_id, rule).await?;
    service.await_erasure(cell_of(target)?, target).await?;
    Ok(response)
}
