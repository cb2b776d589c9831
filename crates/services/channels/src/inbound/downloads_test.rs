//! Tests of customers' files that their provider does not return at once.

use std::time::Duration;

use channel_adapter::{
    Cause, Event, FileContent, InboundFile, InboundMessage, ProviderError, Retry,
};
use tokio::time::Instant;

use crate::fixture_test::{CHAT, Fixture, wait, written};

const DELAYED: &str = "look\n[The file a.png is delayed and will follow.]";
const LATE: &str = "[The file a.png belongs to an earlier message.]";

fn missing() -> ProviderError {
    ProviderError::message(Cause::FileMissing, Retry::Backoff, "the provider does not have it")
}

fn fail_downloads(node: &Fixture, error: Option<ProviderError>) {
    node.world.provider(CHAT, |provider| provider.download_error = error);
}

fn downloads(node: &Fixture) -> usize {
    node.world.provider(CHAT, |provider| provider.downloads)
}

/// Delivers a photo once, as Twilio does, and returns how long the webhook took.
async fn send_photo(node: &Fixture, sender: &str) -> Duration {
    let content = FileContent::Remote("m1".to_owned());
    let file = InboundFile { name: "a.png".to_owned(), content, content_id: String::new() };
    let message = InboundMessage { files: vec![file], ..written(sender, "look") };
    let started = Instant::now();
    assert_eq!(node.post(CHAT, "signed", vec![Event::Message(message)]).await, 200);
    started.elapsed()
}

/// Lets time pass without running the service's loops meanwhile.
async fn skip(seconds: u64) {
    tokio::time::advance(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn file_that_is_missing_once_arrives_with_its_message() {
    let node = Fixture::start().await;
    fail_downloads(&node, Some(missing()));
    let appears = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        fail_downloads(&node, None);
    };
    tokio::join!(send_photo(&node, "ann"), appears);
    assert_eq!(node.world.messages("c1-1"), [("look".to_owned(), 1)]);
    assert_eq!(downloads(&node), 2);
}

#[tokio::test(start_paused = true)]
async fn download_beyond_the_senders_daily_budget_follows_later() {
    let node = Fixture::start().await;
    let content = FileContent::Remote("m1".to_owned());
    let mut bytes = b"\0\0\0\x18ftypmp42".to_vec();
    bytes.resize(24 << 20, 0);
    node.world.provider(CHAT, |provider| provider.download = bytes.into());
    let video = InboundFile { name: "a.mp4".to_owned(), content, content_id: String::new() };
    let message = InboundMessage { files: vec![video; 11], ..written("eve", "look") };
    node.post(CHAT, "signed", vec![Event::Message(message)]).await;

    // Each has 24 MiB.
    assert_eq!(downloads(&node), 10);
    let remark = "The file a.mp4 is delayed and will follow.";
    assert!(node.texts("c1-1")[0].contains(remark), "{:?}", node.texts("c1-1"));
    send_photo(&node, "ann").await;
    assert_eq!(downloads(&node), 11);

    skip(86_400).await;
    wait(5).await;
    let late = "[The file a.mp4 belongs to an earlier message.]".to_owned();
    assert_eq!(node.world.messages("c1-1")[1..], [(late, 1)]);
}

#[tokio::test(start_paused = true)]
async fn slow_file_delays_its_text_for_less_than_any_providers_timeout() {
    let node = Fixture::start().await;
    node.world.provider(CHAT, |provider| provider.download_time = Duration::from_secs(20));
    assert!(send_photo(&node, "ann").await < Duration::from_secs(5));
    assert_eq!(node.texts("c1-1"), [DELAYED]);
    wait(25).await;
    assert_eq!(node.world.messages("c1-1")[1..], [(LATE.to_owned(), 1)]);
    assert_eq!(downloads(&node), 2);
}

#[tokio::test(start_paused = true)]
async fn many_missing_files_follow_soon_after_they_appear_although_the_leader_was_lost() {
    let node = Fixture::start().await;
    fail_downloads(&node, Some(missing()));
    for customer in 0..10 {
        send_photo(&node, &format!("customer-{customer}")).await;
    }
    for has_quorum in [false, true] {
        for cell in [1, 2] {
            node.world.group(cell).set_quorum(has_quorum);
        }
        wait(10).await;
    }
    fail_downloads(&node, None);
    wait(20).await;
    for number in 1..=10 {
        let expected = [(DELAYED.to_owned(), 0), (LATE.to_owned(), 1)];
        assert_eq!(node.world.messages(&format!("c1-{number}")), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn download_waits_for_the_delay_that_the_provider_names() {
    let node = Fixture::start().await;
    let retry = Retry::After(Duration::from_secs(60));
    fail_downloads(&node, Some(ProviderError::message(Cause::RateLimit, retry, "too fast")));
    send_photo(&node, "ann").await;
    wait(55).await;
    assert_eq!(downloads(&node), 1);
    fail_downloads(&node, None);
    wait(10).await;
    assert_eq!(node.texts("c1-1"), [DELAYED, LATE]);
}

#[tokio::test(start_paused = true)]
async fn agent_learns_after_an_hour_that_a_file_is_lost() {
    let node = Fixture::start().await;
    fail_downloads(&node, Some(missing()));
    send_photo(&node, "ann").await;
    wait(60).await;
    assert!((10..=25).contains(&downloads(&node)), "{}", downloads(&node));
    skip(3_600).await;
    wait(5).await;
    let lost = "[The file a.png is lost: the provider does not have it. \
                Ask the customer to send it again.]";
    assert_eq!(node.texts("c1-1"), [DELAYED, lost]);
}

#[tokio::test(start_paused = true)]
async fn file_outlasts_a_token_that_has_expired_over_a_weekend_and_is_then_missing_once() {
    let node = Fixture::start().await;
    fail_downloads(
        &node,
        Some(ProviderError::account(Cause::Credentials, Retry::Never, "expired")),
    );
    send_photo(&node, "ann").await;
    wait(5).await;
    skip(3 * 24 * 3_600).await;
    wait(5).await;
    let before = downloads(&node);
    fail_downloads(&node, Some(missing()));
    skip(300).await;
    wait(5).await;
    assert_eq!(downloads(&node), before + 1);
    assert_eq!(node.texts("c1-1"), [DELAYED]);
    fail_downloads(&node, None);
    skip(300).await;
    wait(5).await;
    assert_eq!(node.texts("c1-1"), [DELAYED, LATE]);
}
