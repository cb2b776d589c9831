//! Reads, creates and edits single profiles.

use std::sync::Arc;

use kit::{
    Address, Entity as _, Reference, Stored, Transaction, check_revision, not_allowed, principal,
    require,
};
use ports::requests::errors::{already_exists, field_invalid, not_found};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::access::{outside_scope, require_may_verify, require_supervisor};
use crate::directory::within_lease;
use crate::model::profile_id;
use crate::stored::{Details, Profile};
use crate::{Customers, crm, v1};

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::GetCustomerRequest where cell = kit::conversation_cell(&request.conversation_id)
        => get(service, request, call).await,
    v1::CreateCustomerRequest where cell = service.common_cell(&[], &request.identities)
        => create(service, request, call).await,
    v1::UpdateCustomerRequest where cell = service.common_cell(&[&request.customer_id], &[])
        => update(service, request, call).await,
    v1::AddIdentityRequest
        where cell = service.common_cell(&[&request.customer_id], request.identity.as_slice())
        => add(service, request, call).await,
    v1::RemoveIdentityRequest where cell = service.common_cell(&[&request.customer_id], &[])
        => remove(service, request, call).await,
});

async fn get(
    service: &Customers,
    request: &v1::GetCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::GetCustomerResponse, Refusal> {
    let caller = principal(call)?;
    let id = &request.customer_id;
    let conversation_id = &request.conversation_id;
    let external_id = &request.external_id;
    let omitted = (id.is_empty(), conversation_id.is_empty(), external_id.is_empty());
    let profile = match (&request.identity, omitted) {
        (None, (false, true, true)) => service.visible(id, call).await?.value,
        (Some(key), (true, true, true)) => {
            let mut found = None;
            for spelling in service.spellings_of_key(Some(key)).await? {
                if found.is_none() {
                    found = service.lookup(&spelling).await?.profile;
                }
            }
            let found = service.if_visible(caller, found).await?;
            found.ok_or_else(|| not_found(Profile::KIND, "with this identity"))?.value
        }
        (None, (true, false, true)) => {
            let api = &service.context.api;
            let conversation = api.conversation_as_caller(conversation_id, call).await?;
            let profile = service.profile_for(&conversation).await?;
            if conversation.outbound && !service.sees(caller, &profile).await? {
                return Err(not_found(Profile::KIND, "of this conversation"));
            }
            profile
        }
        (None, (true, true, false)) => {
            let found = Box::pin(service.with_external_id(external_id, caller)).await?;
            found.ok_or_else(|| not_found(Profile::KIND, "with this external ID"))?.value
        }
        _ => {
            let problem =
                "or identity, conversation_id or external_id is required; set only one of them";
            return Err(field_invalid("customer_id", problem));
        }
    };
    let customer = Some(describe(service, &profile));
    Ok(v1::GetCustomerResponse { customer, has_crm: crm::is_connected(service)? })
}

pub(crate) fn describe(service: &Customers, profile: &Profile) -> v1::Customer {
    let mut customer = profile.to_api();
    // A caller can forge their number, even if it is known to be the customer's.
    for identity in &mut customer.identities {
        identity.verified &= !service.context.is_phone_line(&identity.account);
    }
    customer
}

impl Customers {
    /// Returns a profile that a call has created or changed, if its caller may see it.
    pub(crate) async fn written(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<Option<v1::Customer>, Refusal> {
        let read = async { Ok(Some(describe(self, &self.visible(id, call).await?.value))) };
        self.context.store.read_back(read).await
    }
}

/// Validates an identity and the caller's right to mark it as verified.
pub(crate) async fn parse_identity(
    service: &Customers,
    given: &v1::Identity,
    call: &ForwardCall,
) -> Result<Address, Refusal> {
    if given.verified {
        require_may_verify(principal(call)?)?;
    }
    service.parse_identity("address", &given.account, &given.address).await
}

/// Sets a profile's details. The level, the organization and the external ID need a supervisor.
pub(crate) async fn set_details(
    service: &Customers,
    profile: &mut Profile,
    details: &Details,
    call: &ForwardCall,
) -> Result<(), Refusal> {
    let before = profile.details();
    if before.level != details.level || before.external_id != details.external_id {
        require_supervisor(principal(call)?)?;
    }

    // A client that knows no organizations must not remove one. An empty form decides on none only
    // if there was one, so that a domain can still give it later.
    let mut details = details.clone();
    if details.organization.is_none() || details.organization() == before.organization() {
        details.organization = before.organization;
    } else {
        require_supervisor(principal(call)?)?;
        service.adopt_organization(&mut details).await?;
    }
    profile.details = Some(details);
    Ok(())
}

async fn create(
    service: &Customers,
    request: &v1::CreateCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::CreateCustomerResponse, Refusal> {
    let created = match service.context.store.remembered(call, &request.request_id).await? {
        Some(earlier) => earlier,
        None => insert(service, request, call).await?,
    };
    service.settle(&created.id).await;
    let customer = service.written(&created.id, call).await?;
    Ok(v1::CreateCustomerResponse { customer_id: created.id, customer })
}

async fn insert(
    service: &Customers,
    request: &v1::CreateCustomerRequest,
    call: &ForwardCall,
) -> Result<Reference, Refusal> {
    let caller = principal(call)?;
    let details = Details::parse(request.details.as_ref())?;
    let first = request.identities.first().cloned().unwrap_or_default();
    let first = parse_identity(service, &first, call).await?;
    let home = service.home_cell(&first)?;
    let cell =
        service.context.cell_for_request(call, &request.request_id, &first.account, home).await?;
    // A retry gets the same ID, so it can use the claims of the first attempt.
    let seed = format!("{}\0{}", caller.label(), request.request_id);
    let id = profile_id(cell, &seed);
    let mut profile = Profile::new(id.clone(), service.context.now_ms());
    for given in &request.identities {
        let identity = parse_identity(service, given, call).await?;
        profile.add(&identity)?;
        if given.verified {
            profile.vouch_for(&identity);
        }
    }
    let identities = profile.identities();
    service.check_residency(&profile, &identities)?;
    service.check_claim(caller, &identities).await?;
    // The profile shows the orders of its first identity, so another cannot make it visible.
    let first_only =
        Profile { members: Vec::from_iter(profile.member(&first).cloned()), ..profile.clone() };
    if !service.sees(caller, &first_only).await? {
        return Err(outside_scope());
    }
    set_details(service, &mut profile, &details, call).await?;
    let rule = || async {
        if service.read(&id).await?.is_some() {
            return Err(already_exists(Profile::KIND, &id));
        }
        let external_id = Box::pin(service.claim_external_id_as(caller, None, &profile)).await?;
        let mut writes = service.save(None, profile.clone(), &[]).await?;
        writes.append(external_id);
        writes.attribute_events(&caller.label());
        writes.audit_detail("customer_id", id.clone());
        Ok((writes, Reference::to(&id)))
    };
    within_lease(service.context.store.write(call, cell, &request.request_id, rule)).await
}

async fn update(
    service: &Customers,
    request: &v1::UpdateCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateCustomerResponse, Refusal> {
    let is_clear = request.details.is_none() || request.changes.is_none();
    require(is_clear, "details", "must not be set together with changes")?;
    let replacement = &Details::parse(request.details.as_ref())?;
    let rule = |found: Stored<Profile>| async move {
        if request.changes.is_none() || request.revision != 0 {
            check_revision("profile", found.value.revision, request.revision)?;
        }
        let mut details = replacement.clone();
        if let Some(changes) = &request.changes {
            details = found.value.details();
            details.apply(changes)?;
        }
        let mut profile = found.value.clone();
        set_details(service, &mut profile, &details, call).await?;

        // Two systems that copy each other's changes would otherwise never come to rest.
        if request.changes.is_some() && profile == found.value {
            let mut writes = Transaction::default();
            writes.require_unchanged(&found);
            return Ok((writes, ()));
        }
        let claim = service.claim_external_id_as(principal(call)?, Some(&found), &profile);
        let external_id = Box::pin(claim).await?;
        let mut writes = service.save(Some(&found), profile, &[]).await?;
        writes.append(external_id);
        Ok((writes, ()))
    };
    service.change(call, &request.customer_id, &request.request_id, rule).await?;
    Ok(v1::UpdateCustomerResponse { customer: service.written(&request.customer_id, call).await? })
}

async fn add(
    service: &Customers,
    request: &v1::AddIdentityRequest,
    call: &ForwardCall,
) -> Result<v1::AddIdentityResponse, Refusal> {
    let given = &request.identity.clone().unwrap_or_default();
    let added = &[parse_identity(service, given, call).await?];
    let rule = |found: Stored<Profile>| async move {
        let mut profile = found.value.clone();
        service.check_residency(&profile, added)?;
        service.check_claim(principal(call)?, added).await?;
        profile.add(&added[0])?;
        if given.verified {
            profile.vouch_for(&added[0]);
        }
        Ok((service.save(Some(&found), profile, &[]).await?, ()))
    };
    service.change(call, &request.customer_id, &request.request_id, rule).await?;
    Ok(v1::AddIdentityResponse { customer: service.written(&request.customer_id, call).await? })
}

async fn remove(
    service: &Customers,
    request: &v1::RemoveIdentityRequest,
    call: &ForwardCall,
) -> Result<v1::RemoveIdentityResponse, Refusal> {
    let spellings = &service.spellings_of_key(request.identity.as_ref()).await?;
    let rule = |found: Stored<Profile>| async move {
        let mut profile = found.value.clone();
        require_supervisor(principal(call)?)?;
        let listed = spellings.iter().find(|spelling| profile.member(spelling).is_some());
        let identity = listed.unwrap_or(&spellings[0]);
        let origin = &require_member(&profile, identity)?.origin;
        if !origin.is_empty() {
            let message = format!("the identity came with a merge; unmerge {origin} first");
            return Err(not_allowed(message));
        }
        profile.remove(identity);
        if profile.members.iter().all(|member| !member.origin.is_empty()) {
            return Err(not_allowed("a profile's last identity cannot be removed"));
        }
        Ok((service.save(Some(&found), profile, &[]).await?, ()))
    };
    service.change(call, &request.customer_id, &request.request_id, rule).await?;
    Ok(v1::RemoveIdentityResponse { customer: service.written(&request.customer_id, call).await? })
}

pub(crate) fn require_member<'a>(
    profile: &'a Profile,
    identity: &Address,
) -> Result<&'a crate::stored::Member, Refusal> {
    let missing = || field_invalid("identity", "does not belong to this profile");
    profile.member(identity).ok_or_else(missing)
}
