//! Asks each node what is healthy, and compares that with what the harness has broken.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Ledger;
use super::checks::{Check, Findings};
use super::record::{Claim, Outage, Record, SECOND_US, Subject};
use crate::admin::{Admin, items};

/// How long the monitor waits for a node's answer. No answer is no claim.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that the nodes may take to notice that one of them is gone.
const NODE_GRACE_US: u64 = 5 * SECOND_US;
/// The longest time that `docs/concepts/channel-failover.md` gives for noticing a dead provider.
const PROVIDER_GRACE_US: u64 = 20 * SECOND_US;

impl Ledger {
    /// Asks each node once for the health of the cluster and of the channel accounts. Returns the
    /// cluster's problems.
    pub async fn poll_health(&self, admin: &Admin) -> BTreeSet<String> {
        let problems = join_all(admin.nodes.iter().map(|node| self.poll_node(admin, node))).await;
        problems.into_iter().flatten().collect()
    }

    async fn poll_node(&self, admin: &Admin, node: &str) -> Vec<String> {
        let asked_us = self.now_us();
        let (status, channels) = tokio::join!(
            ask(admin, node, "api.v1.ClusterService/GetStatus"),
            ask(admin, node, "channels.v1.ChannelService/ListChannels")
        );
        let answered_us = self.now_us();
        let mut record = self.record.lock();
        let mut enter = |subject, is_healthy| {
            let node = node.to_owned();
            record.claims.push(Claim { node, subject, is_healthy, asked_us, answered_us });
        };
        if let Some(status) = &status {
            // A provider's outage must not hide a false claim about the nodes.
            let is_sound = items(&status["problems"]).eq(items(&status["serviceProblems"]));
            enter(Subject::Cluster, is_sound && status["health"] != "HEALTH_DOWN");
        }
        for channel in items(&channels.unwrap_or_default()["channels"]) {
            if let (Some(account), Some(health)) =
                (channel["account"].as_str(), channel["health"].as_str())
                && health != "CHANNEL_HEALTH_UNSPECIFIED"
            {
                enter(Subject::Account(account.to_owned()), health == "CHANNEL_HEALTH_UP");
            }
        }
        let status = status.unwrap_or_default();
        let mut problems = Vec::new();
        for problem in items(&status["problems"]) {
            problems.extend(problem.as_str().map(str::to_owned));
        }
        problems
    }
}

async fn ask(admin: &Admin, node: &str, method: &str) -> Option<Value> {
    let post = admin.http.post(format!("http://{node}/antiphon.{method}"));
    let post = post.bearer_auth(&admin.token).json(&json!({}));
    let body = timeout(ANSWER_TIMEOUT, admin.send(post)).await.ok()?.ok()?;
    serde_json::from_slice(&body).ok()
}

/// Returns true if a claim was made about something that had been broken for long enough to know.
pub(super) fn is_during(claim: &Claim, outage: &Outage) -> bool {
    let grace_us = match outage.subject {
        Subject::Cluster => NODE_GRACE_US,
        Subject::Account(_) => PROVIDER_GRACE_US,
    };
    claim.subject == outage.subject
        && claim.asked_us >= outage.began_us + grace_us
        && claim.answered_us <= outage.ended_us
}

pub(super) fn check(record: &Record, findings: &mut Findings) {
    for outage in &record.outages {
        let claims = record.claims.iter().filter(|claim| is_during(claim, outage));
        for claim in claims.filter(|claim| claim.is_healthy) {
            let broken_s = (claim.asked_us - outage.began_us) / SECOND_US;
            let Claim { node, subject, .. } = claim;
            let text = format!("{node} calls {subject:?} healthy, {broken_s} s after it broke");
            findings.add(Check::FalseHealthy, claim.asked_us, text);
        }
    }
    for (what, is_cluster) in [("the cluster", true), ("a channel", false)] {
        let claims =
            record.claims.iter().filter(|it| (it.subject == Subject::Cluster) == is_cluster);
        let healthy = claims.clone().filter(|claim| claim.is_healthy);
        let tested = claims.filter(|claim| record.outages.iter().any(|it| is_during(claim, it)));
        findings.require(healthy.count(), 1, &format!("claims that {what} is healthy"));
        findings.require(tested.count(), 1, &format!("claims about {what} while it was broken"));
    }
}
