//! The sign-in policy: which roles need a second factor.
//!
//! Invariant: no token of a user who lacks a required second factor is accepted, even one that was
//! issued before the policy or the user's role changed.

use std::sync::Arc;

use kit::recovery::endings::Ending;
use kit::{CONTROL_GROUP, require};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::stored::{SignInPolicy, User};
use crate::{Auth, v1};

/// The ID of the only [`SignInPolicy`].
pub(crate) const POLICY_ID: &str = "cluster";
const STAFF_ROLES: [Role; 3] = [Role::Agent, Role::Supervisor, Role::Admin];

impl kit::Settings for SignInPolicy {
    const KIND: &'static str = "sign_in_policy";

    fn scope(&self) -> &str {
        POLICY_ID
    }
}

kit::record_kind!(SignInPolicy);

impl SignInPolicy {
    /// Returns true if a user needs a second factor and has none. For a user of single sign-on, the
    /// identity provider decides.
    pub(crate) fn requires_enrollment(&self, user: &User) -> bool {
        !user.totp && user.sso_identity.is_empty() && self.second_factor_roles.contains(&user.role)
    }
}

kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::GetSignInPolicyRequest => get(auth).await,
    v1::SetSignInPolicyRequest => set(auth, request, call).await,
});

async fn get(auth: &Auth) -> Result<v1::GetSignInPolicyResponse, Refusal> {
    let policy = auth.context.store.settings::<SignInPolicy>(POLICY_ID).await?;
    Ok(v1::GetSignInPolicyResponse {
        second_factor_roles: policy.value.second_factor_roles,
        revision: policy.revision,
    })
}

async fn set(
    auth: &Auth,
    request: &v1::SetSignInPolicyRequest,
    call: &ForwardCall,
) -> Result<v1::SetSignInPolicyResponse, Refusal> {
    let given = &request.second_factor_roles;
    let mut roles = STAFF_ROLES.map(i32::from).to_vec();
    let are_staff = given.iter().all(|role| roles.contains(role));
    require(are_staff, "second_factor_roles", "may contain only agent, supervisor and admin")?;
    roles.retain(|role| given.contains(role));
    let policy = SignInPolicy { second_factor_roles: roles };

    let store = &auth.context.store;
    let rule = || async {
        let former = store.settings::<SignInPolicy>(POLICY_ID).await?.value.second_factor_roles;
        let mut writes = store.replace(&policy, request.revision).await?;
        if policy.second_factor_roles.iter().any(|role| !former.contains(role)) {
            writes.outlast_restores(&Ending::with(&policy, auth.context.now_ms()));
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = auth.context.store.read_back(get(auth)).await?;
    Ok(v1::SetSignInPolicyResponse {
        second_factor_roles: shown.second_factor_roles,
        revision: shown.revision,
    })
}
