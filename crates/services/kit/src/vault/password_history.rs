//! When each staff user last lost access, so that what they had set up until then ends.
//!
//! A record that keeps giving a user access without a session, such as a push device or a calendar
//! feed, stores the `credential_generation` of the caller who created it. Its service asks the user's
//! [`PasswordHistory`] before each use. `auth` advances the history with each new password, removal and
//! demotion, and `docs/security.md` has the resulting table.
//!
//! Invariant: the generation is that of the call's authentication, so a write that overtakes a reset
//! or follows it ends too. A loss of access needs no cleanup in other services.

use proto_api::v1::Refusal;

use crate::{ServiceContext, Snapshot};

/// The generations at which a user last lost access. It is in the control group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PasswordHistory {
    /// The user name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The first generation after the latest new password, removal or reset of the second factor.
    #[prost(uint64, tag = "2")]
    pub changed_generation: u64,
    /// The first generation after the latest reset of the password, removal or demotion.
    #[prost(uint64, tag = "3")]
    pub reset_generation: u64,
}

crate::entity!(|history| PasswordHistory {
    kind: "password_history",
    reserved: true,
    id: history.user.clone(),
});

impl PasswordHistory {
    /// Returns true if something that serves only the user, and was set up at `generation`, has ended.
    pub fn ends_personal(&self, generation: u64) -> bool {
        generation < self.changed_generation
    }

    /// Returns true if something that others depend on, and was set up at `generation`, has ended. A
    /// routine change of the password does not interrupt it.
    pub fn ends_shared(&self, generation: u64) -> bool {
        generation < self.reset_generation
    }
}

impl Snapshot {
    /// Returns a user's history from a snapshot of the control group. For a name that is no user's,
    /// nothing has changed.
    pub fn password_history(&self, user: &str) -> Result<PasswordHistory, Refusal> {
        Ok(self.get::<PasswordHistory>(user)?.map(|stored| stored.value).unwrap_or_default())
    }
}

impl ServiceContext {
    /// Returns a user's history from the local replica.
    pub fn password_history(&self, user: &str) -> Result<PasswordHistory, Refusal> {
        self.store.local_control().password_history(user)
    }
}
