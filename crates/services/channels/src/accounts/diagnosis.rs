//! The test of an account: the checks of both directions, and what every node has recently seen.
//!
//! Invariant: the result has no secret, no address of a person and no text of a message, so that an
//! admin can publish it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use channel_adapter::{Cause, Check, ProviderError, Retry, Secrets, Subject};
use futures::future::join_all;
use kit::ClusterNode;
use ports::requests::validate;
use prost::Message as _;
use proto_api::v1::Refusal;
use tokio::time::{Instant, timeout};

use crate::accounts::problems::to_problem;
use crate::accounts::settings::describe;
use crate::inbound::webhook::log::{SILENCE_MAX_MS, replace_log};
use crate::inbound::webhook::state::latest_message_ms;
use crate::model::hash;
use crate::outbound::rules::millis;
use crate::service::{Channels, no_adapter};
use crate::stored::peer_request::Action;
use crate::stored::{Account, NodeFindings, Outgoing, SiteState};
use crate::v1::{self, ChannelCheck, CheckResult, CheckSubject, ProblemCause, WebhookState};

/// How long a provider may take to answer the checks, or to accept the test message.
const PROVIDER_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a node may take. It leaves time to respond within the call's deadline.
const NODE_TIMEOUT: Duration = Duration::from_secs(9);
const _: () =
    assert!(NODE_TIMEOUT.as_millis() < ports::requests::limits::UNARY_DEADLINE.as_millis());
/// The states of one site that are kept, with the present one.
const STATES_MAX: usize = 10;
/// How the names end of the options whose values describe no person and open no account.
const SHOWN_OPTIONS: &[&str] = &["_host", "_port", "_security", "_ms", "_mib"];

impl SiteState {
    pub(crate) fn to_public(&self) -> v1::SiteHealth {
        v1::SiteHealth {
            site: self.site.clone(),
            health: self.health,
            since_wall_ms: self.since_wall_ms,
            problem: self.problem.clone(),
        }
    }

    /// Returns this state and the earlier ones, newest first. It is the next state's history.
    pub(crate) fn with_history(&self) -> Vec<v1::SiteHealth> {
        // A site that has always been up has no record.
        let present = (self.since_wall_ms > 0).then(|| self.to_public());
        present.into_iter().chain(self.history.iter().cloned()).take(STATES_MAX).collect()
    }
}

fn no_response() -> ProviderError {
    ProviderError::account(Cause::Unreachable, Retry::Backoff, "the provider did not respond")
}

fn check_of(subject: CheckSubject, result: Option<Result<(), ProviderError>>) -> ChannelCheck {
    let (result, problem) = match result {
        None => (CheckResult::Unknown, None),
        Some(Ok(())) => (CheckResult::Passed, None),
        Some(Err(error)) => (CheckResult::Failed, Some(to_problem(&error))),
    };
    ChannelCheck { subject: subject.into(), result: result.into(), problem, ..Default::default() }
}

impl Channels {
    /// Returns what this node knows about an account, after asking the provider if `checks` is true.
    pub(crate) async fn inspect(&self, account: &str, checks: bool) -> NodeFindings {
        NodeFindings {
            checks: if checks { self.check_here(account).await } else { Vec::new() },
            webhooks: self.own_webhook_log(account),
            failed_calls: self.local(account).failed_calls.lock().clone(),
            outbox_count: self.waiting(account).outbound as u64,
        }
    }

    async fn check_here(&self, account: &str) -> Vec<ChannelCheck> {
        let started = Instant::now();
        let failed = |error| vec![Check::new(Subject::Sending, Err(error))];
        let checking = async {
            match self.connect(account).await {
                Ok(connection) => {
                    connection.adapter.check(&self.accepted_webhook_urls(account)).await
                }
                Err(refused) => {
                    failed(ProviderError::account(Cause::Internal, Retry::Backoff, refused.message))
                }
            }
        };
        let checks = timeout(PROVIDER_TIMEOUT, checking).await;
        let public = |check: Check| {
            let subject = match check.subject {
                Subject::Sending => CheckSubject::Sending,
                Subject::Polling => CheckSubject::Polling,
                Subject::Subscription => CheckSubject::Subscription,
                Subject::WebhookSecret => CheckSubject::WebhookSecret,
            };
            ChannelCheck {
                site: self.context.site.clone(),
                latency_ms: millis(started.elapsed()),
                ..check_of(subject, check.result)
            }
        };
        checks.unwrap_or_else(|_| failed(no_response())).into_iter().map(public).collect()
    }

    /// Runs [`Self::inspect`] on a node. Returns `None` if the node does not respond.
    pub(crate) async fn ask_node(
        &self,
        node: &str,
        account: &str,
        checks: bool,
    ) -> Option<NodeFindings> {
        let encoded =
            self.relay(node, account, Action::Inspect(checks), NODE_TIMEOUT).await.ok()?;
        NodeFindings::decode(encoded.as_slice()).ok()
    }

    /// Asks every node. One node of each site that may call the provider runs the checks.
    async fn ask_all_nodes(&self, account: &str) -> Vec<(String, Option<NodeFindings>)> {
        let probers = &self.probers(account);
        let ask = |node: ClusterNode| async move {
            if !node.is_reachable && node.name != self.context.node_name {
                return (node.name, None);
            }
            let checks = probers.iter().any(|prober| prober.name == node.name);
            let findings = self.ask_node(&node.name, account, checks).await;
            (node.name, findings)
        };
        join_all(self.context.cluster.nodes().into_iter().map(ask)).await
    }

    async fn send_test_message(&self, request: &v1::TestChannelRequest) -> Option<ChannelCheck> {
        if request.address.is_empty() {
            return None;
        }
        let name = &request.account;
        let message = Outgoing {
            key: hash(&[name, &request.address, &request.request_id]),
            recipient: self.customers.identity(name, &request.address).await.customer,
            text: "This is a test message.".to_owned(),
            is_automatic: true,
            is_test: true,
            ..Outgoing::default()
        };
        let started = Instant::now();
        let sending = self.send_to_provider(name, message);
        let sent = timeout(PROVIDER_TIMEOUT, sending).await.unwrap_or_else(|_| Err(no_response()));
        let check = check_of(CheckSubject::TestMessage, Some(sent.map(drop)));
        Some(ChannelCheck { latency_ms: millis(started.elapsed()), ..check })
    }
}

pub(crate) async fn test(
    service: &Channels,
    request: &v1::TestChannelRequest,
) -> Result<v1::TestChannelResponse, Refusal> {
    let name = &request.account;
    validate::request_id(&request.request_id)?;
    let config = service.context.channel_account(name)?;
    let account = service.control::<Account>(name).ok_or_else(|| no_adapter(name))?;
    let started_wall_ms = service.context.now_ms();
    let (nodes, sent) =
        futures::join!(service.ask_all_nodes(name), service.send_test_message(request));
    let mut tested = v1::TestChannelResponse {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        options: shown_options(&account),
        checks: Vec::from_iter(sent),
        history: service.sites(name).iter().flat_map(|site| site.state.with_history()).collect(),
        ..v1::TestChannelResponse::default()
    };
    let mut logs = service.recorded_webhook_logs(name);
    for (node, findings) in nodes {
        let Some(findings) = findings else {
            tested.missing_nodes.push(node);
            continue;
        };
        tested.checks.extend(findings.checks);
        tested.failed_calls.extend(findings.failed_calls);
        tested.outbox_count += findings.outbox_count;
        if let Some(log) = findings.webhooks {
            replace_log(&mut logs, log);
        }
    }
    if account.has_webhook {
        service.note_checks(&account, &tested.checks, started_wall_ms);
    }
    if let Some(own) = service.own_webhook_log(name) {
        replace_log(&mut logs, own);
    }
    tested.checks.sort_by_key(|check| (check.subject, check.site.clone()));
    tested.history.sort_by_key(|state| Reverse(state.since_wall_ms));
    tested.failed_calls.sort_by_key(|failed| Reverse(failed.wall_ms));
    let mut channel = describe(service, name, &config, Some(&account), &logs);
    // An accepted test message has ended the hold, whose record changes a moment later.
    if has_result(&tested.checks, &[CheckSubject::TestMessage], CheckResult::Passed)
        && let Some(hold) = channel.sending_hold.take()
        && channel.problem == hold.problem
    {
        channel.problem = None;
    }
    if channel.webhooks.as_ref().is_some_and(|webhooks| webhooks.state() == WebhookState::Working) {
        let is_recent = started_wall_ms < latest_message_ms(&logs) + SILENCE_MAX_MS;
        allow_forwarding(&mut tested.checks, is_recent);
    }
    tested.set_sending(sending_result(&tested.checks, &channel));
    tested.set_receiving(receiving_result(&tested.checks, &channel));
    tested.channel = Some(channel);
    anonymize(&mut tested);
    Ok(tested)
}

/// Revises the checks that found another webhook address, after messages have arrived through it.
/// Only a recent message passes them, because a tunnel can close unnoticed.
fn allow_forwarding(checks: &mut [ChannelCheck], is_recent: bool) {
    for check in checks {
        if check.problem.as_ref().is_none_or(|found| found.cause() != ProblemCause::WebhookAddress)
        {
            continue;
        }
        if is_recent {
            check.problem = None;
            check.set_result(CheckResult::Passed);
        } else {
            check.set_result(CheckResult::Unknown);
        }
    }
}

/// Returns true if a check of one of `subjects` has this result.
pub(crate) fn has_result(
    checks: &[ChannelCheck],
    subjects: &[CheckSubject],
    result: CheckResult,
) -> bool {
    checks.iter().any(|check| subjects.contains(&check.subject()) && check.result() == result)
}

fn sending_result(checks: &[ChannelCheck], channel: &v1::Channel) -> CheckResult {
    let subjects = [CheckSubject::Sending, CheckSubject::TestMessage];
    if channel.sending_hold.is_some() || has_result(checks, &subjects, CheckResult::Failed) {
        CheckResult::Failed
    } else if has_result(checks, &subjects, CheckResult::Passed) {
        CheckResult::Passed
    } else {
        CheckResult::Unknown
    }
}

fn receiving_result(checks: &[ChannelCheck], channel: &v1::Channel) -> CheckResult {
    use CheckSubject::{Polling, Subscription, WebhookSecret};
    let has_failed = !channel.inbound_error.is_empty()
        || has_result(checks, &[Polling, Subscription, WebhookSecret], CheckResult::Failed);
    let has_doubt =
        checks.iter().any(|check| check.subject() == Subscription && check.problem.is_some());
    match channel.webhooks.as_ref().map(v1::Webhooks::state) {
        _ if has_failed => CheckResult::Failed,
        Some(WebhookState::Broken | WebhookState::Doubtful) => CheckResult::Failed,
        Some(WebhookState::Working) if !has_doubt => CheckResult::Passed,
        None if has_result(checks, &[Polling], CheckResult::Passed) => CheckResult::Passed,
        _ => CheckResult::Unknown,
    }
}

/// Returns the options that are set. An option's value is hidden unless it is known to be harmless.
fn shown_options(account: &Account) -> HashMap<String, String> {
    let mut options = account.settings().options;
    for (name, value) in &mut options {
        let is_switch = matches!(value.as_str(), "true" | "false");
        if is_switch || SHOWN_OPTIONS.iter().any(|ending| name.ends_with(ending)) {
            continue;
        }
        // A URL's path and query can name a tenant or hold a key.
        let url = value.parse::<axum::http::Uri>().ok().filter(|_| name.ends_with("_url"));
        *value = match url.as_ref().and_then(|url| url.scheme_str().zip(url.host())) {
            Some((scheme, host)) => format!("{scheme}://{host}"),
            None => "(hidden)".to_owned(),
        };
    }
    let secrets = account.secret_options.iter();
    options.extend(secrets.map(|name| (name.clone(), "(secret)".to_owned())));
    options
}

/// Removes the names and addresses from our own words. The provider's are redacted already.
fn anonymize(tested: &mut v1::TestChannelResponse) {
    let redact = |text: &mut String| *text = Secrets::default().redact(text);
    let mut problems = Vec::from_iter(tested.checks.iter_mut().map(|check| &mut check.problem));
    problems.extend(tested.history.iter_mut().map(|state| &mut state.problem));
    problems.extend(tested.failed_calls.iter_mut().map(|failed| &mut failed.problem));
    if let Some(channel) = &mut tested.channel {
        channel.public_address.clear();
        channel.display_name.clear();
        redact(&mut channel.inbound_error);
        problems.extend([&mut channel.problem, &mut channel.polling_problem]);
        problems.extend(channel.sites.iter_mut().map(|site| &mut site.problem));
        problems.extend(channel.sending_hold.iter_mut().map(|hold| &mut hold.problem));
        problems.extend(channel.webhooks.iter_mut().map(|webhooks| &mut webhooks.problem));
    }
    for problem in problems.into_iter().flatten() {
        redact(&mut problem.summary);
    }
}
