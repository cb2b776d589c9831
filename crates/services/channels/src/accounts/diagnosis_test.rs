//! The test of an account, and the state of its webhook.

use std::time::Duration;

use channel_adapter::{
    Cause, Check, DeliveryReport, DeliveryStatus, Event, ProviderError, Retry, Secrets, Subject,
};
use ports::requests::CONTROL_GROUP;

use crate::fixture_test::{CHAT, Fixture, MAIL, wait, written};
use crate::v1::{
    self, ChannelHealth, CheckResult, ProblemCause, TestChannelRequest, TestChannelResponse,
    WebhookState,
};

async fn test(node: &Fixture, account: &str) -> TestChannelResponse {
    let request = TestChannelRequest {
        request_id: node.id(),
        account: account.into(),
        address: String::new(),
    };
    node.call(request).await.unwrap()
}

/// Returns what the first node shows without asking the second.
async fn channel(node: &Fixture) -> v1::Channel {
    node.call(v1::GetChannelRequest { account: CHAT.into() }).await.unwrap().channel.unwrap()
}

async fn state(node: &Fixture) -> (ChannelHealth, WebhookState) {
    let channel = channel(node).await;
    (channel.health(), channel.webhooks.unwrap().state())
}

fn control_revision(node: &Fixture) -> u64 {
    *node.context.store.replica(CONTROL_GROUP).unwrap().revisions().borrow()
}

fn hello() -> Vec<Event> {
    vec![Event::Message(written("ann", "hello"))]
}

/// Sends requests that the second node refuses, and lets it record them.
async fn refuse(node: &Fixture, body: &'static str, count: usize) {
    for _ in 0..count {
        assert_eq!(node.post_to_second(CHAT, body).await, 401);
    }
    wait(3).await;
}

/// Lets time pass without running every tick of the background loops.
async fn skip(seconds: u64) {
    tokio::time::advance(Duration::from_secs(seconds)).await;
    wait(3).await;
}

fn set_checks(node: &Fixture, checks: Vec<Check>) {
    node.world.provider(CHAT, |provider| provider.checks = checks);
}

#[tokio::test(start_paused = true)]
async fn wrong_secret_is_seen_from_another_site_until_it_is_replaced() {
    let node = Fixture::start().await;
    // A verification has no event, and proves nothing.
    assert_eq!(node.post(CHAT, "signed", Vec::new()).await, 200);
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::NothingYet));
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Unknown);

    refuse(&node, "forged", 5).await;
    assert_eq!(state(&node).await, (ChannelHealth::Degraded, WebhookState::Broken));
    assert!(node.context.problems.of_services()[0].contains("receives no messages"));
    let tested = test(&node, CHAT).await;
    assert_eq!((tested.sending(), tested.receiving()), (CheckResult::Passed, CheckResult::Failed));
    let shown = tested.channel.unwrap();
    assert_eq!(shown.problem.unwrap().cause(), ProblemCause::WebhookSecret);
    assert_eq!(shown.webhooks.unwrap().refused[0].count, 5);

    node.configure(CHAT, |settings| settings.hotline.clear()).await;
    assert_eq!(state(&node).await.1, WebhookState::Broken);
    node.configure(CHAT, |settings| drop(settings.options.insert("token".into(), "new".into())))
        .await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::NothingYet));
    assert_eq!(node.post(CHAT, "signed", hello()).await, 200);
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::Working));
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Passed);
}

#[tokio::test(start_paused = true)]
async fn junk_changes_no_state() {
    let node = Fixture::start().await;
    refuse(&node, "junk", 100).await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::NothingYet));
    node.write(CHAT, "ann", "hello").await;
    refuse(&node, "junk", 100).await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::Working));
    let webhooks = test(&node, CHAT).await.channel.unwrap().webhooks.unwrap();
    assert_eq!((webhooks.accepted_count, webhooks.refused[0].count), (1, 200));
}

#[tokio::test(start_paused = true)]
async fn imitations_cost_few_writes_and_checks_and_leave_a_confirmed_channel_up() {
    let node = Fixture::start().await;
    set_checks(&node, vec![Check::new(Subject::WebhookSecret, Ok(()))]);
    test(&node, CHAT).await;
    refuse(&node, "forged", 5).await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::NothingYet));
    node.write(CHAT, "ann", "hello").await;
    skip(301).await;
    let revision_before = control_revision(&node);
    let checks_before = node.world.provider(CHAT, |provider| provider.check_count);
    for _ in 0..15 {
        refuse(&node, "forged", 200).await;
        assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::Working));
        skip(53).await;
    }
    let writes = control_revision(&node) - revision_before;
    assert!(writes <= 12, "3,000 requests in 15 minutes caused {writes} writes");
    let checks = node.world.provider(CHAT, |provider| provider.check_count) - checks_before;
    assert_eq!(checks, 3);
}

#[tokio::test(start_paused = true)]
async fn unexplained_refusals_make_the_state_doubtful_but_cause_no_failover() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    skip(301).await;
    refuse(&node, "forged", 2).await;
    assert_eq!(state(&node).await.1, WebhookState::Working);
    refuse(&node, "forged", 1).await;
    assert_eq!(state(&node).await, (ChannelHealth::Degraded, WebhookState::Doubtful));
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Failed);
    assert!(!node.events(CONTROL_GROUP).contains(&"channel.down".to_owned()));
    node.write(CHAT, "ann", "again").await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::Working));
}

#[tokio::test(start_paused = true)]
async fn lost_subscription_is_found_after_a_silent_hour_and_outlasts_an_outage() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    wait(5).await;
    let missing =
        ProviderError::account(Cause::NotSubscribed, Retry::Never, "no app is subscribed");
    set_checks(&node, vec![Check::new(Subject::Subscription, Err(missing))]);
    skip(3_600).await;
    assert_eq!(state(&node).await, (ChannelHealth::Degraded, WebhookState::Broken));
    assert_eq!(node.world.provider(CHAT, |provider| provider.check_count), 2);

    set_checks(&node, Vec::new());
    node.set_down(CHAT, true);
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Failed);
    node.set_down(CHAT, false);
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Failed);
    set_checks(&node, vec![Check::new(Subject::Subscription, Ok(()))]);
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Passed);
}

#[tokio::test(start_paused = true)]
async fn message_but_no_report_shows_that_another_address_forwards_the_webhooks() {
    let node = Fixture::start().await;
    let other = ProviderError::account(Cause::WebhookAddress, Retry::Never, "another address");
    set_checks(&node, vec![Check::new(Subject::Subscription, Err(other))]);
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Failed);
    wait(3).await;

    let error = ProviderError::message(Cause::Rejected, Retry::Never, "not delivered");
    let error = error.with_reply("30007", "my canary orchid", &Secrets::default());
    let report = DeliveryReport { provider_id: "1".into(), status: DeliveryStatus::Failed(error) };
    node.deliver(CHAT, Event::Report(report)).await;
    assert_eq!(state(&node).await, (ChannelHealth::Degraded, WebhookState::Broken));
    let metrics =
        || platform::telemetry::metrics::MetricsPage::gather(&node.registry.metrics).into_text();
    let alerts = || metrics().contains(&format!("webhook_broken{{account=\"{CHAT}\"}} 1"));
    assert!(alerts());

    node.write(CHAT, "ann", "hello").await;
    let tested = test(&node, CHAT).await;
    assert_eq!(tested.receiving(), CheckResult::Passed);
    let report = format!("{tested:?}");
    assert!(report.contains("30007") && !report.contains("canary"), "{report}");
    skip(3_600).await;
    assert_eq!(state(&node).await, (ChannelHealth::Up, WebhookState::Working));
    assert!(!alerts());
    assert_eq!(test(&node, CHAT).await.receiving(), CheckResult::Unknown);
}

#[tokio::test(start_paused = true)]
async fn refused_poll_is_reported_until_the_next_one() {
    let node = Fixture::start().await;
    let retry = Retry::After(Duration::from_secs(900));
    let quota = ProviderError::account(Cause::Quota, retry, "too many downloads");
    node.world.provider(MAIL, |provider| provider.sign_in_error = Some(quota));
    wait(3).await;
    node.world.provider(MAIL, |provider| provider.sign_in_error = None);
    for (seconds, is_reported) in [(600, true), (300, false)] {
        skip(seconds).await;
        let channel = test(&node, MAIL).await.channel.unwrap();
        assert_eq!(channel.polling_problem.is_some(), is_reported);
    }
}

#[tokio::test(start_paused = true)]
async fn polls_that_keep_failing_are_reported_although_probes_pass() {
    for error in [
        ProviderError::message(Cause::FileMissing, Retry::Backoff, "a mail is unreadable"),
        ProviderError::account(Cause::ProviderFault, Retry::Backoff, "the listing is refused"),
    ] {
        let node = Fixture::start().await;
        let summary = error.summary().to_owned();
        node.world.provider(MAIL, |provider| provider.poll_error = Some(error));
        let get = || node.call(v1::GetChannelRequest { account: MAIL.into() });
        wait(3).await;
        assert_eq!(get().await.unwrap().channel.unwrap().health(), ChannelHealth::Up);
        wait(30).await;
        let channel = get().await.unwrap().channel.unwrap();
        assert_eq!(channel.health(), ChannelHealth::Degraded, "{summary}");
        assert!(channel.inbound_error.contains(&summary), "{channel:?}");
        assert!(node.context.problems.list()[0].contains(&summary));

        node.world.provider(MAIL, |provider| provider.poll_error = None);
        wait(60).await;
        assert_eq!(get().await.unwrap().channel.unwrap().health(), ChannelHealth::Up);
        assert!(node.context.problems.list().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn report_has_the_history_and_the_providers_words_but_nothing_private() {
    let node = Fixture::start().await;
    let private = ["hunter2", "ann@", "help@canary", "Canary Inc", "canary-key", "canary orchid"];
    node.configure(MAIL, |settings| {
        settings.display_name = "Canary Inc".to_owned();
        settings.options.insert("address".into(), "help@canary.example".into());
        settings.options.insert("api_url".into(), "https://93.184.215.14/canary-key".into());
        settings.options.insert("token".into(), "hunter2".into());
    })
    .await;
    node.write(MAIL, "ann@example.com", "hello").await;
    let words = "Content refused for ann@example.com with hunter2: my canary orchid has";
    let refusal = ProviderError::message(Cause::Rejected, Retry::Never, "refused ann@example.com")
        .with_reply("550 5.7.1", words, &Secrets::new(["hunter2"]));
    node.world.provider(MAIL, |provider| provider.errors.push(refusal));
    node.reply("T2-1", "Yes, my canary\norchid has arrived.").await;
    wait(5).await;
    node.set_down(MAIL, true);
    node.reply("T2-1", "Another reply").await;
    wait(20).await;

    let tested = test(&node, MAIL).await;
    assert_eq!((tested.sending(), tested.receiving()), (CheckResult::Failed, CheckResult::Failed));
    assert_eq!(tested.outbox_count, 1);
    assert_eq!(tested.options["api_url"], "https://93.184.215.14");
    assert!(tested.history.iter().any(|state| state.health() == ChannelHealth::Down));
    let report = format!("{tested:?}");
    assert!(report.contains("550 5.7.1") && report.contains("Content refused for"), "{report}");
    for canary in private {
        assert!(!report.contains(canary), "{canary} is in {report}");
    }

    node.set_down(MAIL, false);
    wait(60).await;
    let history = test(&node, MAIL).await.history;
    assert_eq!(history[0].health(), ChannelHealth::Up);
    assert!(history.iter().any(|state| state.problem.is_some()));
}

#[test]
fn every_cause_has_its_own_remedy_in_every_language_of_the_console() {
    let causes = Vec::from_iter((0..100).filter_map(|number| ProblemCause::try_from(number).ok()));
    let mut remedies = std::collections::BTreeSet::new();
    for language in ["en", "de", "zh-Hans", "zh-Hant"] {
        for cause in &causes {
            let remedy = cause.remedy(language);
            assert!(!remedy.is_empty() && remedies.insert(remedy), "{cause:?} in {language}");
        }
    }
}
