//! Decides which profiles a caller may see and change, and which identities may share a profile.
//!
//! Staff see a customer if [`may_see`](kit::may_see) shows them a request that the customer has made.

use futures::future::{FutureExt as _, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use kit::{
    Address, AgentVisibility, Entity as _, RequestFacts, Stored, not_allowed, principal,
    sees_everything,
};
use ports::requests::errors::{not_found, permission_denied};
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::history::{CELL_DEADLINE_MS, open_request};
use crate::stored::{Member, Profile};
use crate::{Customers, RequestVisibility};

/// The scope with which the company's backend vouches for identities.
const VERIFY_SCOPE: &str = "customers:verify";

/// Refuses to verify an identity on the word of anyone but an admin or the company's backend.
pub(crate) fn require_may_verify(caller: &Principal) -> Result<(), Refusal> {
    match caller.role() {
        Role::Admin => Ok(()),
        Role::Integration if caller.has_scope(VERIFY_SCOPE) => Ok(()),
        _ => Err(permission_denied(
            "only admins and the scope customers:verify can mark an identity as \
             verified; send a one-time code",
        )),
    }
}

impl Customers {
    /// Refuses an account on which a stranger or an API key can write as any customer.
    pub(crate) fn require_genuine_senders(&self, account: &str) -> Result<(), Refusal> {
        let channel = self.channels.get()?.info(account);
        if channel.is_some_and(|channel| channel.has_forgeable_senders) {
            return Err(not_allowed(format!(
                "the senders of {account} can be forged, because its messages are not signed or an \
                 API key has set its secrets; an admin must enter secrets that sign them"
            )));
        }
        Ok(())
    }

    /// Checks that the accounts of `added` exist, and that all accounts have the same residency.
    pub(crate) fn check_residency(
        &self,
        profile: &Profile,
        added: &[Address],
    ) -> Result<(), Refusal> {
        let residency_of =
            |member: &Member| self.context.cluster.account_residency(&member.account);
        let mut residencies = Vec::from_iter(profile.members.iter().filter_map(residency_of));
        for identity in added {
            residencies.push(self.context.channel_account(&identity.account)?.residency);
        }
        if !residencies.windows(2).all(|pair| pair[0] == pair[1]) {
            return Err(not_allowed(
                "one profile cannot have identities on accounts of different residency",
            ));
        }
        Ok(())
    }

    /// Returns the identities whose requests show a profile to no one. An agent could otherwise keep
    /// any profile that they see now, by adding an identity of their own to it.
    ///
    /// A phone number is not among them, because a caller gets no profile of their own.
    pub(crate) fn claimed(&self, profile: &Profile) -> Vec<Address> {
        let mut identities = profile.identities();
        identities.retain(|identity| {
            profile.only_claims(identity) && !self.context.is_phone_line(&identity.account)
        });
        identities
    }

    /// Returns true if the caller sees a ticket of a profile. Identities without any request count as
    /// new requests on their accounts.
    pub(crate) async fn sees_by_tickets(
        &self,
        caller: &Principal,
        profile: &Profile,
    ) -> Result<bool, Refusal> {
        let context = &self.context;
        let identities = &profile.identities();
        if sees_everything(caller) {
            return Ok(true);
        }
        if !self.is_resident(caller, identities) {
            return Ok(false);
        }
        let requests = self.requests.get()?;
        let claimed = self.claimed(profile);
        let mut reads = FuturesUnordered::new();
        for identity in identities {
            let is_claimed = claimed.contains(identity);
            reads.push(
                requests.request_visibility(caller, identity).map(move |it| (it, is_claimed)),
            );
        }
        let is_served = |identity: &Address| context.may_see_account(caller, &identity.account);
        let mut verdict = Ok(identities.iter().any(is_served));
        // A cell that is down does not hide a customer who has a visible request in another.
        while let Some((visibility, is_claimed)) = reads.next().await {
            match visibility {
                Ok(RequestVisibility::Visible) if is_claimed => {}
                Ok(RequestVisibility::Visible) => return Ok(true),
                Ok(RequestVisibility::Hidden) => verdict = verdict.and(Ok(false)),
                Ok(RequestVisibility::NoRequests) => {}
                Err(refused) => verdict = Err(refused),
            }
        }
        verdict
    }

    fn is_resident(&self, caller: &Principal, identities: &[Address]) -> bool {
        let mut accounts = identities.iter().map(|identity| identity.account.as_str());
        accounts.all(|account| self.context.may_serve(caller, account))
    }

    /// Returns true if the caller handles or supervises an open request of an identity. Its ticket
    /// can lag behind that.
    async fn serves_now(&self, caller: &Principal, identity: &Address) -> bool {
        let request = open_request(identity);
        let read = self.context.api.call_as_system_with_deadline(&request, CELL_DEADLINE_MS);
        let open = match read.await {
            Ok(page) => page.conversations,
            Err(refused) => {
                self.context.log_failure("list a customer's open conversations", &refused);
                return false;
            }
        };
        let cluster = &self.context.cluster;
        let config = cluster.routing_config();
        open.iter().filter(|conversation| !conversation.outbound).any(|conversation| {
            let is_involved = !caller.agent.is_empty() && conversation.agent == caller.agent;
            let request = RequestFacts { is_involved, ..RequestFacts::of(conversation) };
            cluster.may_see(config.as_deref(), AgentVisibility::Own, caller, &request)
        })
    }

    /// Returns true if the caller may see a profile's customer.
    pub(crate) async fn sees(
        &self,
        caller: &Principal,
        profile: &Profile,
    ) -> Result<bool, Refusal> {
        let identities = &profile.identities();
        let verdict = self.sees_by_tickets(caller, profile).await;
        if matches!(verdict, Ok(true)) || !self.is_resident(caller, identities) {
            return verdict;
        }
        let claimed = self.claimed(profile);
        let mut reads = Vec::new();
        for identity in identities.iter().filter(|identity| !claimed.contains(identity)) {
            reads.push(self.serves_now(caller, identity));
        }
        if join_all(reads).await.contains(&true) { Ok(true) } else { verdict }
    }

    /// Returns the members of a visible profile whose orders the caller may read. Staff can create a
    /// profile for any address, so a member must be verified, or have a request that the caller sees.
    pub(crate) async fn members_with_orders<'a>(
        &self,
        caller: &Principal,
        profile: &'a Profile,
    ) -> Result<Vec<&'a Member>, Refusal> {
        let mut members = Vec::new();
        for member in &profile.members {
            let identity =
                Address { account: member.account.clone(), customer: member.address.clone() };
            // An identity that an agent merely added must not reveal its owner's orders.
            if profile.is_established(member)
                && (member.verified
                    || sees_everything(caller)
                    || self.sees_request_of(caller, &identity).await?)
            {
                members.push(member);
            }
        }
        Ok(members)
    }

    async fn sees_request_of(
        &self,
        caller: &Principal,
        identity: &Address,
    ) -> Result<bool, Refusal> {
        let requests = self.requests.get()?;
        let visibility = requests.request_visibility(caller, identity).await?;
        Ok(visibility == RequestVisibility::Visible || self.serves_now(caller, identity).await)
    }

    /// Returns true if an identity has made requests, and the caller sees none of them.
    pub(crate) async fn is_hidden(
        &self,
        caller: &Principal,
        identity: &Address,
    ) -> Result<bool, Refusal> {
        if sees_everything(caller) {
            return Ok(false);
        }
        let requests = self.requests.get()?;
        let visibility = requests.request_visibility(caller, identity).await?;
        Ok(visibility == RequestVisibility::Hidden && !self.serves_now(caller, identity).await)
    }

    /// Refuses to put a hidden identity in a profile, through which the caller would then see it.
    /// Also refuses an identity of a hidden profile, whose ID `ALREADY_EXISTS` would name.
    pub(crate) async fn check_claim(
        &self,
        caller: &Principal,
        identities: &[Address],
    ) -> Result<(), Refusal> {
        if sees_everything(caller) {
            return Ok(());
        }
        for identity in identities {
            if self.is_hidden(caller, identity).await? {
                return Err(outside_scope());
            }
            let owner = self.lookup(identity).await?.profile;
            if owner.is_some() && self.if_visible(caller, owner).await?.is_none() {
                return Err(outside_scope());
            }
        }
        Ok(())
    }

    /// Returns the profile that a read has found, if the caller may see it.
    pub(crate) async fn if_visible(
        &self,
        caller: &Principal,
        found: Option<Stored<Profile>>,
    ) -> Result<Option<Stored<Profile>>, Refusal> {
        let Some(found) = found else {
            return Ok(None);
        };
        let is_visible = Box::pin(self.sees(caller, &found.value)).await?;
        Ok(is_visible.then_some(found))
    }

    /// Returns a profile that the caller may see.
    pub(crate) async fn visible(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<Stored<Profile>, Refusal> {
        let caller = principal(call)?;
        let found = self.resolve(id).await?;
        let found = self.if_visible(caller, found).await?;
        found.ok_or_else(|| not_found(Profile::KIND, id))
    }
}

/// Returns `PERMISSION_DENIED` for a customer that the caller would not see.
pub(crate) fn outside_scope() -> Refusal {
    permission_denied("this customer is outside your queues or sites; ask a supervisor")
}

/// Refuses an agent. A supervisor may change every profile that they see.
pub(crate) fn require_supervisor(caller: &Principal) -> Result<(), Refusal> {
    match caller.role() {
        Role::Agent => Err(permission_denied("only an admin or a supervisor can do this")),
        _ => Ok(()),
    }
}
