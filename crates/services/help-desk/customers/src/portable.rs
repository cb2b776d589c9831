//! Profiles in the imports and exports of a whole help desk.
//!
//! Invariant: an import verifies no identity, and changes no value that a profile has.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use proto_api::v1::Refusal;
use requests::errors::{field_invalid, internal, quorum_lost};
use service_kit::erasures::Tombstone;
use service_kit::portable::{
    Customer, Exported, Identity, ImportRun, Item, Outcome, Portable, Verdict, commit_together,
};
use service_kit::{Address, Entity as _, Order, Scan, Stored, Transaction};

use crate::Service;
use crate::directory::{Lookup, pointer_to, within_lease};
use crate::model::{IDENTITIES_MAX, TAGS_MAX, cell_of, hash_of, profile_id};
use crate::stored::{Details, Profile};
use crate::v1::CustomerDetails;

const CONCURRENT_CUSTOMERS: usize = 64;
const PAGE_PROFILES: u32 = 500;

/// A customer's outcome, and the transaction that completes it.
type Prepared = (Outcome, Option<(u32, Transaction)>);

/// Returns the valid details of a customer, and notes the others. One bad value costs only itself.
fn details_of(customer: &Customer, omissions: &mut Vec<String>) -> Details {
    let none = CustomerDetails::default;
    let tags = Vec::from_iter(customer.tags.iter().take(TAGS_MAX).cloned());
    if tags.len() < customer.tags.len() {
        omissions.push(format!("a customer has at most {TAGS_MAX} tags"));
    }
    let mut values = vec![
        CustomerDetails { name: customer.name.clone(), ..none() },
        CustomerDetails { language: customer.language.clone(), ..none() },
        CustomerDetails { region: customer.region.clone(), ..none() },
        CustomerDetails { time_zone: customer.time_zone.clone(), ..none() },
        CustomerDetails { level: customer.level.clone(), ..none() },
        CustomerDetails { external_id: customer.external_id.clone(), ..none() },
        CustomerDetails { tags, ..none() },
    ];
    for field in customer.fields.clone() {
        values.push(CustomerDetails { fields: [field].into(), ..none() });
    }
    let mut details = Details::default();
    for value in &values {
        match Details::parse(Some(value)) {
            Ok(valid) => details = details.or(valid),
            Err(refused) => omissions.push(refused.message),
        }
    }
    if details.fields.len() < customer.fields.len() {
        omissions.push(format!("only {} of its fields are kept", details.fields.len()));
    }
    details
}

fn customer_of(profile: Profile) -> Customer {
    let details = profile.details();
    let identities = profile.members.into_iter();
    let identities =
        identities.map(|member| Identity { account: member.account, address: member.address });
    Customer {
        id: profile.id,
        identities: identities.collect(),
        name: details.name,
        language: details.language,
        region: details.region,
        time_zone: details.time_zone,
        level: details.level,
        tags: details.tags,
        fields: details.fields.into_iter().collect(),
        external_id: details.external_id,
    }
}

impl Service {
    /// Gives an existing profile the details that it lacks.
    async fn complete(&self, found: &Stored<Profile>, given: Details) -> Result<(), Refusal> {
        let details = found.value.details().or(given);
        if details == found.value.details() {
            return Ok(());
        }
        let profile = Profile { details: Some(details), ..found.value.clone() };
        self.commit(cell_of(&profile.id)?, self.save(Some(found), profile)?).await
    }

    /// Creates a profile with several identities. For one identity, it only returns the writes.
    async fn create_imported(
        &self,
        first: &Address,
        found: &Lookup,
        others: &[Address],
        details: Details,
    ) -> Result<Option<(u32, Transaction)>, Refusal> {
        let cell = self.home_cell(first)?;
        let now_ms = self.context.now_ms();
        let id = profile_id(cell, &self.context.env.random.uuid());
        let mut profile = Profile { details: Some(details), ..Profile::new(id.clone(), now_ms) };
        for identity in std::iter::once(first).chain(others) {
            profile.add(identity)?;
        }
        profile.members[0].group.clone_from(&id);
        if others.is_empty() {
            let pointer = pointer_to(&profile, first).unwrap_or_default();
            let mut writes = self.take(cell, found, &pointer)?;
            writes.require_absent::<Tombstone>(&hash_of(first));
            writes.create(&Profile { updated_wall_ms: now_ms, revision: 1, ..profile });
            return Ok(Some((cell, writes)));
        }
        self.claim(&profile.identities(), &id).await?;
        let mut writes = self.save(None, profile)?;
        writes.require_absent::<Tombstone>(&hash_of(first));
        self.commit(cell, writes).await?;
        self.settle(&id).await;
        Ok(None)
    }

    async fn prepare_customer(
        &self,
        customer: &Customer,
        is_dry: bool,
    ) -> Result<Prepared, Refusal> {
        let identities = Vec::from_iter(customer.identities.iter().map(Identity::to_address));
        let missing = || field_invalid("identities", "must not be empty");
        let (first, rest) = identities.split_first().ok_or_else(missing)?;
        let mut outcome = Outcome::default();
        let details = details_of(customer, &mut outcome.omissions);
        let found = self.lookup(first).await?;
        if let Some(profile) = &found.profile {
            if !is_dry && !profile.value.only_claims(first) {
                self.complete(profile, details).await?;
            }
            return Ok((outcome, None));
        }
        let mut others = Vec::new();
        for other in rest {
            let pair = [first.clone(), other.clone()];
            if others.len() + 1 < IDENTITIES_MAX
                && self.check_residency(&Profile::default(), &pair).is_ok()
                && self.lookup(other).await?.profile.is_none()
            {
                others.push(other.clone());
            } else {
                let account = &other.account;
                outcome.omissions.push(format!("an identity on {account} cannot join the profile"));
            }
        }
        outcome.verdict = Verdict::Added;
        if is_dry {
            return Ok((outcome, None));
        }
        let writes = within_lease(self.create_imported(first, &found, &others, details)).await?;
        Ok((outcome, writes))
    }

    /// `None` stands for a customer who shares an identity with an earlier one of the batch.
    async fn prepare_distinct(
        &self,
        customer: Option<&Customer>,
        is_dry: bool,
    ) -> Result<Prepared, Refusal> {
        let Some(customer) = customer else {
            return Ok((Outcome::of(Verdict::Existing), None));
        };
        match Box::pin(self.prepare_customer(customer, is_dry)).await {
            Ok(prepared) => Ok(prepared),
            Err(refused) => Ok((Outcome::of_refusal(refused)?, None)),
        }
    }
}

#[async_trait::async_trait]
impl Portable for Service {
    async fn import(&self, items: &[Item], run: &dyn ImportRun) -> Result<Vec<Outcome>, Refusal> {
        let mut seen = BTreeSet::new();
        let mut customers = Vec::new();
        for item in items {
            let Item::Customer(customer) = item else {
                return Err(internal("the item is not a customer"));
            };
            let own = BTreeSet::from_iter(customer.identities.iter().map(Identity::to_address));
            let distinct = seen.is_disjoint(&own).then_some(&**customer);
            seen.extend(own);
            customers.push(self.prepare_distinct(distinct, run.is_dry()));
        }
        let prepared: Vec<Prepared> =
            stream::iter(customers).buffered(CONCURRENT_CUSTOMERS).try_collect().await?;
        let mut outcomes = Vec::new();
        let mut transactions = Vec::new();
        for (outcome, writes) in prepared {
            outcomes.push(outcome);
            transactions.extend(writes);
        }
        commit_together(&self.context.store, transactions).await?;
        Ok(outcomes)
    }

    async fn export(&self, cursor: &str, excluded: &BTreeSet<String>) -> Result<Exported, Refusal> {
        let store = &self.context.store;
        let scan = Scan { limit: PAGE_PROFILES, ..Scan::prefix(Profile::KIND, Order::Id, "") };
        let (page, missing) = store.scan_in_turn::<Profile>(store.cells(), scan, cursor).await?;
        if !missing.is_empty() {
            return Err(quorum_lost());
        }
        let mut items = Vec::new();
        for Stored { value: profile, .. } in page.items {
            let is_excluded =
                profile.members.iter().any(|member| excluded.contains(&member.account));
            if is_excluded || profile.members.is_empty() {
                continue;
            }
            if !profile.merged_into.is_empty() {
                let target = self.resolve(&profile.id).await?;
                if target.is_some_and(|target| target.value.id != profile.id) {
                    continue;
                }
            }
            items.push(Item::Customer(Box::new(customer_of(profile))));
        }
        Ok(Exported { items, next_cursor: page.next_cursor })
    }
}
