//! Creates or changes the profile that has an external ID.
//!
//! Invariant: a call never takes an identity from a profile that someone has edited, and never replaces
//! a profile's external ID.

use std::sync::Arc;

use futures::future::try_join_all;
use kit::{
    Address, Entity as _, Reference, Stored, Transaction, principal, require, retry_on_conflict,
};
use parking_lot::Mutex;
use ports::requests::errors::{already_exists, field_invalid};
use ports::requests::normalize;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::directory::{Lookup, busy, within_lease};
use crate::model::{cell_of, profile_id};
use crate::profiles::{parse_identity, set_details};
use crate::stored::Profile;
use crate::{Customers, v1};

/// The [`Reference::number`] of a profile that the call has created.
const CREATED: u64 = 1;

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::UpsertCustomerRequest where cell = service.common_cell(&[], &request.identities)
        => Box::pin(upsert(service, request, call)).await,
});

/// A validated request.
struct Upsert<'a> {
    service: &'a Customers,
    request: &'a v1::UpsertCustomerRequest,
    call: &'a ForwardCall,
    caller: &'a Principal,
    external_id: String,
    /// The request's identities in the forms of their accounts.
    identities: Vec<Address>,
}

/// What a call changes.
struct Plan {
    before: Option<Stored<Profile>>,
    after: Profile,
    /// The automatic profiles of the other identities.
    absorbed: Vec<Stored<Profile>>,
}

impl Upsert<'_> {
    /// Returns the profile of one of the identities that can take the external ID. One that was edited
    /// comes first, because the others can be merged into it.
    fn adoptable(&self, lookups: &[Lookup]) -> Option<Stored<Profile>> {
        let owners = self.identities.iter().zip(lookups).filter_map(|(identity, found)| {
            found.profile.as_ref().filter(|owner| !owner.value.only_claims(identity))
        });
        let unlinked = owners.filter(|owner| {
            let own = owner.value.external_id();
            own.is_empty() || own == self.external_id
        });
        unlinked.min_by_key(|owner| owner.value.is_automatic()).cloned()
    }

    fn new_profile(&self) -> Result<Profile, Refusal> {
        let missing = || field_invalid("identities", "must not be empty for a new customer");
        let cell = self.service.home_cell(self.identities.first().ok_or_else(missing)?)?;
        // A retry gets the same ID, so it can use the claims of the first attempt.
        let seed = format!("upsert\0{}\0{}", self.caller.label(), self.request.request_id);
        Ok(Profile::new(profile_id(cell, &seed), self.service.context.now_ms()))
    }

    /// Decides what to change, without writing to a profile.
    async fn plan(&self) -> Result<Plan, Refusal> {
        let service = self.service;
        let holder = service.with_external_id(&self.external_id, self.caller).await?;
        let mut reads = Vec::new();
        for identity in &self.identities {
            reads.push(service.lookup(identity));
        }
        let lookups = try_join_all(reads).await?;
        let before = holder.or_else(|| self.adoptable(&lookups));
        let mut after = match &before {
            Some(before) => before.value.clone(),
            None => self.new_profile()?,
        };

        service.check_residency(&after, &self.identities)?;
        let mut absorbed = Vec::new();
        for (identity, found) in self.identities.iter().zip(lookups) {
            if after.member(identity).is_some() {
                continue;
            }
            if let Some(owner) = &found.profile {
                // An interrupted attempt has left its lock.
                let is_locked =
                    owner.value.merged_into == after.id && owner.value.locked_until_wall_ms != 0;
                if !owner.value.is_automatic() && !is_locked {
                    return Err(already_exists(Profile::KIND, &owner.value.id));
                }
                service.absorb(&mut after, &owner.value)?;
                absorbed.push(owner.clone());
            } else {
                after.add(identity)?;
            }
        }
        for (identity, given) in self.identities.iter().zip(&self.request.identities) {
            if given.verified {
                after.vouch_for(identity);
            }
        }

        let mut details = after.details();
        details.apply(&self.request.changes.clone().unwrap_or_default())?;
        // The ID can be that of a merged profile, and the remaining one keeps its own.
        if details.external_id.is_empty() {
            details.external_id.clone_from(&self.external_id);
        }
        set_details(service, &mut after, &details, self.call).await?;
        Ok(Plan { before, after, absorbed })
    }

    /// Makes the claims that a plan needs, and returns the transaction with which it takes effect.
    async fn prepare(&self, plan: &Plan) -> Result<Transaction, Refusal> {
        let service = self.service;
        let (before, after) = (plan.before.as_ref(), &plan.after);
        if let Some(before) = before.filter(|before| before.value == *after) {
            let mut writes = Transaction::default();
            writes.require_unchanged(before);
            return Ok(writes);
        }

        let prepared = async {
            let external_id = service.claim_external_id(before, after).await?;
            let mut writes = service.save(before, after.clone(), &plan.absorbed).await?;
            writes.append(external_id);
            Ok::<_, Refusal>(writes)
        };
        let mut writes = match prepared.await {
            // Another call has just taken the ID or an identity, which the next plan finds.
            Err(refused) if refused.reason() == ErrorReason::AlreadyExists => return Err(busy()),
            prepared => prepared?,
        };
        writes.attribute_events(&self.caller.label());
        Ok(writes)
    }

    /// Writes in the cell of the profile that a first plan finds.
    async fn attempt(&self) -> Result<Reference, Refusal> {
        let first = self.plan().await?;
        let cell = cell_of(&first.after.id)?;
        let first = Mutex::new(Some(first));
        let rule = || async {
            let planned = first.lock().take();
            let plan = match planned {
                Some(plan) => plan,
                None => self.plan().await?,
            };
            if cell_of(&plan.after.id)? != cell {
                return Err(busy());
            }
            let mut writes = self.prepare(&plan).await?;
            writes.audit_detail("customer_id", plan.after.id.clone());
            let number = if plan.before.is_none() { CREATED } else { 0 };
            Ok((writes, Reference { id: plan.after.id.clone(), number }))
        };
        self.service.context.store.write(self.call, cell, &self.request.request_id, rule).await
    }

    async fn execute(&self) -> Result<Reference, Refusal> {
        retry_on_conflict!({
            match within_lease(self.attempt()).await {
                Err(refused) if refused.reason() == ErrorReason::Conflict => {}
                done => return done,
            }
        })
    }
}

async fn validate<'a>(
    service: &'a Customers,
    request: &'a v1::UpsertCustomerRequest,
    call: &'a ForwardCall,
) -> Result<Upsert<'a>, Refusal> {
    let external_id = normalize::metadata(&request.external_id);
    ports::requests::validate::name("external_id", &external_id)?;
    let changes_id = request.changes.as_ref().is_some_and(|changes| changes.external_id.is_some());
    require(!changes_id, "changes.external_id", "can be changed only with UpdateCustomer")?;

    let mut identities = Vec::new();
    for given in &request.identities {
        identities.push(parse_identity(service, given, call).await?);
    }
    Ok(Upsert { service, request, call, caller: principal(call)?, external_id, identities })
}

async fn upsert(
    service: &Customers,
    request: &v1::UpsertCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::UpsertCustomerResponse, Refusal> {
    let earlier = service.context.store.remembered::<Reference>(call, &request.request_id).await?;
    let written = match earlier {
        Some(earlier) => earlier,
        None => validate(service, request, call).await?.execute().await?,
    };
    service.settle(&written.id).await;
    Ok(v1::UpsertCustomerResponse {
        customer: service.written(&written.id, call).await?,
        created: written.number == CREATED,
        customer_id: written.id,
    })
}
