//! The one place where a change to a user ends what they have set up.
//!
//! A removal, a demotion and a reset of the second factor are recorded in the user's
//! [`PasswordHistory`], as a new password is. Every credential that depends on a user checks that
//! record, so none has its own list of what ends it.
//!
//! Invariant: the history only advances, so restoring or promoting the person revives nothing.

use kit::{PasswordHistory, Transaction};
use proto_api::v1::{Refusal, Role};

use crate::Auth;
use crate::staff::restored;
use crate::staff::users::STAFF_ROLES;
use crate::stored::User;

pub(crate) fn rank(role: Role) -> Option<usize> {
    STAFF_ROLES.iter().position(|known| *known == role)
}

/// Adds to the transaction that replaces `before` with `after` what that change ends. The transaction
/// must require that the user is unchanged.
pub(crate) async fn record(
    auth: &Auth,
    before: &User,
    after: &mut User,
    transaction: &mut Transaction,
) -> Result<(), Refusal> {
    advance_history(auth, before, after, transaction).await?;
    restored::note_change(auth, before, after, transaction).await
}

async fn advance_history(
    auth: &Auth,
    before: &User,
    after: &mut User,
    transaction: &mut Transaction,
) -> Result<(), Refusal> {
    // Restoring counts too, because a removal in format 10 has left no trace in the history.
    let is_removal = before.disabled || after.disabled;
    let is_demotion = before.has_joined() && rank(after.role()) < rank(before.role());
    let has_lost_device = before.totp && !after.totp;
    if !(is_removal || is_demotion || has_lost_device) {
        return Ok(());
    }

    if is_demotion {
        // Sessions take their rights from the user's record, so the person stays signed in.
        after.oldest_session_generation.get_or_insert(after.generation);
        after.generation += 1;
        after.link_expires_wall_ms = 0;
    }

    let stored = auth.get::<PasswordHistory>(&after.name).await?;
    let mut history = stored.map(|stored| stored.value).unwrap_or_default();
    history.user.clone_from(&after.name);
    if is_removal || has_lost_device {
        history.changed_generation = after.generation;
    }
    if is_removal || is_demotion {
        // Only a reset of the password casts doubt on an address that the person chose themselves.
        if after.own_email_generation.is_some_and(|chosen| !history.ends_shared(chosen)) {
            after.own_email_generation = Some(after.generation);
        }
        history.reset_generation = after.generation;
    }
    transaction.put(&history);
    Ok(())
}
