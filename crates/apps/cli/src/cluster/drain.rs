//! Drains a node or site for maintenance and returns it to service.
//!
//! The cluster moves leaderships and clients. This module polls the status and prints the remaining
//! work whenever it changes. A target counts as drained only when its own nodes report that nothing
//! remains, or its site has been declared down. Interrupting the command does not cancel the drain.

use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::pluralize;
use cli_services::support::terminal::Terminal;
use client::api::{self, drain_target};
use tokio::time::Instant;

use crate::args::{DrainArgs, ResumeArgs};

/// The interval between status polls during a drain.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a drain applies to a node or a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainScope {
    Node,
    Site,
}

impl DrainScope {
    fn target(self, name: &str) -> api::DrainTarget {
        let name = name.to_owned();
        api::DrainTarget {
            target: Some(match self {
                Self::Node => drain_target::Target::Node(name),
                Self::Site => drain_target::Target::Site(name),
            }),
        }
    }

    fn includes(self, name: &str, node: &api::NodeView) -> bool {
        match self {
            Self::Node => node.node == name,
            Self::Site => node.site == name,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Site => "site",
        }
    }

    fn resume_command(self, name: &str) -> String {
        match self {
            Self::Node => format!("antiphon node resume {name}"),
            Self::Site => format!("antiphon site resume {name}"),
        }
    }
}

/// Drains a node or site and waits until it has no leaderships or client streams. Clients are moved
/// gradually over `spread`.
pub async fn drain(
    scope: DrainScope,
    args: DrainArgs,
    spread: Duration,
    terminal: Terminal,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.operation.conn)?;
    let name = &args.name;
    let question = format!(
        "Drain {} {name}? Its clients and Raft leaderships will move to other nodes.",
        scope.as_str()
    );
    terminal.confirm_if_interactive(&question, args.operation.yes)?;
    let request = api::DrainRequest {
        request_id: args.operation.idempotency.request_id,
        target: Some(scope.target(name)),
        reason: args.reason,
        spread_ms: u64::try_from(spread.as_millis()).unwrap_or(u64::MAX),
        requested_by: String::new(),
    };
    let started = Instant::now();
    let operator = conn.client.operator();
    conn.start_operation(request, args.operation.wait).await?;
    let mut summary = String::new();
    loop {
        // A failed poll may just mean that a leader election is in progress.
        if let Ok(status) = operator.get_status(api::GetStatusRequest {}).await {
            let progress = DrainProgress::from_status(&status, |node| scope.includes(name, node));
            if progress.is_complete() {
                eprintln!("{name} is drained{}", progress.shutdown_advice(scope));
                eprintln!("to return it to service: {}", scope.resume_command(name));
                let is_safe =
                    progress.quorum_critical.is_empty() && progress.cannot_restart.is_empty();
                return Ok(if is_safe { Exit::Ok } else { Exit::Degraded });
            }
            let now = progress.summary();
            if now != summary {
                eprintln!("{name} {now}");
                summary = now;
            }
        }
        if started.elapsed() >= args.operation.wait {
            let failure = CliError::still_in_progress(
                &format!("{name} is still draining"),
                args.operation.wait,
            );
            return Err(failure.with_reason("STILL_DRAINING").with_hint("antiphon node list"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Allows a drained node or site to lead Raft groups and accept clients again.
pub async fn resume(scope: DrainScope, args: ResumeArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::ResumeRequest {
        request_id: args.idempotency.request_id,
        target: Some(scope.target(&args.name)),
        requested_by: String::new(),
    };
    let operator = conn.client.operator();
    operator.resume(request).await?;
    // The change is stored, so a missing status must not fail the command.
    let status = operator.get_status(api::GetStatusRequest {}).await.unwrap_or_default();
    eprintln!("{}", resume_summary(scope, &args.name, &status.nodes));
    Ok(Exit::Ok)
}

fn resume_summary(scope: DrainScope, name: &str, nodes: &[api::NodeView]) -> String {
    let is_reachable = nodes.iter().any(|node| node.reachable && scope.includes(name, node));
    let outlook = if is_reachable {
        "is accepting clients; leadership will move back within a few minutes"
    } else {
        "is resumed, but cannot serve until it is reachable (see `antiphon status`)"
    };
    format!("{} {name} {outlook}", scope.as_str())
}

fn can_vote(node: &api::NodeView) -> bool {
    use api::IdentityConflict::{Diverged, RolledBack};
    node.reachable && !matches!(node.identity_conflict(), RolledBack | Diverged)
}

/// Returns true if the members that `remains` selects are a majority of each of the group's voter sets.
fn has_quorum(group: &api::GroupView, remains: impl Fn(&api::MemberView) -> bool) -> bool {
    let is_majority = |votes: &dyn Fn(&api::MemberView) -> bool| {
        let voters = Vec::from_iter(group.members.iter().filter(|member| votes(member)));
        voters.iter().filter(|member| remains(member)).count() > voters.len() / 2
    };
    if group.joint_voters.is_empty() {
        return is_majority(&|member| member.voter);
    }
    group.joint_voters.iter().all(|set| is_majority(&|member| set.nodes.contains(&member.node)))
}

/// The work that remains on a node or site that is draining.
#[derive(Debug, Default, PartialEq, Eq)]
struct DrainProgress {
    leads: Vec<String>,
    /// Raft groups without a leader in which the draining node or site votes, and which could
    /// therefore still elect it.
    leaderless: Vec<String>,
    streams: u64,
    /// The nodes being drained that are unreachable, so their state is unknown.
    unreachable: Vec<String>,
    votes_in: Vec<String>,
    /// Raft groups that would lose their quorum without the node or site being drained.
    quorum_critical: Vec<String>,
    /// The nodes being drained that could not start again.
    cannot_restart: Vec<String>,
}

impl DrainProgress {
    fn from_status(
        status: &api::GetStatusResponse,
        includes: impl Fn(&api::NodeView) -> bool,
    ) -> Self {
        let nodes: Vec<&api::NodeView> =
            status.nodes.iter().filter(|node| includes(node)).collect();
        let is_selected = |name: &str| nodes.iter().any(|node| node.node == name);
        let sites = status.stats.iter().flat_map(|stats| &stats.sites);
        let down = sites.filter(|site| site.state() == api::SiteState::Down);
        let down: Vec<&str> = down.map(|site| &*site.site).collect();
        let is_off = |node: &api::NodeView| !node.reachable && down.contains(&&*node.site);
        let unreachable = nodes.iter().filter(|node| !node.reachable && !is_off(node));
        let votes = |group: &&api::GroupView| {
            let mut members = group.members.iter();
            members.any(|member| member.voter && is_selected(&member.node))
        };
        let group_name = |group: &api::GroupView| group.group.clone();
        let groups = || status.groups.iter();
        let leads = groups().filter(|group| is_selected(&group.leader));
        let is_all_off = nodes.iter().all(|node| is_off(node));
        let leaderless =
            groups().filter(|group| group.leader.is_empty() && votes(group) && !is_all_off);
        let remains = |member: &api::MemberView| {
            let is_up = status.nodes.iter().any(|node| node.node == member.node && can_vote(node));
            is_up && !member.unavailable && member.problem.is_empty() && !is_selected(&member.node)
        };
        let needed = groups().filter(|group| votes(group) && !has_quorum(group, remains));
        let cannot_restart = nodes.iter().filter(|node| node.cannot_restart);
        Self {
            cannot_restart: cannot_restart.map(|node| node.node.clone()).collect(),
            quorum_critical: needed.map(group_name).collect(),
            leads: leads.map(group_name).collect(),
            leaderless: leaderless.map(group_name).collect(),
            unreachable: unreachable.map(|node| node.node.clone()).collect(),
            streams: nodes.iter().map(|node| u64::from(node.streams)).sum(),
            votes_in: groups().filter(votes).map(group_name).collect(),
        }
    }

    fn is_complete(&self) -> bool {
        self.leads.is_empty()
            && self.leaderless.is_empty()
            && self.streams == 0
            && self.unreachable.is_empty()
    }

    fn summary(&self) -> String {
        let streams = pluralize(self.streams, "stream", "streams");
        let mut summary = match &self.leads[..] {
            [] => format!("has {streams}"),
            leads => format!("leads {} and has {streams}", leads.join(", ")),
        };
        if let leaderless @ [_, ..] = &self.leaderless[..] {
            summary += &format!("; no leader in {}", leaderless.join(", "));
        }
        if let unreachable @ [_, ..] = &self.unreachable[..] {
            summary += &format!("; unreachable: {}", unreachable.join(", "));
        }
        summary
    }

    fn shutdown_advice(&self, scope: DrainScope) -> String {
        let votes = self.votes_in.join(", ");
        match (&self.quorum_critical[..], scope) {
            (needed @ [_, ..], _) => format!(
                "; do not shut it down: {} would lose quorum because other voters are \
                 unavailable (see `antiphon status`)",
                needed.join(", ")
            ),
            ([], _) if !self.cannot_restart.is_empty() => format!(
                "; do not shut it down: {} could not start again (see `antiphon status`)",
                self.cannot_restart.join(", ")
            ),
            ([], _) if votes.is_empty() => "; it is safe to shut down".to_owned(),
            ([], DrainScope::Node) => {
                format!("; it is safe to shut down, leaving {votes} with one voter fewer")
            }
            ([], DrainScope::Site) => format!(
                "; it is safe to shut down, but it still votes in {votes}, which will have one \
                 voter fewer until another site takes over or this site returns"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_is_drained_without_leaderships_or_streams() {
        let node = |name: &str, streams| api::NodeView {
            node: name.into(),
            site: name[..3].into(),
            reachable: true,
            streams,
            ..Default::default()
        };
        let member =
            |name: &str| api::MemberView { node: name.into(), voter: true, ..Default::default() };
        let mut status = api::GetStatusResponse {
            nodes: vec![node("fra-n1", 2), node("sha-n1", 7), node("iad-n1", 0)],
            groups: vec![api::GroupView {
                group: "fra-c1".into(),
                leader: "fra-n1".into(),
                members: vec![member("fra-n1"), member("sha-n1"), member("iad-n1")],
                ..Default::default()
            }],
            ..Default::default()
        };
        let site_progress = |status: &_| {
            DrainProgress::from_status(status, |node| DrainScope::Site.includes("fra", node))
        };
        assert_eq!(site_progress(&status).summary(), "leads fra-c1 and has 2 streams");
        status.groups[0].leader = "sha-n1".into();
        status.nodes[0].streams = 0;
        let progress = site_progress(&status);
        assert!(progress.is_complete());
        let summary = progress.shutdown_advice(DrainScope::Node);
        assert!(summary.ends_with("leaving fra-c1 with one voter fewer"), "{summary}");
        let summary = progress.shutdown_advice(DrainScope::Site);
        assert!(summary.contains("it still votes in fra-c1"), "{summary}");
        status.groups[0].members[0].problem = "has not caught up".into();
        assert!(
            site_progress(&status).quorum_critical.is_empty(),
            "only the drained node is behind"
        );
        status.nodes[0].cannot_restart = true;
        let summary = site_progress(&status).shutdown_advice(DrainScope::Site);
        assert!(summary.contains("fra-n1 could not start again"), "{summary}");
        status.groups[0].members[2].problem = "has not caught up".into();
        let summary = site_progress(&status).shutdown_advice(DrainScope::Site);
        assert!(summary.starts_with("; do not shut it down: fra-c1"), "{summary}");
    }

    #[test]
    fn resumed_site_is_said_to_accept_clients_only_if_it_is_reachable() {
        let node = |site: &str, reachable| api::NodeView {
            site: site.into(),
            reachable,
            ..Default::default()
        };
        let nodes = [node("fra", false), node("sha", true)];
        assert!(resume_summary(DrainScope::Site, "fra", &nodes).contains("cannot serve"));
        assert!(resume_summary(DrainScope::Site, "sha", &nodes).contains("is accepting clients"));
    }

    #[test]
    fn unreachable_site_is_drained_only_when_declared_down() {
        let node =
            api::NodeView { node: "fra-n1".into(), site: "fra".into(), ..Default::default() };
        let voter = api::MemberView { node: "fra-n1".into(), voter: true, ..Default::default() };
        let group = api::GroupView {
            group: "fra-c1".into(),
            members: vec![voter],
            tolerated_node_failures: 1,
            ..Default::default()
        };
        let mut status = api::GetStatusResponse {
            nodes: vec![node],
            groups: vec![group],
            stats: Some(api::RealtimeStats::default()),
            ..Default::default()
        };
        let site_progress = |status: &_| {
            DrainProgress::from_status(status, |node| DrainScope::Site.includes("fra", node))
        };
        let summary = "has 0 streams; no leader in fra-c1; unreachable: fra-n1";
        assert_eq!(site_progress(&status).summary(), summary);
        assert!(!site_progress(&status).is_complete());
        let mut down = api::SiteView { site: "fra".into(), ..Default::default() };
        down.set_state(api::SiteState::Down);
        status.stats.as_mut().unwrap().sites.push(down);
        assert!(site_progress(&status).is_complete());
        status.nodes[0].reachable = true;
        assert!(!site_progress(&status).is_complete(), "a reachable node could be elected");
    }
}
