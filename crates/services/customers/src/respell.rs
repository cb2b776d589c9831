//! Gives the identities in stored profiles the form of their accounts.
//!
//! A profile can have a number in another spelling, from before format 11 or from before its account
//! got an adapter. Each cell's leader goes through its profiles once for each change of the forms.
//!
//! Invariant: the former spelling stays in the profile as a hidden member, because tickets and
//! conversations never change their identity. Both members have the same proof.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kit::{Address, Entity as _, Order, Scan, Stored, Transaction};
use proto_api::v1::{ErrorReason, Refusal};

use crate::Customers;
use crate::directory::within_lease;
use crate::model::cell_of;
use crate::profiles::require_member;
use crate::stored::{Member, Profile, Respelled};

/// How often a leader looks whether the forms have changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The profiles that are changed at the same time.
const PAGE_PROFILES: u32 = 64;

kit::entity!(|respelled| Respelled {
    kind: "customer_respelled",
    reserved: true,
    id: Self::KIND.to_owned(),
});

/// Keeps the profiles of the cells that this node leads in the forms of their accounts.
pub(crate) fn start(service: &Arc<Customers>) {
    let context = service.context.clone();
    let service = service.clone();
    let passes = async move {
        loop {
            // Forms count once they have lasted for an interval, so that every node writes them.
            let forms = service.forms();
            tokio::time::sleep(CHECK_INTERVAL).await;
            if forms.is_empty() || forms != service.forms() {
                continue;
            }
            for cell in service.context.store.cells() {
                if service.context.store.replica(cell).is_some_and(|replica| replica.is_leader()) {
                    let done = Box::pin(service.respell_cell(cell, &forms)).await;
                    service.context.tolerate("convert the addresses of profiles", done);
                }
            }
        }
    };
    let stop = context.stop.clone();
    context
        .env
        .edge
        .spawn("respell", async move { stop.run_until_cancelled(passes).await })
        .detach();
}

impl Profile {
    /// Makes `current` the member that stands for `former`, and gives both the proof of either.
    fn respell(&mut self, former: &Address, current: &Address) -> Result<(), Refusal> {
        let former = require_member(self, former)?.clone();
        if self.member(current).is_none() {
            self.members.push(Member { address: current.customer.clone(), ..former.clone() });
        }

        let pair = [former.identity(), current.clone()];
        let is_paired = |member: &Member| pair.iter().any(|identity| member.is(identity));
        let is_verified = self.members.iter().any(|member| is_paired(member) && member.verified);
        let grouped =
            self.members.iter().filter(|member| is_paired(member) && !member.group.is_empty());
        let strongest =
            grouped.max_by_key(|member| (member.group == self.id, self.is_owner(member)));
        if let Some(group) = strongest.map(|member| member.group.clone()) {
            self.join(&pair, &group);
        }

        for member in self.members.iter_mut().filter(|member| member.account == former.account) {
            if is_paired(member) {
                member.verified = is_verified;
            }
            if member.is(current) {
                member.respelled_as.clear();
            } else if is_paired(member) || member.respelled_as == former.address {
                member.respelled_as.clone_from(&current.customer);
            }
        }
        self.check_size()
    }
}

impl Customers {
    /// Describes the forms in which profiles must have their numbers.
    fn forms(&self) -> Vec<String> {
        let forms = self.number_forms().into_iter();
        let forms = forms.filter(|_| self.converts_addresses());
        forms.map(|(account, form)| format!("{account} {form:?}")).collect()
    }

    /// Converts a cell's profiles, unless that has been done for these forms. After a failure, the
    /// next pass starts again with the first profile.
    async fn respell_cell(&self, cell: u32, forms: &[String]) -> Result<(), Refusal> {
        let store = &self.context.store;
        let done = store.read_local(cell, |records| records.get::<Respelled>(Respelled::KIND));
        if done.await?.is_some_and(|done| done.value.forms == forms) {
            return Ok(());
        }

        let scan = Scan { limit: PAGE_PROFILES, ..Scan::prefix(Profile::KIND, Order::Id, "") };
        let mut pages = store.pages(cell, scan);
        let mut failure = None;
        while let Some(page) = pages.next_page::<Profile>().await? {
            let changes = Vec::from_iter(page.iter().map(|found| self.respell(&found.value)));
            // One profile that is busy does not hold up the others.
            failure = failure.or(join_all(changes).await.into_iter().find_map(Result::err));
        }
        failure.map_or(Ok(()), Err)?;

        let mut writes = Transaction::default();
        writes.put(&Respelled { forms: forms.to_vec() }).use_reserve();
        self.commit(cell, writes).await
    }

    /// Gives each of a profile's numbers its account's form. Returns true if one had another.
    pub(crate) async fn respell(&self, profile: &Profile) -> Result<bool, Refusal> {
        let mut has_changed = false;
        for member in profile.current_members() {
            if !self.address_form(&member.account).has_numbers() {
                continue;
            }
            let current = self.identity(&member.account, &member.address).await;
            if member.is(&current) {
                continue;
            }
            match within_lease(self.respell_member(&member.identity(), &current)).await {
                // The profile is full, or cannot be merged. Lookups still try each spelling.
                Err(refused) if refused.reason() == ErrorReason::NotAllowed => {
                    let (customer_id, reason) = (&profile.id, refused.message);
                    tracing::warn!(
                        customer_id,
                        reason,
                        "a profile keeps an address's old spelling"
                    );
                }
                Err(refused) => return Err(refused),
                Ok(()) => has_changed = true,
            }
        }
        Ok(has_changed)
    }

    async fn respell_member(&self, former: &Address, current: &Address) -> Result<(), Refusal> {
        let (found, other) = futures::try_join!(self.lookup(former), self.lookup(current))?;
        let Some(found) = found.profile else {
            return Ok(());
        };
        let mut other = other.profile.filter(|other| other.value.id != found.value.id);

        // A profile that only claims the address leaves it to the other one, as on first contact.
        if other.is_some() && found.value.only_claims(former) {
            return self.drop_claim(&found, former).await;
        }
        if let Some(claimant) = other.take_if(|other| other.value.only_claims(current)) {
            self.drop_claim(&claimant, current).await?;
        }

        match other {
            None => self.add_spelling(&found, former, current).await,
            Some(other) if is_better_target(&other.value, &found.value) => {
                self.merge_spellings(&other, &found, former, current).await
            }
            Some(other) => self.merge_spellings(&found, &other, former, current).await,
        }
    }

    /// Adds `current` to the profile that has `former`. That is no edit, so the profile stays as
    /// automatic as it was, and its retention period does not restart.
    async fn add_spelling(
        &self,
        found: &Stored<Profile>,
        former: &Address,
        current: &Address,
    ) -> Result<(), Refusal> {
        let mut profile = found.value.clone();
        profile.respell(former, current)?;
        self.store_quietly(found, profile).await?;
        self.settle(&found.value.id).await;
        Ok(())
    }

    /// Merges two profiles that have the same address in different spellings.
    async fn merge_spellings(
        &self,
        target: &Stored<Profile>,
        merged: &Stored<Profile>,
        former: &Address,
        current: &Address,
    ) -> Result<(), Refusal> {
        let id = &target.value.id;
        let mut profile = target.value.clone();
        self.absorb(&mut profile, &merged.value)?;
        profile.details = Some(profile.details().or(merged.value.details()));
        profile.respell(former, current)?;

        let writes = self.save(Some(target), profile, std::slice::from_ref(merged)).await?;
        self.commit(cell_of(id)?, writes).await?;
        self.settle(id).await;
        Ok(())
    }
}

/// Returns true if `other` should be merged into `profile`, and not the other way around. A profile
/// that contains merged ones cannot be merged, and an edited one has the better details.
fn is_better_target(profile: &Profile, other: &Profile) -> bool {
    let rank = |profile: &Profile| (!profile.merged.is_empty(), !profile.is_automatic());
    rank(profile) > rank(other)
}
