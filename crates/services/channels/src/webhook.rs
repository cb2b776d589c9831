//! The HTTP route at which providers deliver events.
//!
//! Invariant: the response is 200 only after every event is committed or spooled.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use channel_adapter::WebhookRequest;
use tokio::time::timeout;

use crate::service::Service;
use crate::stored::Account;

const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
const STORE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn router(service: Arc<Service>) -> axum::Router {
    let route = axum::routing::get(receive).post(receive);
    axum::Router::new().route("/channels/{account}", route).with_state(service)
}

fn retry_later() -> Response {
    let headers = [(header::RETRY_AFTER, "1")];
    (StatusCode::SERVICE_UNAVAILABLE, headers, "the events were not stored; retry").into_response()
}

fn webhook_url(origin: &str, account: &str) -> String {
    format!("{}/channels/{account}", origin.trim_end_matches('/'))
}

async fn receive(
    State(service): State<Arc<Service>>,
    Path(account): Path<String>,
    request: Request,
) -> Response {
    if service.control::<Account>(&account).is_none() {
        // A node that has just started may not know the account yet.
        return match service.context.cluster.routing_config() {
            Some(_) => (StatusCode::NOT_FOUND, "no such channel").into_response(),
            None => retry_later(),
        };
    }
    // A paused cluster cannot download the events' files, so the provider must keep the events.
    if service.context.store.is_outbound_paused() {
        return retry_later();
    }
    let Ok(permit) = service.local(&account).webhooks.clone().try_acquire_owned() else {
        return retry_later();
    };
    let (head, body) = request.into_parts();
    let body = match timeout(BODY_TIMEOUT, axum::body::to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(body)) => body,
        Ok(Err(_)) => return StatusCode::PAYLOAD_TOO_LARGE.into_response(),
        Err(_) => return StatusCode::REQUEST_TIMEOUT.into_response(),
    };
    let nodes = service.context.cluster.nodes();
    let urls =
        BTreeSet::from_iter(nodes.iter().map(|node| webhook_url(&node.public_url, &account)));
    let request = WebhookRequest {
        method: head.method,
        urls: urls.into_iter().collect(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body,
        now_ms: service.context.now_ms(),
    };
    // The work continues if the provider hangs up, so that its retry finds the message stored.
    let edge = service.context.env.edge.clone();
    let stop = service.context.stop.clone();
    let task = edge.spawn("channel webhook", async move {
        let handled = timeout(STORE_TIMEOUT, service.handle_webhook(&account, request));
        let response = stop.run_until_cancelled(handled).await;
        drop(permit);
        response?.ok()?
    });
    task.await.ok().flatten().unwrap_or_else(retry_later)
}

impl Service {
    /// Returns an account's webhook address at each site, with this site's first.
    pub(crate) fn webhook_urls(&self, account: &str) -> Vec<String> {
        self.site_urls().iter().map(|origin| webhook_url(origin, account)).collect()
    }

    /// Returns the response, or `None` if the provider must retry.
    async fn handle_webhook(&self, account: &str, request: WebhookRequest) -> Option<Response> {
        let adapter = self.connect(account).await.ok()?.adapter;
        let webhook = match adapter.receive(&request) {
            Ok(webhook) => webhook,
            Err(unauthentic) => {
                self.metrics.count_inbound(account, "unauthentic");
                return Some((StatusCode::UNAUTHORIZED, unauthentic.0).into_response());
            }
        };
        self.accept_all(account, webhook.events).await.ok()?;
        let media_type = match webhook.response_type {
            "" => "text/plain; charset=utf-8",
            given => given,
        };
        // A verification request's response repeats the caller's text.
        let headers =
            [(header::CONTENT_TYPE, media_type), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
        Some((headers, webhook.response).into_response())
    }
}
