//! Bootstraps a new cluster, and checks a node's stored identity against its configuration.
//!
//! A cluster is bootstrapped exactly once. The bootstrap node applies the initial routing
//! configuration even if it restarts partway through. The `control::reconcile` module proposes the
//! bootstrap commands, and `join` adds further nodes.

use std::path::Path;

use config::Config;
use platform::Env;
use serde::{Deserialize, Serialize};
use storage::{DataDir, NodeIdentity};
use topology::command::{FIRST_NODE, TimingProfile};

use crate::control;
use crate::error::NodeError;
use crate::files;
use crate::replace;

/// The file that holds the bootstrap settings until the control group has committed them.
const BOOTSTRAP_FILE: &str = "founding.toml";

/// Options for bootstrapping a cluster.
#[derive(Debug, Clone, Default)]
pub struct InitOptions {
    /// The cluster-wide timing profile. If `None`, the profile in the node configuration is used,
    /// which defaults to `lan`.
    pub profile: Option<TimingProfile>,
    /// The initial routing configuration as TOML. If `None`, the sample configuration is used.
    pub routing_config: Option<String>,
    /// If true, all sites share one cell, so each queue has a single global order. Otherwise each
    /// site gets its own cell, which operates independently. Cannot be changed later.
    pub one_cell: bool,
}

/// The settings that the bootstrap node proposes to the control group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BootstrapSpec {
    pub(crate) cluster_name: String,
    pub(crate) floor: String,
    #[serde(default)]
    pub(crate) one_cell: bool,
}

impl BootstrapSpec {
    /// Loads the pending bootstrap settings, if this node bootstrapped the cluster.
    ///
    /// Returns `None` for a node that joined, even if an interrupted `init` left a bootstrap file
    /// in its directory.
    pub(crate) async fn load(
        env: &Env,
        dir: &Path,
        node_id: u64,
    ) -> Result<Option<Self>, NodeError> {
        if node_id != FIRST_NODE.0 {
            return Ok(None);
        }
        let Some(content) = files::read(env, &dir.join(BOOTSTRAP_FILE)).await? else {
            return Ok(None);
        };
        let text = String::from_utf8_lossy(&content);
        let spec = toml::from_str(&text).map_err(std::io::Error::other)?;
        Ok(Some(spec))
    }

    /// Removes the bootstrap file once it is no longer needed.
    pub(crate) async fn remove(env: &Env, dir: &Path) -> std::io::Result<()> {
        files::remove(env, dir, BOOTSTRAP_FILE).await
    }
}

/// Bootstraps a new cluster in an empty data directory. Call `run` afterward to start its first
/// node.
///
/// # Errors
/// See [`NodeError`]. Nothing is written if the node configuration or the routing configuration is
/// invalid.
pub async fn init(
    config: &Config,
    env: &Env,
    options: InitOptions,
) -> Result<NodeIdentity, NodeError> {
    let problems = config.problems();
    if !problems.is_empty() {
        return Err(NodeError::Config(problems));
    }
    let floor = options
        .routing_config
        .unwrap_or_else(|| control::sample_routing_config().to_owned());
    control::handler::validate_routing_config(&floor)?;
    let dir = config.node.data_dir.clone();
    let mut data = DataDir::open(env, Path::new(&dir)).await?;
    if let Some(identity) = data.identity() {
        let (node, cluster) = (identity.node_name.clone(), identity.cluster_id.clone());
        return Err(NodeError::AlreadyInitialized { dir, node, cluster });
    }
    let spec = BootstrapSpec {
        cluster_name: config.cluster.name.clone(),
        floor,
        one_cell: options.one_cell,
    };
    let text = toml::to_string(&spec).map_err(std::io::Error::other)?;
    files::write(env, data.path(), BOOTSTRAP_FILE, text.into()).await?;
    let configured = TimingProfile::from_name(&config.cluster.profile);
    let identity = NodeIdentity {
        cluster_id: env.random.uuid(),
        node_id: FIRST_NODE.0,
        node_name: config.node_name(),
        site: config.site.name.clone(),
        region: config.site.region.clone(),
        profile: options
            .profile
            .or(configured)
            .unwrap_or(TimingProfile::Lan)
            .to_string(),
    };
    data.claim(identity.clone()).await?;
    Ok(identity)
}

/// Checks that the configured site, node name and timing profile match the identity stored in the
/// data directory.
pub(crate) fn check_identity(config: &Config, identity: &NodeIdentity) -> Result<(), NodeError> {
    let each = [
        ("site.name", &config.site.name, &identity.site),
        ("node.name", &config.node.name, &identity.node_name),
        (
            "cluster.profile",
            &config.cluster.profile,
            &identity.profile,
        ),
    ];
    for (key, configured, stored) in each {
        let is_replacement = key == "node.name" && replace::is_replacement_name(configured, stored);
        // An empty value means that the key is not set.
        if !configured.is_empty() && configured != stored && !is_replacement {
            let dir = config.node.data_dir.clone();
            return Err(NodeError::IdentityMismatch {
                key,
                configured: configured.clone(),
                kept: stored.clone(),
                dir,
            });
        }
    }
    Ok(())
}
