//! The HTTP route at which providers deliver events.
//!
//! Invariant: the response is 200 only after every event is committed or spooled. A request takes
//! one of its account's permits only once it has arrived in full and is known to be authentic.

pub(crate) mod log;
pub(crate) mod state;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use channel_adapter::{Event, WebhookRequest};
use futures::StreamExt as _;
use ports::requests::network::ClientNetwork;
use ports::requests::slots::Slots;
use tokio::time::timeout;

use crate::service::Channels;
use crate::stored::Account;

const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The part of each body that counts against no limit, in KiB. Most events are smaller.
const FREE_BODY_KIB: usize = 16;
/// Maximum size of the rest of the unverified bodies from one network, in KiB.
const BODIES_PER_NETWORK_KIB: u32 = 32 * 1024;
/// Maximum size of the rest of the unverified bodies from all networks, in KiB. It shrinks with the
/// node's memory.
const BODIES_KIB: usize = 16 * BODIES_PER_NETWORK_KIB as usize;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
const STORE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn router(service: Arc<Channels>) -> axum::Router {
    let route = axum::routing::get(receive).post(receive);
    let bodies_kib = service.context.env.memory.scale(BODIES_KIB) as u32;
    let bodies = Slots::new("KiB of webhook requests", BODIES_PER_NETWORK_KIB, bodies_kib);
    axum::Router::new().route("/channels/{account}", route).with_state((service, bodies))
}

/// Reads a body, whose bytes count against the share of `network` until they are dropped.
async fn read_body(
    body: Body,
    bodies: &Slots,
    network: Option<IpAddr>,
) -> Result<Bytes, StatusCode> {
    let busy = |_| StatusCode::SERVICE_UNAVAILABLE;
    let mut slot = bodies.try_take(network, 0).map_err(busy)?;
    let mut pieces = body.into_data_stream();
    let mut bytes = BytesMut::new();
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|_| StatusCode::BAD_REQUEST)?;
        let size = bytes.len() + piece.len();
        if size > BODY_BYTES_MAX {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        slot.grow_to((size / 1024).saturating_sub(FREE_BODY_KIB)).map_err(busy)?;
        bytes.extend_from_slice(&piece);
    }
    Ok(slot.attach(bytes.freeze()))
}

fn retry_later() -> Response {
    let headers = [(header::RETRY_AFTER, "1")];
    (StatusCode::SERVICE_UNAVAILABLE, headers, "the events were not stored; retry").into_response()
}

fn webhook_url(origin: &str, account: &str) -> String {
    format!("{origin}/channels/{account}")
}

async fn receive(
    State((service, bodies)): State<(Arc<Channels>, Slots)>,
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
    let network = ClientNetwork::of(&request);
    let (head, body) = request.into_parts();
    let body = match timeout(BODY_TIMEOUT, read_body(body, &bodies, network)).await {
        Ok(Ok(body)) => body,
        Ok(Err(status)) if status.is_server_error() => return retry_later(),
        Ok(Err(status)) => return status.into_response(),
        Err(_) => return StatusCode::REQUEST_TIMEOUT.into_response(),
    };
    let request = WebhookRequest {
        method: head.method,
        urls: service.accepted_webhook_urls(&account),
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
        stop.run_until_cancelled(handled).await?.ok()?
    });
    task.await.ok().flatten().unwrap_or_else(retry_later)
}

impl Channels {
    /// Returns an account's webhook address at the public address, and then at each site, for providers
    /// that take a fallback.
    pub(crate) fn webhook_urls(&self, account: &str, adapter: &str) -> Vec<String> {
        let addresses = self.context.addresses();
        let mut sites = addresses.sites();
        sites.dedup_by(|one, other| one.site == other.site);
        let fallbacks = sites.iter().map(|site| site.url.as_str());
        let fallbacks = fallbacks.filter(|origin| *origin != addresses.public());
        let origins = std::iter::once(addresses.public()).chain(fallbacks);
        let factory = self.factories.get(adapter);
        let fragment = factory.map_or("", |factory| factory.webhook_url_fragment());
        origins.map(|origin| webhook_url(origin, account) + fragment).collect()
    }

    /// Returns every address under which a provider may call an account's webhook.
    pub(crate) fn accepted_webhook_urls(&self, account: &str) -> Vec<String> {
        let origins = self.context.addresses().accepted();
        origins.iter().map(|origin| webhook_url(origin, account)).collect()
    }

    /// Offers a request to the other accounts of an account's adapter, because a provider may have one
    /// webhook for several. Each verifies it with its own secret, and returns only its own events.
    async fn receive_for_others(
        &self,
        account: &str,
        request: &WebhookRequest,
    ) -> Option<Vec<(String, Vec<Event>)>> {
        let adapter_name = self.control::<Account>(account)?.settings().adapter;
        let mut received = Vec::new();
        for stored in self.context.store.local_control().all::<Account>().ok()? {
            let other = stored.value;
            if other.name == account || other.settings().adapter != adapter_name {
                continue;
            }
            let adapter = self.connect(&other.name).await.ok()?.adapter;
            if let Ok(webhook) = adapter.receive(request)
                && !webhook.events.is_empty()
            {
                self.note_webhook(&other.name, |log| log.accept(&webhook, request.now_ms));
                received.push((other.name, webhook.events));
            }
        }
        Some(received)
    }

    /// Returns the response, or `None` if the provider must retry.
    async fn handle_webhook(&self, account: &str, request: WebhookRequest) -> Option<Response> {
        let adapter = self.connect(account).await.ok()?.adapter;
        let mut webhook = match adapter.receive(&request) {
            Ok(webhook) => webhook,
            Err(unauthentic) => {
                self.metrics.count_inbound(account, "unauthentic");
                self.note_webhook(account, |log| log.refuse(unauthentic, request.now_ms));
                return Some((StatusCode::UNAUTHORIZED, unauthentic.reason).into_response());
            }
        };
        let mut of_others = Vec::new();
        if webhook.concerns_others {
            of_others = self.receive_for_others(account, &request).await?;
            webhook.mistake.take_if(|_| !of_others.is_empty());
        }
        self.note_webhook(account, |log| log.accept(&webhook, request.now_ms));
        drop(request);
        let _permit = self.local(account).webhooks.clone().try_acquire_owned().ok()?;
        self.accept_all(account, webhook.events).await.ok()?;
        for (other, events) in of_others {
            self.accept_all(&other, events).await.ok()?;
        }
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
