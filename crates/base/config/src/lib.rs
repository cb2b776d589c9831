//! Node configuration: a single TOML file in which every key has a default, a unit and a valid
//! range.
//!
//! Every accepted key has an effect. Each key can also be set by an `ANTIPHON_SECTION_KEY`
//! environment variable or a flag, and the origin of each value is recorded. The `cli` crate reads
//! the file and the environment. The routing configuration is separate and is parsed by `codec`.

mod check;
mod keys;
mod layers;
mod live;
pub mod log_filter;
mod schema;
mod text;

#[cfg(test)]
mod config_test;

use std::net::{AddrParseError, SocketAddr};

use serde::{Deserialize, Serialize};

pub use check::ConfigProblem;
pub use layers::{ConfigError, ConfigOrigin, ConfigSources, KeyChange, LayeredConfig};
pub use live::{ConfigLoader, LiveConfig, ReloadResult};

/// The default port of the API listener.
pub const API_PORT: u16 = 7400;
/// The default port of the peer listener.
pub const PEER_PORT: u16 = 7401;

/// The default port of the admin listener.
pub const ADMIN_PORT: u16 = 7402;

/// The minimum log segment size, enough for a few hundred entries.
const LOG_SEGMENT_BYTES_MIN: u64 = 64 * 1024;

/// The complete configuration of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The cluster that the node belongs to.
    pub cluster: ClusterConfig,
    /// The site that the node runs in.
    pub site: SiteConfig,
    /// The node's name and data directory.
    pub node: NodeConfig,
    /// Listener addresses.
    pub listen: ListenConfig,
    /// Browser access to the API.
    pub cors: CorsConfig,
    /// Resource limits.
    pub limits: LimitsConfig,
    /// Raft snapshots and log compaction.
    pub raft: RaftConfig,
    /// Archive and journal retention.
    pub storage: StorageConfig,
    /// Graceful shutdown.
    pub drain: DrainConfig,
    /// Logging.
    pub log: LogConfig,
    /// Trace export.
    pub telemetry: TelemetryConfig,
    /// The external routing hook for new conversations.
    pub intake: IntakeConfig,
}

/// The `[cluster]` section: the cluster's name and how to join it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterConfig {
    /// The display name of the cluster, used by `antiphon init`.
    pub name: String,
    /// Peer addresses (`host:port`) of the nodes to join through when the data directory is empty.
    pub join: Vec<String>,
    /// The expected timing profile: `lan`, `regional` or `global`. If empty, the node uses the
    /// cluster's profile.
    pub profile: String,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            join: Vec::new(),
            profile: String::new(),
        }
    }
}

/// The `[site]` section: where the node runs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SiteConfig {
    /// The name of the site. This is the only required key.
    pub name: String,
    /// A free-form description of the site's region.
    pub region: String,
}

/// The `[node]` section: the node's identity and local data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// The node name, which must be unique in the cluster. Defaults to the site name followed by
    /// `-n1`.
    pub name: String,
    /// The directory that stores the log, Raft votes and snapshots.
    pub data_dir: String,
    /// If true, a node with a corrupt log or snapshot automatically rejoins the cluster as a new
    /// node. If false, it refuses to start.
    pub replace_damaged: bool,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            data_dir: "/var/lib/antiphon".to_owned(),
            replace_damaged: false,
        }
    }
}

/// The `[listen]` section: listener addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListenConfig {
    /// The address for client connections.
    pub api: SocketAddr,
    /// The address for connections from other nodes.
    pub peer: SocketAddr,
    /// The address for the metrics and health endpoints. If empty, they are disabled.
    pub admin: String,
    /// Allows listening on addresses that other machines can reach. Authentication is not supported
    /// yet.
    pub allow_non_loopback: bool,
    /// The `host:port` that clients use to reach `api`. Defaults to the `api` address.
    pub advertise_api: String,
    /// The `host:port` that other nodes use to reach `peer`. Defaults to the `peer` address.
    pub advertise_peer: String,
}

impl Default for ListenConfig {
    fn default() -> Self {
        Self {
            api: SocketAddr::from(([127, 0, 0, 1], API_PORT)),
            peer: SocketAddr::from(([127, 0, 0, 1], PEER_PORT)),
            admin: SocketAddr::from(([127, 0, 0, 1], ADMIN_PORT)).to_string(),
            allow_non_loopback: false,
            advertise_api: String::new(),
            advertise_peer: String::new(),
        }
    }
}

/// The `[cors]` section: browser access to the API.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CorsConfig {
    /// The browser origins that may call the API, exactly as browsers send them. All other origins
    /// are rejected.
    pub allowed_origins: Vec<String>,
}

/// The `[limits]` section: resource limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsConfig {
    /// The maximum number of concurrent client connections. Additional connections are closed
    /// immediately.
    pub connections: u32,
    /// The connection age in seconds after which the node requests that the client reconnect.
    pub connection_age_s: u64,
    /// The size of a log segment in MiB. 0 selects 64 KiB.
    pub log_segment_mib: u32,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            connections: 4_096,
            connection_age_s: 3_600,
            log_segment_mib: 64,
        }
    }
}

impl LimitsConfig {
    /// Returns the size of a log segment in bytes.
    #[must_use]
    pub fn log_segment_bytes(&self) -> u64 {
        match self.log_segment_mib {
            0 => LOG_SEGMENT_BYTES_MIN,
            mib => u64::from(mib) << 20,
        }
    }
}

/// The `[raft]` section: snapshots and log compaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftConfig {
    /// A group takes a snapshot once its log has grown by this many MiB since the last snapshot and
    /// by at least twice that snapshot's size.
    pub snapshot_threshold_mib: u32,
    /// The number of log entries that a group retains before its snapshot, so slightly lagging
    /// members can catch up from the log.
    pub trailing_entries: u32,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            snapshot_threshold_mib: 256,
            trailing_entries: 10_000,
        }
    }
}

/// The `[storage]` section: archive and journal retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageConfig {
    /// How many days ended conversations stay in the archive, counted from the day they were
    /// evicted from memory. Set the same value on every node, because the value on a cell's leader
    /// applies to all its replicas.
    pub archive_retention_days: u32,
    /// The archive size limit in GiB. Above it, the oldest days are deleted even if their retention
    /// period has not ended.
    pub archive_max_gib: u32,
    /// How many days the audit journal retains log segments after they are compacted out of the
    /// log. 0 disables the journal.
    pub journal_retention_days: u32,
    /// The audit journal size limit in GiB. Above it, the oldest segments are deleted even if their
    /// retention period has not ended.
    pub journal_max_gib: u32,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            archive_retention_days: 90,
            archive_max_gib: 64,
            journal_retention_days: 30,
            journal_max_gib: 16,
        }
    }
}

/// The `[drain]` section: graceful shutdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DrainConfig {
    /// Milliseconds from the shutdown signal until the node closes any remaining connections.
    pub deadline_ms: u64,
}

impl Default for DrainConfig {
    fn default() -> Self {
        Self { deadline_ms: 8_000 }
    }
}

/// The `[log]` section: diagnostic logging.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogConfig {
    /// The log filter: `error`, `warn`, `info`, `debug`, `trace`, or per-module levels such as
    /// `info,raft=debug`.
    pub level: String,
    /// The output format.
    pub format: LogFormat,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            level: "info".to_owned(),
            format: LogFormat::Auto,
        }
    }
}

/// The `[telemetry]` section: OpenTelemetry trace export.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TelemetryConfig {
    /// The collector's OTLP/gRPC endpoint, `http://host:port` or `https://host:port`. If empty,
    /// tracing is disabled.
    pub otlp: String,
    /// A PEM file of CA certificates for verifying an `https://` collector. If empty, the system's
    /// CA certificates are used.
    pub otlp_ca_file: String,
    /// The fraction of requests without a `traceparent` that are traced.
    pub sample_ratio: SampleRatio,
}

/// The `[intake]` section: an optional external service that routes new conversations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IntakeConfig {
    /// The address of the service, `http://host:port` or `https://host:port`. If empty, only the
    /// routing configuration is used.
    pub hook: String,
    /// A PEM file of CA certificates for verifying an `https://` service. If empty, the system's CA
    /// certificates are used.
    pub hook_ca_file: String,
    /// How long a new conversation waits for the service to respond, in milliseconds.
    pub hook_timeout_ms: u64,
}

impl Default for IntakeConfig {
    fn default() -> Self {
        Self {
            hook: String::new(),
            hook_ca_file: String::new(),
            hook_timeout_ms: 300,
        }
    }
}

/// A fraction from 0 to 1, stored exactly in millionths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct SampleRatio {
    millionths: u32,
}

/// The number of millionths in 1.
const MILLION: f64 = 1_000_000.0;

impl SampleRatio {
    /// Returns the ratio in millionths, from 0 to 1,000,000.
    #[must_use]
    pub fn millionths(self) -> u32 {
        self.millionths
    }
}

impl Default for SampleRatio {
    /// Returns 5%.
    fn default() -> Self {
        Self { millionths: 50_000 }
    }
}

/// The error returned for a sample ratio outside the range 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, thiserror::Error)]
#[error("{0} is not a ratio between 0 and 1")]
pub struct InvalidSampleRatio(f64);

impl TryFrom<f64> for SampleRatio {
    type Error = InvalidSampleRatio;

    fn try_from(ratio: f64) -> Result<Self, InvalidSampleRatio> {
        match (0.0..=1.0).contains(&ratio) {
            // The cast is safe because the ratio is between 0 and 1.
            true => Ok(Self {
                millionths: (ratio * MILLION).round() as u32,
            }),
            false => Err(InvalidSampleRatio(ratio)),
        }
    }
}

impl From<SampleRatio> for f64 {
    fn from(ratio: SampleRatio) -> Self {
        Self::from(ratio.millionths) / MILLION
    }
}

/// The log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl ListenConfig {
    /// Returns the address of the admin listener, or `None` if it is disabled.
    ///
    /// # Errors
    /// Fails if `listen.admin` is not a valid socket address.
    pub fn admin(&self) -> Result<Option<SocketAddr>, AddrParseError> {
        match self.admin.as_str() {
            "" => Ok(None),
            address => address.parse().map(Some),
        }
    }
}

impl Config {
    /// Returns the configured node name, or the site name followed by `-n1` if none is set.
    #[must_use]
    pub fn node_name(&self) -> String {
        if self.node.name.is_empty() {
            return format!("{}-n1", self.site.name);
        }
        self.node.name.clone()
    }

    /// Returns the default configuration as commented TOML, as printed by `antiphon config
    /// default`.
    #[must_use]
    pub fn default_toml() -> &'static str {
        text::DEFAULT_TOML
    }

    /// Returns the JSON Schema of the configuration file, as printed by `antiphon config schema`.
    #[must_use]
    pub fn schema() -> serde_json::Value {
        schema::schema()
    }

    /// Returns true if `section.key` can be changed by a reload, without a restart.
    #[must_use]
    pub fn is_live(key: &str) -> bool {
        keys::is_live(key)
    }

    /// Validates the configuration as a whole and returns every problem. The node can start if the
    /// list is empty.
    #[must_use]
    pub fn problems(&self) -> Vec<ConfigProblem> {
        check::problems(self)
    }
}
