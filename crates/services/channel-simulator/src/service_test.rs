//! Tests of the simulated provider, from both its adapter and its API.

use std::sync::Arc;

use channel_adapter::{Adapter, Event, Options, OutboundMessage, ProviderError};
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::ErrorReason;
use proto_internal::raft::v1::ForwardCall;
use requests::methods::Handlers;
use service_kit::testing::{self, FixedCluster};
use service_kit::{CONTROL_GROUP, Registry, Transaction};
use tokio::time::Instant;

use crate::provider::ENTRIES_MAX;
use crate::service::{Simulator, declare};
use crate::stored::Entry;
use crate::{register, v1};

const ACCOUNT: &str = "app-us";

fn simulator(is_dev: bool) -> Simulator {
    let (mut context, _) = testing::context(platform::memory::env(1), config::Config::default());
    let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
    context.cluster = Arc::new(FixedCluster(Some(Arc::new(config))));
    Simulator { context, is_dev }
}

impl Simulator {
    async fn adapter(&self) -> Arc<dyn Adapter> {
        let factory = register(&self.context, &mut Registry::default(), true).unwrap();
        let options = Options::new(factory.spec().options, []).unwrap();
        let built = factory.build(ACCOUNT, &options, &self.context.env).await;
        built.unwrap()
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, ErrorReason> {
        let handlers = Handlers::new(&[declare]);
        let call = ForwardCall::new(&request);
        decode_response(handlers.call(self, &call).await).map_err(|refusal| refusal.reason())
    }

    async fn write(&self, text: &str) -> Result<(), ErrorReason> {
        let request = v1::SendSimulatedMessageRequest {
            request_id: text.to_owned(),
            account: ACCOUNT.to_owned(),
            address: "ann".to_owned(),
            display_name: String::new(),
            text: text.to_owned(),
        };
        self.call(request).await.map(drop)
    }

    async fn set_down(&self, down: bool) -> Result<(), ErrorReason> {
        let request = v1::SetSimulatedOutageRequest {
            request_id: down.to_string(),
            account: ACCOUNT.to_owned(),
            down,
        };
        self.call(request).await.map(drop)
    }

    async fn texts(&self) -> Result<Vec<String>, ErrorReason> {
        let request = v1::ListSimulatedMessagesRequest {
            account: ACCOUNT.to_owned(),
            address: "ann".to_owned(),
        };
        let messages = self.call(request).await?.messages;
        Ok(messages.into_iter().map(|message| message.text).collect())
    }
}

fn reply(text: &str) -> OutboundMessage {
    OutboundMessage {
        idempotency_key: text.to_owned(),
        recipient: "ann".to_owned(),
        text: text.to_owned(),
        ..OutboundMessage::default()
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_poll_wakes_for_a_message_and_repeats_change_nothing() {
    let simulator = simulator(true);
    let adapter = simulator.adapter().await;
    let started = Instant::now();
    let (polled, written) = tokio::join!(biased; adapter.poll(""), simulator.write("question"));
    let polled = polled.unwrap();
    let () = written.unwrap();
    assert!(matches!(&polled.events[..], [Event::Message(message)] if message.text == "question"));
    assert!(started.elapsed().is_zero());
    for _ in 0..2 {
        simulator.write("question").await.unwrap();
        adapter.send(&reply("answer")).await.unwrap();
    }
    assert_eq!(simulator.texts().await.unwrap(), ["question", "answer"]);
    let idle = adapter.poll(&polled.cursor).await.unwrap();
    assert_eq!((idle.events, idle.cursor), (Vec::new(), polled.cursor));
}

#[tokio::test(start_paused = true)]
async fn outage_fails_every_call_and_keeps_the_customers_messages() {
    let simulator = simulator(true);
    let adapter = simulator.adapter().await;
    let (polled, _) = tokio::join!(biased; adapter.poll(""), simulator.set_down(true));
    simulator.write("second").await.unwrap();
    simulator.write("last").await.unwrap();
    let sent = adapter.send(&reply("answer")).await;
    for result in [polled.map(drop), sent.map(drop), adapter.probe().await] {
        assert!(matches!(result, Err(ProviderError::Unavailable(_))));
    }
    simulator.set_down(false).await.unwrap();
    adapter.probe().await.unwrap();
    assert_eq!(adapter.poll("").await.unwrap().events.len(), 2);
    assert_eq!(simulator.texts().await.unwrap(), ["second", "last"]);
}

#[tokio::test(start_paused = true)]
async fn full_account_drops_its_oldest_message() {
    let simulator = simulator(true);
    simulator.write("oldest").await.unwrap();
    let mut writes = Transaction::default();
    for number in 1..ENTRIES_MAX {
        writes.put(&Entry {
            account: ACCOUNT.to_owned(),
            key: number.to_string(),
            address: "bob".to_owned(),
            ..Entry::default()
        });
    }
    let store = &simulator.context.store;
    store.commit(CONTROL_GROUP, writes).await.unwrap();
    simulator.write("newest").await.unwrap();
    assert_eq!(simulator.texts().await.unwrap(), ["newest"]);
}

#[tokio::test(start_paused = true)]
async fn production_node_has_no_simulator() {
    let simulator = simulator(false);
    assert!(register(&simulator.context, &mut Registry::default(), false).is_none());
    let results = [
        simulator.write("hello").await,
        simulator.set_down(true).await,
        simulator.texts().await.map(drop),
    ];
    assert_eq!(results, [Err(ErrorReason::NotAllowed); 3]);
}
