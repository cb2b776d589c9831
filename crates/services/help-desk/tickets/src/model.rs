//! Pure rules: IDs, mentions and who may see a ticket.

use std::cell::LazyCell;
use std::sync::Arc;

use proto_api::v1::{Principal, Refusal, Role};
use requests::errors::field_invalid;
use service_kit::{
    AgentVisibility, RequestFacts, StaffDirectory, StaffUser, account_config, agent_profile,
};
pub(crate) use service_kit::{one_line, short_hash as hash};
pub(crate) use ticket_model::{ACTIVE, TIER_MAX, allows, label};
use types::routing_config::{ChannelAccountConfig, RoutingConfig};

use crate::stored::{Audience, TicketRecord};
use crate::v1::{Department, TicketChannel, TicketSettings};

/// The start of an `OpenRequest.thread` that names a ticket.
pub(crate) const TICKET_THREAD: &str = "ticket:";
const MENTIONS_MAX: usize = 10;

pub(crate) fn format_id(cell: u32, number: u64) -> String {
    format!("T{cell}-{number}")
}

/// Returns an ID's cell and its canonical form. The ID may start with `#`, and may lack the `T`.
pub(crate) fn parse_id(id: &str) -> Result<(u32, String), Refusal> {
    let parse = || {
        let id = id.trim();
        let id = id.strip_prefix('#').unwrap_or(id);
        let (cell, number) = id.strip_prefix(['T', 't']).unwrap_or(id).split_once('-')?;
        let cell = cell.parse().ok().filter(|cell| *cell != 0)?;
        Some((cell, format_id(cell, number.parse().ok()?)))
    };
    parse().ok_or_else(|| field_invalid("ticket_id", "must look like T1-1042"))
}

/// Returns the name under which a staff user or an API key appears in tickets.
pub(crate) fn user_of(caller: &Principal) -> String {
    match caller.role() {
        Role::Integration => caller.label(),
        _ => caller.name.clone(),
    }
}

pub(crate) fn is_supervisor(role: Role) -> bool {
    matches!(role, Role::Supervisor | Role::Admin)
}

/// Everything outside a ticket that the rules depend on.
pub(crate) struct Policy {
    pub(crate) settings: TicketSettings,
    pub(crate) routing: Option<Arc<RoutingConfig>>,
    pub(crate) cluster: Arc<dyn service_kit::ClusterView>,
    /// The control group, from which only an edit reads the rules.
    pub(crate) control: service_kit::Snapshot,
    pub(crate) staff: Arc<dyn StaffDirectory>,
    /// Absent until the service that provides it has started.
    pub(crate) channels: Option<Arc<dyn service_kit::Channels>>,
    pub(crate) now_ms: u64,
    pub(crate) era: service_kit::Era,
}

impl Policy {
    pub(crate) fn department(&self, key: &str) -> Option<&Department> {
        self.settings.departments.iter().find(|department| department.key == key)
    }

    pub(crate) fn account(&self, name: &str) -> Option<&ChannelAccountConfig> {
        account_config(self.routing.as_deref()?, name)
    }

    /// Returns an enabled staff user.
    pub(crate) fn user(&self, name: &str) -> Option<StaffUser> {
        self.staff.get(name).ok().flatten()
    }

    /// Returns an enabled staff user, unless the account's residency excludes their agent's site.
    pub(crate) fn eligible(&self, name: &str, account: &str) -> Option<StaffUser> {
        let request = RequestFacts::given_on(account);
        self.user(name).filter(|user| self.may_see(&user.principal(), &request))
    }

    /// Returns the user name and the name for display under which an agent appears in tickets. An
    /// agent without a user, such as a program, appears under its own ID.
    pub(crate) fn names_of_agent(&self, agent: &str) -> (String, String) {
        if agent.is_empty() {
            return (String::new(), String::new());
        }
        let works_as = |user: &StaffUser| user.agent == agent;
        let among_all = || self.staff.find_by_agent(agent).ok()?;
        if let Some(user) = self.user(agent).filter(works_as).or_else(among_all) {
            return (user.name, user.display_name);
        }
        let profile = self.routing.as_deref().and_then(|config| agent_profile(config, agent));
        let display_name = profile.map(|profile| profile.display_name.to_string());
        (agent.to_owned(), display_name.unwrap_or_else(|| agent.to_owned()))
    }

    /// Returns the agent as which an assignee works, or an empty string if there is none.
    pub(crate) fn agent_of(&self, assignee: &str) -> String {
        if assignee.is_empty() {
            return String::new();
        }
        let profile = self.routing.as_deref().and_then(|config| agent_profile(config, assignee));
        match self.user(assignee) {
            Some(user) => user.agent,
            None if profile.is_some() => assignee.to_owned(),
            None => String::new(),
        }
    }

    /// Returns true if the same sites may serve the customers of both accounts.
    pub(crate) fn has_same_residency(&self, one: &str, other: &str) -> bool {
        let residency = |name: &str| self.account(name).map(|account| &account.residency);
        one == other || residency(one).is_some_and(|one| Some(one) == residency(other))
    }

    /// Returns true if the caller is a member of a department that shares its tickets in every queue.
    /// The default department does not unless it is private, because every ticket starts there.
    pub(crate) fn shares_with(&self, department: &Department, caller: &Principal) -> bool {
        let default = self.settings.departments.first();
        let is_default = default.is_none_or(|default| default.key == department.key);
        department.has(&caller.name) && (department.private || !is_default)
    }

    /// Returns true if [`Self::admits`] is certain to give the same results under both policies.
    pub(crate) fn has_same_rights(&self, other: &Self) -> bool {
        self.routing.as_ref().map(Arc::as_ptr) == other.routing.as_ref().map(Arc::as_ptr)
            && self.settings.departments == other.settings.departments
            && self.agent_visibility() == other.agent_visibility()
    }

    /// Returns true if the caller may see a ticket. Staff who see a ticket may also change it.
    pub(crate) fn shows(&self, caller: &Principal, record: &TicketRecord) -> bool {
        if caller.role() != Role::Customer {
            return self.admits(caller, &record.audience());
        }
        let ticket = record.ticket();
        // A token from a resume link reaches only what belongs to its conversation.
        let is_reached = caller.conversation_id.is_empty()
            || ticket.conversation_ids.contains(&caller.conversation_id);
        !ticket.internal
            && !record.is_doubtful
            && is_reached
            // A number can be forged, and profiles no longer recognize a removed phone line.
            && (ticket.channel() != TicketChannel::Phone || self.account(&ticket.account).is_some())
            && (&ticket.account, &ticket.customer) == (&caller.account, &caller.name)
    }

    pub(crate) fn agent_visibility(&self) -> AgentVisibility {
        AgentVisibility::from_wire(self.settings.agent_visibility)
    }

    pub(crate) fn may_see(&self, caller: &Principal, request: &RequestFacts<'_>) -> bool {
        self.cluster.may_see(self.routing.as_deref(), self.agent_visibility(), caller, request)
    }

    /// Returns true if a staff user or an API key belongs to an audience. `search_index` turns this
    /// into search filters.
    pub(crate) fn admits(&self, caller: &Principal, audience: &Audience) -> bool {
        self.admits_under(self.agent_visibility(), caller, audience)
    }

    /// Like [`Self::admits`], under another setting than the configured one.
    pub(crate) fn admits_under(
        &self,
        setting: AgentVisibility,
        caller: &Principal,
        audience: &Audience,
    ) -> bool {
        let department = self.department(&audience.department);
        let request = RequestFacts {
            account: &audience.account,
            queue: &audience.queue,
            site: &audience.site,
            is_involved: audience.involved.contains(&caller.name),
            is_in_department: department.is_some_and(|own| self.shares_with(own, caller)),
            is_private: department.is_some_and(|department| department.private),
            is_for_supervisors: audience.for_supervisors,
            ..RequestFacts::default()
        };
        self.cluster.may_see(self.routing.as_deref(), setting, caller, &request)
    }

    /// Returns the staff users that a text names with `@`, in any case.
    pub(crate) fn mentions(&self, text: &str, account: &str) -> Vec<String> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || "@._-".contains(c);
        let words = text.split(|c| !is_part(c));
        let names = words.filter_map(|word| word.strip_prefix('@')).take(100);
        let mut found = Vec::new();
        let staff = LazyCell::new(|| self.staff.list());
        for name in names.map(|name| name.trim_end_matches('.')) {
            // User names are unique regardless of case.
            let user = (staff.iter().flatten()).find(|user| user.name.eq_ignore_ascii_case(name));
            let user = user.and_then(|user| self.eligible(&user.name, account));
            found.extend(user.map(|user| user.name).filter(|name| !found.contains(name)));
        }
        found.truncate(MENTIONS_MAX);
        found
    }
}
