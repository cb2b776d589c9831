//! Renders the output of `antiphon status`.
//!
//! Overall health comes first, and tables list the worst rows first. Sites and queues are always
//! shown, and the other sections only with `--verbose` or if they have a problem. The NEXT STEPS
//! section appears only if the cluster suggests an action.

use std::collections::BTreeMap;

use cli_services::support::date;
use cli_services::support::output::sanitize;
use cli_services::support::table::{
    format_clock, format_duration, format_number, format_percent, new_table, or_dash, pluralize,
    render_table, truncate,
};
use cli_services::support::terminal::Terminal;
use client::api::{self, Health};

use super::retention;
use crate::queue;

/// The number of leading characters of the cluster ID to show.
const ID_CHARS: usize = 8;
/// The replication lag, in log entries, above which the Raft groups are shown without `--verbose`.
const LAG_SHOWN: u64 = 1_000;

/// Renders the status output. `verbose` includes the sections that have no problem.
pub fn render(status: &api::GetStatusResponse, verbose: bool, terminal: Terminal) -> String {
    let mut text = render_header(status, terminal);
    text.push_str(&sites(status, terminal));
    if let Some(stats) = status.stats.as_ref().filter(|stats| !stats.queues.is_empty()) {
        let heading = terminal.heading("QUEUES");
        text.push_str(&format!("\n{heading}   (worst first, {})\n", describe_scope(stats)));
        text.push_str(&queue::queue_table(&stats.queues, terminal));
    }
    if verbose || status.nodes.iter().any(|node| node_has_problem(node, status)) {
        text.push_str(&nodes(status, terminal));
    }
    if verbose || status.groups.iter().any(group_has_problem) {
        text.push_str(&raft_section(status, terminal));
    }
    let mut archives = status.nodes.iter().filter_map(|node| node.archive.as_ref());
    if verbose || archives.any(archive_has_problem) {
        text.push_str(&retention::archive_section(status, terminal));
    }
    let mut journals = status.nodes.iter().filter_map(|node| node.journal.as_ref());
    if verbose || journals.any(|journal| !journal.error.is_empty()) {
        text.push_str(&retention::journal_section(status, terminal));
    }
    if !status.next_steps.is_empty() {
        text.push_str(&format!("\n{}\n", terminal.heading("NEXT STEPS")));
        status.next_steps.iter().for_each(|next| text.push_str(&format!("  {}\n", sanitize(next))));
    }
    text
}

fn node_has_problem(node: &api::NodeView, status: &api::GetStatusResponse) -> bool {
    let is_named = |problem: &String| problem.contains(&format!("node {}", node.node));
    !node.reachable || status.problems.iter().any(is_named)
}

fn group_has_problem(group: &api::GroupView) -> bool {
    let is_failing = |member: &api::MemberView| {
        let is_behind = !member.reachable || member.lag() > LAG_SHOWN;
        !member.problem.is_empty() || (member.voter && is_behind)
    };
    group.leader.is_empty()
        || group.tolerated_site_failures == 0
        || !group.joint_voters.is_empty()
        || group.members.iter().any(is_failing)
}

fn archive_has_problem(archive: &api::ArchiveView) -> bool {
    !archive.complete || archive.indexing || archive.lost_total > 0 || archive.over_limit_bytes > 0
}

/// Describes a healthy cluster by the fault tolerance of its weakest Raft group.
fn describe_healthy(groups: &[api::GroupView]) -> String {
    let nodes = groups.iter().map(|group| group.tolerated_node_failures);
    let sites = groups.iter().map(|group| group.tolerated_site_failures);
    let (nodes, sites) = (nodes.min().unwrap_or(0), sites.min().unwrap_or(0));
    if nodes == 0 {
        return "OK - healthy; tolerates no failure".to_owned();
    }
    format!(
        "OK - healthy; tolerates the loss of {} or {}",
        pluralize(nodes.into(), "node", "nodes"),
        pluralize(sites.into(), "site", "sites")
    )
}

/// Describes which cells the queue statistics cover.
fn describe_scope(stats: &api::RealtimeStats) -> String {
    match (stats.cell.as_str(), &stats.missing_cells[..]) {
        ("", []) => "all cells".to_owned(),
        ("", missing) => format!("excluding unreachable cells {}", missing.join(", ")),
        (cell, _) => format!("cell {cell}, log index {}", stats.applied_index),
    }
}

fn render_header(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let id: String = status.cluster_id.chars().take(ID_CHARS).collect();
    let sites = pluralize(nodes_by_site(status).len() as u64, "site", "sites");
    let cluster = terminal.heading("CLUSTER");
    let first = format!(
        "{cluster}  {}   id {id}   {sites}   profile {}   routing v{}   reported by {}\n",
        or_dash(&status.cluster),
        or_dash(&status.profile),
        status.routing_config_version,
        or_dash(&status.answered_by)
    );
    let state = match status.health() {
        Health::Ok => terminal.good(&describe_healthy(&status.groups)),
        Health::Degraded => terminal.warn(&problem("DEGRADED", status)),
        Health::Down => terminal.bad(&problem("DOWN", status)),
        Health::Unspecified => terminal.warn(&problem("UNKNOWN", status)),
    };
    let mut text = format!("{first}{}    {state}\n", terminal.heading("STATE"));
    for more in status.problems.iter().skip(1) {
        text.push_str(&format!("         {}\n", terminal.warn(more)));
    }
    for note in &status.notes {
        text.push_str(&format!("{}     {}\n", terminal.heading("NOTE"), sanitize(note)));
    }
    text
}

fn problem(label: &str, status: &api::GetStatusResponse) -> String {
    match status.problems.first() {
        Some(problem) => format!("{label} - {problem}"),
        None => label.to_owned(),
    }
}

fn nodes_by_site(status: &api::GetStatusResponse) -> BTreeMap<&str, Vec<&api::NodeView>> {
    let mut sites: BTreeMap<&str, Vec<&api::NodeView>> = BTreeMap::new();
    for node in &status.nodes {
        sites.entry(&node.site).or_default().push(node);
    }
    sites
}

/// Returns true if Raft hears from the node in this group. A starting or busy node can lead and vote
/// without sending its status.
fn is_heard(group: &api::GroupView, node: &str) -> bool {
    group.members.iter().any(|member| member.node == node && member.reachable)
}

/// Renders one row per site. Sites with unreachable nodes come first.
pub fn sites(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let stats = status.stats.clone().unwrap_or_default();
    let mut rows: Vec<(bool, [String; 11])> = Vec::new();
    for (site, nodes) in nodes_by_site(status) {
        let up = nodes.iter().filter(|node| node.reachable).count();
        let leads: Vec<&str> = status
            .groups
            .iter()
            .filter(|group| nodes.iter().any(|node| node.node == group.leader))
            .map(|group| group.group.as_str())
            .collect();
        let view = stats.sites.iter().find(|view| view.site == site).cloned().unwrap_or_default();
        let kpis = view.kpis.clone().unwrap_or_default();
        let recent = kpis.recent.unwrap_or_default();
        let level = recent.accepted_in_time.unwrap_or_default();
        let takes_part =
            |node: &&api::NodeView| status.groups.iter().any(|group| is_heard(group, &node.node));
        let state = match (view.state(), up) {
            (api::SiteState::Isolated, _) => terminal.bad("x ISOLATED"),
            (_, 0) if nodes.iter().any(takes_part) => terminal.warn("! degraded"),
            (_, 0) => terminal.bad("x DOWN"),
            (api::SiteState::Down, _) => terminal.warn("! recovering"),
            (api::SiteState::Draining, _) => terminal.warn("! draining"),
            (api::SiteState::Degraded, _) => terminal.warn("! degraded"),
            (_, up) if up < nodes.len() => terminal.warn("! degraded"),
            _ if nodes.iter().any(|node| node.copying.is_some()) => terminal.warn("! copying"),
            _ if view.holds_copy => terminal.good("o copy"),
            _ => terminal.good("o up"),
        };
        let row = [
            site.to_owned(),
            state,
            format!("{up}/{}", nodes.len()),
            or_dash(&leads.join(", ")),
            view.conversations.to_string(),
            view.waiting.to_string(),
            format_clock(kpis.longest_wait_ms),
            queue::format_ewt(kpis.estimated_wait),
            format!("{}/{}", view.agents_ready, view.agents),
            queue::format_load(kpis.load),
            format_percent(level.basis_points),
        ];
        rows.push((up == nodes.len(), row));
    }
    rows.sort_by_key(|(all_up, _)| *all_up);
    let mut table = new_table(&[
        "SITE",
        "STATE",
        "NODES>",
        "LEADER OF",
        "CONVERSATIONS>",
        "WAITING>",
        "LONGEST WAIT>",
        "EWT>",
        "READY/LOGGED IN>",
        "LOAD>",
        "ACCEPTED IN TIME (30 MIN)>",
    ]);
    rows.into_iter().for_each(|(_, row)| {
        table.add_row(row);
    });
    format!("\n{}\n{}", terminal.heading("SITES"), render_table(&table))
}

fn nodes(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut nodes: Vec<&api::NodeView> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| node.reachable);
    let mut table = new_table(&[
        "NODE",
        "STATE",
        "API",
        "UPTIME>",
        "STREAMS>",
        "MEMORY>",
        "RTT>",
        "CLOCK OFFSET>",
        "VERSION",
    ]);
    for node in nodes {
        let if_reachable = |text: String| if node.reachable { text } else { "-".to_owned() };
        let state = match (node.reachable, node.problems.first()) {
            (false, _) => terminal.bad("x unreachable"),
            // The full text is at the top.
            (true, Some(problem)) => terminal.warn(&format!("! {}", truncate(problem, 40))),
            (true, None) => terminal.good("o up"),
        };
        table.add_row([
            node.node.clone(),
            state,
            node.api_address.clone(),
            if_reachable(format_duration(node.uptime_ms)),
            if_reachable(node.streams.to_string()),
            if_reachable(format!("{} MiB", node.resident_mib)),
            if_reachable(format!(
                "{}.{} ms",
                node.round_trip_us / 1_000,
                node.round_trip_us % 1_000 / 100
            )),
            if_reachable(format!("{:+} ms", node.clock_offset_ms)),
            node.version.clone(),
        ]);
    }
    format!("\n{}\n{}", terminal.heading("NODES"), render_table(&table))
}

fn raft_section(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut text = format!("\n{}\n", terminal.heading("RAFT"));
    let mut table = new_table(&[
        "GROUP",
        "LEADER",
        "TERM>",
        "COMMIT>",
        "APPLIED>",
        "SNAPSHOT>",
        "CHECKPOINT>",
        "LAG",
        "FAULT TOLERANCE",
    ]);
    for group in &status.groups {
        // Followers name a lost leader until they elect another, and know nothing about each other.
        let is_silent =
            status.nodes.iter().any(|node| node.node == group.leader && !node.reachable);
        let (leader, lag) = match group.leader.as_str() {
            "" => (terminal.bad("x none"), "?".to_owned()),
            leader if is_silent && is_heard(group, leader) => (leader.to_owned(), "?".to_owned()),
            leader if is_silent => (terminal.bad(&format!("x {leader}")), "?".to_owned()),
            leader => (leader.to_owned(), format_lag(group)),
        };
        table.add_row([
            group.group.clone(),
            leader,
            group.term.to_string(),
            format_number(group.committed),
            format_number(group.applied),
            format_number(group.snapshot),
            format_number(group.checkpoint),
            lag,
            format_fault_tolerance(group, terminal),
        ]);
    }
    text.push_str(&render_table(&table));
    for abandoned in &status.abandoned_cells {
        let by = match abandoned.abandoned_by.as_str() {
            "" => String::new(),
            supervisor => format!(" by {supervisor}"),
        };
        let when = date::format_timestamp(abandoned.wall_ms);
        text.push_str(&format!(
            "  {} was abandoned{by} on {when}; its conversations are lost\n",
            abandoned.cell
        ));
    }
    text
}

/// Formats each follower's replication lag in log entries.
fn format_lag(group: &api::GroupView) -> String {
    let others = group.members.iter().filter(|member| member.node != group.leader);
    let parts: Vec<String> = others
        .map(|member| {
            let lag = match (member.reachable, member.lag) {
                (false, _) => "unreachable".to_owned(),
                (true, _) if member.transfer.is_some() => "needs a snapshot".to_owned(),
                (true, Some(entries)) => format_number(entries),
                (true, None) => "?".to_owned(),
            };
            let role = if member.voter { "" } else { " (learner)" };
            format!("{}{role} {lag}", member.node)
        })
        .collect();
    or_dash(&parts.join(", "))
}

fn format_fault_tolerance(group: &api::GroupView, terminal: Terminal) -> String {
    let text = format!(
        "{}, {}",
        pluralize(group.tolerated_node_failures.into(), "node", "nodes"),
        pluralize(group.tolerated_site_failures.into(), "site", "sites")
    );
    match group.tolerated_node_failures {
        0 => terminal.warn(&text),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, site: &str, reachable: bool) -> api::NodeView {
        api::NodeView { node: name.into(), site: site.into(), reachable, ..Default::default() }
    }

    fn degraded() -> api::GetStatusResponse {
        api::GetStatusResponse {
            cluster: "acme".into(),
            cluster_id: "7f3a91d0-aaaa".into(),
            profile: "lan".into(),
            routing_config_version: 18,
            health: Health::Degraded.into(),
            problems: vec!["site fra is not reachable".into()],
            nodes: vec![node("sha-n1", "sha", true), node("fra-n1", "fra", false)],
            groups: vec![api::GroupView {
                group: "main".into(),
                term: 14,
                leader: "sha-n1".into(),
                committed: 1_204_331,
                members: vec![
                    api::MemberView {
                        node: "sha-n1".into(),
                        voter: true,
                        lag: Some(0),
                        reachable: true,
                        ..Default::default()
                    },
                    api::MemberView {
                        node: "fra-n1".into(),
                        voter: true,
                        lag: None,
                        reachable: false,
                        ..Default::default()
                    },
                ],
                ..Default::default()
            }],
            next_steps: vec!["antiphon status --watch".into()],
            ..Default::default()
        }
    }

    #[test]
    fn followers_of_a_lost_leader_are_not_called_unreachable() {
        let mut status = degraded();
        status.groups = vec![api::GroupView {
            leader: "fra-n1".into(),
            members: vec![api::MemberView { node: "iad-n1".into(), ..Default::default() }],
            ..Default::default()
        }];
        let text = raft_section(&status, Terminal::plain());
        assert!(text.contains("x fra-n1") && !text.contains("unreachable"), "{text}");
    }

    #[test]
    fn leader_that_sends_no_status_is_not_down_while_raft_hears_from_it() {
        let mut status = degraded();
        status.groups[0].leader = "fra-n1".into();
        status.groups[0].members[1].reachable = true;
        let text = render(&status, true, Terminal::plain());
        assert!(!text.contains("x DOWN") && !text.contains("x fra-n1"), "{text}");
    }

    #[test]
    fn shows_health_first_and_worst_site_first() {
        let text = render(&degraded(), false, Terminal::plain());
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[0]
                .starts_with("CLUSTER  acme   id 7f3a91d0   2 sites   profile lan   routing v18")
        );
        assert_eq!(lines[1], "STATE    DEGRADED - site fra is not reachable");
        let sites: Vec<&&str> =
            lines.iter().skip_while(|line| **line != "SITES").skip(2).take(2).collect();
        assert!(sites[0].contains("fra") && sites[0].contains("x DOWN"));
        assert!(sites[1].contains("sha") && sites[1].contains("main"));
        assert!(text.contains("1 204 331"));
        assert!(text.contains("fra-n1 unreachable"));
        assert!(text.ends_with("NEXT STEPS\n  antiphon status --watch\n"));
    }

    #[test]
    fn healthy_cluster_has_no_next_steps() {
        let status = api::GetStatusResponse { health: Health::Ok.into(), ..Default::default() };
        let text = render(&status, false, Terminal::plain());
        assert!(text.contains("STATE    OK - healthy"));
        assert!(!text.contains("NEXT STEPS"), "{text}");
    }

    #[test]
    fn sections_without_a_problem_need_verbose() {
        let mut status = degraded();
        status.problems.clear();
        status.nodes[1].reachable = true;
        status.nodes[1].journal = Some(api::JournalView::default());
        status.groups[0].members[1].reachable = true;
        status.groups[0].tolerated_site_failures = 1;
        let shown = |status: &_, verbose| {
            let text = render(status, verbose, Terminal::plain());
            ["SITES", "NODES", "RAFT", "JOURNAL"].map(|name| text.lines().any(|line| line == name))
        };
        assert_eq!(shown(&status, false), [true, false, false, false]);
        assert_eq!(shown(&status, true), [true; 4]);
        assert_eq!(shown(&degraded(), false), [true, true, true, false]);
    }
}
