//! Builds the one transaction with which a change of a profile takes effect.
//!
//! Whatever is in the profile's own cell commits with it: the pointers of its identities, and the
//! profiles that it merges or separates. That is normally everything.
//!
//! In another cell, the change first claims the pointer of a new identity, or locks the profile to
//! merge. Neither has an effect by itself, and both lapse after [`LEASE_MS`]. The transaction then also
//! stores a [`PointerUpdate`], whose job does the rest. So a change may stop at any step.

use futures::future::try_join_all;
use kit::{Address, Entity as _, Stored, Transaction};
use ports::requests::errors::already_exists;
use proto_api::v1::Refusal;

use crate::Customers;
use crate::directory::{LEASE_MS, UPDATE_RETENTION_MS, busy, pointer_to};
use crate::integration::changes::merged_or_separated;
use crate::integration::events;
use crate::model::{cell_of, hash_of};
use crate::stored::{Member, Pointer, PointerUpdate, Profile};

/// A change whose transaction is being built.
struct Change<'a> {
    service: &'a Customers,
    /// The profile's cell.
    cell: u32,
    before: Option<&'a Profile>,
    after: &'a Profile,
    /// The transaction with which the change takes effect.
    writes: Transaction,
    /// What must commit in other cells before it.
    preparations: Vec<(u32, Transaction)>,
    /// The identities whose pointers are left to the job.
    deferred: Vec<Member>,
}

impl Change<'_> {
    /// Writes to a cell, no later than the change takes effect.
    fn write_to(&mut self, cell: u32, writes: Transaction) {
        if cell == self.cell {
            self.writes.append(writes);
        } else {
            self.preparations.push((cell, writes));
        }
    }

    /// Gives the profile an identity that it did not have, or fails with `ALREADY_EXISTS`.
    async fn add_identity(&mut self, member: &Member) -> Result<(), Refusal> {
        let service = self.service;
        let identity = member.identity();
        let found = service.lookup(&identity).await?;
        if let Some(owner) = found.profile.as_ref().filter(|owner| owner.value.id != self.after.id)
        {
            return Err(already_exists(Profile::KIND, &owner.value.id));
        }

        let home = service.home_cell(&identity)?;
        let pointer = if home == self.cell {
            pointer_to(self.after, &identity).unwrap_or_default()
        } else {
            self.deferred.push(member.clone());
            Pointer {
                id: hash_of(&identity),
                profile_id: self.after.id.clone(),
                claimed_until_wall_ms: service.context.now_ms() + LEASE_MS,
                expires_wall_ms: service.context.now_ms() + UPDATE_RETENTION_MS,
                ..Pointer::default()
            }
        };
        self.write_to(home, service.take(home, &found, &pointer)?);
        Ok(())
    }

    /// Replaces or deletes the pointer of an identity that the profile has or had.
    async fn repoint(&mut self, member: &Member, wanted: Option<Pointer>) -> Result<(), Refusal> {
        let Some(pointer) = self.own_pointer(member).await? else {
            self.deferred.push(member.clone());
            return Ok(());
        };

        // Even a pointer that stays the same is written, so that a job's stale update fails.
        match wanted {
            Some(wanted) => self.writes.update(&pointer, &wanted),
            None => self.writes.require_unchanged(&pointer).delete::<Pointer>(&pointer.value.id),
        };
        Ok(())
    }

    /// Returns a member's pointer, if it belongs in the profile's cell and leads to the profile.
    async fn own_pointer(&self, member: &Member) -> Result<Option<Stored<Pointer>>, Refusal> {
        let identity = member.identity();
        let is_here = self.service.home_cell(&identity).ok() == Some(self.cell);
        // The pointers of a profile that is merged have the other profile's level.
        if !is_here || !self.after.merged_into.is_empty() {
            return Ok(None);
        }

        let found =
            self.service.context.store.get::<Pointer>(self.cell, &hash_of(&identity)).await?;
        let own_ids = [&self.after.id, &member.origin];
        Ok(found.filter(|found| own_ids.contains(&&found.value.profile_id)))
    }

    /// Unlocks the profiles that the change separates from this one, and returns them.
    async fn unlock_separated(&mut self) -> Result<Vec<Profile>, Refusal> {
        let mut separated = Vec::new();
        for merged in self.before.map_or(&[][..], |before| &before.merged) {
            if self.after.has_merged(&merged.id) {
                continue;
            }
            let found = self.service.read(&merged.id).await?.ok_or_else(busy)?;
            let unlocked = Profile { locked_until_wall_ms: 0, ..found.value.clone() };
            let mut writes = Transaction::default();
            writes.update(&found, &unlocked);
            self.write_to(cell_of(&merged.id)?, writes);
            separated.push(unlocked);
        }
        Ok(separated)
    }

    /// Writes or claims the pointers of all identities that the profile has or had.
    async fn write_pointers(
        &mut self,
        absorbed: &[Stored<Profile>],
        separated: &[Profile],
    ) -> Result<(), Refusal> {
        let (before, after) = (self.before, self.after);
        let is_known = |identity: &Address| {
            before.is_some_and(|before| before.member(identity).is_some())
                || absorbed.iter().any(|other| other.value.member(identity).is_some())
        };

        for (position, member) in after.members.iter().enumerate() {
            let identity = member.identity();
            // After a restore, two profiles that are merged can have the same identity.
            if after.members[..position].iter().any(|earlier| earlier.is(&identity)) {
                continue;
            }
            if is_known(&identity) {
                self.repoint(member, pointer_to(after, &identity)).await?;
            } else {
                self.add_identity(member).await?;
            }
        }

        for member in self.removed_members() {
            let identity = member.identity();
            let wanted = separated.iter().find_map(|other| pointer_to(other, &identity));
            self.repoint(&member, wanted).await?;
        }
        Ok(())
    }

    fn removed_members(&self) -> Vec<Member> {
        let mut removed = Vec::<Member>::new();
        for member in self.before.iter().flat_map(|before| &before.members) {
            let identity = member.identity();
            if !self.after.members.iter().chain(&removed).any(|other| other.is(&identity)) {
                removed.push(member.clone());
            }
        }
        removed
    }

    /// Returns the job for what the transaction cannot do itself, if there is any such work.
    fn remaining_work(&self) -> Option<PointerUpdate> {
        let moves_tickets = moves_tickets(self.before, self.after);
        let members = if moves_tickets {
            [self.after.members.clone(), self.removed_members()].concat()
        } else {
            self.deferred.clone()
        };
        let mut relisted_ids = merged_or_separated(self.before, self.after);
        relisted_ids.retain(|id| cell_of(id).ok() != Some(self.cell));

        let has_work = !members.is_empty() || !relisted_ids.is_empty();
        has_work.then(|| PointerUpdate {
            moves_tickets,
            relisted_ids,
            ..self.service.pointer_update(&self.after.id, members)
        })
    }
}

/// Returns true if a change of a profile can give one of its identities another organization.
fn moves_tickets(before: Option<&Profile>, after: &Profile) -> bool {
    let organization = after.organization();
    match before {
        Some(before) if before.organization() != organization => true,
        Some(before) if before.members == after.members => false,
        _ => !organization.is_empty(),
    }
}

impl Customers {
    /// Returns the transaction that stores a new or edited profile, which is then no longer automatic.
    /// `absorbed` are the profiles that the change merges into it.
    ///
    /// It claims and locks what is in other cells, so a caller makes its other checks first.
    pub(crate) async fn save(
        &self,
        before: Option<&Stored<Profile>>,
        mut profile: Profile,
        absorbed: &[Stored<Profile>],
    ) -> Result<Transaction, Refusal> {
        self.check_unlocked(&profile)?;
        profile.merged_into.clear();
        profile.locked_until_wall_ms = 0;
        profile.expires_wall_ms = 0;
        profile.updated_wall_ms = self.context.now_ms();
        Box::pin(self.prepare_change(before, profile, absorbed)).await
    }

    /// Stores what no person has edited. An automatic profile stays so, and the retention period does
    /// not restart.
    pub(crate) async fn store_quietly(
        &self,
        found: &Stored<Profile>,
        profile: Profile,
    ) -> Result<(), Refusal> {
        self.check_unlocked(&profile)?;
        let writes = Box::pin(self.prepare_change(Some(found), profile, &[])).await?;
        self.commit(cell_of(&found.value.id)?, writes).await
    }

    async fn prepare_change(
        &self,
        before: Option<&Stored<Profile>>,
        mut profile: Profile,
        absorbed: &[Stored<Profile>],
    ) -> Result<Transaction, Refusal> {
        profile.revision = self.context.store.era().next(profile.revision);
        let mut change = Change {
            service: self,
            cell: cell_of(&profile.id)?,
            before: before.map(|before| &before.value),
            after: &profile,
            writes: Transaction::default(),
            preparations: Vec::new(),
            deferred: Vec::new(),
        };
        change.writes.create_or_update(before, &profile);
        events::announce(change.before, &profile, &mut change.writes);

        for other in absorbed {
            change.write_to(cell_of(&other.value.id)?, self.lock(other, &profile.id)?);
        }
        let separated = change.unlock_separated().await?;
        change.write_pointers(absorbed, &separated).await?;
        if let Some(update) = change.remaining_work() {
            change.writes.put(&update);
        }

        // These come last, so that a refusal leaves no identity claimed and no profile locked.
        let mut commits = Vec::new();
        for (cell, writes) in change.preparations {
            commits.push(self.commit(cell, writes));
        }
        try_join_all(commits).await?;
        Ok(change.writes)
    }
}
