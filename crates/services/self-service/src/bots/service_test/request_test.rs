//! Tests for turns that run procedures against a company's API.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, Uri};
use kit::{CONTROL_GROUP, OutboundPause, SecretPurpose, Transaction};
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use parking_lot::Mutex;
use proto_api::v1::ConversationState;
use proto_api::v1::author::Kind as AuthorKind;
use tokio::time::sleep;

use super::{ACCOUNT, Fixture, enabled};
use crate::bots::request::request_test::shop;
use crate::bots::stored::{RequestStep, Run, Session};
use crate::bots::v1::{self, RunState};

/// A bot whose shop takes 4 s for the order `MT-4000`, and fails for `MT-5000`.
struct Shop {
    fixture: Fixture,
    /// The path and the identity of each call.
    calls: Arc<Mutex<Vec<(String, String)>>>,
    _server: Server,
}

impl Shop {
    async fn new() -> Self {
        let fixture = Fixture::new(enabled(v1::BotKind::BuiltIn)).await;
        let calls = Arc::<Mutex<Vec<(String, String)>>>::default();
        let seen = calls.clone();
        let api = move |uri: Uri, headers: HeaderMap| {
            let path = uri.path().to_owned();
            let identity = headers["antiphon-identity"].to_str().unwrap().to_owned();
            seen.lock().push((path.clone(), identity));
            async move {
                if path.contains("MT-4000") {
                    sleep(Duration::from_secs(4)).await;
                }
                let fails = path.contains("MT-5000");
                (if fails { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK }, "{}")
            }
        };
        let port = platform::Network::listen(&platform::real::Tcp, ([127, 0, 0, 1], 0).into());
        let port = port.await.unwrap();
        let url = format!("http://{}", port.local_addr().unwrap());
        let context = &fixture.context;
        let role = ListenerRole::Clients(ServiceSet {
            metrics: None,
            routes: axum::Router::new().route("/{*path}", axum::routing::any(api)).into(),
            executor: context.env.edge.clone(),
        });
        let limits = ListenerLimits::api(16, Duration::from_secs(600));
        let server = Server::start(port, role, limits, &context.env.random);
        let mut writes = Transaction::default();
        writes.put(&context.vault.seal("secret/shop", b"token").bind(SecretPurpose::Bot, &url));
        context.store.commit(CONTROL_GROUP, writes).await.unwrap();
        for procedure in shop() {
            let procedure = v1::Procedure {
                url: format!("{url}/{}/{{order}}", procedure.name),
                secret_name: "shop".to_owned(),
                allow_private_host: true,
                accounts: vec![ACCOUNT.to_owned()],
                ..procedure
            };
            let request = v1::SetProcedureRequest {
                request_id: context.env.random.uuid(),
                procedure: Some(procedure),
                revision: 0,
            };
            fixture.call(&request).await.unwrap();
        }
        Self { fixture, calls, _server: server }
    }

    /// Returns a conversation in which the bot has asked to confirm a cancellation.
    async fn confirming(&self, order: &str) -> String {
        let id = self.fixture.open();
        let asked = self.fixture.say(&id, &format!("Cancel my order {order}")).await;
        assert!(asked.replies[0].starts_with("Please confirm"), "{:?}", asked.replies);
        assert!(self.calls.lock().is_empty());
        id
    }
}

#[tokio::test(start_paused = true)]
async fn confirmed_change_is_called_once_with_the_customers_identity() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-1002").await;
    let done = shop.fixture.say(&id, "yes").await;
    assert!(done.replies[1].starts_with("Done with MT-1002."), "{:?}", done.replies);
    let calls = shop.calls.lock().clone();
    assert_eq!((calls.len(), calls[0].0.as_str()), (1, "/cancel/MT-1002"));
    assert!(calls[0].1.contains("customer=ann&proof=verified"));
}

#[tokio::test(start_paused = true)]
async fn slow_call_is_announced_and_a_second_yes_does_not_end_the_chat() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-4000").await;
    shop.fixture.write(&id, "yes");
    sleep(Duration::from_secs(2)).await;
    let done = shop.fixture.say(&id, "yes").await;
    assert!(done.replies[1].starts_with("One moment"), "{:?}", done.replies);
    assert!(done.replies[2].starts_with("Done with MT-4000."));
    assert_eq!((done.replies.len(), done.summary.state()), (3, ConversationState::Bot));
    assert_eq!(shop.calls.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn server_error_hands_off_with_the_values_and_an_unknown_outcome() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-5000").await;
    let ended = shop.fixture.say(&id, "yes").await;
    assert_eq!(ended.summary.state(), ConversationState::Queued);
    assert!(ended.replies[1].contains("could not find out whether"));
    assert!(ended.notes[0].contains("check before repeating: Cancel an order · order: MT-5000"));
}

#[tokio::test(start_paused = true)]
async fn yes_that_is_stored_before_the_confirmation_does_not_confirm() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-1002").await;
    shop.fixture.write(&id, "yes");
    // The customer's message arrived while the bot was writing its own.
    shop.fixture.world.with(&id, |conversation| {
        conversation.items.swap(1, 2);
        (conversation.items[1].sequence, conversation.items[2].sequence) = (2, 3);
    });
    let asked = shop.fixture.settled(&id).await;
    assert!(asked.replies[1].starts_with("I have not done this yet."));
    assert!(shop.calls.lock().is_empty());
    assert!(shop.fixture.say(&id, "yes").await.replies[2].starts_with("Done with"));
}

#[tokio::test(start_paused = true)]
async fn turn_after_a_failover_reports_the_stored_result_whatever_the_customer_writes() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-1002").await;
    shop.fixture.world.with(&id, |conversation| {
        conversation.push(AuthorKind::Customer, "yes", 0);
    });
    let store = &shop.fixture.context.store;
    let mut session = store.get::<Session>(1, &id).await.unwrap().unwrap().value;
    session.handled_sequence = 3;
    let request = session.request.as_mut().unwrap();
    request.set_step(RequestStep::Running);
    request.run_id = "run".to_owned();
    let run = Run {
        run_id: "run".to_owned(),
        state: RunState::Succeeded.into(),
        reply: "It is canceled.".to_owned(),
        ..Run::default()
    };
    let mut writes = Transaction::default();
    writes.put(&session).put(&run);
    store.commit(1, writes).await.unwrap();
    let resumed = shop.fixture.say(&id, "No, go back").await;
    assert!(resumed.replies[1].starts_with("It is canceled."));
    assert!(shop.calls.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn anonymous_visitor_is_handed_off_without_a_call() {
    let shop = Shop::new().await;
    let id = shop.fixture.open();
    shop.fixture.world.with(&id, |conversation| {
        conversation.summary.customer = "anonymous:1".to_owned();
    });
    let ended = shop.fixture.say(&id, "I am ann. Cancel my order MT-1002").await;
    assert_eq!(ended.summary.state(), ConversationState::Queued);
    assert!(ended.notes[0].contains("not verified"));
    assert!(shop.calls.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn confirmation_in_a_restored_cluster_has_an_unknown_outcome() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-1002").await;
    let mut writes = Transaction::default();
    writes.put(&OutboundPause::default());
    shop.fixture.context.store.commit(CONTROL_GROUP, writes).await.unwrap();
    let ended = shop.fixture.say(&id, "yes").await;
    assert!(ended.replies[1].contains("could not find out whether"), "{:?}", ended.replies);
    assert!(shop.calls.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn late_result_does_not_overwrite_a_session_that_has_moved_on() {
    let shop = Shop::new().await;
    let id = shop.confirming("MT-4000").await;
    shop.fixture.write(&id, "yes");
    sleep(Duration::from_secs(2)).await;
    // Another leader has reported the result.
    let store = &shop.fixture.context.store;
    let mut session = store.get::<Session>(1, &id).await.unwrap().unwrap().value;
    assert!(session.is_running());
    session.request = None;
    let mut writes = Transaction::default();
    writes.put(&session);
    store.commit(1, writes).await.unwrap();
    let found = shop.fixture.settled(&id).await;
    assert!(!found.replies.iter().any(|reply| reply.starts_with("Done")), "{:?}", found.replies);
    assert_eq!(found.summary.state(), ConversationState::Bot);
}

#[tokio::test(start_paused = true)]
async fn yes_after_a_message_of_someone_else_does_not_confirm() {
    use ConversationState::{Bot, Queued};
    let cases =
        [(AuthorKind::Agent, Queued), (AuthorKind::Supervisor, Queued), (AuthorKind::System, Bot)];
    for (author, state) in cases {
        let shop = Shop::new().await;
        let id = shop.confirming("MT-1002").await;
        shop.fixture.world.with(&id, |conversation| {
            conversation.push(author, "Shall I keep the order?", 0);
        });
        let found = shop.fixture.say(&id, "yes").await;
        assert_eq!(found.summary.state(), state, "{author:?}");
        assert!(shop.calls.lock().is_empty(), "{author:?}");
    }
}
