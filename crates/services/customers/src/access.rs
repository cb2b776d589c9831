//! Decides which profiles a caller may see and change, and which identities may share a profile.

use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{not_found, permission_denied};
use service_kit::{
    Address, Entity as _, Stored, agent_profile, allows, is_unlimited, not_allowed, principal,
};
use types::routing_config::ChannelAccountConfig;

use crate::Service;
use crate::stored::Profile;

/// Refuses to verify an identity on the word of an agent or a supervisor.
pub(crate) fn require_may_verify(caller: &Principal) -> Result<(), Refusal> {
    match caller.role() {
        Role::Admin | Role::Integration => Ok(()),
        _ => Err(permission_denied(
            "only admins and API keys can mark an identity as verified; send a one-time code",
        )),
    }
}

impl Service {
    /// Returns the accounts of a profile's identities, apart from those that no longer exist.
    pub(crate) fn accounts(&self, profile: &Profile) -> Vec<ChannelAccountConfig> {
        let members = profile.members.iter();
        members.filter_map(|member| self.context.channel_account(&member.account).ok()).collect()
    }

    /// Checks that the accounts of `added` exist, and that all accounts have the same residency.
    pub(crate) fn check_residency(
        &self,
        profile: &Profile,
        added: &[Address],
    ) -> Result<(), Refusal> {
        let mut accounts = self.accounts(profile);
        for identity in added {
            accounts.push(self.context.channel_account(&identity.account)?);
        }
        match accounts.windows(2).all(|pair| pair[0].residency == pair[1].residency) {
            true => Ok(()),
            false => Err(not_allowed(
                "one profile cannot have identities on accounts of different residency",
            )),
        }
    }

    /// Returns false if a profile's residency excludes every site at which the caller works.
    pub(crate) fn may_see(&self, caller: &Principal, profile: &Profile) -> bool {
        let sites = match caller.role() {
            Role::Agent => {
                let config = self.context.cluster.routing_config();
                let agent = config.as_deref();
                let agent = agent.and_then(|config| agent_profile(config, &caller.agent));
                Vec::from_iter(agent.map(|agent| agent.site.to_string()))
            }
            Role::Supervisor if !caller.sites.is_empty() => caller.sites.clone(),
            _ => return true,
        };
        self.accounts(profile).iter().all(|account| {
            let mut allowed = account.residency.sites();
            account.residency.is_anywhere() || allowed.any(|site| sites.contains(&site.to_string()))
        })
    }

    /// Returns a profile that the caller may see.
    pub(crate) async fn visible(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<Stored<Profile>, Refusal> {
        let caller = principal(call)?;
        let found = self.resolve(id).await?;
        let found = found.filter(|found| self.may_see(caller, &found.value));
        found.ok_or_else(|| not_found(Profile::KIND, id))
    }

    /// Refuses an agent, and a supervisor whose limits include none of the profile's accounts.
    pub(crate) fn require_supervises(
        &self,
        caller: &Principal,
        profile: &Profile,
    ) -> Result<(), Refusal> {
        let covers = self.accounts(profile).iter().any(|account| {
            allows(&caller.sites, account.site.as_str())
                && allows(&caller.queues, account.queue.as_str())
        });
        match caller.role() != Role::Agent && (is_unlimited(caller) || covers) {
            true => Ok(()),
            false => Err(permission_denied(
                "only an admin or a supervisor of the customer's channel account can do this",
            )),
        }
    }
}
