//! Tests panic isolation between conversation actors, and conditional actions.
//!
//! A panic in one actor is counted, affects no other conversation, and does not prevent its own
//! conversation from continuing. Defects in the state machine are tested in `acd`.

use std::sync::Arc;
use std::time::Duration;

use acd::command::reply::CommandResult;
use acd::command::{Actor, Close, Command, Open, Send};
use testkit::group::LocalGroup;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use types::ids::{
    AccountId, Body, CellId, ConversationId, CustomerKey, NodeId, RequestId, RoutingConfigVersion,
    Sequence, SiteId,
};
use types::routing_config::VersionedRoutingConfig;

use super::ActorMessage;
use crate::actors::error::CellActionError;
use crate::actors::handle::{CellDeps, CellHandle, start_standalone};
use crate::actors::leader::{ClientEdge, FaultAttribution};
use crate::actors::stream::StreamEndReason;

const EDGE: NodeId = NodeId(1);

struct NoFault;

impl FaultAttribution for NoFault {
    fn is_edge_unreachable(&self, _edge: &ClientEdge) -> bool {
        false
    }

    fn is_degraded(&self, _site: &SiteId) -> bool {
        false
    }
}

async fn opened(cell: &CellHandle, customer: &str) -> ConversationId {
    let open = Command::Open(Open::new(
        RequestId::new(customer).expect("well formed"),
        AccountId::new("web-de").expect("well formed"),
        CustomerKey::new(customer).expect("well formed"),
        SiteId::new("fra").expect("well formed"),
    ));
    match cell.execute(open).await {
        Ok(CommandResult::Opened(opened)) => opened.conversation,
        other => panic!("not opened: {other:?}"),
    }
}

fn message(conversation: ConversationId, id: &str) -> Command {
    Command::Send(Send {
        conversation,
        request_id: RequestId::new(id).expect("well formed"),
        author: Actor::Customer,
        body: Body::plaintext(id),
        sent_ms: 0,
        instance: None,
    })
}

/// Starts a cell, which runs until the second value is dropped.
async fn serving() -> (CellHandle, (impl Sized, DropGuard)) {
    let (replica, view) =
        crate::actors::replica::replica(CellId(1), platform::TimerClock::default());
    let group = Arc::new(LocalGroup::new(replica));
    let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE)
        .expect("the sample configuration is valid");
    let config =
        VersionedRoutingConfig { version: RoutingConfigVersion(1), config: Arc::new(config) };
    let (config_sender, newest) = watch::channel(Some(config));
    let stop = CancellationToken::new().drop_guard();
    let (cell, task) = start_standalone(CellDeps {
        cell: CellId(1),
        env: platform::memory::env(1),
        group: group.clone(),
        view: view.clone(),
        routing_config: newest,
        faults: Arc::new(NoFault),
        archives: crate::actors::archived::Archives::none(),
        stop: stop.token().clone(),
    });
    task.detach();
    group.lead(1);
    while !cell.is_serving() || view.with(|cell, _| cell.state().routing_config().is_none()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    (cell, (config_sender, stop))
}

#[tokio::test(start_paused = true)]
async fn conditional_close_is_refused_until_the_customers_message_is_read() {
    let (cell, _running) = serving().await;
    let conversation = opened(&cell, "anna").await;
    let close = |read| {
        let close = Command::Close(Close {
            conversation,
            request_id: RequestId::new("close").expect("well formed"),
            by: Actor::Customer,
            reason: String::new(),
            wrap_up: false,
            read_sequence: None,
        });
        cell.unless_unread_after(read).submit(close)
    };
    let last = || {
        let last =
            |cell: &acd::Cell| crate::actors::event_targets::last_sequence(cell, conversation);
        cell.view().with(|cell, _| last(cell)).expect("it exists")
    };
    let first = cell.execute(message(conversation, "first")).await;
    let read = first.map(|_| last()).expect("sent");

    let in_flight = cell.submit(message(conversation, "second"));
    assert_eq!(close(read).await, Err(CellActionError::Overtaken));
    in_flight.await.expect("sent");
    assert_eq!(close(read).await, Err(CellActionError::Overtaken));
    close(last()).await.expect("everything was read");
}

#[tokio::test(start_paused = true)]
async fn actor_panic_is_isolated_and_counted() {
    let (cell, _running) = serving().await;
    let view = cell.view();
    let (broken, other) = (opened(&cell, "anna").await, opened(&cell, "bert").await);
    let mut lost = cell.attach(broken, Sequence(0), true, EDGE).await.expect("attached");
    let mut kept = cell.attach(other, Sequence(0), true, EDGE).await.expect("attached");

    let actor = view.shared.dispatcher.running_actor(broken).expect("the actor is running");
    assert!(actor.mailbox.try_send(ActorMessage::Panic).is_ok());
    while lost.events.recv().await.is_some() {}

    assert_eq!(lost.end_reason(), StreamEndReason::Failed);
    assert_eq!(view.actor_failures(), 1);
    cell.execute(message(other, "unharmed")).await.expect("the other conversation is unaffected");
    assert!(kept.events.recv().await.is_some());
    cell.execute(message(broken, "again")).await.expect("a new actor takes over");
    let again = cell.attach(broken, Sequence(0), true, EDGE).await.expect("attached");
    let texts = again.backlog.iter().filter(|item| item.message().is_some()).count();
    assert_eq!(texts, 1);
}
