//! The bootstrap secret, with which every node of a new cluster can run the same command.
//!
//! The secret holds the cluster key, the CA and a reusable join token for each site.
//!
//! Invariant: a node that starts never creates a cluster, because it cannot tell a first start from
//! a missing volume. It waits until a member answers, or until an operator runs `antiphon init` on it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control_plane::watcher::AdvertisedAddresses;
use platform::config::Config;
use platform::keyring::Keyring;
use platform::{Env, Throttle};
use proto_api::v1::NodeView;
use proto_internal::raft::v1::JoinRequest;
use serde::{Deserialize, Serialize};
use storage::{DataDir, DataDirError, NodeIdentity};
use tls::Authority;
use tokio::time::{Instant, sleep, timeout};
use tonic_types::StatusExt as _;

use crate::bootstrap::replace::REPLACEMENT_SEPARATOR;
use crate::bootstrap::token::JoinTokens;
use crate::bootstrap::{NodeError, certificates, join};

/// How long `init` looks for an existing cluster before it creates one.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// Timeout for one request during that search.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two rounds of such requests.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// How often a waiting node logs what it is waiting for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);
/// The number of names that a node tries if its own is taken.
const REPLACEMENT_NAMES: u32 = 9;
const FILE_BYTES_MAX: usize = 256 * 1024;

/// The content of `cluster.bootstrap_file`.
#[derive(Serialize, Deserialize)]
pub struct BootstrapSecret {
    cluster_key: String,
    ca_key: String,
    /// The CA's public certificate, as PEM.
    pub ca_certificate: String,
    join_tokens: BTreeMap<String, String>,
}

impl BootstrapSecret {
    /// Creates a secret for `sites`, with the keys in a member's data directory or else new ones.
    ///
    /// # Errors
    /// Fails if a key file in `data_dir` is missing, unreadable or corrupt.
    pub async fn create(env: &Env, sites: &[String], data_dir: Option<&Path>) -> io::Result<Self> {
        let (keyring, authority) = match data_dir {
            Some(dir) => certificates::load_authority(env, dir).await?,
            None => certificates::generate_keys(env, &env.random.uuid())?,
        };
        let tokens = JoinTokens { keyring, authority: authority.fingerprint() };
        let issue = |site: &String| (site.clone(), tokens.issue_reusable(site));
        Ok(Self {
            cluster_key: STANDARD.encode(tokens.keyring.encode()),
            ca_key: STANDARD.encode(authority.private_key()),
            ca_certificate: authority.certificate_pem().to_owned(),
            join_tokens: sites.iter().map(issue).collect(),
        })
    }

    /// Returns the content of the file.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("strings are valid TOML values")
    }

    /// Returns the cluster key.
    ///
    /// # Errors
    /// Fails if the secret is corrupt.
    pub fn keyring(&self) -> io::Result<Keyring> {
        let bytes = STANDARD.decode(&self.cluster_key).map_err(|_| malformed())?;
        Keyring::decode(&bytes).map_err(|_| malformed())
    }

    fn authority(&self) -> io::Result<Authority> {
        let key = STANDARD.decode(&self.ca_key).map_err(|_| malformed())?;
        Authority::from_parts(self.ca_certificate.clone(), key)
    }

    /// Reads the secret, and returns it with the token of the node's site.
    async fn load(config: &Config, env: &Env) -> io::Result<(Self, String)> {
        let path = Path::new(&config.cluster.bootstrap_file);
        let bytes = env.disk.read(path, FILE_BYTES_MAX).await?;
        // A parser's error would quote the keys.
        let secret: Self = toml::from_slice(&bytes).map_err(|_| malformed())?;
        let site = &config.site.name;
        let token = secret.join_tokens.get(site).cloned().ok_or_else(|| {
            io::Error::other(format!(
                "cluster.bootstrap_file has no token for site {site}; run `antiphon \
                 cluster bootstrap-secret --data DIR` on a member, with every site"
            ))
        })?;
        Ok((secret, token))
    }
}

fn malformed() -> io::Error {
    io::Error::other(
        "cluster.bootstrap_file is not the output of `antiphon cluster bootstrap-secret`",
    )
}

/// Returns the keys for a new cluster from `cluster.bootstrap_file`, or `None` if that is not set.
///
/// # Errors
/// Fails if the secret cannot be read, or if a member answers at an address in `cluster.join`.
pub(crate) async fn keys_for_new_cluster(
    config: &Config,
    env: &Env,
) -> Result<Option<(Keyring, Authority)>, NodeError> {
    if config.cluster.bootstrap_file.is_empty() {
        return Ok(None);
    }
    let dir = config.node.data_dir.clone();
    // A running member holds the directory's lock.
    if let Some(identity) = storage::read_identity_from(&*env.disk, Path::new(&dir)).await? {
        let NodeIdentity { node_name: node, cluster_id: cluster, .. } = identity;
        return Err(NodeError::AlreadyInitialized { dir, node, cluster });
    }
    let (secret, _) = BootstrapSecret::load(config, env).await?;
    let end = Instant::now() + SEARCH_TIME;
    while Instant::now() < end && !config.cluster.join.is_empty() {
        if let Some(seed) = find_member(config, env).await? {
            return Err(NodeError::ClusterExists { seed });
        }
        sleep(PROBE_PAUSE).await;
    }
    Ok(Some((secret.keyring()?, secret.authority()?)))
}

/// Opens the data directory. If it is empty and `cluster.bootstrap_file` is set, first waits until a
/// member answers, or until `antiphon init` has created a cluster in it.
///
/// # Errors
/// Fails if the directory cannot be opened, or if the secret cannot be read.
pub async fn open_when_cluster_exists(config: &Config, env: &Env) -> Result<DataDir, NodeError> {
    let dir = Path::new(&config.node.data_dir);
    let data = DataDir::open(env, dir).await?;
    if config.cluster.bootstrap_file.is_empty() || data.identity().is_some() {
        return Ok(data);
    }
    // `init` needs the directory's lock.
    drop(data);
    BootstrapSecret::load(config, env).await?;
    let reminder = Throttle::default();
    loop {
        let is_initialized = storage::read_identity_from(&*env.disk, dir).await?.is_some();
        if is_initialized || find_member(config, env).await?.is_some() {
            match DataDir::open(env, dir).await {
                Err(DataDirError::InUse { .. }) => {
                    tracing::info!("waiting for `antiphon init` to end")
                }
                opened => return Ok(opened?),
            }
        } else if reminder.is_due(REMINDER_INTERVAL) {
            tracing::warn!(
                dir = config.node.data_dir,
                "the data directory is empty, and no address in cluster.join answers; if this node \
                 had data, mount its volume; for a new cluster, run `antiphon init` on one node"
            );
        }
        sleep(PROBE_PAUSE).await;
    }
}

/// Returns a seed at which a node of any cluster answers, even if it has no quorum.
async fn find_member(config: &Config, env: &Env) -> io::Result<Option<String>> {
    let network = join::anonymous(&env.network)?;
    let request = JoinRequest { cluster_id: env.random.uuid(), ..JoinRequest::default() };
    let probe = async |seed: &String| {
        let answer = timeout(PROBE_TIMEOUT, join::send_join(&network, seed, request.clone()));
        // Only a node attaches a reason code.
        let is_node =
            matches!(answer.await, Ok(Err(status)) if status.get_details_error_info().is_some());
        is_node.then(|| seed.clone())
    };
    let answers = futures::future::join_all(config.cluster.join.iter().map(probe)).await;
    Ok(answers.into_iter().flatten().next())
}

/// Joins like [`join::join`], with the token in `cluster.bootstrap_file` if that is set. A node
/// whose name is taken has then lost its volume, and joins under a replacement name.
///
/// # Errors
/// Fails if the secret cannot be read, or if the cluster refuses the node.
pub async fn join(
    config: &Config,
    env: &Env,
    dir: &Path,
    advertised: &AdvertisedAddresses,
) -> Result<(NodeIdentity, Vec<NodeView>), NodeError> {
    if config.cluster.bootstrap_file.is_empty() {
        return join::join(config, env, dir, advertised).await;
    }
    let (name, mut config) = (config.node_name(), config.clone());
    config.cluster.join_token = BootstrapSecret::load(&config, env).await?.1;
    for number in 1..=REPLACEMENT_NAMES {
        match join::join(&config, env, dir, advertised).await {
            Err(NodeError::JoinRefused { reason, .. }) if reason == "NODE_NAME_TAKEN" => {}
            joined => return joined,
        }
        config.node.name = format!("{name}{REPLACEMENT_SEPARATOR}{number}");
        tracing::warn!(
            name = config.node.name,
            "this node's name is taken, so it joins under another; if the earlier node has lost \
             its data, run `antiphon node replace`"
        );
    }
    join::join(&config, env, dir, advertised).await
}
