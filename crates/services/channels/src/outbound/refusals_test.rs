//! Tests of what a provider's limits and refusals do to a whole account, at three sites.

use std::time::Duration;

use channel_adapter::{
    Bounce, Cause, DeliveryReport, DeliveryStatus, Event, ProviderError, Retry, Secrets, SendLimits,
};
use kit::{HOUR_MS, MINUTE_MS, Transaction};
use ports::RecordReplica as _;

use crate::fixture_test::{CHAT, Fixture, MAIL, Provider, SALES, outage, wait};
use crate::model::{identity, queued_id};
use crate::stored::Queued;
use crate::v1::{self, ChannelHealth, ProblemCause};
use crate::{Delivery, OutboxMessage, Purpose};

const ANN: &str = "ann@example.com";
const SECOND: Duration = Duration::from_secs(1);

fn quota() -> ProviderError {
    ProviderError::account(Cause::Quota, Retry::After(900 * SECOND), "the server refused the mail")
        .with_reply("550 5.4.5", "Daily user sending limit exceeded.", &Secrets::default())
}

fn unpaid() -> ProviderError {
    ProviderError::account(Cause::Billing, Retry::Never, "there is no payment method")
}

fn wrong_password() -> ProviderError {
    ProviderError::account(Cause::Credentials, Retry::Never, "the server refused the password")
}

/// Starts with [`MAIL`] at a provider like Exchange Online, and with the ticket `T2-1` on it.
async fn exchange(change: impl FnOnce(&mut Provider)) -> Fixture {
    let node = Fixture::at_three_sites().await;
    node.world.provider(MAIL, |provider| {
        provider.sign_in_time = Some(Duration::from_millis(1_100));
        provider.send_time = Duration::from_millis(500);
        provider.senders_max = Some(3);
        provider.send_limits = Some(SendLimits { concurrent_max: 3, rate_max: None });
        change(provider);
    });
    node.configure(MAIL, |_| {}).await;
    node.write(MAIL, ANN, "hello").await;
    node.world.provider(MAIL, |provider| provider.probes = 0);
    node
}

/// Enqueues a reply to each of `count` customers, in the outboxes of two cells.
pub(crate) async fn reply_to_many(node: &Fixture, account: &str, count: u32, sequence: u32) {
    for number in 0..count {
        let customer = identity(account, &format!("c{number}@example.com"));
        let message = OutboxMessage {
            thread: format!("thread/{number}"),
            sequence,
            recipient: Some(customer.clone()),
            customer,
            purpose: Purpose::Reply,
            text: format!("{number}/{sequence}"),
            ..OutboxMessage::default()
        };
        let mut writes = Transaction::default();
        node.service.enqueue(&mut writes, &message);
        node.context.store.commit(1 + number % 2, writes).await.unwrap().unwrap();
    }
}

async fn channel(node: &Fixture) -> v1::Channel {
    let request = v1::GetChannelRequest { account: MAIL.to_owned() };
    node.call(request).await.unwrap().channel.unwrap()
}

fn probes(node: &Fixture) -> usize {
    node.world.provider(MAIL, |provider| provider.probes)
}

fn attempts(node: &Fixture) -> usize {
    node.world.provider(MAIL, |provider| provider.attempts)
}

/// Lets the wall clock pass in steps of five minutes, and the service act after each.
async fn pass_minutes(node: &Fixture, minutes: u64) {
    for _ in 0..minutes / 5 {
        node.pass(5 * MINUTE_MS).await;
        wait(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn healthy_mailbox_is_never_probed_even_if_its_sends_are_slow() {
    let node = exchange(|provider| provider.send_time = 2 * SECOND).await;
    for _ in 0..3 {
        node.reply("T2-1", "hi").await;
        wait(5).await;
    }
    assert_eq!((node.sent(MAIL).len(), probes(&node)), (3, 0));
}

/// Lets time pass on both clocks in `count` steps, which costs far less than waiting.
async fn skip(count: u32, step: Duration) {
    for _ in 0..count {
        tokio::time::advance(step).await;
        tokio::time::sleep(SECOND / 10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn idle_day_costs_no_sign_in_and_one_with_a_wrong_password_fewer_than_300() {
    let node = exchange(|_| {}).await;
    wait(1).await;
    skip(24, 3_600 * SECOND).await;
    assert_eq!((probes(&node), channel(&node).await.health()), (0, ChannelHealth::Up));

    node.world.provider(MAIL, |provider| provider.sign_in_error = Some(wrong_password()));
    wait(5).await;
    skip(288, 300 * SECOND).await;
    // Each of the fixture's nodes polls, and in a cluster only one does.
    let refused = node.world.provider(MAIL, |provider| provider.refused_sign_ins);
    assert!((100..=300).contains(&refused), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn mailbox_is_down_within_5_s_unless_a_slow_one_hangs() {
    for (sign_in_ms, hangs, limit_s) in [(1_100, false, 5), (100, true, 5), (1_100, true, 7)] {
        let sign_in_time = Some(Duration::from_millis(sign_in_ms));
        let node = exchange(|provider| provider.sign_in_time = sign_in_time).await;
        wait(1).await;
        node.world.provider(MAIL, |provider| provider.hangs = hangs);
        node.set_down(MAIL, !hangs);
        node.reply("T2-1", "hi").await;
        wait(limit_s).await;
        assert_eq!(node.events(0), ["channel.down"], "{sign_in_ms} ms, hangs: {hangs}");

        node.world.provider(MAIL, |provider| provider.hangs = false);
        node.set_down(MAIL, false);
        skip(6, 5 * SECOND).await;
        wait(4).await;
        assert_eq!((node.sent(MAIL).len(), channel(&node).await.health()), (1, ChannelHealth::Up));
    }
}

#[tokio::test(start_paused = true)]
async fn mailbox_that_hangs_after_a_slow_send_is_noticed_long_before_the_send_times_out() {
    let node = exchange(|provider| {
        provider.sign_in_time = Some(SECOND / 10);
        provider.send_time = 2 * SECOND;
    })
    .await;
    node.reply("T2-1", "slow").await;
    wait(3).await;
    node.world.provider(MAIL, |provider| provider.hangs = true);
    node.reply("T2-1", "hangs").await;
    wait(12).await;
    assert_eq!(node.events(0), ["channel.down"]);
}

#[tokio::test(start_paused = true)]
async fn one_failed_send_makes_only_its_own_site_sign_in() {
    let lost = ProviderError::account(Cause::Unreachable, Retry::Backoff, "the connection broke");
    let node = exchange(|provider| provider.errors.push(lost)).await;
    node.reply("T2-1", "hi").await;
    wait(10).await;
    assert_eq!((node.sent(MAIL).len(), probes(&node)), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn wrong_password_is_tried_once_by_each_site_and_then_rarely_by_one() {
    let node = exchange(|_| {}).await;
    node.world.provider(MAIL, |provider| provider.sign_in_error = Some(wrong_password()));
    wait(5).await;
    skip(22, 5 * SECOND).await;
    let down = channel(&node).await;
    assert_eq!((down.health(), down.needs_sign_in), (ChannelHealth::Down, true));
    assert_eq!(probes(&node), 4);
    let problems = node.context.problems.of_services().join("\n");
    assert!(problems.contains(&format!("channel {MAIL} is down")), "{problems}");

    node.world.provider(MAIL, |provider| provider.sign_in_error = None);
    skip(10, 5 * SECOND).await;
    wait(4).await;
    assert_eq!(channel(&node).await.health(), ChannelHealth::Up);
    node.write(MAIL, ANN, "again").await;
    assert_eq!(node.last_envelope().text, "again");
}

#[tokio::test(start_paused = true)]
async fn thirty_replies_from_two_cells_leave_three_at_a_time() {
    let node = exchange(|_| {}).await;
    reply_to_many(&node, MAIL, 30, 1).await;
    wait(6).await;
    assert_eq!((node.sent(MAIL).len(), attempts(&node), probes(&node)), (30, 30, 0));
}

#[tokio::test(start_paused = true)]
async fn account_sends_from_its_own_site_wherever_the_outbox_runs() {
    let node = Fixture::at_three_sites().await;
    node.call(node.setting(SALES, &[])).await.unwrap();
    reply_to_many(&node, SALES, 2, 1).await;
    wait(2).await;
    let sent = node.world.provider(SALES, |provider| provider.sent.clone());
    assert_eq!(Vec::from_iter(sent.iter().map(|(site, _)| *site)), ["iad"; 2]);
}

#[tokio::test(start_paused = true)]
async fn stricter_server_slows_the_whole_account_and_each_customer_keeps_their_order() {
    let node = exchange(|provider| provider.senders_max = Some(1)).await;
    for sequence in [1, 2] {
        reply_to_many(&node, MAIL, 15, sequence).await;
    }
    wait(20).await;
    let sent = node.sent(MAIL);
    assert_eq!((sent.len(), attempts(&node), probes(&node)), (30, 31, 0));
    let position = |text: String| sent.iter().position(|known| *known == text);
    assert!((0..15).all(|each| position(format!("{each}/1")) < position(format!("{each}/2"))));
    assert!(node.events(0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn documented_rate_is_never_exceeded() {
    let limits = SendLimits { concurrent_max: 3, rate_max: Some((10, 20 * SECOND)) };
    let node = exchange(|provider| provider.send_limits = Some(limits)).await;
    reply_to_many(&node, MAIL, 20, 1).await;
    wait(19).await;
    assert_eq!(attempts(&node), 10);
    wait(23).await;
    assert_eq!((node.sent(MAIL).len(), attempts(&node)), (20, 20));
}

#[tokio::test(start_paused = true)]
async fn long_rate_limit_becomes_a_hold_and_is_waited_out() {
    let limited = ProviderError::account(Cause::RateLimit, Retry::After(3_500 * SECOND), "slow");
    let node = exchange(|provider| provider.errors.push(limited)).await;
    node.reply("T2-1", "hi").await;
    wait(2).await;
    pass_minutes(&node, 55).await;
    assert_eq!((attempts(&node), channel(&node).await.health()), (1, ChannelHealth::Down));
}

#[tokio::test(start_paused = true)]
async fn daily_quota_holds_every_reply_until_a_trial_succeeds() {
    let node = exchange(|provider| provider.refusal = Some(quota())).await;
    node.reply("T2-1", "one").await;
    node.reply("T2-1", "two").await;
    reply_to_many(&node, MAIL, 10, 1).await;
    wait(3).await;
    assert_eq!(attempts(&node), 3);
    let is_held = |state: &Delivery| matches!(state, Delivery::Held(why) if why.contains("limit"));
    assert_eq!(node.states("T2-1").iter().filter(|state| is_held(state)).count(), 2);
    let problem = channel(&node).await.sending_hold.unwrap().problem.unwrap();
    assert_eq!((problem.cause(), &*problem.code), (ProblemCause::Quota, "550 5.4.5"));
    let records = node.world.group(0).records();
    let down = records.events_after(0).next().unwrap();
    assert!(down.event.data.contains(&("cause".to_owned(), "refused".to_owned())));

    node.write(MAIL, "bob@example.com", "still arrives").await;
    assert_eq!(node.last_envelope().text, "still arrives");
    pass_minutes(&node, 60).await;
    assert_eq!((attempts(&node), probes(&node)), (3 + 4, 0));
    assert_eq!(node.events(0), ["channel.down"]);

    node.world.provider(MAIL, |provider| provider.refusal = None);
    pass_minutes(&node, 15).await;
    wait(5).await;
    assert_eq!((node.states("T2-1"), node.sent(MAIL).len()), (vec![Delivery::Sent; 2], 12));
    assert_eq!(node.events(0), ["channel.down", "channel.up"]);
    assert_eq!(channel(&node).await.health(), ChannelHealth::Up);
}

#[tokio::test(start_paused = true)]
async fn reply_outlasts_a_day_of_quota_and_its_acknowledgment_is_skipped() {
    let node = exchange(|provider| provider.refusal = Some(quota())).await;
    node.enqueue(OutboxMessage { purpose: Purpose::Notice, ..node.draft("T2-1", "thanks") }).await;
    node.reply("T2-1", "one").await;
    wait(2).await;
    for _ in 0..4 {
        node.pass(6 * HOUR_MS).await;
    }
    node.world.provider(MAIL, |provider| provider.refusal = None);
    pass_minutes(&node, 20).await;
    assert_eq!(node.sent(MAIL), ["one"]);
    assert!(matches!(node.states("T2-1")[..], [Delivery::Skipped(_), Delivery::Sent]));
}

#[tokio::test(start_paused = true)]
async fn refusal_that_meets_only_one_recipient_holds_the_others_once() {
    let node = exchange(|provider| {
        provider.refusal = Some(ProviderError::account(Cause::Billing, Retry::Never, "abroad"));
        provider.refused_recipient = Some(ANN.to_owned());
    })
    .await;
    node.reply("T2-1", "never").await;
    wait(2).await;
    reply_to_many(&node, MAIL, 5, 1).await;
    wait(35).await;
    assert_eq!((node.sent(MAIL).len(), attempts(&node)), (5, 7));
    pass_minutes(&node, 15).await;
    assert_eq!(attempts(&node), 8);
    assert_eq!(node.events(0), ["channel.down", "channel.up"]);
    assert!(matches!(node.states("T2-1")[..], [Delivery::Held(_)]));
}

#[tokio::test(start_paused = true)]
async fn hold_outlasts_the_node_that_began_it_and_its_reply_can_be_canceled() {
    let node = exchange(|provider| provider.refusal = Some(quota())).await;
    node.reply("T2-1", "one").await;
    wait(3).await;
    node.world.provider(MAIL, |provider| provider.cut.insert("fra"));
    wait(10).await;
    reply_to_many(&node, MAIL, 5, 1).await;
    wait(5).await;
    assert_eq!((attempts(&node), channel(&node).await.health()), (1, ChannelHealth::Down));
    node.service.cancel(&mut Transaction::default(), 2, "T2-1", 1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn hold_protects_the_provider_without_a_control_quorum() {
    let node = exchange(|provider| provider.refusal = Some(quota())).await;
    node.world.group(0).set_quorum(false);
    reply_to_many(&node, MAIL, 10, 1).await;
    wait(3).await;
    skip(14, 5 * SECOND).await;
    assert_eq!(attempts(&node), 3);
}

#[tokio::test(start_paused = true)]
async fn saved_settings_and_an_accepted_test_each_end_a_hold_at_once() {
    for is_test in [false, true] {
        let node = exchange(|provider| provider.errors.push(quota())).await;
        node.reply("T2-1", "one").await;
        wait(3).await;
        if is_test {
            let test = v1::TestChannelRequest {
                request_id: node.id(),
                account: MAIL.to_owned(),
                address: "admin@example.org".to_owned(),
            };
            node.call(test).await.unwrap();
        } else {
            node.configure(MAIL, |_| {}).await;
        }
        wait(3).await;
        assert_eq!(node.states("T2-1"), [Delivery::Sent], "test: {is_test}");
    }
}

#[tokio::test(start_paused = true)]
async fn refused_account_fails_over_and_is_not_up_until_it_accepts_a_message() {
    let node = Fixture::at_three_sites().await;
    node.configure(CHAT, |settings| settings.reply_window_ms = 24 * HOUR_MS).await;
    node.link("ann", MAIL, ANN);
    node.write(CHAT, "ann", "hello").await;
    node.world.provider(CHAT, |provider| provider.errors.push(unpaid()));
    node.reply("T1-1", "one").await;
    wait(2).await;
    assert_eq!(node.last_sent(MAIL).text, "one");

    pass_minutes(&node, 10).await;
    assert_eq!(node.delivery("T1-1").await.health(), ChannelHealth::Degraded);
    node.reply("T1-1", "two").await;
    wait(2).await;
    assert_eq!(node.sent(CHAT), ["two"]);
    assert_eq!(node.delivery("T1-1").await.health(), ChannelHealth::Up);
}

#[tokio::test(start_paused = true)]
async fn send_whose_response_is_lost_between_two_nodes_is_not_repeated() {
    let node = Fixture::at_three_sites().await;
    node.call(node.setting(SALES, &[])).await.unwrap();
    wait(1).await;
    *node.world.loses_response.lock() = true;
    reply_to_many(&node, SALES, 1, 1).await;
    wait(4).await;
    assert!(!*node.world.loses_response.lock());
    assert_eq!(node.sent(SALES), ["0/1"]);
    let left = node.context.store.get::<Queued>(1, &queued_id("thread/0", 1)).await;
    assert!(left.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn lost_response_after_an_earlier_failure_is_not_repeated_either() {
    let node = Fixture::at_three_sites().await;
    node.world.provider(MAIL, |provider| {
        provider.send_time = 2 * SECOND;
        provider.errors.push(outage("500"));
    });
    reply_to_many(&node, MAIL, 1, 1).await;
    while attempts(&node) < 2 {
        tokio::time::sleep(SECOND / 10).await;
    }
    *node.world.loses_response.lock() = true;
    wait(20).await;
    assert_eq!((senders(&node, MAIL), attempts(&node)), (vec!["iad 0/1".to_owned()], 2));
}

#[tokio::test(start_paused = true)]
async fn another_site_sends_for_a_node_that_is_being_removed() {
    let node = Fixture::at_three_sites().await;
    node.cluster.nodes.lock()[0].is_leaving = true;
    reply_to_many(&node, MAIL, 1, 1).await;
    wait(2).await;
    assert_eq!(senders(&node, MAIL), ["iad 0/1"]);
}

/// Returns the site and the text of each message that the provider has accepted.
fn senders(node: &Fixture, account: &str) -> Vec<String> {
    node.world.provider(account, |provider| {
        provider.sent.iter().map(|(site, message)| format!("{site} {}", message.text)).collect()
    })
}

#[tokio::test(start_paused = true)]
async fn node_that_shuts_down_finishes_its_send_and_leaves_the_waiting_one_to_another() {
    let node = Fixture::at_three_sites().await;
    node.world.provider(SALES, |provider| {
        provider.send_time = 4 * SECOND;
        provider.send_limits = Some(SendLimits { concurrent_max: 1, rate_max: None });
    });
    node.call(node.setting(SALES, &[])).await.unwrap();
    wait(1).await;
    reply_to_many(&node, SALES, 2, 1).await;
    wait(2).await;
    let sends = &node.second.context.sends;
    sends.close();
    sends.finish(tokio::time::Instant::now() + 60 * SECOND).await;
    assert_eq!(senders(&node, SALES), ["iad 0/1"]);
    wait(4).await;
    assert_eq!(senders(&node, SALES), ["iad 0/1", "fra 1/1"]);
}

#[tokio::test(start_paused = true)]
async fn test_message_passes_a_node_that_shuts_down() {
    let node = Fixture::at_three_sites().await;
    node.context.sends.close();
    let test = v1::TestChannelRequest {
        request_id: node.id(),
        account: MAIL.to_owned(),
        address: ANN.to_owned(),
    };
    node.call(test).await.unwrap();
    assert_eq!(senders(&node, MAIL), ["iad This is a test message."]);
}

#[tokio::test(start_paused = true)]
async fn send_that_hangs_at_a_site_that_goes_down_does_not_arrive_later() {
    let node = Fixture::at_three_sites().await;
    node.world.provider(MAIL, |provider| provider.send_time = 20 * SECOND);
    reply_to_many(&node, MAIL, 1, 1).await;
    wait(1).await;
    assert_eq!(attempts(&node), 1);
    node.world.provider(MAIL, |provider| {
        provider.cut.insert("fra");
        provider.send_time = Duration::ZERO;
    });
    wait(25).await;
    assert_eq!(senders(&node, MAIL), ["iad 0/1"]);
}

async fn report(node: &Fixture, account: &str, provider_id: &str, status: DeliveryStatus) {
    let report = DeliveryReport { provider_id: provider_id.to_owned(), status };
    node.deliver(account, Event::Report(report)).await;
}

async fn bounce(node: &Fixture, provider_id: &str) {
    let status = DeliveryStatus::Bounced(Bounce { recipients: Vec::new(), error: quota() });
    report(node, MAIL, provider_id, status).await;
}

async fn fail_later(node: &Fixture, provider_id: &str, error: ProviderError) {
    report(node, CHAT, provider_id, DeliveryStatus::Failed(error)).await;
}

/// Starts with the ticket `T1-1` on [`CHAT`], which has no fallback and room for many replies.
async fn messenger() -> Fixture {
    let node = Fixture::start().await;
    node.configure(CHAT, |settings| {
        settings.fallback_accounts.clear();
        settings.reply_window_ms = 48 * HOUR_MS;
        settings.reply_quota = 1_000;
    })
    .await;
    node.write(CHAT, "ann", "hello").await;
    node
}

#[tokio::test(start_paused = true)]
async fn replies_that_bounce_for_a_quota_are_held_and_sent_again_in_order() {
    let node = exchange(|_| {}).await;
    for text in ["one", "two"] {
        node.reply("T2-1", text).await;
    }
    wait(2).await;
    let first_key = node.last_sent(MAIL).idempotency_key;
    for text in ["two", "one"] {
        bounce(&node, text).await;
    }
    assert!(matches!(node.states("T2-1")[..], [Delivery::Held(_), Delivery::Held(_)]));
    assert_eq!(channel(&node).await.problem.unwrap().code, "550 5.4.5");

    // The quota lasts through the first trial.
    node.pass(20 * MINUTE_MS).await;
    wait(2).await;
    bounce(&node, "one").await;
    assert_eq!(node.sent(MAIL), ["one", "two", "one"]);
    for minutes in [20, 3] {
        node.pass(minutes * MINUTE_MS).await;
        wait(2).await;
    }
    assert_eq!(node.sent(MAIL), ["one", "two", "one", "one", "two"]);
    assert_ne!(node.last_sent(MAIL).idempotency_key, first_key);
    assert_eq!(node.states("T2-1"), [Delivery::Sent, Delivery::Sent]);
    assert_eq!(channel(&node).await.health(), ChannelHealth::Up);
}

#[tokio::test(start_paused = true)]
async fn forged_bounce_delays_no_other_message() {
    let node = exchange(|_| {}).await;
    node.reply("T2-1", "one").await;
    wait(2).await;
    bounce(&node, "one").await;
    assert_eq!(channel(&node).await.health(), ChannelHealth::Degraded);
    reply_to_many(&node, MAIL, 6, 1).await;
    wait(2).await;
    assert_eq!(node.sent(MAIL).len(), 7);
    assert!(node.events(0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_the_returned_part_is_sent_again_even_if_the_next_is_in_flight() {
    let node = messenger().await;
    node.world.provider(CHAT, |provider| provider.send_time = 2 * SECOND);
    node.reply("T1-1", "The first of them. The second is next.").await;
    wait(3).await;
    let first = node.last_sent(CHAT).text;
    fail_later(&node, &first, outage("131000")).await;
    wait(12).await;
    let sent = node.sent(CHAT);
    assert_eq!((sent.len(), &sent[2]), (3, &first));
    assert_eq!(node.states("T1-1"), [Delivery::Sent]);
}

#[tokio::test(start_paused = true)]
async fn reported_refusal_holds_the_account_once_if_it_meets_only_one_message() {
    let node = messenger().await;
    node.reply("T1-1", "one").await;
    wait(1).await;
    fail_later(&node, "one", unpaid()).await;
    assert_eq!(node.events(0), ["channel.down"]);
    for _ in 0..2 {
        node.pass(3 * MINUTE_MS).await;
        wait(2).await;
    }
    fail_later(&node, "one", unpaid()).await;
    assert_eq!(node.sent(CHAT), ["one"; 2]);
    assert_eq!(node.events(0), ["channel.down", "channel.up"]);
    assert!(matches!(node.states("T1-1")[..], [Delivery::Held(_)]));
}

#[tokio::test(start_paused = true)]
async fn returned_template_delays_no_reply() {
    let node = messenger().await;
    let template = v1::SendTemplateRequest {
        request_id: node.id(),
        ticket_id: "T1-1".into(),
        name: "order".into(),
        language: "en".into(),
        parameters: vec!["42".into()],
        ..Default::default()
    };
    node.call(template).await.unwrap();
    wait(1).await;
    fail_later(&node, "Order 42", unpaid()).await;
    node.write(CHAT, "bob", "hello").await;
    node.reply("T1-2", "hi").await;
    wait(1).await;
    assert_eq!(node.sent(CHAT), ["Order 42", "hi"]);
    assert!(matches!(node.states("T1-1")[..], [Delivery::Held(_)]));
    assert_eq!(node.delivery("T1-1").await.health(), ChannelHealth::Degraded);
    assert!(node.events(0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn reopening_template_that_fails_later_says_so_and_is_repeated_if_that_can_pass() {
    let node = messenger().await;
    node.configure(CHAT, |settings| {
        settings.reply_window_ms = HOUR_MS;
        let (name, language, text) = ("ask".into(), "en".into(), "Write".into());
        settings.templates.push(v1::MessageTemplate { name, language, text, ..Default::default() });
        settings.reopening_template = "ask".to_owned();
    })
    .await;
    node.pass(2 * HOUR_MS).await;
    node.reply("T1-1", "late").await;
    wait(1).await;
    let says =
        |end: &str| matches!(&node.states("T1-1")[..], [Delivery::Held(why)] if why.ends_with(end));
    report(&node, CHAT, "Write", DeliveryStatus::Delivered).await;
    assert!(says("a template has asked them to"));

    let blocked = ProviderError::message(Cause::Recipient, Retry::Never, "blocked");
    for (error, end) in [(unpaid(), "payment method"), (blocked, "refused: blocked")] {
        fail_later(&node, "Write", error).await;
        assert!(says(end), "{:?}", node.states("T1-1"));
        pass_minutes(&node, 25).await;
        assert_eq!(node.sent(CHAT), ["Write"; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn message_that_is_always_returned_fails_at_last_and_none_is_kept_for_long() {
    let node = messenger().await;
    node.reply("T1-1", "one").await;
    wait(1).await;
    let store = &node.context.store;
    let id = queued_id("T1-1", 1);
    store.amend(1, &id, |kept: &mut Queued| kept.returns = 120).await.unwrap();
    fail_later(&node, "one", outage("131000")).await;
    assert!(matches!(node.states("T1-1")[..], [Delivery::Failed(_)]));
    node.pass(2 * HOUR_MS).await;
    wait(1).await;
    assert!(store.get::<Queued>(1, &id).await.unwrap().is_none());
    assert_eq!(node.sent(CHAT), ["one"]);
}
