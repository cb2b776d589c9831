//! A fake provider that speaks the protocols of the `custom` and `telegram` adapters over HTTP.
//!
//! It keeps a log of every message that it accepts in either direction, and enters those to
//! customers in the ledger. Like a real provider, it delivers an inbound message again until the cluster
//! acknowledges it. It ignores idempotency keys, so that every repeated send is visible.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use platform::outbound::signing;
use platform::{AbortOnDrop, Env, Listener};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::office::Office;

const SIGNING_KEY: &[u8] = b"the signing key of the fake provider";
const BOT_TOKEN: &str = "1:chaos";
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(10);
const REDELIVERY_PAUSE: Duration = Duration::from_millis(250);
/// One in this many acknowledgments of a webhook is treated as lost.
const ACK_LOST_ONE_IN: u64 = 10;
/// The messages that Telegram takes from a bot in one second. It takes one for each chat.
const TELEGRAM_PER_SECOND: usize = 30;

/// An adapter whose protocol the provider speaks. Each has one channel account of the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adapter {
    /// Signed webhooks in both directions.
    Custom,
    /// The Telegram Bot API, with long polling.
    Telegram,
}

impl Adapter {
    /// Both adapters.
    pub const ALL: [Self; 2] = [Self::Custom, Self::Telegram];

    /// Returns the name of the adapter and of its channel account.
    pub fn name(self) -> &'static str {
        match self {
            Self::Custom => "custom",
            Self::Telegram => "telegram",
        }
    }

    /// Returns the adapter that is this one's fallback.
    pub fn other(self) -> Self {
        match self {
            Self::Custom => Self::Telegram,
            Self::Telegram => Self::Custom,
        }
    }

    /// Returns a customer's address, which differs between the adapters.
    pub fn address(self, customer: usize) -> String {
        match self {
            Self::Custom => format!("user-{customer}"),
            Self::Telegram => format!("700{customer}"),
        }
    }
}

/// A message that the provider has accepted.
#[derive(Debug, Clone)]
pub struct Logged {
    pub at_us: u64,
    pub adapter: Adapter,
    /// The customer's address.
    pub address: String,
    pub text: String,
}

/// Everything that the provider has accepted, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// Messages from customers.
    pub inbound: Vec<Logged>,
    /// Messages to customers.
    pub outbound: Vec<Logged>,
    /// The number of messages that were refused for their rate.
    pub rate_limited: usize,
    /// The nodes that have sent a message.
    pub senders: BTreeSet<IpAddr>,
    /// The nodes that have polled.
    pub pollers: BTreeSet<IpAddr>,
}

impl Log {
    /// Returns true if Telegram would refuse another message to an address at this time.
    fn exceeds_limits(&self, address: &str, now_us: u64) -> bool {
        let recent = self.outbound.iter().rev().take_while(|it| it.at_us + 1_000_000 > now_us);
        let recent = Vec::from_iter(recent.filter(|it| it.adapter == Adapter::Telegram));
        recent.len() >= TELEGRAM_PER_SECOND || recent.iter().any(|it| it.address == address)
    }

    /// Formats the messages in time order, one per line, and the number of refusals.
    pub fn text(&self) -> String {
        let inbound = self.inbound.iter().map(|logged| ("from", logged));
        let mut all = Vec::from_iter(inbound.chain(self.outbound.iter().map(|it| ("to", it))));
        all.sort_by_key(|(_, logged)| logged.at_us);
        let line = |(direction, logged): (&str, &Logged)| {
            let (at_s, adapter) = (logged.at_us as f64 / 1e6, logged.adapter.name());
            let Logged { address, text, .. } = logged;
            format!("{at_s:.3} {adapter} {direction} {address} {text:?}\n")
        };
        let lines = String::from_iter(all.into_iter().map(line));
        format!("{lines}{} messages exceeded the rate limits\n", self.rate_limited)
    }
}

/// The state that a long poll waits on.
#[derive(Default)]
struct State {
    stopped: Option<Adapter>,
    /// The nodes that cannot reach the provider.
    cut: BTreeSet<IpAddr>,
    /// The Telegram updates that no poll has confirmed.
    updates: Vec<Value>,
    last_update_id: u64,
}

impl State {
    fn refuses(&self, adapter: Adapter, node: IpAddr) -> bool {
        self.stopped == Some(adapter) || self.cut.contains(&node)
    }
}

/// How the provider treats the messages that it gets.
pub struct Behavior {
    /// The time between accepting a message and confirming it.
    pub answer_delay: Duration,
    /// Whether it refuses messages beyond Telegram's limits.
    pub has_limits: bool,
}

/// Returns the `host:port` for a webhook's attempt with this number.
pub type WebhookAddress = Box<dyn Fn(usize) -> String + Send + Sync>;

/// The provider of both channel accounts.
pub struct Provider {
    env: Env,
    office: Arc<Office>,
    http: reqwest::Client,
    address: SocketAddr,
    webhook_address: WebhookAddress,
    behavior: Behavior,
    state: watch::Sender<State>,
    pub log: Mutex<Log>,
}

impl Provider {
    /// Listens at `ip` until the returned task is dropped. Must be called on the runtime of `env`.
    pub(super) async fn start(
        env: Env,
        office: Arc<Office>,
        http: reqwest::Client,
        ip: IpAddr,
        webhook_address: WebhookAddress,
        behavior: Behavior,
    ) -> anyhow::Result<(Arc<Self>, AbortOnDrop<()>)> {
        let listener = env.network.listen(SocketAddr::new(ip, 0)).await?;
        let provider = Arc::new(Self {
            env: env.clone(),
            office,
            http,
            address: listener.local_addr()?,
            webhook_address,
            behavior,
            state: watch::Sender::default(),
            log: Mutex::default(),
        });
        let server = env.edge.spawn("provider", provider.clone().serve(listener));
        Ok((provider, server.abort_on_drop()))
    }

    /// Returns the options that connect an adapter to this provider.
    pub fn options(&self, adapter: Adapter) -> Value {
        let url = format!("http://{}/{}", self.address, adapter.name());
        match adapter {
            Adapter::Custom => {
                json!({"api_url": url, "secret": signing::format_secret(SIGNING_KEY)})
            }
            Adapter::Telegram => json!({"api_url": url, "bot_token": BOT_TOKEN}),
        }
    }

    /// Stops one adapter's side of the provider. It keeps the messages that it has accepted.
    pub fn stop(&self, adapter: Adapter) {
        self.state.send_modify(|it| it.stopped = Some(adapter));
    }

    /// Closes every connection on which a node makes a request. Webhooks still reach the node.
    pub fn cut(&self, node: IpAddr) {
        self.state.send_modify(|it| it.cut.extend([node]));
    }

    /// Reverts `stop` and `cut`.
    pub fn restore(&self) {
        self.state.send_modify(|it| (it.stopped, it.cut) = (None, BTreeSet::new()));
    }

    pub fn stopped(&self) -> Option<Adapter> {
        self.state.borrow().stopped
    }

    /// Accepts a customer's message, unless the adapter is stopped. `pass_on` must follow.
    pub(super) fn accept(&self, adapter: Adapter, customer: usize, text: &str) -> bool {
        if self.stopped() == Some(adapter) {
            return false;
        }
        let logged = self.entry(adapter, &adapter.address(customer), text);
        self.log.lock().inbound.push(logged);
        true
    }

    /// Passes an accepted message on. For a webhook, waits until the cluster has acknowledged it. `text`
    /// must be unique, because it is also the message's ID.
    pub(super) async fn pass_on(&self, adapter: Adapter, customer: usize, text: &str) {
        let address = adapter.address(customer);
        match adapter {
            Adapter::Custom => {
                let id = text.replace(' ', "-");
                let event = json!({"type": "message", "id": id, "sender": address, "text": text});
                self.deliver(customer, &json!({"events": [event]})).await;
            }
            Adapter::Telegram => self.state.send_modify(|state| {
                state.last_update_id += 1;
                let message = json!({
                    "chat": {"id": address, "type": "private"},
                    "date": self.now_s(),
                    "text": text,
                });
                let update = json!({"update_id": state.last_update_id, "message": message});
                state.updates.push(update);
            }),
        }
    }

    /// Posts a webhook until it is acknowledged.
    async fn deliver(&self, first_attempt: usize, body: &Value) {
        let id = self.env.random.uuid();
        for attempt in first_attempt.. {
            if self.stopped() != Some(Adapter::Custom) {
                let address = (self.webhook_address)(attempt);
                let request = self.http.post(format!("http://{address}/channels/custom"));
                let body = body.to_string().into_bytes();
                let request = signing::sign(request, SIGNING_KEY, &id, self.now_s(), body);
                let response = request.timeout(WEBHOOK_TIMEOUT).send().await;
                let is_acknowledged = response.is_ok_and(|it| it.status().is_success());
                if is_acknowledged && self.env.random.below(ACK_LOST_ONE_IN) > 0 {
                    return;
                }
            }
            sleep(REDELIVERY_PAUSE).await;
        }
    }

    async fn serve(self: Arc<Self>, mut listener: Box<dyn Listener>) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                accepted = listener.accept() => {
                    let Ok((connection, peer)) = accepted else { continue };
                    let provider = self.clone();
                    let service = service_fn(move |it| provider.clone().answer(peer.ip(), it));
                    let builder = http1::Builder::new();
                    connections.push(builder.serve_connection(TokioIo::new(connection), service));
                }
                Some(_closed) = connections.next() => {}
            }
        }
    }

    /// Answers a request. An error closes the connection without a response.
    async fn answer(
        self: Arc<Self>,
        node: IpAddr,
        request: Request<Incoming>,
    ) -> anyhow::Result<Response<String>> {
        let (head, body) = request.into_parts();
        let bytes = body.collect().await?.to_bytes();
        let body: Value = serde_json::from_slice(&bytes)?;
        let bot = format!("/telegram/bot{BOT_TOKEN}/");
        let (adapter, method) = match head.uri.path().strip_prefix(&bot) {
            Some(method) => (Adapter::Telegram, method),
            None => {
                signing::verify(SIGNING_KEY, &head.headers, &bytes, self.now_s())
                    .map_err(anyhow::Error::msg)?;
                (Adapter::Custom, body["type"].as_str().unwrap_or_default())
            }
        };
        ensure!(!self.state.borrow().refuses(adapter, node), "unreachable");
        if let Some(chat) = body["chat_id"].as_str()
            && self.behavior.has_limits
            && self.log.lock().exceeds_limits(chat, self.office.ledger.now_us())
        {
            self.log.lock().rate_limited += 1;
            let refusal = json!({"ok": false, "error_code": 429, "parameters": {"retry_after": 1}});
            return Ok(Response::builder().status(429).body(refusal.to_string())?);
        }
        let result = match method {
            "ping" | "getMe" | "getWebhookInfo" => json!({}),
            "message" => self.send(adapter, node, &body, "recipient").await?,
            "sendMessage" => self.send(adapter, node, &body, "chat_id").await?,
            "getUpdates" => self.poll(node, &body).await?,
            _ => bail!("unknown method `{method}`"),
        };
        let body = json!({"ok": true, "result": result});
        Ok(Response::new(body.to_string()))
    }

    async fn send(
        &self,
        adapter: Adapter,
        node: IpAddr,
        body: &Value,
        recipient_field: &str,
    ) -> anyhow::Result<Value> {
        let address = body[recipient_field].as_str().context("no recipient")?;
        let text = body["text"].as_str().context("no text")?;
        let position = {
            let mut log = self.log.lock();
            log.outbound.push(self.entry(adapter, address, text));
            log.senders.insert(node);
            log.outbound.len()
        };
        self.office.receive(address, &position.to_string(), text, &[]);

        sleep(self.behavior.answer_delay).await;
        Ok(json!({}))
    }

    /// Deletes the updates before the poll's offset, and waits for later ones.
    async fn poll(&self, node: IpAddr, body: &Value) -> anyhow::Result<Value> {
        let number = |name: &str| body[name].as_u64().context("not a number");
        let (offset, limit) = (number("offset")?, usize::try_from(number("limit")?)?);
        self.log.lock().pollers.insert(node);
        let is_unconfirmed = |update: &Value| update["update_id"].as_u64() >= Some(offset);
        self.state.send_modify(|state| state.updates.retain(is_unconfirmed));
        let mut changes = self.state.subscribe();
        let is_ready = |it: &State| it.refuses(Adapter::Telegram, node) || !it.updates.is_empty();
        let wait = Duration::from_secs(number("timeout")?);
        drop(timeout(wait, changes.wait_for(is_ready)).await);
        let state = self.state.borrow();
        ensure!(!state.refuses(Adapter::Telegram, node), "unreachable");
        Ok(state.updates.iter().take(limit).cloned().collect())
    }

    fn entry(&self, adapter: Adapter, address: &str, text: &str) -> Logged {
        Logged {
            at_us: self.office.ledger.now_us(),
            adapter,
            address: address.to_owned(),
            text: text.to_owned(),
        }
    }

    fn now_s(&self) -> u64 {
        self.env.clock.now_ms() / 1_000
    }
}
