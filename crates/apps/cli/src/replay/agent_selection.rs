//! Selects which agents sign in when a replay uses only some of the configured agents.
//!
//! Selection is greedy and favors the queues with the fewest agents so far. Queues that no selected
//! agent can serve are reported. The ACD alone decides which agent gets which conversation.

use std::collections::BTreeMap;

use anyhow::Context as _;
use client::api;

/// The score that a candidate agent earns for a queue that no selected agent serves yet. It halves
/// with each agent already selected for that queue.
const FIRST_AGENT_SCORE: u64 = 1 << MAX_HALVINGS;
/// How many times a queue's score is halved as agents are selected for it. After that, each further
/// agent scores 1.
const MAX_HALVINGS: u64 = 40;

/// The skill and language requirements of each queue.
#[derive(Debug, Default)]
pub struct QueueRequirements(BTreeMap<String, AgentRequirements>);

#[derive(Debug, Default)]
struct AgentRequirements {
    skills: BTreeMap<String, u32>,
    languages: BTreeMap<String, u32>,
}

impl QueueRequirements {
    /// Reads the requirements from a routing configuration in TOML.
    pub fn from_routing_config(text: &str) -> anyhow::Result<Self> {
        let config: toml::Table =
            text.parse().context("the routing configuration is not valid TOML")?;
        let queues = config.get("queue").and_then(toml::Value::as_table);
        let queues = queues.into_iter().flatten().map(|(name, queue)| {
            let requirements = AgentRequirements {
                skills: levels(queue.get("skills")),
                languages: levels(queue.get("languages")),
            };
            (name.clone(), requirements)
        });
        Ok(Self(queues.collect()))
    }

    /// Selects up to `wanted` agents, or all of them if `wanted` is `None`.
    pub fn select_agents(
        &self,
        mut all: Vec<api::AgentSummary>,
        wanted: Option<u32>,
    ) -> Vec<api::AgentSummary> {
        let wanted =
            wanted.map_or(all.len(), |wanted| usize::try_from(wanted).unwrap_or(usize::MAX));
        if wanted >= all.len() {
            return all;
        }
        all.sort_by(|one, other| one.agent.cmp(&other.agent));
        let mut served: BTreeMap<&str, u64> = BTreeMap::new();
        let mut agents: Vec<api::AgentSummary> = Vec::new();
        while agents.len() < wanted && !all.is_empty() {
            let score = |agent: &api::AgentSummary| -> u64 {
                let agent_count = |queue: &str| served.get(queue).copied().unwrap_or(0);
                let queues = self.served_by(agent);
                queues.map(|queue| FIRST_AGENT_SCORE >> agent_count(queue).min(MAX_HALVINGS)).sum()
            };
            let best = (0..all.len()).rev().max_by_key(|at| score(&all[*at]));
            let agent = all.remove(best.unwrap_or(0));
            for queue in self.served_by(&agent) {
                *served.entry(queue).or_default() += 1;
            }
            agents.push(agent);
        }
        agents
    }

    /// Returns the queues that none of the selected agents can serve.
    pub fn unserved(&self, agents: &[api::AgentSummary]) -> Vec<&str> {
        let served = |requirements: &AgentRequirements| {
            agents.iter().any(|agent| requirements.are_met_by(agent))
        };
        let unserved = self.0.iter().filter(|(_, requirements)| !served(requirements));
        unserved.map(|(name, _)| name.as_str()).collect()
    }

    fn served_by(&self, agent: &api::AgentSummary) -> impl Iterator<Item = &str> {
        let served = self.0.iter().filter(|(_, requirements)| requirements.are_met_by(agent));
        served.map(|(name, _)| name.as_str())
    }
}

impl AgentRequirements {
    fn are_met_by(&self, agent: &api::AgentSummary) -> bool {
        let skilled =
            self.skills.iter().all(|(name, level)| meets_level(agent.skills.get(name), *level));
        let speaks = self
            .languages
            .iter()
            .all(|(name, level)| meets_level(agent.languages.get(name), *level));
        skilled && speaks
    }
}

fn meets_level(level: Option<&u32>, needed: u32) -> bool {
    level.is_some_and(|level| *level >= needed)
}

fn levels(table: Option<&toml::Value>) -> BTreeMap<String, u32> {
    let entries = table.and_then(toml::Value::as_table).into_iter().flatten();
    let levels = entries.filter_map(|(name, level)| {
        let level = u32::try_from(level.as_integer()?).ok()?;
        Some((name.clone(), level))
    });
    levels.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTING_CONFIG: &str = r#"
        [queue.a]
        languages = { en = 3 }
        [queue.b]
        languages = { zh = 3 }
        skills = { city = 2 }
    "#;

    fn agent(name: &str, language: &str, level: u32) -> api::AgentSummary {
        api::AgentSummary {
            agent: name.to_owned(),
            skills: [("city".to_owned(), 5)].into(),
            languages: [(language.to_owned(), level)].into(),
            ..Default::default()
        }
    }

    fn all() -> Vec<api::AgentSummary> {
        vec![
            agent("ann", "en", 5),
            agent("bob", "en", 5),
            agent("cai", "zh", 2),
            agent("dai", "zh", 4),
        ]
    }

    fn names(agents: &[api::AgentSummary]) -> Vec<&str> {
        agents.iter().map(|agent| agent.agent.as_str()).collect()
    }

    #[test]
    fn selects_agents_that_cover_all_queues() {
        let queues = QueueRequirements::from_routing_config(ROUTING_CONFIG).unwrap();
        let agents = queues.select_agents(all(), Some(2));
        assert_eq!(names(&agents), ["ann", "dai"]);
        assert_eq!(queues.unserved(&agents), Vec::<&str>::new());
    }

    #[test]
    fn reports_unserved_queue() {
        let queues = QueueRequirements::from_routing_config(ROUTING_CONFIG).unwrap();
        let agents = queues.select_agents(all(), Some(1));
        assert_eq!(names(&agents), ["ann"]);
        assert_eq!(queues.unserved(&agents), ["b"]);
    }

    #[test]
    fn selects_all_agents_by_default() {
        let queues = QueueRequirements::from_routing_config(ROUTING_CONFIG).unwrap();
        assert_eq!(queues.select_agents(all(), None).len(), 4);
        assert_eq!(queues.select_agents(all(), Some(9)).len(), 4);
    }
}
