//! Creates admin credentials from a node's data directory. The node may be running or stopped.

use std::io;
use std::path::Path;
use std::time::Duration;

use platform::Env;
use platform::keyring::Keyring;

/// Returns an admin token that is valid for `ttl`.
///
/// # Errors
/// Fails if `dir` is unreadable or does not belong to a cluster.
pub async fn recovery_token(env: &Env, dir: &Path, ttl: Duration) -> io::Result<String> {
    let (keyring, cluster_id) = read(env, dir).await?;
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let expires_wall_ms = env.clock.now_ms().saturating_add(ttl_ms);
    Ok(auth::recovery_token(&keyring, &cluster_id, expires_wall_ms))
}

/// Returns the token that creates the cluster's first admin.
///
/// # Errors
/// Fails if `dir` is unreadable or does not belong to a cluster.
pub async fn setup_token(env: &Env, dir: &Path) -> io::Result<String> {
    let (keyring, cluster_id) = read(env, dir).await?;
    Ok(auth::setup_token(&keyring, &cluster_id))
}

/// Returns the recovery key that the cluster was created with.
///
/// # Errors
/// Fails if `dir` is unreadable or does not belong to a cluster.
pub async fn first_recovery_key(env: &Env, dir: &Path) -> io::Result<admin::backup::RecoveryKey> {
    Ok(admin::backup::RecoveryKey::first_of(&read(env, dir).await?.0))
}

async fn read(env: &Env, dir: &Path) -> io::Result<(Keyring, String)> {
    let failed = |cause: String| {
        io::Error::other(format!("cannot read the data directory {}: {cause}", dir.display()))
    };
    let identity = storage::read_identity_from(&*env.disk, dir).await;
    let identity = identity.map_err(|error| failed(error.to_string()))?;
    let identity = identity.ok_or_else(|| failed("it does not belong to a cluster".to_owned()))?;
    let keyring = node::bootstrap::cluster_key::load(env, dir).await?;
    Ok((keyring, identity.cluster_id))
}
