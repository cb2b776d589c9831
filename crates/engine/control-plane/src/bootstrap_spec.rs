//! The settings of a new cluster, stored in the first node's data directory until the control group
//! has committed them.

use std::io;
use std::path::Path;

use platform::Env;
use serde::{Deserialize, Serialize};
use storage::files;
use topology::command::FIRST_NODE;

/// The file that holds the bootstrap settings until the control group has committed them.
const BOOTSTRAP_FILE: &str = "founding.toml";

/// The settings that the bootstrap node proposes to the control group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapSpec {
    /// The display name of the new cluster.
    pub cluster_name: String,
    /// The initial routing configuration, as TOML.
    pub routing_config: String,
    /// True if all sites share one cell.
    #[serde(default)]
    pub one_cell: bool,
    /// True if the first node creates a cell without waiting for other sites.
    #[serde(default)]
    pub single_node: bool,
    /// The public key of the first node.
    pub public_key: [u8; 32],
}

impl BootstrapSpec {
    /// Loads the pending bootstrap settings, if this node bootstrapped the cluster.
    ///
    /// Returns `None` for a node that joined, even if an interrupted `init` left a bootstrap file
    /// in its directory.
    pub async fn load(env: &Env, dir: &Path, node_id: u64) -> io::Result<Option<Self>> {
        if node_id != FIRST_NODE.0 {
            return Ok(None);
        }
        let Some(content) = files::read(env, &dir.join(BOOTSTRAP_FILE)).await? else {
            return Ok(None);
        };
        let text = String::from_utf8_lossy(&content);
        let spec = toml::from_str(&text).map_err(io::Error::other)?;
        Ok(Some(spec))
    }

    /// Stores the settings in the data directory `dir`.
    ///
    /// # Errors
    /// Fails with `FileTooLarge` if the settings are too large to be loaded again.
    pub async fn store(&self, env: &Env, dir: &Path) -> io::Result<()> {
        let text = toml::to_string(self).map_err(io::Error::other)?;
        let bytes = text.len();
        files::write(env, dir, BOOTSTRAP_FILE, text.into()).await?;
        // Reads are bounded, and `load` cannot use a truncated file.
        let readable = files::read(env, &dir.join(BOOTSTRAP_FILE)).await?;
        let readable = readable.map_or(0, |content| content.len());
        if readable < bytes {
            Self::remove(env, dir).await?;
            let message = format!("it takes {bytes} bytes to store; the limit is {readable}");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        Ok(())
    }

    /// Removes the bootstrap file once it is no longer needed.
    pub async fn remove(env: &Env, dir: &Path) -> io::Result<()> {
        files::remove(env, dir, BOOTSTRAP_FILE).await
    }
}
