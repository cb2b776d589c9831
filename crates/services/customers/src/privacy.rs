//! The request to erase a customer, and what it shares with [`export`]: the customer that it
//! names, and their conversations. The erasure itself is in [`erasure`].
//!
//! A profile is optional: tickets and transcripts can outlive it, and a ticket does not create one.
//!
//! Each [match](matches) gets a job of its own, in its own cell, so that no address leaves its
//! residency. The job for the request is created last and waits for the others. A request that fails
//! before that has not reported success, and its repeat finds what is left.

pub(crate) mod erasure;
pub(crate) mod export;
pub(crate) mod matches;
mod ordered_writes;
pub(crate) mod portable_erasures;
pub(crate) mod restored;
mod single_requests;

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::try_join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use kit::{Address, DataSubject, PersonalData, Transaction, has_ended, not_allowed, principal};
use ports::requests::errors::{RefusalExt as _, field_invalid, internal, outcome_unknown, refusal};
use ports::requests::limits;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, ListConversationsRequest,
    ListConversationsResponse, Refusal,
};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::{Instant, timeout_at};
use types::version::VERSION_11;

use crate::directory::{busy, within_lease};
use crate::history::{PAGE, ended_request, open_request};
use crate::model::{cell_of, hash_of};
use crate::privacy::matches::{CONCURRENT_MATCHES, Match, Matches};
use crate::stored::{AwaitedJob, ErasureJob, Profile};
use crate::{Customers, contact_address, v1};

/// Starts the token of a further page of open conversations. A customer has one for each mail thread.
const OPEN_PAGE: &str = "open/";
/// The token of the first page of ended conversations, if the open ones have filled theirs.
const FIRST_ENDED_PAGE: &str = "ended";
/// How long `EraseCustomer` waits for the erasure to complete. It leaves time to say that it continues.
const ERASURE_WAIT: Duration = limits::SERVER_CALL_WAIT.saturating_sub(Duration::from_secs(8));
/// When that wait ends at the latest, if finding the matches has taken long.
const CALL_TIME_MAX: Duration = limits::SERVER_CALL_WAIT.saturating_sub(Duration::from_secs(2));

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::EraseCustomerRequest => Box::pin(erase(service, request, call)).await,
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
pub(crate) enum Target {
    /// The ID of a profile.
    Profile(String),
    /// An identity that has no profile, and the other spellings that the request can mean.
    Identity(Address, Vec<Address>),
    /// An email address or a phone number, on every account.
    Address(String),
    /// The ID of a ticket, for its request alone.
    Request(String),
}

/// Returns true for a text like `T1-1042`.
pub fn is_ticket_id(text: &str) -> bool {
    let numbers = text.strip_prefix('T').and_then(|rest| rest.split_once('-'));
    numbers
        .is_some_and(|(cell, number)| cell.parse::<u32>().is_ok() && number.parse::<u64>().is_ok())
}

impl Customers {
    pub(crate) async fn target(
        &self,
        id: &str,
        key: Option<&v1::IdentityKey>,
    ) -> Result<Target, Refusal> {
        if id.is_empty() == key.is_none() {
            let problem = "or identity is required; set only one of them";
            return Err(field_invalid("customer_id", problem));
        }
        if key.is_none() {
            return Ok(Target::Profile(id.to_owned()));
        }
        if let Some(key) = key.filter(|key| key.account.is_empty()) {
            if is_ticket_id(&key.address) {
                return Ok(Target::Request(key.address.clone()));
            }
            let problem = "must be an email address, a number like +4930123456 or a ticket's ID, or \
                           have an account";
            let address = contact_address(&key.address);
            return address.map(Target::Address).ok_or_else(|| field_invalid("identity", problem));
        }
        let mut spellings = self.spellings_of_key(key).await?;
        for spelling in &spellings {
            // The audit log names a customer only by the request's `customer_id`.
            if self.lookup(spelling).await?.profile.is_some() {
                return Err(field_invalid("identity", "has a profile; set customer_id instead"));
            }
        }
        Ok(Target::Identity(spellings.remove(0), spellings))
    }

    pub(crate) fn personal_data(&self) -> Vec<Arc<dyn PersonalData>> {
        let services = self.context.extensions.personal_data.lock();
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
    pub(crate) async fn list_page(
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

    /// Returns the identities that the named profile has without proof, apart from those whose
    /// address the request covers anyway.
    pub(crate) fn claims_in(&self, matches: &Matches) -> Vec<Address> {
        let mut claims = Vec::new();
        for found in &matches.all {
            claims.extend(found.identities().into_iter().filter(|own| found.only_claims(own)));
        }
        let is_followed = |address: String| matches.addresses.contains(&address);
        claims.retain(|identity| !self.address_in(identity).is_some_and(is_followed));
        claims
    }

    /// Refuses to erase a profile that only claims an identity from which a person has written.
    async fn check_claims_unused(&self, matches: &Matches) -> Result<(), Refusal> {
        for identity in self.claims_in(matches).iter().flat_map(|own| self.spellings(own)) {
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

    /// Returns where the job for a request is. A repeat of the request gets the same answer.
    async fn job_for(
        &self,
        target: &Target,
        request_id: &str,
        call: &ForwardCall,
    ) -> Result<AwaitedJob, Refusal> {
        match target {
            Target::Profile(id) => {
                // A profile that no longer exists may still have the receipt of this request.
                let id = self.resolve(id).await?.map_or_else(|| id.clone(), |found| found.value.id);
                let cell = cell_of(&id)?;
                if !self.context.store.cells().contains(&cell) {
                    self.visible(&id, call).await?;
                }
                Ok(AwaitedJob { cell, id })
            }
            Target::Identity(identity, _) => {
                let home = self.erasure_cell(identity)?;
                let cell = self.context.cell_for_request(call, request_id, &identity.account, home);
                Ok(AwaitedJob { cell: cell.await?, id: hash_of(identity) })
            }
            Target::Address(name) | Target::Request(name) => {
                let cell = self.context.cluster.first_cell();
                let cell = cell.ok_or_else(|| internal("the cluster has no cell"))?;
                Ok(AwaitedJob { cell, id: identity_id("", name) })
            }
        }
    }

    /// Returns the writes that create the job at `at` for a match, or for no one, unless it exists.
    /// In both cases, it then waits for `awaited`.
    async fn job_writes(
        &self,
        at: &AwaitedJob,
        found: Option<&Match>,
        awaited: Vec<AwaitedJob>,
        call: &ForwardCall,
    ) -> Result<Transaction, Refusal> {
        let mut writes = Transaction::default();
        writes.use_reserve();
        if let Some(running) = self.context.store.get::<ErasureJob>(at.cell, &at.id).await? {
            let mut job = running.value.clone();
            job.awaited
                .extend(awaited.into_iter().filter(|new| !running.value.awaited.contains(new)));
            if job != running.value {
                writes.update(&running, &job);
            }
            return Ok(writes);
        }

        let identities = found.map(|found| self.spellings_in(found)).unwrap_or_default();
        let requested_by = principal(call)?.label();
        let mut job = ErasureJob::new(at.id.clone(), identities, requested_by, &self.context);
        job.awaited = awaited;
        if let Some(read) = found.and_then(|found| found.profile.as_ref()) {
            // After a merge or an edit in the meantime, the job would have the wrong identities.
            let current = self.read(&at.id).await?.filter(|current| {
                current.value.id == read.value.id && current.value.revision == read.value.revision
            });
            let current = current.ok_or_else(busy)?;
            self.check_unlocked(&current.value)?;
            // The lock keeps the identities as they are until the erasure deletes the profile.
            let locked = Profile {
                merged_into: String::new(),
                locked_until_wall_ms: u64::MAX,
                ..current.value.clone()
            };
            writes.update(&current, &locked);
            job.profile_id.clone_from(&at.id);
        }
        writes.create(&job);
        Ok(writes)
    }

    /// Starts the job of a match that the request does not name. It commits with an audit entry, like
    /// the request's own.
    async fn start_job(
        &self,
        found: &Match,
        request_id: &str,
        call: &ForwardCall,
    ) -> Result<AwaitedJob, Refusal> {
        let at = match &found.profile {
            Some(read) => AwaitedJob { cell: cell_of(&read.value.id)?, id: read.value.id.clone() },
            None => AwaitedJob { cell: self.erasure_cell(&found.found_as)?, id: found.id() },
        };
        let rule =
            || async { Ok((self.job_writes(&at, Some(found), Vec::new(), call).await?, ())) };
        let part_id = identity_id(request_id, &at.id);
        self.context.store.write(call, at.cell, &part_id, rule).await?;
        Ok(at)
    }

    /// Starts the jobs of the other matches, and returns the writes that create the request's own.
    async fn decide_erasure(
        &self,
        target: &Target,
        at: &AwaitedJob,
        request: &v1::EraseCustomerRequest,
        call: &ForwardCall,
    ) -> Result<(Transaction, v1::EraseCustomerResponse), Refusal> {
        let matches = self.chosen_matches(target, &request.match_ids, call).await?;
        self.check_claims_unused(&matches).await?;
        let listed = matches.all.iter().filter(|found| found.is_listed);
        let mut identities: u32 = listed.map(|found| found.shown_identities().len() as u32).sum();
        if let Target::Identity(identity, _) = target {
            let spellings = self.spellings(identity).into_iter();
            let has_data = try_join_all(spellings.map(|spelling| self.has_data(spelling))).await?;
            identities -= u32::from(!has_data.contains(&true));
        }

        // An older node would neither erase a single request nor heed its tombstones.
        if !matches.requests.is_empty() && self.context.cluster.cluster_version() < VERSION_11 {
            return Err(not_allowed(
                "the address has a request in a shared browser or from a contact form; finalize \
                 the upgrade before you erase it",
            ));
        }
        let stand_ins = matches.requests.iter().map(|found| found.stand_in.clone());
        let stand_ins = Vec::from_iter(stand_ins.map(Match::of_identity));
        identities += stand_ins.len() as u32;

        let mut all = matches.all.iter();
        let named = if matches!(target, Target::Address(_)) { None } else { all.next() };
        // A job removes its addresses from the visitors, whom a repeat would then no longer find.
        let has_address = |found: &&Match| {
            found.identities().iter().any(|identity| self.address_in(identity).is_some())
        };
        let (later, mut first): (Vec<&Match>, Vec<&Match>) = all.partition(has_address);
        first.extend(&stand_ins);
        let mut awaited = Vec::new();
        for wave in [first, later] {
            let mut starts = Vec::new();
            for found in wave {
                starts.push(self.start_job(found, &request.request_id, call));
            }
            let started = stream::iter(starts).buffered(CONCURRENT_MATCHES);
            awaited.extend(started.try_collect::<Vec<_>>().await?);
        }

        let writes = self.job_writes(at, named, awaited, call).await?;
        Ok((writes, v1::EraseCustomerResponse { identities }))
    }

    /// Waits for an erasure that a client has asked for.
    async fn await_erasure(&self, job: &AwaitedJob, deadline: Instant) -> Result<(), Refusal> {
        let unfinished = |_| Refusal {
            message:
                "the erasure has begun but is not complete, because sites are distant or a cell \
                      does not respond; it continues by itself; repeat the request to wait for it"
                    .to_owned(),
            ..outcome_unknown().with("cause", "erasureRunning")
        };
        timeout_at(deadline, self.until_erased(job.cell, &job.id)).await.map_err(unfinished)
    }
}

async fn erase(
    service: &Customers,
    request: &v1::EraseCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::EraseCustomerResponse, Refusal> {
    let target = service.target(&request.customer_id, request.identity.as_ref()).await?;
    let at = service.job_for(&target, &request.request_id, call).await?;
    let rule = || Box::pin(service.decide_erasure(&target, &at, request, call));
    let write = service.context.store.write(call, at.cell, &request.request_id, rule);
    let started = Instant::now();
    let response = within_lease(write).await?;
    let deadline = (Instant::now() + ERASURE_WAIT).min(started + CALL_TIME_MAX);
    service.await_erasure(&at, deadline).await?;
    Ok(response)
}
