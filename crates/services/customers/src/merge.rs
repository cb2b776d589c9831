//! Merges and unmerges profiles.
//!
//! A merged profile keeps its record. It is merged exactly while the profile that it names in
//! `merged_into` lists it, so both operations take effect with one write to that profile.

use std::sync::Arc;

use kit::{Entity as _, Stored, Transaction, not_allowed, principal};
use ports::requests::errors::not_found;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::access::require_supervisor;
use crate::directory::LEASE_MS;
use crate::stored::{Member, Merged, Profile};
use crate::{Customers, v1};

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::MergeCustomersRequest
        where cell = service.common_cell(&[&request.customer_id, &request.merged_customer_id], &[])
        => merge(service, request, call).await,
    v1::UnmergeCustomerRequest where cell = service.common_cell(&[&request.merged_customer_id], &[])
        => unmerge(service, request, call).await,
});

impl Customers {
    /// Adds `other` to `profile` in memory. Verification groups stay apart, and no details are
    /// copied, so that an unmerge leaves nothing of one person in the other's profile.
    pub(crate) fn absorb(&self, profile: &mut Profile, other: &Profile) -> Result<(), Refusal> {
        if !other.merged.is_empty() {
            return Err(not_allowed(format!(
                "{} contains merged profiles; unmerge them, or merge in the other direction",
                other.id
            )));
        }
        let members = other
            .members
            .iter()
            .map(|member| Member { origin: other.id.clone(), ..member.clone() });
        profile.members.extend(members);
        profile.merged.push(Merged {
            id: other.id.clone(),
            name: other.details().name,
            wall_ms: self.context.now_ms(),
        });
        profile.check_size()?;
        self.check_residency(profile, &[])
    }

    /// Returns the writes that prepare `other` to be merged into the profile `id`, and keep it from
    /// changing meanwhile.
    pub(crate) fn lock(&self, other: &Stored<Profile>, id: &str) -> Result<Transaction, Refusal> {
        if other.value.merged_into != id {
            self.check_unlocked(&other.value)?;
        }
        let locked = Profile {
            merged_into: id.to_owned(),
            locked_until_wall_ms: self.context.now_ms() + LEASE_MS,
            expires_wall_ms: 0,
            ..other.value.clone()
        };
        let mut writes = Transaction::default();
        writes.update(other, &locked);
        Ok(writes)
    }
}

async fn merge(
    service: &Customers,
    request: &v1::MergeCustomersRequest,
    call: &ForwardCall,
) -> Result<v1::MergeCustomersResponse, Refusal> {
    let caller = principal(call)?;
    let rule = |found: Stored<Profile>| async move {
        let other = service.visible(&request.merged_customer_id, call).await?;
        let mut profile = found.value.clone();
        if other.value.id == profile.id {
            return Err(not_allowed("these IDs name the same profile"));
        }
        require_supervisor(caller)?;
        service.absorb(&mut profile, &other.value)?;
        Ok((service.save(Some(&found), profile, &[other]).await?, ()))
    };
    service.change(call, &request.customer_id, &request.request_id, rule).await?;
    Ok(v1::MergeCustomersResponse { customer: service.written(&request.customer_id, call).await? })
}

async fn unmerge(
    service: &Customers,
    request: &v1::UnmergeCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::UnmergeCustomerResponse, Refusal> {
    if service.context.store.remembered::<()>(call, &request.request_id).await?.is_none() {
        separate(service, request, call).await?;
    }
    // Its own record has missed what was converted while it was merged.
    if let Ok(Some(separated)) = service.read(&request.merged_customer_id).await {
        let respelled = Box::pin(service.respell(&separated.value)).await;
        service.context.tolerate("convert the addresses of a profile", respelled);
    }
    let customer = service.written(&request.merged_customer_id, call).await?;
    Ok(v1::UnmergeCustomerResponse { customer })
}

async fn separate(
    service: &Customers,
    request: &v1::UnmergeCustomerRequest,
    call: &ForwardCall,
) -> Result<(), Refusal> {
    let id = request.merged_customer_id.as_str();
    let other = service.read(id).await?;
    let other = &other.ok_or_else(|| not_found(Profile::KIND, id))?;
    let not_merged = || not_allowed(format!("{id} is not merged into another profile"));
    if other.value.merged_into.is_empty() {
        return Err(not_merged());
    }
    let rule = |found: Stored<Profile>| async move {
        let mut profile = found.value.clone();
        require_supervisor(principal(call)?)?;
        if !profile.has_merged(id) {
            return Err(not_merged());
        }
        if other.value.members.is_empty() {
            return Err(not_allowed("the customer is being erased"));
        }
        profile.merged.retain(|merged| merged.id != id);
        profile.members.retain(|member| member.origin != id);
        Ok((service.save(Some(&found), profile, &[]).await?, ()))
    };
    service.change(call, &other.value.merged_into, &request.request_id, rule).await
}
