//! Asks each node whether it is ready, as a load balancer does, and for the status, as an operator does.

use std::time::Duration;

use platform::AbortOnDrop;
use serde_json::json;
use tokio::time::sleep;
use workload::admin::{Admin, items};

use super::log::{Answer, Claim, Log};

/// How long a load balancer waits for an answer.
const READINESS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Question {
    Readiness,
    Status,
}

/// Probes a node until the tasks are dropped. `api` is a connection to only that node.
pub(crate) fn start(api: &Admin, node: usize, pause: Duration, log: &Log) -> [AbortOnDrop<()>; 2] {
    [Question::Readiness, Question::Status].map(|question| {
        let api = Admin { patience: Duration::ZERO, ..api.clone() };
        api.env
            .edge
            .clone()
            .spawn("probe", repeat(api, node, question, pause, log.clone()))
            .abort_on_drop()
    })
}

async fn repeat(api: Admin, node: usize, question: Question, pause: Duration, log: Log) {
    let mut previous = None;
    loop {
        let asked_us = log.now_us();
        let claim = match question {
            Question::Readiness => Some(ask_readiness(&api).await),
            Question::Status => ask_status(&api).await,
        };

        if claim != previous {
            let text = claim.as_ref().map_or("no status".to_owned(), |it| format!("{it:?}"));
            log.note(format!("{}: {text}", log.nodes[node]));
            previous.clone_from(&claim);
        }
        if let Some(claim) = claim {
            let answered_us = log.now_us();
            log.lock().answers.push(Answer { node, asked_us, answered_us, claim });
        }
        sleep(pause).await;
    }
}

async fn ask_readiness(api: &Admin) -> Claim {
    let request = api.http.get(format!("http://{}/readyz", api.nodes[0]));
    match request.timeout(READINESS_TIMEOUT).send().await {
        Ok(response) if response.status().is_success() => Claim::Ready,
        Ok(response) => Claim::NotReady(response.text().await.unwrap_or_default()),
        Err(error) => Claim::NotReady(error.to_string()),
    }
}

async fn ask_status(api: &Admin) -> Option<Claim> {
    let status = api.call("api.v1.ClusterService/GetStatus", json!({})).await.ok()?;
    let problems = items(&status["problems"]).filter_map(|it| it.as_str().map(str::to_owned));
    Some(Claim::Status {
        is_healthy: status["health"] == "HEALTH_OK",
        problems: problems.collect(),
    })
}
