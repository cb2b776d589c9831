//! Drains a node or site for maintenance and returns it to service.
//!
//! The cluster moves leaderships and clients. This module polls the status and prints the remaining
//! work whenever it changes. A target counts as drained only when its own nodes report that nothing
//! remains, or its site has been declared down. Interrupting the command does not cancel the drain.

use std::time::Duration;

use client::api::{self, place};
use tokio::time::Instant;

use crate::args::{EmptyArgs, ServeAgainArgs};
use crate::failure::{Exit, Failure};
use crate::reach::Reach;
use crate::table::counted;
use crate::terminal::{Terminal, staff};

/// The interval between status polls during a drain.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Whether a drain applies to a node or a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Node,
    Site,
}

impl Kind {
    fn place(self, name: &str) -> api::Place {
        let name = name.to_owned();
        api::Place {
            place: Some(match self {
                Self::Node => place::Place::Node(name),
                Self::Site => place::Place::Site(name),
            }),
        }
    }

    fn holds(self, name: &str, node: &api::NodeView) -> bool {
        match self {
            Self::Node => node.node == name,
            Self::Site => node.site == name,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Site => "site",
        }
    }

    fn undo(self, name: &str) -> String {
        match self {
            Self::Node => format!("antiphon node resume {name}"),
            Self::Site => format!("antiphon site resume {name}"),
        }
    }
}

/// Drains a node or site and waits until it has no leaderships or client streams. Clients are moved
/// gradually over `spread`.
pub async fn drain(
    kind: Kind,
    args: EmptyArgs,
    spread: Duration,
    terminal: Terminal,
) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.act.reach)?;
    let name = &args.name;
    let question = format!(
        "Drain {} {name}? Its clients and Raft leaderships will move to other nodes.",
        kind.word()
    );
    terminal.ask(&question, args.act.yes)?;
    let request = api::DrainRequest {
        request_id: args.act.once.request_id,
        place: Some(kind.place(name)),
        reason: args.reason,
        spread_ms: u64::try_from(spread.as_millis()).unwrap_or(u64::MAX),
        staff: staff(),
    };
    let began = Instant::now();
    let operator = reach.client.operator();
    operator.drain(request).await?;
    let mut said = String::new();
    loop {
        // A failed poll may just mean that a leader election is in progress.
        if let Ok(status) = operator.get_status(api::GetStatusRequest {}).await {
            let left = Left::of(&status, |node| kind.holds(name, node));
            if left.is_nothing() {
                eprintln!("{name} is drained{}", left.votes_said(kind));
                eprintln!("to return it to service: {}", kind.undo(name));
                return Ok(match left.needed_by[..] {
                    [] => Exit::Ok,
                    _ => Exit::Degraded,
                });
            }
            let now = left.said();
            if now != said {
                eprintln!("{name} {now}");
                said = now;
            }
        }
        if began.elapsed() >= args.act.wait {
            let failure = Failure::still_under_way(&format!("{name} is still draining"), args.act.wait);
            return Err(failure
                .with_reason("STILL_DRAINING")
                .with_next("antiphon node list"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Allows a node or site to lead groups and accept clients again.
pub async fn resume(kind: Kind, args: ServeAgainArgs) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let request = api::ResumeRequest {
        request_id: args.once.request_id,
        place: Some(kind.place(&args.name)),
        staff: staff(),
    };
    reach.client.operator().resume(request).await?;
    let (word, name) = (kind.word(), &args.name);
    eprintln!("{word} {name} is accepting clients; leadership will move back within a few minutes");
    Ok(Exit::Ok)
}

/// The work that remains on a node or site that is draining.
#[derive(Debug, Default, PartialEq, Eq)]
struct Left {
    leads: Vec<String>,
    /// Leaderless groups in which the target votes and could therefore be elected.
    unled: Vec<String>,
    streams: u64,
    /// The target's unreachable nodes, whose state is unknown.
    silent: Vec<String>,
    votes: Vec<String>,
    /// Groups that would lose their quorum without the target.
    needed_by: Vec<String>,
}

impl Left {
    fn of(status: &api::GetStatusResponse, holds: impl Fn(&api::NodeView) -> bool) -> Self {
        let nodes: Vec<&api::NodeView> = status.nodes.iter().filter(|node| holds(node)).collect();
        let is_here = |name: &str| nodes.iter().any(|node| node.node == name);
        let sites = status.floor.iter().flat_map(|floor| &floor.sites);
        let down = sites.filter(|site| site.state() == api::SiteState::Down);
        let down: Vec<&str> = down.map(|site| &*site.site).collect();
        let is_off = |node: &api::NodeView| !node.reachable && down.contains(&&*node.site);
        let silent = nodes.iter().filter(|node| !node.reachable && !is_off(node));
        let votes = |group: &&api::GroupView| {
            let mut members = group.members.iter();
            members.any(|member| member.voter && is_here(&member.node))
        };
        let named = |group: &api::GroupView| group.group.clone();
        let groups = || status.groups.iter();
        let leads = groups().filter(|group| is_here(&group.leader));
        let is_all_off = nodes.iter().all(|node| is_off(node));
        let unled = groups().filter(|group| group.leader.is_empty() && votes(group) && !is_all_off);
        let needed = groups().filter(|group| group.survives_nodes == 0 && votes(group));
        Self {
            needed_by: needed.map(named).collect(),
            leads: leads.map(named).collect(),
            unled: unled.map(named).collect(),
            silent: silent.map(|node| node.node.clone()).collect(),
            streams: nodes.iter().map(|node| u64::from(node.streams)).sum(),
            votes: groups().filter(votes).map(named).collect(),
        }
    }

    fn is_nothing(&self) -> bool {
        self.leads.is_empty()
            && self.unled.is_empty()
            && self.streams == 0
            && self.silent.is_empty()
    }

    fn said(&self) -> String {
        let streams = counted(self.streams, "stream", "streams");
        let mut said = match &self.leads[..] {
            [] => format!("has {streams}"),
            leads => format!("leads {} and has {streams}", leads.join(", ")),
        };
        if let unled @ [_, ..] = &self.unled[..] {
            said += &format!("; no leader in {}", unled.join(", "));
        }
        if let silent @ [_, ..] = &self.silent[..] {
            said += &format!("; unreachable: {}", silent.join(", "));
        }
        said
    }

    fn votes_said(&self, kind: Kind) -> String {
        let votes = self.votes.join(", ");
        match (&self.needed_by[..], kind) {
            (needed @ [_, ..], _) => format!(
                "; do not shut it down: {} would lose quorum because other voters are \
                 unavailable (see `antiphon status`)",
                needed.join(", ")
            ),
            ([], _) if votes.is_empty() => "; it is safe to shut down".to_owned(),
            ([], Kind::Node) => {
                format!("; it is safe to shut down, leaving {votes} with one voter fewer")
            }
            ([], Kind::Site) => format!(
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
        let member = |name: &str| api::MemberView {
            node: name.into(),
            voter: true,
            ..Default::default()
        };
        let mut status = api::GetStatusResponse {
            nodes: vec![node("fra-n1", 2), node("sha-n1", 7)],
            groups: vec![api::GroupView {
                group: "fra-c1".into(),
                leader: "fra-n1".into(),
                members: vec![member("fra-n1"), member("sha-n1")],
                survives_nodes: 1,
                ..Default::default()
            }],
            ..Default::default()
        };
        let of_site = |status: &_| Left::of(status, |node| Kind::Site.holds("fra", node));
        assert_eq!(of_site(&status).said(), "leads fra-c1 and has 2 streams");
        status.groups[0].leader = "sha-n1".into();
        status.nodes[0].streams = 0;
        let left = of_site(&status);
        assert!(left.is_nothing());
        let said = left.votes_said(Kind::Node);
        assert!(said.ends_with("leaving fra-c1 with one voter fewer"), "{said}");
        let said = left.votes_said(Kind::Site);
        assert!(said.contains("it still votes in fra-c1"), "{said}");
        status.groups[0].survives_nodes = 0;
        let said = of_site(&status).votes_said(Kind::Site);
        assert!(said.starts_with("; do not shut it down: fra-c1"), "{said}");
    }

    #[test]
    fn unreachable_site_is_drained_only_when_declared_down() {
        let node = api::NodeView {
            node: "fra-n1".into(),
            site: "fra".into(),
            ..Default::default()
        };
        let voter = api::MemberView {
            node: "fra-n1".into(),
            voter: true,
            ..Default::default()
        };
        let group = api::GroupView {
            group: "fra-c1".into(),
            members: vec![voter],
            survives_nodes: 1,
            ..Default::default()
        };
        let mut status = api::GetStatusResponse {
            nodes: vec![node],
            groups: vec![group],
            floor: Some(api::FloorView::default()),
            ..Default::default()
        };
        let of_site = |status: &_| Left::of(status, |node| Kind::Site.holds("fra", node));
        let said = "has 0 streams; no leader in fra-c1; unreachable: fra-n1";
        assert_eq!(of_site(&status).said(), said);
        assert!(!of_site(&status).is_nothing());
        let mut down = api::SiteView {
            site: "fra".into(),
            ..Default::default()
        };
        down.set_state(api::SiteState::Down);
        status.floor.as_mut().unwrap().sites.push(down);
        assert!(of_site(&status).is_nothing());
        status.nodes[0].reachable = true;
        assert!(!of_site(&status).is_nothing(), "a reachable node could be elected");
    }
}
