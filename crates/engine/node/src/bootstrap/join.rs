//! Joins an existing cluster through any of its nodes.
//!
//! Joining is idempotent: the same data directory always gets the same node ID. A permanent refusal
//! is reported immediately, without retries, and so are addresses that are not peer ports. The
//! `topology` crate allocates node IDs, and `control_plane::reconcile` adds the node to the control group.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster::forward::link;
use control_plane::BootstrapSpec;
use control_plane::watcher::AdvertisedAddresses;
use grpc::raft::v1::forward_service_client::ForwardServiceClient;
use platform::config::{Config, is_loopback_address};
use platform::keyring::Keyring;
use platform::{Env, Network, PeerSecurity};
use ports::requests::errors;
use proto_api::v1::NodeView;
use proto_internal::raft::v1::{JoinRequest, JoinResponse};
use storage::{NodeIdentity, files};
use tls::{Authority, GuestTls, NodeKey, Pins};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};
use tonic_types::StatusExt;
use types::version::NEWEST_VERSION;

use crate::bootstrap::certificates::{self, Credentials};
use crate::bootstrap::probe::identify_port;
use crate::bootstrap::token::JoinToken;
use crate::bootstrap::{NodeError, cluster_key};

/// The file that stores the join request ID, so that a retry after a crash gets the same node ID.
const REQUEST_FILE: &str = "join-request";
/// How long to keep retrying, for example when the node is started before the rest of its cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for one join attempt at one seed (a configured address of an existing node).
const ATTEMPT_TIMEOUT: Duration =
    ports::requests::limits::UNARY_DEADLINE.saturating_add(Duration::from_secs(2));
/// Timeout for checking a seed's cluster ID at startup. A running seed responds within this time.
const SEED_CHECK_TIMEOUT: Duration = Duration::from_millis(400);
/// The reason code returned by a node that belongs to a different cluster.
pub(crate) const WRONG_CLUSTER: &str = "WRONG_CLUSTER";
/// The reason code returned if an earlier join request with the same ID had another name or site.
const REQUEST_ID_REUSED: &str = "REQUEST_ID_REUSED";
/// Delay between rounds of attempts over all seeds.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Joins the cluster with `cluster.join_token`, and stores the cluster's keys. Returns the identity
/// to store and the initial list of members.
pub async fn join(
    config: &Config,
    env: &Env,
    dir: &Path,
    advertised: &AdvertisedAddresses,
) -> Result<(NodeIdentity, Vec<NodeView>), NodeError> {
    join_cluster(config, env, dir, advertised, None).await
}

/// Joins like [`join`], with the request ID stored in `dir`. If the node replaces its `former`
/// identity, its key takes the place of a token, and seeds of other clusters are skipped.
pub(crate) async fn join_cluster(
    config: &Config,
    env: &Env,
    dir: &Path,
    advertised: &AdvertisedAddresses,
    former: Option<&NodeIdentity>,
) -> Result<(NodeIdentity, Vec<NodeView>), NodeError> {
    // Remove any bootstrap file left by an `init` that was interrupted before it claimed the
    // directory.
    BootstrapSpec::remove(env, dir).await?;
    let data_dir = Path::new(&config.node.data_dir);
    let key = certificates::ensure_node_key(env, data_dir).await?;
    let env = &with_tls(config, env, &key, former).await?;
    let token = former.map_or(config.cluster.join_token.as_str(), |_| "");
    let mut request = JoinRequest {
        public_key: key.public().to_vec().into(),
        token: token.to_owned(),
        token_id: 0,
        request_id: request_id(env, dir).await?,
        node: config.node_name(),
        site: config.site.name.clone(),
        region: config.site.region.clone(),
        api_address: advertised.api.clone(),
        peer_address: advertised.peer.clone(),
        cluster_id: former.map(|former| former.cluster_id.clone()).unwrap_or_default(),
        profile: config.cluster.profile.clone(),
        version: cluster::control_state::VERSION.to_owned(),
        machine_version: NEWEST_VERSION.0,
    };
    let joined = match join_with_retries(config, env, &request).await {
        // An interrupted join registered a node under another name or site, or that node has since
        // been removed. This directory never ran as that node, so it can join as a new one.
        Err(NodeError::JoinRefused { reason, .. })
            if reason == REQUEST_ID_REUSED || reason == WRONG_CLUSTER =>
        {
            tracing::warn!(
                "an earlier join from this directory did not finish; joining as a new node. If \
                 `antiphon node list` still shows the earlier node, remove it"
            );
            clear_pending_request(env, dir).await?;
            request.request_id = request_id(env, dir).await?;
            join_with_retries(config, env, &request).await?
        }
        joined => joined?,
    };
    save_keys(env, data_dir, &joined).await?;
    warn_if_unreachable(advertised, &joined.nodes);
    let identity = NodeIdentity {
        cluster_id: joined.cluster_id,
        node_id: joined.node_id,
        node_name: request.node,
        site: request.site,
        region: request.region,
        profile: joined.profile,
    };
    Ok((identity, joined.nodes))
}

/// Returns `env` with the TLS of a joining node. It trusts the members that its `former` identity
/// knew, or else the CA that the join token names.
async fn with_tls(
    config: &Config,
    env: &Env,
    key: &NodeKey,
    former: Option<&NodeIdentity>,
) -> Result<Env, NodeError> {
    let security: Arc<dyn PeerSecurity> = match former {
        Some(former) => {
            let dir = Path::new(&config.node.data_dir);
            Credentials::load(env, dir, former).await?.tls(config, env)?
        }
        None => {
            let authority = JoinToken::parse(&config.cluster.join_token)?.authority;
            Arc::new(GuestTls::joining(key, authority, env.clock.now_ms())?)
        }
    };
    Ok(Env { network: tls::secure(&env.network, security), ..env.clone() })
}

fn warn_if_unreachable(advertised: &AdvertisedAddresses, members: &[NodeView]) {
    let is_remote = |node: &NodeView| !is_loopback_address(&node.peer_address);
    if is_loopback_address(&advertised.peer) && members.iter().any(is_remote) {
        tracing::warn!(
            address = advertised.peer,
            "nodes on other machines cannot reach this node's loopback address; set listen.peer \
             and restart the node"
        );
    }
}

/// Stores the keys that the cluster sent in the data directory `dir`.
async fn save_keys(env: &Env, dir: &Path, joined: &JoinResponse) -> io::Result<()> {
    let keyring = Keyring::decode(&joined.keyring).map_err(io::Error::other)?;
    let authority = Authority::from_parts(joined.ca_certificate.clone(), joined.ca_key.to_vec())?;
    let mut pins = Pins { next_id: joined.next_node_id, ..Pins::default() };
    for member in &joined.member_keys {
        let key = member.public_key[..].try_into().map_err(io::Error::other)?;
        pins.members.insert(member.node_id, key);
    }
    cluster_key::save(env, dir, &keyring).await?;
    certificates::save_authority(env, dir, &keyring, &authority).await?;
    certificates::save_pins(env, dir, &pins).await?;
    certificates::save_admission(env, dir, joined.node_id, &joined.admission).await
}

/// Returns a network for requests that any node answers, and that contain no secret.
pub(crate) fn anonymous(network: &Arc<dyn Network>) -> io::Result<Arc<dyn Network>> {
    Ok(tls::secure(network, Arc::new(GuestTls::anonymous()?)))
}

/// Checks that the configured seeds can belong to the same cluster as the data directory. A seed
/// that does not respond in time may do so, because the first node to come up must be able to start.
///
/// # Errors
/// Fails if every seed belongs to a different cluster. A single such seed may only be an address
/// that was reassigned.
pub async fn check_same_cluster(
    config: &Config,
    env: &Env,
    identity: &NodeIdentity,
) -> Result<(), NodeError> {
    // The seeds of a recovered node are those of its former cluster.
    let marker = Path::new(&config.node.data_dir).join(crate::bootstrap::recover::RECOVERED_FILE);
    if files::read(env, &marker).await?.is_some() {
        return Ok(());
    }
    let network = anonymous(&env.network)?;
    let attempts = config.cluster.join.iter().map(|seed| {
        let request =
            JoinRequest { cluster_id: identity.cluster_id.clone(), ..JoinRequest::default() };
        timeout(SEED_CHECK_TIMEOUT, send_join(&network, seed, request))
    });
    let mut mismatch = Ok(());
    for answer in futures::future::join_all(attempts).await {
        match answer {
            Ok(Err(status)) if reason(&status) == WRONG_CLUSTER => {
                mismatch = Err(NodeError::ClusterMismatch {
                    dir: config.node.data_dir.clone(),
                    message: status.message().to_owned(),
                });
            }
            _ => return Ok(()),
        }
    }
    mismatch
}

/// Returns the join request ID stored in a directory, if any.
pub(crate) async fn pending_request(env: &Env, dir: &Path) -> io::Result<Option<String>> {
    let stored = files::read(env, &dir.join(REQUEST_FILE)).await?;
    Ok(stored.map(|stored| String::from_utf8_lossy(&stored).trim().to_owned()))
}

/// Deletes the stored join request ID, so that the next join creates a new node.
pub(crate) async fn clear_pending_request(env: &Env, dir: &Path) -> io::Result<()> {
    files::remove(env, dir, REQUEST_FILE).await
}

async fn request_id(env: &Env, dir: &Path) -> Result<String, NodeError> {
    if let Some(stored) = pending_request(env, dir).await? {
        return Ok(stored);
    }
    let fresh = env.random.uuid();
    files::write(env, dir, REQUEST_FILE, fresh.clone().into()).await?;
    Ok(fresh)
}

async fn join_with_retries(
    config: &Config,
    env: &Env,
    request: &JoinRequest,
) -> Result<JoinResponse, NodeError> {
    let start = Instant::now();
    let mut last = String::new();
    // The seeds that can never work, with the reason. A list that all nodes share includes this
    // node, which does not answer until it has joined.
    let mut wrong: BTreeMap<&String, String> = BTreeMap::new();
    let seeds = &config.cluster.join;
    for own in seeds.iter().filter(|seed| config.listen.is_own_address(seed)) {
        wrong.insert(own, format!("{own} is this node's own address"));
    }
    while start.elapsed() < JOIN_TIMEOUT {
        for seed in seeds {
            if wrong.contains_key(seed) {
                continue;
            }
            let attempt = send_join(&env.network, seed, request.clone());
            let failure = match timeout(ATTEMPT_TIMEOUT, attempt).await {
                Ok(Ok(joined)) => return Ok(joined),
                Ok(Err(status))
                    if status.message() == tls::OTHER_CLUSTER && !request.token.is_empty() =>
                {
                    let message = format!("the join token is not from the cluster of {seed}");
                    return Err(refused(&errors::status(errors::unauthenticated(message))));
                }
                Ok(Err(status)) => match diagnose(env, seed, &status).await {
                    Some(problem) => {
                        tracing::warn!(reason = problem, "ignoring an address in cluster.join");
                        wrong.insert(seed, problem);
                        continue;
                    }
                    None if is_refused_by_every_seed(&status) => return Err(refused(&status)),
                    None => format!("{seed}: {}", status.message()),
                },
                Err(_) => format!("{seed}: timed out"),
            };
            if failure != last {
                tracing::warn!(reason = failure, "cannot join the cluster yet; retrying");
                last = failure;
            }
        }
        if seeds.iter().all(|seed| wrong.contains_key(seed)) {
            return Err(NodeError::WrongSeeds(wrong.into_values().collect()));
        }
        tokio::time::sleep(env.random.jitter(RETRY_DELAY, 0.5)).await;
    }
    let seeds = config.cluster.join.join(", ");
    Err(NodeError::JoinTimedOut { seeds, waited_s: JOIN_TIMEOUT.as_secs(), last })
}

/// Returns the reason why `seed` is not a peer port, if that is why a join request failed.
async fn diagnose(env: &Env, seed: &str, failure: &Status) -> Option<String> {
    // Only a node attaches a reason code.
    if failure.get_details_error_info().is_some() {
        return None;
    }
    identify_port(&env.network, seed).await?.join_problem(seed)
}

/// Sends one join request to `seed`. The caller must apply its own timeout.
pub(crate) async fn send_join(
    network: &Arc<dyn Network>,
    seed: &str,
    request: JoinRequest,
) -> Result<JoinResponse, Status> {
    let channel = link::channel(Arc::clone(network), seed.to_owned());
    let channel = channel.await.map_err(|error| Status::unavailable(raft::root_cause(&error)))?;
    let joined = ForwardServiceClient::new(channel).join(request).await?;
    Ok(joined.into_inner())
}

/// Returns true if a retry would fail the same way at any seed.
fn is_refused_by_every_seed(status: &Status) -> bool {
    reason(status) != WRONG_CLUSTER
        && matches!(
            status.code(),
            Code::FailedPrecondition
                | Code::AlreadyExists
                | Code::InvalidArgument
                | Code::PermissionDenied
                | Code::Unauthenticated
        )
}

/// Returns the refusal's reason code, or the gRPC code if there is none.
pub(crate) fn reason(status: &Status) -> String {
    let info = status.get_details_error_info();
    info.map_or_else(|| format!("{:?}", status.code()), |info| info.reason)
}

fn refused(status: &Status) -> NodeError {
    NodeError::JoinRefused { reason: reason(status), message: status.message().to_owned() }
}
