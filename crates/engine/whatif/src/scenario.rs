//! The sites, eligibility rules and routing configuration of synthetic workloads.

mod routing_config;

use std::str::FromStr;
use std::sync::Arc;

use types::routing_config::RoutingConfig;

use crate::workload::Workload;
pub(crate) use routing_config::build_routing_config;

/// A site with its time zone and language.
pub(crate) struct ScenarioSite {
    pub(crate) name: &'static str,
    time_zone: &'static str,
    pub(crate) language: &'static str,
}

/// The four sites.
pub(crate) const SITES: [ScenarioSite; 4] = [
    ScenarioSite { name: "iad", time_zone: "America/New_York", language: "en" },
    ScenarioSite { name: "fra", time_zone: "Europe/Berlin", language: "de" },
    ScenarioSite { name: "blr", time_zone: "Asia/Kolkata", language: "hi" },
    ScenarioSite { name: "sha", time_zone: "Asia/Shanghai", language: "zh" },
];

/// Defines which agents can serve which customers.
#[derive(Debug, Clone, Default)]
pub struct Eligibility {
    /// The work type of each of the workload's contact profiles. An agent can serve a customer if
    /// the agent has that type in `agents`.
    pub kinds: Vec<usize>,
    /// The work types that each agent can serve.
    pub agents: Vec<Vec<usize>>,
    /// The maximum number of concurrent conversations per agent.
    pub slots: usize,
}

/// A generated workload with its matching eligibility rules and routing configuration.
pub struct SimulationSetup {
    /// The customers and agents.
    pub workload: Workload,
    /// Which agents can serve which customers.
    pub eligibility: Eligibility,
    /// The routing configuration that expresses the rules of `eligibility` for the real state
    /// machines.
    pub routing_config: Arc<RoutingConfig>,
}

pub(crate) fn name<T: FromStr>(text: &str) -> T
where
    T::Err: std::fmt::Debug,
{
    text.parse().expect("scenario names are valid")
}
