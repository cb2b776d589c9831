//! The keys of a running node: admits joining nodes, exchanges cluster keys with the other members,
//! renews the node's certificate and keeps the pinned keys current.
//!
//! Invariant: cluster keys travel only over connections between nodes, never through a Raft log. A
//! key is on disk before its receipt is confirmed or it is used.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster::control_state::ControlStateWatch;
use platform::config::Config;
use platform::keyring::{Key, KeyId, Keyring};
use platform::{Env, Network, PublicKey};
use ports::requests::errors;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::{JoinRequest, JoinResponse};
use storage::NodeIdentity;
use tls::{MemberTls, Pins};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use topology::ControlState;
use types::time_units::HOUR_MS;

use crate::bootstrap::certificates::{self, Credentials};
use crate::bootstrap::cluster_key;
use crate::bootstrap::token::{self, JoinTokens};

/// The interval at which a running node reissues its certificate.
const RENEWAL_INTERVAL_MS: u64 = HOUR_MS;
/// How often the wall clock is read, so that a certificate is also renewed after the clock steps.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The keys of a running node.
pub struct NodeKeys {
    env: Env,
    dir: PathBuf,
    credentials: Credentials,
    /// `None` on an in-process network.
    tls: Option<Arc<MemberTls>>,
    certificate_days: u32,
    /// Serializes changes of the keyring.
    changing: Mutex<()>,
}

impl NodeKeys {
    /// Reads the keys from the data directory and issues the node's certificate.
    ///
    /// # Errors
    /// Fails if a key file is missing, unreadable or corrupt.
    pub async fn load(config: &Config, env: &Env, identity: &NodeIdentity) -> io::Result<Self> {
        let dir = Path::new(&config.node.data_dir);
        let credentials = Credentials::load(env, dir, identity).await?;
        let tls = (!env.network.is_in_process()).then(|| credentials.tls(config, env));
        Ok(Self {
            env: env.clone(),
            dir: dir.to_owned(),
            tls: tls.transpose()?,
            credentials,
            certificate_days: config.tls.certificate_days,
            changing: Mutex::default(),
        })
    }

    /// Returns the cluster key.
    pub fn keyring(&self) -> &Keyring {
        &self.credentials.keyring
    }

    /// Returns the issuer of the cluster's join tokens.
    pub fn join_tokens(&self) -> JoinTokens {
        JoinTokens {
            keyring: self.keyring().clone(),
            authority: self.credentials.authority.fingerprint(),
        }
    }

    /// Returns `network` with mutual TLS as this node for connections between nodes.
    pub fn secure(&self, network: &Arc<dyn Network>) -> Arc<dyn Network> {
        match self.tls.clone() {
            Some(member) => tls::secure(network, member),
            None => Arc::clone(network),
        }
    }

    /// Checks a join request's token, and replaces it with the token's ID. A member needs no valid
    /// token to repeat its join or to replace itself; the control leader confirms its membership.
    ///
    /// # Errors
    /// Returns `JOIN_TOKEN_INVALID` if the caller has neither a valid token nor a member's key.
    pub fn authorize(
        &self,
        request: &mut JoinRequest,
        state: &ControlState,
    ) -> Result<(), Refusal> {
        let (token, now_ms) = (std::mem::take(&mut request.token), self.env.clock.now_ms());
        request.token_id = match self.join_tokens().verify(&token, &request.site, now_ms) {
            Ok(token::REUSABLE_ID) => token::new_id(&self.env.random),
            Ok(id) => id,
            Err(_) if state.has_member_key(&request.site, &request.public_key) => 0,
            Err(error) => {
                return Err(errors::refusal(ErrorReason::JoinTokenInvalid, error.to_string()));
            }
        };
        Ok(())
    }

    /// Adds the cluster's keys and a signed admission to the response for a node that has joined.
    pub fn welcome(&self, response: &mut JoinResponse, key: &PublicKey) {
        let Credentials { authority, name, key: own_key, .. } = &self.credentials;
        let admission = name.admission.extend(name.node_id, own_key, response.node_id, key);
        response.admission = admission.as_bytes().to_vec().into();
        response.keyring = self.keyring().encode().into();
        response.ca_certificate = authority.certificate_pem().to_owned();
        response.ca_key = authority.private_key().to_vec().into();
    }

    /// Durably adds a cluster key without activating it. A key that is or was active stays as it is.
    ///
    /// # Errors
    /// Fails if the keyring cannot be written.
    pub async fn store(&self, id: KeyId, key: Key) -> io::Result<()> {
        let _one_at_a_time = self.changing.lock().await;
        if id <= self.keyring().active() && self.keyring().export(id).is_some() {
            return Ok(());
        }
        let changed = self.copy_of_keyring()?;
        changed.insert(id, key);
        cluster_key::save(&self.env, &self.dir, &changed).await?;
        self.keyring().insert(id, key);
        Ok(())
    }

    /// Durably activates a stored cluster key, and encrypts the CA's key with it.
    ///
    /// # Errors
    /// Fails if the node lacks the key, or if a file cannot be written.
    pub async fn activate(&self, id: KeyId) -> io::Result<()> {
        let _one_at_a_time = self.changing.lock().await;
        let (env, dir, changed) = (&self.env, &self.dir, self.copy_of_keyring()?);
        changed.activate(id).map_err(io::Error::other)?;
        // The key is already on disk. If the node stops between these writes, it activates it again.
        certificates::save_authority(env, dir, &changed, &self.credentials.authority).await?;
        cluster_key::save(env, dir, &changed).await?;
        self.keyring().activate(id).map_err(io::Error::other)
    }

    /// Refuses the tokens of the keys before `id` at once, and then stores that fact.
    ///
    /// # Errors
    /// Fails if the keyring cannot be written. The tokens are refused nevertheless.
    pub async fn retire_before(&self, id: KeyId) -> io::Result<()> {
        self.keyring().retire_before(id);
        let _one_at_a_time = self.changing.lock().await;
        cluster_key::save(&self.env, &self.dir, self.keyring()).await
    }

    /// Deletes the keys before `id` from the disk. The active key, which encrypts the CA's, stays.
    ///
    /// # Errors
    /// Fails if the keyring cannot be written.
    pub async fn erase_before(&self, id: KeyId) -> io::Result<()> {
        let _one_at_a_time = self.changing.lock().await;
        let changed = self.copy_of_keyring()?;
        changed.erase_before(id);
        cluster_key::save(&self.env, &self.dir, &changed).await?;
        self.keyring().erase_before(id);
        Ok(())
    }

    fn copy_of_keyring(&self) -> io::Result<Keyring> {
        Keyring::decode(&self.keyring().encode()).map_err(io::Error::other)
    }

    /// Spawns the task that renews the certificate and follows the cluster's membership.
    pub fn spawn_tasks(self: &Arc<Self>, control: ControlStateWatch, stop: CancellationToken) {
        let Some(member) = self.tls.clone() else {
            return;
        };
        let keys = Arc::clone(self);
        let tasks = async move {
            let both = futures::future::join(keys.renew(&member), keys.follow(&member, control));
            stop.run_until_cancelled(both).await;
        };
        self.env.raft.spawn("certificates", tasks).detach();
    }

    async fn renew(&self, member: &MemberTls) {
        let mut issued_ms = self.env.clock.now_ms();
        loop {
            self.env.timer_clock.wait_for_poll(RENEWAL_CHECK_INTERVAL).await;
            let now_ms = self.env.clock.now_ms();
            if now_ms.abs_diff(issued_ms) < RENEWAL_INTERVAL_MS {
                continue;
            }
            issued_ms = now_ms;
            if let Err(error) = member.renew(self.certificate_days) {
                tracing::error!(%error, "failed to renew this node's certificate");
            }
        }
    }

    async fn follow(&self, member: &MemberTls, mut control: ControlStateWatch) {
        let mut stored = member.update_pins(&Pins::default());
        loop {
            let pins = member.update_pins(&pins_of(&control.latest_and_mark_seen()));
            if pins != stored {
                match certificates::save_pins(&self.env, &self.dir, &pins).await {
                    Ok(()) => stored = pins,
                    Err(error) => tracing::warn!(%error, "failed to save the members' keys"),
                }
            }
            if control.changed().await.is_err() {
                return;
            }
        }
    }
}

fn pins_of(state: &ControlState) -> Pins {
    let members = state.member_nodes();
    Pins {
        next_id: state.next_node.0,
        members: members.map(|(id, node)| (id.0, node.credential.public_key)).collect(),
    }
}
