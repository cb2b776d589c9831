//! Links identities that the company has vouched for, and tells other services about proven ones.

use futures::future::try_join_all;
use kit::{Address, Stored, not_allowed, retry_on_conflict};
use proto_api::v1::{ConversationSummary, ErrorReason, Refusal};

use crate::Customers;
use crate::directory::{Lookup, pointer_to, within_lease};
use crate::model::{IDENTITIES_MAX, address, cell_of, check_count, hash_of, profile_id};
use crate::stored::{Details, Member, Pointer, Profile};

/// The part of a customer's profile that other services use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CustomerProfile {
    /// The profile's ID.
    pub id: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The membership level. May be empty.
    pub level: String,
    /// The customer's tags.
    pub tags: Vec<String>,
    /// The name of the customer's organization, which is empty if they have none. `None` leaves it to
    /// [`Customers::organization_of_address`].
    pub organization: Option<String>,
    /// Every identity in the profile, including those that staff have merged without proof.
    pub identities: Vec<Address>,
    /// Those of them that staff have merely added. Their requests show the customer to no one.
    pub claimed: Vec<Address>,
    /// The other identities that are proven to be the same person as the one that was looked up.
    pub verified: Vec<Address>,
}

/// The change that makes a set of identities one verified person.
pub(crate) struct Plan {
    /// The profile that the identities match, if any.
    pub(crate) before: Option<Stored<Profile>>,
    pub(crate) after: Profile,
    /// The automatic profiles of the other identities.
    pub(crate) absorbed: Vec<Stored<Profile>>,
    /// What was found for each identity.
    pub(crate) lookups: Vec<Lookup>,
}

impl Plan {
    /// Leaves only those identities marked as verified that already were.
    fn verify_none(&mut self) {
        let earlier = Vec::from_iter(self.before.iter().chain(&self.absorbed));
        for member in &mut self.after.members {
            let identity = member.identity();
            let mut known = earlier.iter().filter_map(|profile| profile.value.member(&identity));
            member.verified = known.any(|known| known.verified);
        }
    }
}

impl Customers {
    /// Decides how to link identities, without writing. `details` replace those that they set.
    pub(crate) async fn plan(
        &self,
        identities: &[Address],
        details: &Details,
    ) -> Result<Plan, Refusal> {
        let first = identities.first();
        let first = first.ok_or_else(|| not_allowed("a profile needs an identity"))?;
        self.check_residency(&Profile::default(), identities)?;
        let lookups = Vec::from_iter(identities.iter().map(|identity| self.lookup(identity)));
        let lookups = try_join_all(lookups).await?;
        let mut owners = Vec::<Stored<Profile>>::new();
        let mut claimed = None;
        for (identity, found) in identities.iter().zip(&lookups) {
            let Some(owner) = found.profile.clone() else {
                let claim = found.pointer.as_ref().map(|pointer| pointer.1.value.clone());
                let claim =
                    claim.filter(|claim| self.context.now_ms() < claim.claimed_until_wall_ms);
                claimed = claimed.or(claim.map(|claim| claim.profile_id));
                continue;
            };
            let profile = &owner.value;
            if !profile.member(identity).is_some_and(|member| profile.is_established(member)) {
                return Err(not_allowed(format!(
                    "the identity on {} is an unverified one of {}; verify or remove it there",
                    identity.account, profile.id
                )));
            }
            if owners.iter().all(|known| known.value.id != profile.id) {
                owners.push(owner);
            }
        }
        owners.sort_by_key(|owner| is_absorbable(&owner.value));
        let mut owners = owners.into_iter();
        let before = owners.next();
        let absorbed = Vec::from_iter(owners);
        let random = self.context.env.random.uuid();
        let mut after = match &before {
            Some(before) => before.value.clone(),
            None => {
                let id = match claimed {
                    // Continue an attempt that stopped after its claims, instead of waiting.
                    Some(id) if self.read(&id).await?.is_none() => id,
                    _ => profile_id(self.home_cell(first)?, &random),
                };
                Profile::new(id, self.context.now_ms())
            }
        };
        for other in &absorbed {
            if !is_absorbable(&other.value) {
                return Err(not_allowed(format!(
                    "the identities belong to {} and {}; merge these profiles first",
                    after.id, other.value.id
                )));
            }
            self.absorb(&mut after, &other.value)?;
        }
        identities.iter().try_for_each(|identity| after.add(identity))?;
        self.check_residency(&after, &[])?;
        after.prove(identities, &random);
        after.details = Some(details.clone().or(after.details()));
        Box::pin(self.check_external_id(before.as_ref(), &after)).await?;
        Ok(Plan { before, after, absorbed, lookups })
    }

    /// Links identities as in [`Self::plan`]. Returns true if that created a profile.
    pub(crate) async fn link_proven(
        &self,
        identities: &[Address],
        details: &Details,
    ) -> Result<bool, Refusal> {
        let mut details = details.clone();
        self.adopt_organization(&mut details).await?;
        self.link_identities(identities, &details, true).await
    }

    async fn link_identities(
        &self,
        identities: &[Address],
        details: &Details,
        verifies: bool,
    ) -> Result<bool, Refusal> {
        retry_on_conflict!({
            match within_lease(self.try_link(identities, details, verifies)).await {
                Err(refused) if is_race(&refused) => {}
                done => return done,
            }
        })
    }

    async fn try_link(
        &self,
        identities: &[Address],
        details: &Details,
        verifies: bool,
    ) -> Result<bool, Refusal> {
        let mut plan = self.plan(identities, details).await?;
        if !verifies {
            plan.verify_none();
        }
        let before = plan.before.as_ref();
        let id = plan.after.id.as_str();
        if before.is_some_and(|before| before.value == plan.after) {
            return Ok(false);
        }
        let external_id = Box::pin(self.claim_external_id(before, &plan.after)).await?;
        let mut writes = self.save(before, plan.after.clone(), &plan.absorbed).await?;
        writes.append(external_id);
        self.commit(cell_of(id)?, writes).await?;
        self.settle(id).await;
        Ok(before.is_none())
    }
}

/// Returns true for an automatic profile, and for one whose merge was started but did not commit.
fn is_absorbable(profile: &Profile) -> bool {
    profile.is_automatic() || profile.locked_until_wall_ms != 0
}

fn is_race(refused: &Refusal) -> bool {
    matches!(refused.reason(), ErrorReason::Conflict | ErrorReason::AlreadyExists)
}

impl Customers {
    /// Returns the profile that has this identity, if there is one.
    pub async fn find(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        let Some(found) = self.lookup(identity).await?.profile else {
            return Ok(None);
        };
        let profile = found.value;
        // A caller can forge their number, even if it is known to be the customer's.
        let is_provable = |member: &&Member| !self.context.is_phone_line(&member.account);
        let own = profile.member(identity).filter(is_provable);
        let proven = profile.current_members().filter(is_provable).filter(|other| {
            !other.is(identity) && own.is_some_and(|own| own.is_proven_same(other))
        });
        let pointer = pointer_to(&profile, identity).unwrap_or_default();
        Ok(Some(CustomerProfile {
            id: profile.id.clone(),
            language: profile.details().language,
            level: pointer.level,
            tags: pointer.tags,
            organization: pointer.organization,
            identities: profile.members.iter().map(|member| member.identity()).collect(),
            claimed: self.claimed(&profile),
            verified: proven.map(|member| member.identity()).collect(),
        }))
    }

    /// Returns only the level, the tags and the organization of [`Self::find`]. On a node with a replica of the
    /// customer's cell, this needs no quorum, and can miss the latest change.
    pub async fn find_level_and_tags(
        &self,
        identity: &Address,
    ) -> Result<Option<CustomerProfile>, Refusal> {
        let store = &self.context.store;
        for cell in self.context.cluster.account_cells(&identity.account)? {
            let id = hash_of(identity);
            let found = if store.replica(cell).is_some() {
                store.read_local(cell, move |records| records.get::<Pointer>(&id)).await?
            } else {
                store.get::<Pointer>(cell, &id).await?
            };
            if let Some(Pointer { level, tags, organization, .. }) = found.map(|it| it.value) {
                let none = CustomerProfile::default();
                return Ok(Some(CustomerProfile { level, tags, organization, ..none }));
            }
        }
        Ok(None)
    }

    /// Like [`Self::find`], after the company's CRM has had up to 2 s to set the level and the tags.
    /// For a customer without a profile, the result has only what the CRM has set.
    pub async fn find_with_crm(
        &self,
        identity: &Address,
    ) -> Result<Option<CustomerProfile>, Refusal> {
        let current = Box::pin(self.fetch_level_and_tags(identity)).await?;
        let found = self.find(identity).await?;
        Ok(match current {
            Some(Details { level, tags, organization, .. }) => {
                Some(CustomerProfile { level, tags, organization, ..found.unwrap_or_default() })
            }
            None => found,
        })
    }

    /// Records that the company's backend has vouched for these identities being one person. This
    /// is idempotent, and writes nothing if they are already linked.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if their residency differs or staff have put them in different profiles.
    pub async fn link(&self, identities: &[Address]) -> Result<(), Refusal> {
        check_count("identities", identities.len(), IDENTITIES_MAX)?;
        let mut normal = Vec::new();
        for given in identities {
            let Address { account, customer } = address(&given.account, &given.customer)?;
            // A placeholder would make one person of all who have it, but must not stop a sign-in.
            match self.parse_identity("address", &account, &customer).await {
                Ok(identity) if normal.contains(&identity) => {}
                Ok(identity) => normal.push(identity),
                Err(refused) => {
                    tracing::warn!(account, refused.message, "an identity is not linked")
                }
            }
        }
        let details = Details::default();
        self.link_proven(&normal, &details).await.map(drop)
    }

    /// Adds an identity to the profile of a conversation's customer, without proof. This is
    /// idempotent.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if the profile is full, the residency differs, or staff have put the
    /// identity in another profile.
    pub async fn attach(
        &self,
        conversation: &ConversationSummary,
        added: &Address,
    ) -> Result<(), Refusal> {
        self.attach_to(conversation, added).await
    }

    /// Returns the name in the profile that has a caller's number, or an empty string. A caller can
    /// forge the number.
    pub async fn caller_name(&self, caller: &Address) -> Result<String, Refusal> {
        let found = match self.lookup(caller).await?.profile {
            None => self.match_caller(caller).await,
            found => found,
        };
        Ok(found.map(|found| found.value.details().name).unwrap_or_default())
    }

    /// Like [`Self::link`], for one email address on several mailboxes. It marks no identity as
    /// verified, because a mail proves nothing about its sender.
    pub async fn link_mailboxes(&self, identities: &[Address]) -> Result<(), Refusal> {
        let details = Details::default();
        self.link_identities(identities, &details, false).await.map(drop)
    }
}
