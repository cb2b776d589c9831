//! `antiphon status --wait healthy`: waits until it is safe to restart the next node.
//!
//! One good response is not enough, because it may come just before a node stops or an election
//! starts. The cluster must stay healthy, with the same processes and leaders, for `SETTLE_TIME`.
//! Leadership need not be back at the home sites: that can take an operator's decision, and it does
//! not affect fault tolerance. Neither do the problems of channels, backups and webhooks.

use std::time::Duration;

use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{format_duration, pluralize};
use client::CallError;
use client::api::{self, ErrorReason};
use tokio::time::{Instant, sleep, timeout_at};

/// The interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the cluster must stay healthy.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long a request may outlast the timeout. A node takes one second to report that another node
/// is unreachable.
const RESPONSE_GRACE: Duration = Duration::from_millis(1_500);
/// How long the credential may be refused. A node that has just started may not know it yet.
const CREDENTIAL_GRACE: Duration = Duration::from_secs(10);

/// Polls `fetch` until the cluster has been healthy for `SETTLE_TIME`. Returns the response to the
/// last poll, if it had one, and an error unless that period started within `timeout`.
pub async fn until_healthy(
    timeout: Duration,
    fetch: impl AsyncFn() -> Result<api::GetStatusResponse, CallError>,
) -> (Option<api::GetStatusResponse>, Result<(), CliError>) {
    let deadline = Instant::now() + timeout;
    // The first response of the current healthy period.
    let mut baseline: Option<(Instant, api::GetStatusResponse)> = None;
    let mut reported = String::new();
    let mut refused_since = None;
    loop {
        let limit = deadline.max(Instant::now()) + RESPONSE_GRACE;
        let response = timeout_at(limit, fetch()).await;
        match &response {
            Ok(Err(error)) if is_credential_refused(error) => {
                if refused_since.get_or_insert_with(Instant::now).elapsed() >= CREDENTIAL_GRACE {
                    return (None, Err(error.clone().into()));
                }
            }
            _ => refused_since = None,
        }
        let (status, obstacle) = match response {
            Ok(Ok(status)) => {
                let earlier = baseline.as_ref().map(|(_, earlier)| earlier);
                let obstacle = problem(&status).or_else(|| change(earlier?, &status));
                (Some(status), obstacle)
            }
            Ok(Err(error)) => (None, Some(format!("no status is available: {}", error.message))),
            Err(_) => (None, Some("no node responds".to_owned())),
        };
        if let Some(obstacle) = obstacle {
            if Instant::now() >= deadline {
                return (status, Err(timed_out(timeout, &obstacle)));
            }
            if obstacle != reported {
                eprintln!("waiting: {obstacle}");
            }
            (baseline, reported) = (None, obstacle);
        } else if let Some(status) = status {
            let (since, _) = baseline.get_or_insert_with(|| (Instant::now(), status.clone()));
            if since.elapsed() >= SETTLE_TIME {
                return (Some(status), Ok(()));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_credential_refused(error: &CallError) -> bool {
    matches!(
        error.reason,
        ErrorReason::Unauthenticated | ErrorReason::TokenExpired | ErrorReason::PermissionDenied
    )
}

fn timed_out(timeout: Duration, obstacle: &str) -> CliError {
    let waited = format_duration(timeout.as_secs() * 1_000);
    CliError::new(format!("the cluster is not healthy after {waited}: {obstacle}"))
        .with_reason("NOT_HEALTHY")
        .with_exit(Exit::TimedOut)
        .with_hint("antiphon status --verbose")
}

/// Returns the first reason that one response gives not to stop a node.
fn problem(status: &api::GetStatusResponse) -> Option<String> {
    if !status.is_sound() {
        let first = status.cluster_problems().next().cloned();
        return first.or_else(|| Some("its health is unknown".to_owned()));
    }
    let Some(stats) = &status.stats else {
        return Some("the state of its sites is unknown".to_owned());
    };
    if let Some(group) = stats.missing_cells.first() {
        return Some(format!("group {group} did not respond"));
    }
    status.groups.iter().find_map(|group| {
        let voter = voters(group).find(|voter| !voter.reachable || voter.lag.is_none())?;
        Some(format!("node {} is not replicating group {} yet", voter.node, group.group))
    })
}

/// Returns the first reason why the cluster has not been stable since the `earlier` response.
fn change(earlier: &api::GetStatusResponse, status: &api::GetStatusResponse) -> Option<String> {
    let restarted = status.nodes.iter().find(|node| {
        let before = earlier.nodes.iter().find(|before| before.node == node.node);
        before.is_none_or(|before| node.uptime_ms < before.uptime_ms)
    });
    if let Some(node) = restarted {
        return Some(format!("node {} has just started", node.node));
    }
    status.groups.iter().find_map(|group| {
        let name = &group.group;
        let before = earlier.groups.iter().find(|before| before.group == *name);
        let Some(before) = before.filter(|before| before.term == group.term) else {
            return Some(format!("group {name} has just elected a leader"));
        };
        // Under load, a voter is rarely at the end of the log. It has caught up if it has the
        // entries that were committed at the earlier response.
        let allowed = group.committed.saturating_sub(before.committed);
        let voter = voters(group).find(|voter| voter.lag() > allowed)?;
        let lag = pluralize(voter.lag(), "entry", "entries");
        Some(format!("node {} is {lag} behind in group {name}", voter.node))
    })
}

fn voters(group: &api::GroupView) -> impl Iterator<Item = &api::MemberView> {
    group.members.iter().filter(|member| member.voter)
}

#[cfg(test)]
mod tests {
    use client::CallErrorKind;
    use client::api::Health;

    use super::*;

    type Response = Result<api::GetStatusResponse, CallError>;

    fn healthy(term: u64, committed: u64, lag: Option<u64>) -> Response {
        let member = api::MemberView {
            node: "fra-n1".into(),
            voter: true,
            reachable: true,
            lag,
            ..Default::default()
        };
        Ok(api::GetStatusResponse {
            health: Health::Ok.into(),
            stats: Some(api::RealtimeStats::default()),
            groups: vec![api::GroupView {
                group: "c1".into(),
                term,
                committed,
                members: vec![member],
                ..Default::default()
            }],
            ..Default::default()
        })
    }

    fn unreachable() -> Response {
        Err(CallError {
            reason: api::ErrorReason::Unspecified,
            message: "connection refused".into(),
            metadata: Default::default(),
            retry_after: None,
            kind: CallErrorKind::Unreachable,
        })
    }

    /// Waits with a timeout of 10 s for a cluster whose response depends on the elapsed
    /// milliseconds. Returns the seconds that it took, or the error.
    async fn wait(cluster: impl Fn(u64) -> Response) -> Result<u64, CliError> {
        let started = Instant::now();
        let fetch = async || cluster(u64::try_from(started.elapsed().as_millis()).unwrap());
        let (_, result) = until_healthy(Duration::from_secs(10), fetch).await;
        result.map(|()| started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn keeps_trying_while_the_endpoint_is_down() {
        let restarting = |ms| match ms {
            1_000..9_000 => unreachable(),
            _ => healthy(1, 7, Some(0)),
        };
        assert_eq!(wait(restarting).await, Ok(11));
    }

    #[tokio::test(start_paused = true)]
    async fn voter_that_keeps_up_under_load_has_caught_up() {
        assert_eq!(wait(|ms| healthy(1, ms, Some(40))).await, Ok(2));
    }

    #[tokio::test(start_paused = true)]
    async fn problem_of_a_service_holds_up_no_restart_and_hides_no_other() {
        let degraded = |problems: &[&str]| {
            Ok(api::GetStatusResponse {
                health: Health::Degraded.into(),
                problems: problems.iter().map(ToString::to_string).collect(),
                service_problems: vec!["channel mail is down".to_owned()],
                ..healthy(1, 7, Some(0))?
            })
        };
        assert_eq!(wait(|_| degraded(&["channel mail is down"])).await, Ok(2));
        let failure = wait(|_| degraded(&["channel mail is down", "the disk is full"])).await;
        assert!(failure.unwrap_err().message.ends_with("the disk is full"));
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_reports_what_was_not_healthy() {
        let failures = [
            (wait(|_| unreachable()).await, "connection refused"),
            (wait(|_| healthy(1, 247, Some(190))).await, "190 entries behind"),
            (wait(|_| healthy(1, 7, None)).await, "is not replicating"),
            (wait(|ms| healthy(ms / 1_500, 7, Some(0))).await, "elected"),
        ];
        for (result, cause) in failures {
            let failure = result.unwrap_err();
            assert_eq!(failure.exit, Exit::TimedOut);
            assert!(failure.message.contains(cause), "{failure:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_refusal_of_the_credential_is_not_blamed_on_the_cluster() {
        let refused = CallError {
            reason: ErrorReason::Unauthenticated,
            kind: CallErrorKind::Refused,
            ..unreachable().unwrap_err()
        };
        let failure = wait(|_| Err(refused.clone())).await.unwrap_err();
        assert_eq!(failure.reason.as_deref(), Some("UNAUTHENTICATED"));

        let catching_up = |ms| match ms {
            0..3_000 => Err(refused.clone()),
            _ => healthy(1, 7, Some(0)),
        };
        assert_eq!(wait(catching_up).await.unwrap(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn hung_node_does_not_extend_the_timeout() {
        let (started, timeout) = (Instant::now(), Duration::from_secs(3));
        let (_, result) = until_healthy(timeout, async || std::future::pending().await).await;
        assert!(result.is_err());
        assert_eq!(started.elapsed(), timeout + RESPONSE_GRACE);
    }
}
