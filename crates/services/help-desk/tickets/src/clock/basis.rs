//! What the plans of tickets depend on, and which tickets a change of that can affect.
//!
//! A person matters only to the tickets that are assigned to them. Whether a colleague is ready to
//! take over depends on presence, which [`crate::assignment::presence`] follows by itself.

use std::collections::{BTreeMap, BTreeSet};

use kit::StaffUser;
use types::ids::QueueId;
use types::routing_config::{AgentProfile, QueueStaff, RoutingConfig};

use crate::stored::{Absence, SettingsRecord};
use crate::v1::Rule;

/// The most assignees whose tickets are read separately. A larger change reads all tickets once.
const ASSIGNEES_MAX: usize = 20;

/// A set of active tickets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Affected {
    All,
    AssignedTo(String),
}

/// What the plans of all tickets depend on.
#[derive(PartialEq)]
pub(crate) struct Terms {
    /// The configuration without its people.
    routing: Option<RoutingConfig>,
    settings: SettingsRecord,
    time_rules: Vec<Rule>,
    has_format_11: bool,
}

/// What the plans of one assignee's tickets depend on.
#[derive(Default, PartialEq)]
struct Person {
    /// `None` for an agent without a user.
    user: Option<StaffUser>,
    profile: Option<AgentProfile>,
    /// The queues that do not admit them.
    closed_queues: Vec<QueueId>,
    absence: Option<Absence>,
}

/// The parts of the configuration that decide about deadlines, time rules and releases.
pub(crate) struct Basis {
    terms: Terms,
    /// The users and the agents, by the name that they have as an assignee.
    people: BTreeMap<String, Person>,
}

impl Terms {
    pub(crate) fn new(
        routing: Option<&RoutingConfig>,
        settings: SettingsRecord,
        mut rules: Vec<Rule>,
        has_format_11: bool,
    ) -> Self {
        let mut routing = routing.cloned();
        if let Some(routing) = &mut routing {
            routing.agents.clear();
            for queue in routing.queues.values_mut() {
                queue.staff = QueueStaff { private: queue.staff.private, ..QueueStaff::default() };
            }
        }
        // Any other rule runs only when a ticket changes.
        rules.retain(|rule| rule.trigger().is_timed());
        Self { routing, settings, time_rules: rules, has_format_11 }
    }
}

impl Person {
    /// `member` is the name under which queues list them.
    fn new(routing: Option<&RoutingConfig>, member: &str, agent: &str) -> Self {
        let Some(routing) = routing else {
            return Self::default();
        };
        let profile = kit::agent_profile(routing, agent);
        let closed =
            routing.queues.iter().filter(|(_, queue)| !queue.staff.admits(member, profile));
        let closed_queues = closed.map(|(id, _)| id.clone()).collect();
        Self { profile: profile.cloned(), closed_queues, ..Self::default() }
    }
}

impl Basis {
    /// `absences` are those that have begun and not ended.
    pub(crate) fn new(
        terms: Terms,
        routing: Option<&RoutingConfig>,
        staff: &[StaffUser],
        absences: &[Absence],
    ) -> Self {
        let mut people = BTreeMap::new();
        for agent in routing.iter().flat_map(|routing| routing.agents.keys()) {
            people.insert(agent.to_string(), Person::new(routing, agent.as_str(), agent.as_str()));
        }
        for user in staff {
            let member = if user.agent.is_empty() { &user.name } else { &user.agent };
            let person = Person::new(routing, member, &user.agent);
            people.insert(user.name.clone(), Person { user: Some(user.clone()), ..person });
        }
        for absence in absences {
            people.entry(absence.user.clone()).or_default().absence = Some(absence.clone());
        }
        Self { terms, people }
    }

    /// Returns the tickets whose plans may differ from those under an earlier basis.
    pub(crate) fn changes_since(&self, earlier: &Self) -> Vec<Affected> {
        let mut names = BTreeSet::from_iter(self.people.keys().chain(earlier.people.keys()));
        names.retain(|name| self.people.get(*name) != earlier.people.get(*name));
        if self.terms != earlier.terms || names.len() > ASSIGNEES_MAX {
            return vec![Affected::All];
        }
        names.into_iter().cloned().map(Affected::AssignedTo).collect()
    }
}
