//! Anonymous visitors at one address who open conversations, send long texts and upload files as fast
//! as they can, and verified customers at the same address who use the same queue meanwhile.
//!
//! No agent serves that queue, so the history checker need not know about its conversations.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use auth::v1::CreateVisitorTokenRequest;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::Client;
use client::api::{CloseRequest, OpenRequest, SendRequest};
use futures::future::{join_all, join3};
use ring::hmac;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;
use workload::admin::Admin;

use super::flood;

/// The name of the channel account and of its queue.
const LOBBY: &str = "lobby";
const IDENTITY_SECRET: &str = "the identity secret of the chaos tests";
/// The number of the flood's requests in flight.
const WORKERS: usize = 8;
/// The pause between a worker's visitors. Together, they exceed the default rate limit.
const FLOOD_PAUSE: Duration = Duration::from_millis(50);
const LONG_TEXT_BYTES: usize = 60 * 1024;
const FILE_BYTES: usize = 256 * 1024;
/// The pause between a verified customer's conversations, which keeps them within their rate limit.
const VISIT_PAUSE: Duration = Duration::from_secs(1);

/// What the clients of all floods have achieved.
#[derive(Default)]
pub struct FloodTotals {
    /// The size of the anonymous visitors' messages that were acknowledged, in bytes.
    pub text_bytes: AtomicUsize,
    /// The size of their files that were acknowledged, in bytes.
    pub file_bytes: AtomicUsize,
    /// The number of the verified customers' conversations that could not be opened or closed.
    pub identified_failed: AtomicUsize,
}

/// Returns the part of the routing configuration for a flood at `site`.
pub(super) fn routing_config(site: &str) -> String {
    format!(
        "\n[queue.{LOBBY}]\ndistribution = \"pick\"\nwaiting_max = 500\n\n\
         [channel_account.{LOBBY}]\nchannel = \"web\"\nsite = \"{site}\"\nqueue = \"{LOBBY}\"\n"
    )
}

/// The clients at one address.
pub(super) struct AnonymousFlood {
    anonymous: Client,
    verified: Client,
    /// Provides the HTTP client for uploads.
    admin: Admin,
}

impl AnonymousFlood {
    /// Connects to the only node of `admin` from its runtime, and signs a customer in.
    pub(super) async fn connect(admin: Admin) -> anyhow::Result<Self> {
        let secret = json!({"name": format!("identity-{LOBBY}"), "value": IDENTITY_SECRET});
        admin.change("auth.v1.SecretService/SetSecret", secret).await?;
        let identity = identity_jwt(&admin.env.random.uuid());
        let request = json!({"account": LOBBY, "identityJwt": identity});
        let created = admin.call("auth.v1.AuthService/CreateVisitorToken", request).await?;
        let token = created["token"].as_str().context("the response has no token")?.to_owned();
        let executor = admin.env.edge.clone();
        let connecting = async move {
            let anonymous = flood::connect(&admin.env, admin.nodes[0].clone())?;
            let verified =
                flood::connect(&admin.env, admin.nodes[0].clone())?.with_token(&token)?;
            anyhow::Ok(Self { anonymous, verified, admin })
        };
        executor.spawn("flood", connecting).await?
    }

    /// Runs the flood and the verified customer until the load stops.
    pub(super) async fn run(self, totals: Arc<FloodTotals>, mut stop: watch::Receiver<bool>) {
        let workers = (0..WORKERS).map(|number| self.flood(number % 4 == 0, &totals));
        tokio::select! {
            biased;
            _ = stop.changed() => {}
            _ = join3(join_all(workers), self.upload_files(&totals), self.visit(&totals)) => {}
        }
    }

    /// Opens conversations as new visitors. After each refusal, sends a long text to the latest one.
    async fn flood(&self, asynchronous: bool, totals: &FloodTotals) {
        let text = "flood";
        let mut latest: Option<(Client, String)> = None;
        loop {
            let mut stored_bytes = 0;
            if let Ok(opened) = self.open_as_new_visitor(text, asynchronous).await {
                latest = Some(opened);
                stored_bytes = text.len();
            } else if let Some((visitor, conversation_id)) = &latest {
                let send = SendRequest {
                    conversation_id: conversation_id.clone(),
                    text: "a".repeat(LONG_TEXT_BYTES),
                    ..SendRequest::default()
                };
                if visitor.call(send).await.is_ok() {
                    stored_bytes = LONG_TEXT_BYTES;
                }
            }
            totals.text_bytes.fetch_add(stored_bytes, Ordering::Relaxed);
            sleep(FLOOD_PAUSE).await;
        }
    }

    async fn open_as_new_visitor(
        &self,
        text: &str,
        asynchronous: bool,
    ) -> anyhow::Result<(Client, String)> {
        let visitor = self.anonymous.with_token(&self.new_visitor_token().await?)?;
        let open = OpenRequest { text: text.to_owned(), asynchronous, ..OpenRequest::default() };
        let conversation_id = visitor.call(open).await?.conversation_id;
        Ok((visitor, conversation_id))
    }

    async fn new_visitor_token(&self) -> anyhow::Result<String> {
        let request = CreateVisitorTokenRequest { account: LOBBY.to_owned(), ..Default::default() };
        Ok(self.anonymous.call(request).await?.token)
    }

    /// Uploads files that no message uses.
    async fn upload_files(&self, totals: &FloodTotals) {
        loop {
            if self.upload_as_new_visitor().await.is_ok() {
                totals.file_bytes.fetch_add(FILE_BYTES, Ordering::Relaxed);
            }
            sleep(FLOOD_PAUSE).await;
        }
    }

    async fn upload_as_new_visitor(&self) -> anyhow::Result<()> {
        let admin = &self.admin;
        let origin = format!("http://{}", admin.nodes[0]);
        let token = self.new_visitor_token().await?;
        let url = format!("{origin}/antiphon.attachments.v1.AttachmentService/CreateUpload");
        let request = json!({"name": "flood.txt", "sizeBytes": FILE_BYTES});
        let create = admin.http.post(url).bearer_auth(token).json(&request);
        let grant: Value = serde_json::from_slice(&admin.send(create).await?)?;
        let path = grant["path"].as_str().context("the response has no path")?;
        let put = admin.http.put(format!("{origin}{path}")).body(vec![b'a'; FILE_BYTES]);
        admin.send(put).await.map(drop)
    }

    /// Opens and closes live chats as the verified customer.
    async fn visit(&self, totals: &FloodTotals) {
        loop {
            let visit = async {
                let opened = self.verified.call(OpenRequest::default()).await?;
                let conversation_id = opened.conversation_id;
                self.verified.call(CloseRequest { conversation_id, ..Default::default() }).await
            };
            if visit.await.is_err() {
                totals.identified_failed.fetch_add(1, Ordering::Relaxed);
            }
            sleep(VISIT_PAUSE).await;
        }
    }
}

/// Returns the JWT with which a company's backend identifies `customer`. It expires in 2100.
fn identity_jwt(customer: &str) -> String {
    let parts = [json!({"alg": "HS256"}), json!({"sub": customer, "exp": 4_102_444_800_u64})];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, IDENTITY_SECRET.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes())))
}
