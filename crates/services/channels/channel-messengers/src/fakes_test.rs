//! A scripted HTTP server, and other fixtures for the adapters' tests.

use std::collections::VecDeque;
use std::sync::Arc;

use channel_adapter::{
    Adapter, Event, InboundMessage, Options, OutboundFile, OutboundMessage, ProviderError,
    WebhookRequest,
};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
};

pub(crate) const NOW_MS: u64 = 1_700_000_000_000;
/// The text of [`formatted_reply`] without its formatting.
pub(crate) const PLAIN_REPLY: &str = "👍 Done, see a_b at https://a.example/_x_ ~~90~~";
pub(crate) const CUSTOM_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A request that the fake received.
#[derive(Debug, Default)]
pub(crate) struct RecordedRequest {
    /// The method and the target, such as `GET /a?b`.
    pub(crate) line: String,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: String,
}

impl RecordedRequest {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// A provider that answers each request with the next scripted response.
#[derive(Clone)]
pub(crate) struct Fake {
    pub(crate) url: String,
    responses: Arc<Mutex<VecDeque<String>>>,
    seen: Arc<Mutex<Vec<RecordedRequest>>>,
}

impl Fake {
    #[allow(
        clippy::disallowed_types,
        clippy::disallowed_methods,
        reason = "the HTTP client uses real sockets"
    )]
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let fake = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            responses: Arc::default(),
            seen: Arc::default(),
        };
        let server = fake.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let request = read_request(&mut stream).await;
                server.seen.lock().push(request);
                // Without a scripted response, the connection closes.
                let response = server.responses.lock().pop_front().unwrap_or_default();
                drop(stream.write_all(response.as_bytes()).await);
            }
        });
        fake
    }

    /// Queues a response. `head` is the status, optionally followed by header lines.
    pub(crate) fn respond(&self, head: impl ToString, body: impl ToString) -> &Self {
        let head = head.to_string();
        let body = body.to_string();
        let (status, headers) = head.split_at(3);
        let length = body.len();
        self.responses.lock().push_back(format!(
            "HTTP/1.1 {status} X{headers}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        ));
        self
    }

    /// Removes and returns the requests so far, of which there must be exactly `N`.
    pub(crate) fn take<const N: usize>(&self) -> [RecordedRequest; N] {
        std::mem::take(&mut *self.seen.lock()).try_into().unwrap()
    }
}

async fn read_request(stream: impl AsyncRead + Unpin) -> RecordedRequest {
    let mut lines = BufReader::new(stream).lines();
    let mut seen = RecordedRequest::default();
    let line = lines.next_line().await.unwrap().unwrap();
    seen.line = line.replace(" HTTP/1.1", "");
    while let Some((name, value)) = lines.next_line().await.unwrap().unwrap().split_once(": ") {
        let name: http::HeaderName = name.parse().unwrap();
        seen.headers.insert(name, value.parse().unwrap());
    }
    let length = seen.headers.get("content-length");
    let length = length.map_or(0, |length| length.to_str().unwrap().parse().unwrap());
    let mut body = lines.into_inner().take(length);
    body.read_to_string(&mut seen.body).await.unwrap();
    seen
}

/// Builds an adapter with valid options, of which `overrides` replaces some. Every secret that has
/// no fixed format contains `SECRET`.
pub(crate) async fn build(name: &str, overrides: &[(&str, &str)]) -> crate::Created {
    let valid = match name {
        "custom" => &format!("api_url=http://a.example secret={CUSTOM_SECRET}"),
        "telegram" => "bot_token=42:SECRET",
        "twilio" => "account_sid=AC1 auth_token=auth-SECRET from=+15550000",
        "wechat" => "app_id=wx1 app_secret=app-SECRET token=token-SECRET",
        "weibo" => "app_secret=xyz123xyz access_token=SECRET",
        _ => "phone_number_id=10 access_token=SECRET app_secret=app-SECRET verify_token=v-SECRET",
    };
    let valid = valid.split(' ').filter_map(|pair| pair.split_once('='));
    let mut factories = crate::factories().into_iter();
    let factory = factories.find(|f| f.spec().name == name).unwrap();
    let given = valid.chain(overrides.iter().copied());
    let options = Options::new(factory.spec().options, given)?.with_private_host(true);
    let env = platform::memory::env(1);
    factory.build("a", &options, &env).await
}

/// Starts a fake provider, and builds an adapter that calls it.
pub(crate) async fn connect(name: &str) -> (Arc<dyn Adapter>, Fake) {
    let fake = Fake::start().await;
    (build(name, &[("api_url", &fake.url)]).await.unwrap(), fake)
}

/// Returns a webhook request, which is a `GET` if the body is empty.
pub(crate) fn webhook(query: &str, headers: &[(&str, &str)], body: &str) -> WebhookRequest {
    let header = |(name, value): &(&str, &str)| -> (http::HeaderName, http::HeaderValue) {
        (name.parse().unwrap(), value.parse().unwrap())
    };
    WebhookRequest {
        method: match body {
            "" => http::Method::GET,
            _ => http::Method::POST,
        },
        urls: ["a", "b"].map(|site| format!("https://{site}.example/channels/a")).into(),
        query: query.to_owned(),
        headers: headers.iter().map(header).collect(),
        body: body.to_owned().into(),
        now_ms: NOW_MS,
    }
}

pub(crate) fn text_reply() -> OutboundMessage {
    OutboundMessage {
        idempotency_key: "0f".repeat(16),
        recipient: "7".to_owned(),
        text: "好的".to_owned(),
        ..OutboundMessage::default()
    }
}

pub(crate) fn formatted_reply() -> OutboundMessage {
    let text = "👍 **Done**, _see_ `a_b` at https://a.example/_x_ ~~90~~".to_owned();
    OutboundMessage { text, ..text_reply() }
}

pub(crate) fn file_reply(content_type: &str) -> OutboundMessage {
    OutboundMessage {
        text: String::new(),
        files: vec![OutboundFile {
            name: "label".to_owned(),
            content_type: content_type.to_owned(),
            bytes: "CONTENT".into(),
            url: "https://a.example/f".to_owned(),
            content_id: String::new(),
        }],
        ..text_reply()
    }
}

pub(crate) fn message(event: &Event) -> &InboundMessage {
    match event {
        Event::Message(message) => message,
        other => panic!("not a message: {other:?}"),
    }
}

/// Adds the fields of one JSON object to another.
pub(crate) fn merged(mut object: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().unwrap() {
        object[name] = value.clone();
    }
    object
}

/// Describes a message's content, such as `Look +photo.jpg (Quote m1)`.
pub(crate) fn details(event: &Event) -> String {
    let message = message(event);
    let mut parts = vec![message.text.clone()];
    parts.extend(message.files.iter().map(|file| format!("+{}", file.name)));
    if let Some(relation) = &message.relation {
        parts.push(format!("({:?} {})", relation.kind, relation.provider_id));
    }
    parts.extend(message.consent.map(|consent| format!("({consent:?})")));
    parts.extend(message.is_automatic.then(|| "(automatic)".to_owned()));
    parts.join(" ").trim_start().to_owned()
}

/// Describes each event in one line.
pub(crate) fn summary(events: &[Event]) -> Vec<String> {
    let describe = |event: &Event| match event {
        Event::Message(message) => format!("{}: {}", message.sender, message.text),
        Event::Ignored { provider_id } => format!("{provider_id} ignored"),
        Event::Report(report) => format!("{} {:?}", report.provider_id, report.status),
        Event::Suspended(suspended) => format!("suspended: {}", suspended.reason),
    };
    events.iter().map(describe).collect()
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T, ProviderError>, part: &str) {
    let matches = matches!(&result, Err(ProviderError::Refused(text)) if text.contains(part));
    assert!(matches, "{result:?}");
}

#[track_caller]
pub(crate) fn assert_outage<T: std::fmt::Debug>(result: Result<T, ProviderError>, part: &str) {
    let matches = matches!(&result, Err(ProviderError::Unavailable(text))
        if text.contains(part) && !text.contains("SECRET") && !text.contains("127.0.0.1"));
    assert!(matches, "{result:?}");
}
