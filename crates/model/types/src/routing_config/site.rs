//! A site's settings in the routing configuration.
//!
//! The topology tracks the site's nodes, and each `AgentProfile` names the agent's site.

/// A site's settings in the routing configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteRoutingConfig {
    /// The site's display name.
    pub display_name: String,
    /// The site's IANA time zone.
    pub time_zone: String,
    /// The contractual limit on concurrent conversations for the site's agents in the `outsourcer`
    /// pool, or `None` for no limit.
    pub outsourced_max: Option<u32>,
    /// The limit on conversations per hour for the site's outsourced agents, including current
    /// conversations, or `None` for no limit.
    pub outsourced_per_hour: Option<u32>,
}
