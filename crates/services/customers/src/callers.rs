//! Finds the profile of a caller by their phone number.
//!
//! Invariant: a caller can forge the number, so it joins a profile as an unverified identity. It
//! gets neither the profile's level nor its other identities' conversations.

use kit::{Address, Entity as _, Scan, Stored, ask_groups, not_allowed};
use proto_api::v1::{ConversationSummary, Refusal};

use crate::Customers;
use crate::directory::within_lease;
use crate::model::{IDENTITIES_MAX, cell_of};
use crate::search::word_key;
use crate::stored::Profile;

/// The number of profiles with one number that are read from each cell.
const CANDIDATES_MAX: u32 = 8;

/// Returns the digits of a text that is a phone number in the international format.
pub(crate) fn number_digits(text: &str) -> Option<String> {
    let number = text.trim().strip_prefix('+')?;
    let digits = number.replace([' ', '-', '.', '/', '(', ')'], "");
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && (7..=15).contains(&digits.len())).then_some(digits)
}

impl Customers {
    /// Returns true if one of a profile's identities or fields is the number with these digits.
    fn has_number(&self, profile: &Profile, digits: &str) -> bool {
        let is_number = |text: &String| number_digits(text).as_deref() == Some(digits);
        let has_identity = profile.members.iter().any(|member| {
            let form = self.address_form(&member.account);
            is_number(&member.address) || form.digits(&member.address) == Some(digits)
        });
        has_identity || profile.details().fields.values().any(is_number)
    }

    /// Returns the only profile that has a caller's number elsewhere, and can take their identity.
    /// A cell that does not answer is left out, because a call cannot wait for it.
    pub(crate) async fn match_caller(&self, caller: &Address) -> Option<Stored<Profile>> {
        if !self.context.is_phone_line(&caller.account) {
            return None;
        }
        let digits = number_digits(&caller.customer)?;
        let key = word_key(&digits);
        let store = &self.context.store;
        let cells = store.cells();
        let scan = || Scan { limit: CANDIDATES_MAX, ..Scan::index_key(Profile::KIND, &key) };
        let answers = ask_groups(&cells, |cell| store.scan::<Profile>(cell, scan())).await;
        let mut matches = Vec::from_iter(answers.found.into_iter().flat_map(|page| page.items));
        matches.retain(|found| {
            let profile = &found.value;
            profile.merged_into.is_empty()
                && self.has_number(profile, &digits)
                && self.check_residency(profile, std::slice::from_ref(caller)).is_ok()
        });
        let only = matches.pop().filter(|_| matches.is_empty())?;
        (only.value.members.len() < IDENTITIES_MAX).then_some(only)
    }

    /// Adds an identity without proof. Its own profile is merged if it has an automatic one.
    pub(crate) async fn add_unproven(
        &self,
        found: &Stored<Profile>,
        identity: &Address,
    ) -> Result<(), Refusal> {
        let id = &found.value.id;
        let added = std::slice::from_ref(identity);
        self.check_residency(&found.value, added)?;
        let mut profile = found.value.clone();
        let own = self.lookup(identity).await?.profile;
        match &own {
            None => profile.add(identity)?,
            Some(own) if own.value.id == *id => return Ok(()),
            Some(own) if own.value.is_automatic() || own.value.merged_into == *id => {
                self.absorb(&mut profile, &own.value)?;
            }
            Some(_) => return Err(not_allowed("the identity belongs to another profile")),
        }
        let change = async {
            let writes = self.save(Some(found), profile, own.as_slice()).await?;
            self.commit(cell_of(id)?, writes).await
        };
        within_lease(change).await?;
        self.settle(id).await;
        Ok(())
    }

    /// Adds an identity to the profile of a conversation's customer, without proof.
    pub(crate) async fn attach_to(
        &self,
        conversation: &ConversationSummary,
        added: &Address,
    ) -> Result<(), Refusal> {
        let id = self.profile_for(conversation).await?.id;
        let found = self.context.store.existing::<Profile>(cell_of(&id)?, &id).await?;
        self.add_unproven(&found, added).await
    }
}
