//! Verifies the credential of every request, from this node's keyring and control replica alone.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit::block_list::{BLOCK_KIND, DISABLED_WIDGET_KIND};
use kit::{CONTROL_GROUP, Entity as _, SealedValue};
use ports::Authenticator;
use ports::requests::errors::unauthenticated;
use proto_api::v1::{Principal, Refusal, Role};
use records::Query;
use tokio::sync::watch;

use crate::sign_in::policy::POLICY_ID;
use crate::stored::{ApiKey, EndedVisitorSession, SignInPolicy, User};
use crate::tokens::{self, Session, Subject};
use crate::visitors::identity_secrets;
use crate::{Auth, DEV_TOKEN, api_keys};

/// How often the keyring is checked for a retirement.
const KEYRING_POLL: Duration = Duration::from_secs(1);

impl Authenticator for Auth {
    fn authenticate(&self, token: &str) -> Result<Principal, Refusal> {
        self.authenticate_from(token, None)
    }

    fn authenticate_from(
        &self,
        token: &str,
        address: Option<IpAddr>,
    ) -> Result<Principal, Refusal> {
        if token == DEV_TOKEN {
            return if self.deps.dev_credentials {
                Ok(system_admin("system:dev", 0))
            } else {
                // The CLI sends this token to a local node if the user has given none.
                Err(unauthenticated("you are not signed in"))
            };
        }
        if let Some(key) = token.strip_prefix(api_keys::PREFIX) {
            return api_keys::authenticate(self, key);
        }
        let claims = self.verify_token(token)?;
        match claims.subject {
            Subject::Recovery => Ok(system_admin("system:recovery", claims.expires_wall_ms)),
            Subject::Visitor(visitor) => {
                self.check_identity_secret(&visitor)?;
                self.admit_visitor(visitor, claims.expires_wall_ms, address)
            }
            Subject::Staff(session) => self.staff(session, claims.expires_wall_ms),
        }
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn logouts(&self, caller: &Principal) -> Option<watch::Receiver<u64>> {
        (caller.role() == Role::Customer).then(|| self.logouts.subscribe(&caller.credential_id))
    }
}

impl Auth {
    /// Checks a session against the user's current record.
    fn staff(&self, session: Session, expires_wall_ms: u64) -> Result<Principal, Refusal> {
        let snapshot = self.credentials()?;
        if snapshot.0.revision() < session.revision {
            return Err(tokens::node_behind());
        }
        let user = snapshot.get::<User>(&session.user)?;
        let user = user.ok_or_else(tokens::invalid)?.value;
        let oldest = user.oldest_session_generation.unwrap_or(user.generation);
        let is_current = (oldest..=user.generation).contains(&session.generation)
            || user.kept_session == session.id;
        let is_ended = user.ended_sessions.iter().any(|ended| ended.id == session.id);
        let is_allowed = !user.disabled && (!user.sample || self.deps.dev_credentials);
        let policy = self.context.store.local_settings::<SignInPolicy>(POLICY_ID)?;
        if is_current && !is_ended && is_allowed && !policy.requires_enrollment(&user) {
            Ok(user.into_principal(session.id, expires_wall_ms))
        } else {
            Err(tokens::invalid())
        }
    }
}

/// Returns an admin without a record. User names cannot contain a colon, so no user has its name.
fn system_admin(name: &str, expires_wall_ms: u64) -> Principal {
    Principal {
        role: Role::Admin.into(),
        name: name.to_owned(),
        credential_id: name.to_owned(),
        expires_wall_ms,
        ..Principal::default()
    }
}

/// Returns a task that notifies subscribers whenever a user, an API key, the sign-in policy, a block,
/// a disabled widget, an identity secret or the oldest accepted key changes after this call, until the
/// node stops. A visitor's logout notifies only its own subscribers.
pub(crate) fn announce_changes(auth: Arc<Auth>) -> impl Future<Output = ()> {
    let replica = auth.context.store.replica(CONTROL_GROUP);
    let mut revisions = replica.map_or_else(|| watch::channel(0).1, |replica| replica.revisions());
    let mut seen_revision = auth.context.store.local_control().0.revision();
    let mut seen_key = auth.context.keyring.oldest_accepted();
    async move {
        loop {
            tokio::select! {
                biased;
                () = auth.context.stop.cancelled() => return,
                () = platform::changed(&mut revisions) => {}
                () = auth.context.env.timer_clock.wait_for_poll(KEYRING_POLL) => {}
            }
            let records = auth.context.store.local_control().0;
            let key = auth.context.keyring.oldest_accepted();
            let changes_of = |kind: &str| {
                records.query(&Query::Changes { kind: kind.to_owned(), after: seen_revision })
            };

            let logouts = changes_of(EndedVisitorSession::KIND);
            for ended in &logouts.changed {
                auth.logouts.announce(ended.id());
            }

            let has_changed = |kind: &str| {
                let result = changes_of(kind);
                result.truncated || !result.changed.is_empty()
            };
            let kinds =
                [User::KIND, ApiKey::KIND, SignInPolicy::KIND, BLOCK_KIND, DISABLED_WIDGET_KIND];
            let secrets = changes_of(SealedValue::KIND);
            let prefix = identity_secrets::sealed_name("");
            let has_new_secret = secrets.truncated
                || secrets.changed.iter().any(|secret| secret.id().starts_with(&prefix));
            let has_new_key = key != seen_key || has_new_secret;
            if has_new_key || logouts.truncated || kinds.into_iter().any(has_changed) {
                auth.changes.send_modify(|count| *count += 1);
            }
            (seen_revision, seen_key) = (records.revision(), key);
        }
    }
}
