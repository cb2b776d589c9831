//! Staff sessions: signing in with a password, and signing out.
//!
//! Invariant: signing in writes nothing, and an unknown user, a disabled user and a wrong password
//! cost the same work and get the same refusal.

use std::sync::Arc;

use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{permission_denied, refusal, unauthenticated};
use service_kit::{CONTROL_GROUP, HOUR_MS, Stored, Transaction};

use crate::stored::{EndedSession, User};
use crate::throttle::Attempt;
use crate::tokens::{Claims, Session, Subject};
use crate::{Auth, DEV_TOKEN, jwt, samples, totp, v1};

/// Maximum number of ended sessions in a user's record. One more revokes all of the user's tokens.
const ENDED_SESSIONS_MAX: usize = 32;

service_kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::SignInRequest => sign_in(auth, request, call).await,
    v1::SignOutRequest => sign_out(auth, request, call).await,
    v1::GetIdentityRequest => {
        let principal = Some(service_kit::principal(call)?.clone());
        Ok(v1::GetIdentityResponse { principal })
    },
});

async fn sign_in(
    auth: &Auth,
    request: &v1::SignInRequest,
    call: &ForwardCall,
) -> Result<v1::SignInResponse, Refusal> {
    if request.password == DEV_TOKEN {
        samples::create(auth).await?;
    }
    let attempt = auth.throttle.admit(&request.name, &call.client_address)?;
    let user = match auth.get_available::<User>(&request.name).await {
        Ok(user) => user,
        Err(refused) => {
            auth.throttle.settle(attempt, &Err::<(), _>(refused.clone()));
            return Err(refused);
        }
    };
    let known_name = if user.is_some() { request.name.as_str() } else { "" };
    let result = check_credentials(auth, user, request, &attempt).await;
    auth.throttle.settle(attempt, &result);
    let refused = result.as_ref().err();
    // An attempt that the node was too busy to check is not charged, so it is not recorded either.
    if refused.is_none_or(|refused| refused.reason() != ErrorReason::ResourceExhausted) {
        auth.audit(call, "AuthService.SignIn", known_name, refused).await;
    }
    let (token, principal) = auth.start_session(result?);
    Ok(v1::SignInResponse { token, principal: Some(principal) })
}

async fn check_credentials(
    auth: &Auth,
    user: Option<Stored<User>>,
    request: &v1::SignInRequest,
    attempt: &Attempt,
) -> Result<Stored<User>, Refusal> {
    let wrong = || unauthenticated("the user name, password or code is wrong");
    let matches = auth
        .password_matches(user.as_ref().map(|user| &user.value), &request.password, attempt)
        .await?;
    let user = user.filter(|user| matches && !user.value.disabled).ok_or_else(wrong)?;
    if !user.value.totp {
        return Ok(user);
    }
    if request.totp_code.is_empty() {
        let message = "this user must also send the code from their authenticator app";
        return Err(refusal(ErrorReason::SecondFactorRequired, message));
    }
    let secret = auth.open_available(&totp::secret_name(&request.name)).await?;
    let step =
        secret.and_then(|secret| totp::verify(&secret, &request.totp_code, auth.context.now_ms()));
    match step.is_some_and(|step| auth.used_codes.consume(&request.name, step)) {
        true => Ok(user),
        false => Err(wrong()),
    }
}

async fn sign_out(
    auth: &Auth,
    request: &v1::SignOutRequest,
    call: &ForwardCall,
) -> Result<v1::SignOutResponse, Refusal> {
    let caller = service_kit::principal(call)?;
    let rule = || async {
        let read = auth.own_record(caller).await?;
        let mut user = read.value.clone();
        let now_ms = auth.context.now_ms();
        // The margin covers nodes whose clocks are behind this one.
        user.ended_sessions.retain(|ended| ended.expires_wall_ms + HOUR_MS > now_ms);
        user.ended_sessions.push(EndedSession {
            id: caller.credential_id.clone(),
            expires_wall_ms: caller.expires_wall_ms,
        });
        if user.ended_sessions.len() > ENDED_SESSIONS_MAX {
            user.revoke_tokens();
        }
        let mut transaction = Transaction::default();
        transaction.update(&read, &user).use_reserve();
        Ok((transaction, v1::SignOutResponse {}))
    };
    auth.context.store.write(call, (CONTROL_GROUP, &request.request_id), rule).await
}

impl Auth {
    /// Returns true if the user exists and has this password.
    pub(crate) async fn password_matches(
        &self,
        user: Option<&User>,
        password: &str,
        attempt: &Attempt,
    ) -> Result<bool, Refusal> {
        if self.deps.dev_credentials && user.is_some_and(|user| user.sample) {
            return Ok(password == DEV_TOKEN);
        }
        let stored = user.and_then(|user| user.password.as_ref());
        self.hasher.verify(password, stored, attempt.is_known).await
    }

    /// Issues a token for a user who has proved their identity.
    pub(crate) fn start_session(&self, user: Stored<User>) -> (String, Principal) {
        let hours = self.context.config.borrow().auth.session_hours;
        let expires_wall_ms = self.context.now_ms() + u64::from(hours) * HOUR_MS;
        let id = jwt::encode(self.random::<12>());
        let subject = Subject::Staff(Session {
            user: user.value.name.clone(),
            id: id.clone(),
            generation: user.value.generation,
            revision: user.revision,
        });
        let token = self.signer().sign(&Claims { expires_wall_ms, subject });
        (token, user.value.into_principal(id, expires_wall_ms))
    }

    /// Reads the record of a staff caller.
    pub(crate) async fn own_record(&self, caller: &Principal) -> Result<Stored<User>, Refusal> {
        let not_a_user =
            || permission_denied("this token does not belong to a user; sign in first");
        self.get(&caller.name).await?.ok_or_else(not_a_user)
    }
}
