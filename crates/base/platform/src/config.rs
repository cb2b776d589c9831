//! Node configuration: a single TOML file in which every key has a default, a unit and a valid
//! range.
//!
//! Each key is declared once, in `sections.rs`. The structs, the defaults, the range checks, the
//! environment variables, the JSON Schema, the commented default file and the reference page all
//! derive from that declaration. After changing it, run `UPDATE_DOCS=1 cargo test -p platform config`.
//!
//! [`LayeredConfig`] merges a file, environment variables and flags, and records the origin of each
//! value. [`LiveConfig`] reloads them in a running node. This module does no I/O: the `cli` crate
//! reads the sources. The routing configuration is separate and is parsed by `codec`.
//!
//! ```
//! use platform::config::{ConfigSources, LayeredConfig};
//!
//! let sources = ConfigSources {
//!     env: vec![("ANTIPHON_SITE_NAME".to_owned(), "fra".to_owned())],
//!     ..ConfigSources::default()
//! };
//! let config = LayeredConfig::load(&sources).unwrap().config;
//! assert_eq!(config.node_name(), "fra-n1");
//! assert!(config.problems().is_empty());
//! ```

mod address;
mod check;
#[cfg(test)]
mod config_test;
pub mod keys;
mod layers;
mod live;
pub(crate) mod log_filter;
mod render;
mod schema;
mod sections;
mod security;
mod service_links;

use std::net::{AddrParseError, SocketAddr};

use serde::{Deserialize, Serialize};

pub use address::{
    certifiable_host, host_and_port, is_loopback_address, parse_origin, parse_root_origin,
};
pub use check::{ConfigProblem, is_origin};
pub use layers::{ConfigError, ConfigOrigin, ConfigSources, KeyChange, LayeredConfig};
pub use live::{ConfigLoader, LiveConfig, ReloadResult};
pub use sections::*;
pub use security::{ApiTlsMode, parse_network};

/// The default port of the API listener.
pub const API_PORT: u16 = 7400;
/// The default port of the peer listener.
pub const PEER_PORT: u16 = 7401;
/// The key that holds the join token, whose value is secret.
pub const JOIN_TOKEN_KEY: &str = "cluster.join_token";

/// The default port of the admin listener.
pub const ADMIN_PORT: u16 = 7402;

/// The minimum log segment size, enough for a few hundred entries.
const LOG_SEGMENT_BYTES_MIN: u64 = 64 * 1024;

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

/// The error returned for a sample ratio outside the range 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, thiserror::Error)]
#[error("{0} is not a ratio between 0 and 1")]
pub struct InvalidSampleRatio(f64);

impl TryFrom<f64> for SampleRatio {
    type Error = InvalidSampleRatio;

    fn try_from(ratio: f64) -> Result<Self, InvalidSampleRatio> {
        if !(0.0..=1.0).contains(&ratio) {
            return Err(InvalidSampleRatio(ratio));
        }
        // The cast is safe because the ratio is between 0 and 1.
        Ok(Self { millionths: (ratio * MILLION).round() as u32 })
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

    /// Returns the address of the SIP listener, or `None` if it is disabled.
    ///
    /// # Errors
    /// Fails if `listen.sip` is not a valid socket address.
    pub fn sip(&self) -> Result<Option<SocketAddr>, AddrParseError> {
        (!self.sip.is_empty()).then(|| self.sip.parse()).transpose()
    }

    /// Returns true if `target` is recognizably one of this node's own addresses. Host names are
    /// not resolved.
    #[must_use]
    pub fn is_own_address(&self, target: &str) -> bool {
        let bound = [Some(self.api), Some(self.peer), self.admin().ok().flatten()];
        let mut bound = bound.into_iter().flatten();
        let advertised = [&self.advertise_api, &self.advertise_peer];
        advertised.iter().any(|own| own.eq_ignore_ascii_case(target))
            || bound.any(|own| address::reaches(target, own))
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

    /// Returns the origin of a node that advertises the API address `advertised`. All nodes of a cluster
    /// use TLS, or none does. No proxy stands in front of a loopback or a wildcard address.
    #[must_use]
    pub fn origin_at(&self, advertised: &str) -> String {
        let is_wildcard = advertised.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified());
        let has_proxy = self.tls.api == "proxy" && !is_wildcard && !is_loopback_address(advertised);
        address::origin_of(advertised, has_proxy || self.tls.api_mode() != ApiTlsMode::Plain)
    }

    /// Returns the origin of this node, whose API listens on `bound`.
    #[must_use]
    pub fn api_origin(&self, bound: SocketAddr) -> String {
        match self.listen.advertise_api.as_str() {
            "" => self.origin_at(&bound.to_string()),
            advertised => self.origin_at(advertised),
        }
    }

    /// Returns the public address of a new cluster whose first node has this configuration.
    #[must_use]
    pub fn initial_address(&self, bound: SocketAddr) -> String {
        let configured = [&self.cluster.address, &self.site.address];
        let first = configured.into_iter().find(|address| !address.is_empty());
        first.cloned().unwrap_or_else(|| self.api_origin(bound))
    }

    /// Returns the default configuration as commented TOML, as printed by `antiphon config
    /// default`.
    #[must_use]
    pub fn default_toml() -> String {
        render::default_toml()
    }

    /// Returns the reference page for all keys, in Markdown.
    #[must_use]
    pub fn reference() -> String {
        render::reference()
    }

    /// Returns the JSON Schema of the configuration file, as printed by `antiphon config schema`.
    #[must_use]
    pub fn schema() -> serde_json::Value {
        schema::schema()
    }

    /// Returns true if `section.key` can be changed by a reload, without a restart.
    #[must_use]
    pub fn is_live(key: &str) -> bool {
        keys::all().any(|known| known.is_live && known.path() == key)
    }

    /// Validates the configuration as a whole and returns every problem. The node can start if the
    /// list is empty.
    #[must_use]
    pub fn problems(&self) -> Vec<ConfigProblem> {
        check::problems(self)
    }
}
