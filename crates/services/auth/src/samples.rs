//! The sample users of `antiphon dev`, whose password is `dev`.
//!
//! They are created when they are first needed, so a cluster that never uses them writes nothing.

use proto_api::v1::{Refusal, Role};
use service_kit::{CONTROL_GROUP, Transaction};

use crate::Auth;
use crate::store::User;

/// The sample users of `antiphon dev`. The agents are those of the sample routing configuration.
pub const SAMPLE_USERS: [(&str, Role); 5] = [
    ("admin", Role::Admin),
    ("supervisor", Role::Supervisor),
    ("li-wei", Role::Agent),
    ("wang-fang", Role::Agent),
    ("zhang-min", Role::Agent),
];

/// Creates the missing sample users. Does nothing outside `antiphon dev`.
pub(crate) async fn create(auth: &Auth) -> Result<(), Refusal> {
    if !auth.deps.dev_credentials {
        return Ok(());
    }
    for (name, role) in SAMPLE_USERS {
        if auth
            .context
            .store
            .local_control()
            .get::<User>(name)?
            .is_some()
        {
            continue;
        }
        let user = User {
            name: name.to_owned(),
            role: role.into(),
            agent: if role == Role::Agent { name } else { "" }.to_owned(),
            created_wall_ms: auth.now_ms(),
            sample: true,
            ..User::default()
        };
        let mut transaction = Transaction::default();
        user.save(transaction.require_absent::<User>(name));
        auth.context
            .store
            .commit(CONTROL_GROUP, transaction)
            .await?;
    }
    Ok(())
}
