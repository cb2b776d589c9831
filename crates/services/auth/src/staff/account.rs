//! What staff users change about their own account: the password and the second factor.
//!
//! Both changes require the current password, so that a stolen token is not enough.

use std::sync::Arc;

use kit::{CONTROL_GROUP, PasswordHistory, SealedValue, Stored, Transaction, not_allowed};
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::sign_in::totp;
use crate::staff::users::PasswordChange;
use crate::stored::User;
use crate::{Auth, v1};

kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::ChangePasswordRequest => change_password(auth, request, call).await,
    v1::EnrollTotpRequest => enroll_totp(auth, request, call).await,
    v1::ConfirmTotpRequest => confirm_totp(auth, request, call).await,
});

/// Returns the caller's record if the request's `field` holds their password. Wrong passwords count
/// as failed sign-ins.
async fn reauthenticate(
    auth: &Auth,
    call: &ForwardCall,
    field: &'static str,
    given: &str,
) -> Result<Stored<User>, Refusal> {
    let user = auth.own_record(kit::principal(call)?).await?;
    user.value.require_local()?;
    let _turn = auth.throttle.turn(call).await;
    let attempt =
        auth.throttle.admit(&auth.throttled_name(&user.value.name)?, &call.client_address)?;
    let matches = auth.password_matches(Some(&user.value), given, &attempt).await;
    if matches == Ok(false) {
        // The caller's token is valid, so the refusal is not `UNAUTHENTICATED`.
        return Err(field_invalid(field, "is not your current password"));
    }
    auth.throttle.settle(attempt, &matches);
    matches.map(|_| user)
}

async fn change_password(
    auth: &Auth,
    request: &v1::ChangePasswordRequest,
    call: &ForwardCall,
) -> Result<v1::ChangePasswordResponse, Refusal> {
    let caller = kit::principal(call)?;
    let rule = || async {
        let read =
            reauthenticate(auth, call, "current_password", &request.current_password).await?;
        let mut user = read.value.clone();
        let password = auth.hasher.hash("new_password", &request.new_password, &user).await?;
        let mut transaction = Transaction::default();
        let history = auth.get::<PasswordHistory>(&user.name).await?;
        let reset_generation = history.map_or(0, |history| history.value.reset_generation);
        let change = PasswordChange::Routine { reset_generation };
        user.set_password(password, change, &mut transaction, auth.context.now_ms());
        user.kept_session.clone_from(&caller.credential_id);
        crate::staff::restored::note_change(auth, &read.value, &user, &mut transaction).await?;
        transaction.update(&read, &user).use_reserve();
        Ok((transaction, v1::ChangePasswordResponse {}))
    };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}

async fn enroll_totp(
    auth: &Auth,
    request: &v1::EnrollTotpRequest,
    call: &ForwardCall,
) -> Result<v1::EnrollTotpResponse, Refusal> {
    let name = &kit::principal(call)?.name;
    let rule = || async {
        let user = reauthenticate(auth, call, "password", &request.password).await?;
        if user.value.totp {
            let message = "you already have a second factor; an admin must reset it first";
            return Err(not_allowed(message));
        }
        Ok((auth.begin_enrollment(&user), ()))
    };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    auth.show_enrollment(name).await
}

async fn confirm_totp(
    auth: &Auth,
    request: &v1::ConfirmTotpRequest,
    call: &ForwardCall,
) -> Result<v1::ConfirmTotpResponse, Refusal> {
    let caller = kit::principal(call)?;
    let rule = || async {
        let read = auth.own_record(caller).await?;
        let pending = auth.get::<SealedValue>(&totp::pending_name(&caller.name)).await?;
        let not_started = || not_allowed("no enrollment is in progress; enroll first");
        let pending = pending.ok_or_else(not_started)?;
        let transaction = auth.finish_enrollment(&caller.name, &pending, &request.code)?;
        let mut transaction =
            transaction.ok_or_else(|| field_invalid("code", "is not the current code"))?;
        transaction.update(&read, &User { totp: true, ..read.value.clone() });
        Ok((transaction, v1::ConfirmTotpResponse {}))
    };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}
