//! The sample users of `antiphon dev`, whose password is `dev`.
//!
//! They are created when they are first needed, so a cluster that never uses them writes nothing.

use futures::future::try_join_all;
use kit::{CONTROL_GROUP, Transaction};
use proto_api::v1::{Refusal, Role};

use crate::Auth;
use crate::stored::User;

/// A user of `antiphon dev`.
#[derive(Clone, Copy, Debug)]
pub struct SampleUser {
    /// The name to sign in with.
    pub name: &'static str,
    /// The name that colleagues see.
    pub display_name: &'static str,
    /// The user's role.
    pub role: Role,
    /// The agent that the user works as. Empty if there is none.
    pub agent: &'static str,
}

const fn sample(
    name: &'static str,
    display_name: &'static str,
    role: Role,
    agent: &'static str,
) -> SampleUser {
    SampleUser { name, display_name, role, agent }
}

/// The sample users of `antiphon dev`. The agents `sam`, `mia` and `noah` exist only in the demo's
/// routing configuration. Without it, their users can sign in but cannot start an agent session.
pub const SAMPLE_USERS: [SampleUser; 7] = [
    sample("admin", "Alex Morgan", Role::Admin, ""),
    sample("supervisor", "Sam Rivera", Role::Supervisor, "sam"),
    sample("mia", "Mia Hoffmann", Role::Agent, "mia"),
    sample("noah", "Noah Bennett", Role::Agent, "noah"),
    sample("li-wei", "李伟", Role::Agent, "li-wei"),
    sample("wang-fang", "王芳", Role::Agent, "wang-fang"),
    sample("zhang-min", "张敏", Role::Agent, "zhang-min"),
];

/// Creates the missing sample users. Does nothing outside `antiphon dev`.
pub(crate) async fn create(auth: &Auth) -> Result<(), Refusal> {
    if !auth.deps.dev_credentials {
        return Ok(());
    }

    let store = &auth.context.store;
    let mut commits = Vec::new();
    for sample in SAMPLE_USERS {
        if store.local_control().get::<User>(sample.name)?.is_some() {
            continue;
        }
        let user = User {
            name: sample.name.to_owned(),
            display_name: sample.display_name.to_owned(),
            role: sample.role.into(),
            agent: sample.agent.to_owned(),
            created_wall_ms: auth.context.now_ms(),
            sample: true,
            ..User::default()
        };
        let mut transaction = Transaction::default();
        user.save(transaction.require_absent::<User>(sample.name));
        commits.push(store.commit(CONTROL_GROUP, transaction));
    }
    try_join_all(commits).await.map(drop)
}
