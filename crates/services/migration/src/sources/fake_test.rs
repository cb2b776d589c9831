//! An HTTP server for the fakes of Zendesk and Chatwoot, and a driver that reads a whole source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::Response;
use interchange::{Item, Thread};
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use parking_lot::Mutex;
use platform::Env;
use platform::outbound::http::Clients;
use serde_json::Value;
use tonic::service::Routes;

use super::{Attempt, TokenCache};
use crate::source::{Batch, Source, SourceError};
use crate::v1::{ImportSource, SkipReason};

pub(super) const TOKEN: &str = "secret-token";

/// A request that a fake has received.
pub(super) struct Call {
    pub(super) path: String,
    pub(super) body: Value,
    query: BTreeMap<String, String>,
    headers: HeaderMap,
}

impl Call {
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

pub(super) fn reply(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
    let mut response = Response::builder().status(status);
    for (name, value) in headers {
        response = response.header(*name, *value);
    }
    response.body(Body::from(body.to_owned())).unwrap()
}

pub(super) fn ok(body: &Value) -> Response {
    reply(200, &[("content-type", "application/json")], &body.to_string())
}

/// How often a fake answers with a rate limit.
#[derive(Default)]
struct Limit {
    /// The number of requests between two rate limits, or 0 for no limit.
    allowed: usize,
    used: usize,
}

/// A server on loopback.
pub(super) struct Fake {
    pub(super) url: String,
    env: Env,
    limit: Arc<Mutex<Limit>>,
    _server: Server,
}

impl Fake {
    pub(super) async fn start(answer: impl Fn(&Call) -> Response + Send + Sync + 'static) -> Self {
        let mut env = platform::memory::env(1);
        env.network = Arc::new(platform::real::Tcp);
        let port = env.network.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let url = format!("http://{}", port.local_addr().unwrap());
        let limit = Arc::new(Mutex::new(Limit::default()));
        let shared = Arc::new((limit.clone(), answer));
        let handler = move |request: Request| {
            let shared = shared.clone();
            async move {
                let (limit, answer) = &*shared;
                let (head, body) = request.into_parts();
                let body = axum::body::to_bytes(body, 4096).await.unwrap();
                let query = head.uri.query().unwrap_or_default().as_bytes();
                let call = Call {
                    path: head.uri.path().to_owned(),
                    body: serde_json::from_slice(&body).unwrap_or_default(),
                    query: url::form_urlencoded::parse(query).into_owned().collect(),
                    headers: head.headers,
                };
                let mut limit = limit.lock();
                limit.used += 1;
                let is_limited = limit.allowed > 0 && limit.used > limit.allowed;
                if is_limited { reply(429, &[("retry-after", "93")], "") } else { answer(&call) }
            }
        };
        let role = ListenerRole::Clients(ServiceSet {
            metrics: None,
            routes: Routes::from(axum::Router::new().fallback(handler)),
            executor: env.edge.clone(),
        });
        let limits = ListenerLimits::api(4096, Duration::from_secs(60));
        let server = Server::start(port, role, limits, &env.random);
        Self { url, env, limit, _server: server }
    }

    /// Returns an ID as the readers form it for this source.
    pub(super) fn id(&self, path: &str) -> String {
        format!("{}/{path}", self.url.trim_start_matches("http://"))
    }

    /// Refuses every request after `allowed` ones, until a reader has taken its pause.
    pub(super) fn limit_requests(&self, allowed: usize) {
        *self.limit.lock() = Limit { allowed, used: 0 };
    }

    pub(super) async fn attempt(&self) -> Attempt {
        let client = Clients::default().get(&self.env, "", true).await.unwrap().clone();
        Attempt { client, now_ms: 0, tokens: TokenCache::default(), skips_broken: false }
    }

    pub(super) async fn open(&self, source: &ImportSource, token: &str) -> Box<dyn Source> {
        super::open(source, token, self.attempt().await).unwrap()
    }

    /// Reads all pages, each with a new reader, as after a restart. Also returns how many pauses
    /// the source has asked for.
    pub(super) async fn read_all(&self, source: &ImportSource) -> (Batch, usize) {
        let mut attempt = self.attempt().await;
        let mut all = Batch::default();
        let mut cursor = String::new();
        let mut pauses = 0;
        for _ in 0..500 {
            let reader = super::open(source, TOKEN, attempt.clone()).unwrap();
            let pause_ms = match reader.read(&cursor).await {
                Ok(page) => {
                    all.append(page.batch);
                    let Some(next) = page.next_cursor else { return (all, pauses) };
                    cursor = next;
                    attempt.skips_broken = false;
                    page.paused_until_ms.saturating_sub(attempt.now_ms)
                }
                Err(SourceError::RateLimited(pause)) => pause.as_millis() as u64,
                Err(SourceError::Unavailable(_)) if !attempt.skips_broken => {
                    attempt.skips_broken = true;
                    0
                }
                Err(error) => panic!("{error:?}"),
            };
            if pause_ms > 0 {
                assert!(pause_ms > 60_000, "Retry-After is ignored");
                self.limit.lock().used = 0;
                attempt.now_ms += pause_ms;
                pauses += 1;
            }
        }
        panic!("the source has no end");
    }
}

pub(super) fn threads(batch: &Batch) -> Vec<&Thread> {
    let mut threads = Vec::new();
    for item in &batch.items {
        if let Item::Thread(thread) = item {
            threads.push(&**thread);
        }
    }
    threads
}

pub(super) fn skipped(batch: &Batch) -> Vec<(&str, SkipReason)> {
    batch.skipped.iter().map(|item| (item.source_id.as_str(), item.reason())).collect()
}
