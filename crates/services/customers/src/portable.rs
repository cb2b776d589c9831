//! Profiles in the imports and exports of a whole help desk.
//!
//! Invariant: an import verifies no identity, and changes no value that a profile has. The further
//! identities that another help desk knows of a person are merged in, as an agent would do it, so
//! the profile keeps them when the person writes.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use interchange::{
    Customer, Exported, Identity, ImportRun, Item, Outcome, Portable, Verdict, commit_together,
    page_of, permanent_problem, source_key,
};
use kit::recovery::erasures::Tombstone;
use kit::{Address, DataClass, Entity as _, Scan, Stored, Transaction};
use ports::requests::errors::{field_invalid, internal};
use ports::requests::normalize;
use proto_api::v1::{ErrorReason, Refusal};

use crate::Customers;
use crate::directory::{Lookup, busy, pointer_to, within_lease};
use crate::integration::events;
use crate::model::{IDENTITIES_MAX, TAGS_MAX, cell_of, hash_of, profile_id, source_index_key};
use crate::stored::{Details, Profile};
use crate::v1::CustomerDetails;

const CONCURRENT_CUSTOMERS: usize = 64;
/// How many of a person's IDs in other help desks a profile remembers.
const SOURCE_KEYS_MAX: usize = 4;
/// Starts the cursor of an export while it lists organizations.
const ORGANIZATIONS_CURSOR: &str = "organizations:";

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
    if !customer.organization.is_empty() {
        values
            .push(CustomerDetails { organization: Some(customer.organization.clone()), ..none() });
    }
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

fn key_of(customer: &Customer) -> Option<String> {
    (!customer.source_id.is_empty()).then(|| source_key(&customer.source_id))
}

fn customer_of(profile: Profile) -> Customer {
    let details = profile.details();
    let identities = profile.current_members().cloned();
    let identities =
        identities.map(|member| Identity { account: member.account, address: member.address });
    let identities = identities.collect();
    Customer {
        id: profile.id,
        source_id: String::new(),
        identities,
        name: details.name,
        language: details.language,
        region: details.region,
        time_zone: details.time_zone,
        level: details.level,
        tags: details.tags,
        fields: details.fields.into_iter().collect(),
        external_id: details.external_id,
        organization: details.organization.unwrap_or_default(),
    }
}

impl Customers {
    /// Returns the profile that an earlier import has made for a person at the source.
    async fn find_by_source(&self, key: &str) -> Result<Option<Stored<Profile>>, Refusal> {
        let store = &self.context.store;
        let scan = Scan { limit: 1, ..Scan::index_key(Profile::KIND, &source_index_key(key)) };
        let mut scans = Vec::new();
        for cell in store.cells() {
            scans.push(store.scan::<Profile>(cell, scan.clone()));
        }
        let pages = try_join_all(scans).await?;
        match pages.iter().find_map(|page| page.items.first()) {
            Some(found) => self.resolve(&found.value.id).await,
            None => Ok(None),
        }
    }

    /// Returns the writes that let a customer's profile get the external ID of `given`. If another profile
    /// has that, it removes the ID from `given` instead.
    async fn claim_or_omit(
        &self,
        known: Option<&Stored<Profile>>,
        first: &Address,
        given: &mut Profile,
        outcome: &mut Outcome,
    ) -> Result<Transaction, Refusal> {
        // Of a new profile's ID, only the cell matters here.
        let mut after = match known {
            Some(known) => known.value.clone(),
            None => Profile::new(profile_id(self.home_cell(first)?, ""), 0),
        };
        after.details = Some(after.details().or(given.details()));
        match Box::pin(self.claim_external_id(known, &after)).await {
            Err(refused) if refused.reason() == ErrorReason::AlreadyExists => {
                outcome.omissions.push(refused.message);
                given.details.get_or_insert_default().external_id.clear();
                Ok(Transaction::default())
            }
            claimed => claimed,
        }
    }

    /// Gives an existing profile the details and the source key that it lacks, together with `claim`.
    async fn complete(
        &self,
        found: &Stored<Profile>,
        given: Profile,
        claim: Transaction,
    ) -> Result<(), Refusal> {
        let mut profile = found.value.clone();
        profile.details = Some(profile.details().or(given.details()));
        for key in given.source_keys {
            if !profile.source_keys.contains(&key) && profile.source_keys.len() < SOURCE_KEYS_MAX {
                profile.source_keys.push(key);
            }
        }
        if profile.details() == found.value.details()
            && profile.source_keys == found.value.source_keys
        {
            return Ok(());
        }
        let mut writes = self.save(Some(found), profile, &[]).await?;
        writes.append(claim);
        self.commit(cell_of(&found.value.id)?, writes).await
    }

    /// Creates a profile with the values of `given`, which claims `others`. Without those, it only
    /// returns the writes. They include `claim`.
    async fn create_imported(
        &self,
        first: &Address,
        found: &Lookup,
        others: &[Address],
        given: Profile,
        claim: Transaction,
    ) -> Result<Option<(u32, Transaction)>, Refusal> {
        let cell = self.home_cell(first)?;
        let now_ms = self.context.now_ms();
        let id = profile_id(cell, &self.context.env.random.uuid());
        let mut profile = Profile { id: id.clone(), created_wall_ms: now_ms, ..given };
        for identity in std::iter::once(first).chain(others) {
            profile.add(identity)?;
        }
        profile.members[0].group.clone_from(&id);
        if others.is_empty() {
            let pointer = pointer_to(&profile, first).unwrap_or_default();
            let mut writes = self.take(cell, found, &pointer)?;
            writes.require_absent::<Tombstone>(&hash_of(first));
            writes.append(claim);
            events::announce(None, &profile, &mut writes);
            writes.create(&Profile { updated_wall_ms: now_ms, revision: 1, ..profile });
            return Ok(Some((cell, writes)));
        }
        let mut writes = self.save(None, profile, &[]).await?;
        writes.append(claim);
        writes.require_absent::<Tombstone>(&hash_of(first));
        self.commit(cell, writes).await?;
        self.settle(&id).await;
        Ok(None)
    }

    /// Merges an identity into the profile `id`, unless a profile that someone has edited has it.
    async fn merge_identity(&self, id: &str, identity: &Address) -> Result<(), Refusal> {
        let profile = self.resolve(id).await?.ok_or_else(busy)?;
        let found = self.lookup(identity).await?;
        if let Some(own) = &found.profile {
            // An interrupted merge has left its lock.
            let is_locked = own.value.merged_into == id && own.value.locked_until_wall_ms > 0;
            if !own.value.is_automatic() && !is_locked {
                return Ok(());
            }
        } else {
            let given = Profile {
                details: Some(Details { name: profile.value.details().name, ..Details::default() }),
                expires_wall_ms: DataClass::Profiles.expiry(self.context.now_ms()),
                ..Profile::default()
            };
            let claim = Transaction::default();
            let writes = self.create_imported(identity, &found, &[], given, claim).await?;
            commit_together(&self.context.store, Vec::from_iter(writes)).await?;
        }
        self.add_unproven(&profile, identity).await
    }

    /// Merges the identities that a profile lacks into it, and notes those that cannot join it.
    async fn merge_identities(
        &self,
        profile: &Profile,
        identities: &[Address],
        outcome: &mut Outcome,
    ) -> Result<(), Refusal> {
        for identity in identities.iter().filter(|identity| profile.member(identity).is_none()) {
            if let Err(refused) = Box::pin(self.merge_identity(&profile.id, identity)).await {
                outcome.omissions.push(permanent_problem(refused)?);
            }
        }
        Ok(())
    }

    /// Returns the identities that an export's new profile can claim, and notes the others.
    async fn claimable(
        &self,
        first: &Address,
        rest: &[Address],
        outcome: &mut Outcome,
    ) -> Result<Vec<Address>, Refusal> {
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
        Ok(others)
    }

    async fn prepare_customer(
        &self,
        customer: &Customer,
        repeats_id: bool,
        run: &dyn ImportRun,
    ) -> Result<Prepared, Refusal> {
        let identities = Vec::from_iter(customer.identities.iter().map(Identity::to_address));
        let missing = || field_invalid("identities", "must not be empty");
        let (first, rest) = identities.split_first().ok_or_else(missing)?;
        let mut outcome = Outcome::default();
        let key = key_of(customer);
        let mut details = details_of(customer, &mut outcome.omissions);
        if !run.is_dry()
            && let Err(refused) = self.adopt_organization(&mut details).await
        {
            outcome.omissions.push(permanent_problem(refused)?);
            details.organization = None;
        }
        if repeats_id {
            outcome.omissions.push("an earlier customer has this external ID".to_owned());
            details.external_id.clear();
        }
        let mut given = Profile {
            details: Some(details),
            source_keys: Vec::from_iter(key.clone()),
            ..Profile::default()
        };
        let found = self.lookup(first).await?;
        let known = match (&found.profile, &key) {
            (None, Some(key)) => self.find_by_source(key).await?,
            (profile, _) => profile.clone(),
        };

        // An export keeps its duplicates, because nothing says which of them is right.
        let mut claim = Transaction::default();
        if !run.is_dry() && !run.is_export() {
            claim = self.claim_or_omit(known.as_ref(), first, &mut given, &mut outcome).await?;
        }
        if let Some(profile) = known {
            if !run.is_dry() && !profile.value.only_claims(first) {
                self.complete(&profile, given, claim).await?;
                if !run.is_export() {
                    self.merge_identities(&profile.value, &identities, &mut outcome).await?;
                }
            }
            return Ok((outcome, None));
        }
        // An export does not say which of its identities a profile had only claimed.
        let (claimed, merged) = if run.is_export() { (rest, &[][..]) } else { (&[][..], rest) };
        let others = self.claimable(first, claimed, &mut outcome).await?;
        outcome.verdict = Verdict::Added;
        if run.is_dry() {
            return Ok((outcome, None));
        }
        let writes =
            within_lease(self.create_imported(first, &found, &others, given, claim)).await?;
        if merged.is_empty() {
            return Ok((outcome, writes));
        }
        commit_together(&self.context.store, Vec::from_iter(writes)).await?;
        let created = self.lookup(first).await?.profile.ok_or_else(busy)?;
        self.merge_identities(&created.value, merged, &mut outcome).await?;
        Ok((outcome, None))
    }

    /// `None` stands for a customer who shares an identity with an earlier one of the batch.
    async fn prepare_distinct(
        &self,
        customer: Option<&Customer>,
        repeats_id: bool,
        run: &dyn ImportRun,
    ) -> Result<Prepared, Refusal> {
        let Some(customer) = customer else {
            return Ok((Outcome::of(Verdict::Existing), None));
        };
        match Box::pin(self.prepare_customer(customer, repeats_id, run)).await {
            Ok(prepared) => Ok(prepared),
            Err(refused) => Ok((Outcome::of_refusal(refused)?, None)),
        }
    }
}

#[dyn_async::dyn_async]
impl Portable for Customers {
    async fn import(&self, items: &[Item], run: &dyn ImportRun) -> Result<Vec<Outcome>, Refusal> {
        if matches!(items.first(), Some(Item::Organization(_))) {
            return self.import_organizations(items, run).await;
        }
        let mut seen = BTreeSet::new();
        let mut external_ids = BTreeSet::new();
        let mut customers = Vec::new();
        for item in items {
            let Item::Customer(customer) = item else {
                return Err(internal("the item is not a customer"));
            };
            let identities = customer.identities.iter().map(Identity::to_address);
            let mut own = BTreeSet::from_iter(identities.map(|identity| hash_of(&identity)));
            own.extend(key_of(customer));
            let distinct = seen.is_disjoint(&own).then_some(&**customer);
            seen.extend(own);
            let external_id = normalize::metadata(&customer.external_id);
            let is_checked = distinct.is_some() && !external_id.is_empty() && !run.is_export();
            let repeats_id = is_checked && !external_ids.insert(external_id);
            customers.push(self.prepare_distinct(distinct, repeats_id, run));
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
        // The organizations come first, because profiles name them.
        let mut items = Vec::new();
        let mut cursor = cursor;
        if cursor.is_empty() || cursor.starts_with(ORGANIZATIONS_CURSOR) {
            let own_cursor = cursor.strip_prefix(ORGANIZATIONS_CURSOR).unwrap_or_default();
            let (organizations, next) = self.export_organizations(own_cursor).await?;
            items = organizations;
            if !next.is_empty() {
                return Ok(Exported {
                    items,
                    next_cursor: format!("{ORGANIZATIONS_CURSOR}{next}"),
                });
            }
            cursor = "";
        }

        let store = &self.context.store;
        let (profiles, next_cursor) = page_of::<Profile>(store, store.cells(), cursor).await?;
        for profile in profiles {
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
        Ok(Exported { items, next_cursor })
    }
}
