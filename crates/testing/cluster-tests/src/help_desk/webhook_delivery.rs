//! Tests webhook delivery to a real HTTP receiver, and the event listing, across a failover.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use admin::webhooks::v1::{AddWebhookRequest, ListEventsRequest};
use parking_lot::Mutex;
use platform::memory::{self, ManualClock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{interval, timeout};

use crate::engine::conversations::{
    WAIT, addresses_leader_last, client_of, formed, open_conversation,
};

/// An HTTP server that responds with 503 until it is healthy.
#[derive(Default)]
pub(crate) struct Receiver {
    pub(crate) is_healthy: AtomicBool,
    /// The text of each request, and whether it was accepted.
    requests: Mutex<Vec<(String, bool)>>,
}

#[allow(clippy::disallowed_types, reason = "webhooks use real sockets")]
impl Receiver {
    pub(crate) async fn start(env: &platform::Env) -> (Arc<Self>, String) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/events", listener.local_addr().unwrap());
        let receiver = Arc::new(Self::default());
        let serving = receiver.clone();
        let serve = async move {
            while let Ok((stream, _)) = listener.accept().await {
                serving.respond(stream).await.ok();
            }
        };
        env.edge.spawn("receiver", serve).detach();
        (receiver, url)
    }

    async fn respond(&self, mut stream: tokio::net::TcpStream) -> std::io::Result<()> {
        let mut request = String::new();
        let is_complete = |text: &str| {
            text.ends_with('}') && text.matches('{').count() == text.matches('}').count()
        };
        while !is_complete(&request) {
            request.push(stream.read_u8().await?.into());
        }
        let accepted = self.is_healthy.load(Ordering::Relaxed);
        self.requests.lock().push((request, accepted));
        let status = if accepted { "200 OK" } else { "503 Busy" };
        let response =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await
    }

    /// Returns the first accepted or rejected request. The wall clock advances in the meantime.
    pub(crate) async fn first(&self, accepted: bool, clock: &ManualClock) -> String {
        let mut ticks = interval(Duration::from_millis(10));
        let waiting = async {
            loop {
                ticks.tick().await;
                clock.advance_ms(10);
                if let Some(found) = self.requests.lock().iter().find(|it| it.1 == accepted) {
                    return found.0.clone();
                }
            }
        };
        timeout(WAIT, waiting).await.expect("a request arrives")
    }
}

#[tokio::test(start_paused = true)]
async fn new_leader_retries_a_rejected_delivery_and_continues_the_event_listing() {
    let (mut env, clock) = (memory::env(361), ManualClock::default());
    env.clock = Arc::new(clock.clone());
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &addresses);
    let (receiver, url) = Receiver::start(&env).await;
    let event_types = vec!["conversation.opened".to_owned()];
    let origin = url.split('/').take(3).collect::<Vec<_>>().join("/");
    let add = AddWebhookRequest {
        url,
        event_types: event_types.clone(),
        allow_private_host: true,
        ..AddWebhookRequest::default()
    };
    client.call(add).await.unwrap();
    let audited = admin::audit::v1::ListAuditEntriesRequest {
        action: "AddWebhook".to_owned(),
        ..Default::default()
    };
    assert_eq!(client.call(audited).await.unwrap().entries[0].target, origin);
    let mut list =
        ListEventsRequest { event_types, wait_ms: 1_000, ..ListEventsRequest::default() };
    list.cursor = client.call(list.clone()).await.unwrap().next_cursor;

    let conversation = open_conversation(&client).await;
    let rejected = receiver.first(false, &clock).await;
    dev.nodes()[leader].kill().await;
    receiver.is_healthy.store(true, Ordering::Relaxed);
    let accepted = receiver.first(true, &clock).await;

    let events = client.call(list).await.unwrap().events;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].subject, conversation);
    for request in [rejected, accepted] {
        assert!(request.contains(&format!("webhook-id: {}\r\n", events[0].id)));
        let body = request.split_once("\r\n\r\n").unwrap().1;
        let body: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(body, admin::webhooks::cloud_event(&events[0]));
    }
}
