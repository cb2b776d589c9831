//! Stores the cluster key in the data directory.

use std::io;
use std::path::Path;

use platform::Env;
use platform::keyring::Keyring;

/// The name of the file in the data directory.
pub const FILE: &str = "cluster.key";

/// Reads the keyring from the data directory `dir`. It needs no lock, so the node may be running.
///
/// # Errors
/// Fails if the file is missing, unreadable or corrupt.
pub async fn load(env: &Env, dir: &Path) -> io::Result<Keyring> {
    let path = dir.join(FILE);
    let failed = |cause: &dyn std::fmt::Display| {
        io::Error::other(format!("cannot read the cluster key {}: {cause}", path.display()))
    };
    let bytes = storage::files::read(env, &path).await.map_err(|error| failed(&error))?;
    let bytes = bytes.ok_or_else(|| failed(&"the file does not exist"))?;
    Keyring::decode(&bytes).map_err(|error| failed(&error))
}

/// Durably replaces the keyring in the data directory `dir`.
///
/// # Errors
/// Fails if the file cannot be written.
pub async fn save(env: &Env, dir: &Path, keyring: &Keyring) -> io::Result<()> {
    storage::files::write(env, dir, FILE, keyring.encode().into()).await
}
