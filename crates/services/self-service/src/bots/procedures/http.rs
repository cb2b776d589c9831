//! Sends a procedure's request, and reads its response.
//!
//! Invariant: a request depends only on its run, so a repeated one differs only in the time of its
//! signature. No problem text contains the URL, or more of the response than its reason.

use std::time::Duration;

use kit::{NamedSecret, SecretPurpose, require};
use platform::outbound::address_guard::parse_url;
use platform::outbound::http::{read_body, root_cause};
use platform::outbound::signing;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use reqwest::{RequestBuilder, Url};
use serde_json::Value;
use tokio::time::timeout;

use super::definition::{CUSTOMER_ACCOUNT, CUSTOMER_ID, localized};
use super::runs::Attempt;
use super::template::{self, RESPONSE_PREFIX, percent_encode};
use crate::bots::Service;
use crate::bots::stored::Run;
use crate::bots::texts::shorten;
use crate::bots::v1::Procedure;

const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// How long the body of an error may take. Its status alone decides the outcome.
const REASON_TIME: Duration = Duration::from_millis(500);
/// Where the common formats of errors have their explanation.
const REASON_PATHS: [&str; 7] =
    ["error.message", "message", "detail", "errors.0.message", "error", "reason", "title"];
/// What the problem of a call starts with if the API has no such thing.
pub(crate) const NOT_FOUND: &str = "HTTP status 404";
const REPLY_BYTES_MAX: usize = 4_096;
/// The most path segments in the URL that a secret is stored for.
const SECRET_DEPTH_MAX: usize = 8;
const SECRET_FIELD: &str = "procedure.secret_name";

/// Returns the URLs for which a request's secret may be stored: its origin and each path down to its own.
fn secret_urls(url: &Url) -> Vec<String> {
    let mut parent = url.origin().ascii_serialization();
    let mut all = vec![parent.clone()];
    for segment in url.path_segments().into_iter().flatten().take(SECRET_DEPTH_MAX) {
        parent = format!("{parent}/{segment}");
        all.push(parent.clone());
    }
    all
}

impl Run {
    /// Returns the value of a placeholder in the request.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        match name {
            CUSTOMER_ID => Some(self.customer.clone()),
            CUSTOMER_ACCOUNT => Some(self.account.clone()),
            _ => self.call.as_ref()?.values.get(name).cloned(),
        }
    }

    /// Says who the call is for, in the form of a query string.
    fn identity(&self) -> String {
        let facts = [
            ("account", self.account.as_str()),
            ("customer", &self.customer),
            ("proof", self.proof_name()),
            ("conversation", &self.conversation_id),
            ("ticket", &self.ticket_id),
            ("user", &self.user),
        ];
        let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
        let pairs = facts.map(|(name, value)| format!("{name}={}", percent_encode(value)));
        Vec::from_iter(pairs).join("&")
    }
}

/// Returns the result of a call that has succeeded with this response.
pub(super) fn read_response(procedure: &Procedure, run: &Run, body: &[u8]) -> Attempt {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let value = |name: &str| match name.strip_prefix(RESPONSE_PREFIX) {
        Some(path) => template::response_value(&response, path),
        None => run.value(name),
    };
    match template::fill(localized(&procedure.replies, &run.language), &value) {
        Ok(reply) => Attempt::Done(shorten(&reply, REPLY_BYTES_MAX)),
        // The change is made, although it cannot be described.
        Err(_) if run.changes => Attempt::Done(String::new()),
        Err(name) => Attempt::Refused(format!("the response has no value for {{{name}}}")),
    }
}

/// Describes an error response for staff, with the reason in its JSON body.
pub(super) fn read_problem(status: u16, body: &[u8]) -> String {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    match REASON_PATHS.iter().find_map(|path| template::response_value(&response, path)) {
        Some(reason) => format!("HTTP status {status}: {reason}"),
        None => format!("HTTP status {status}"),
    }
}

impl Service {
    /// Checks that a new definition's host is allowed, and that its secret is usable with `url`.
    pub(super) async fn check_endpoint(
        &self,
        procedure: &Procedure,
        url: &Url,
        name: NamedSecret<'_>,
    ) -> Result<(), Refusal> {
        let host = url.host_str().unwrap_or_default();
        self.context.check_host("procedure.url", host, procedure.allow_private_host).await?;
        let vault = &self.context.vault;
        let mut found = Ok(None);
        for url in secret_urls(url) {
            found = vault.check_secret(SECRET_FIELD, name, SecretPurpose::Bot, &url).await;
            if found.is_ok() {
                break;
            }
        }
        let secret = found?.ok_or_else(|| field_invalid(SECRET_FIELD, "names no stored secret"))?;
        let secret = String::from_utf8_lossy(&secret);
        let secret = secret.trim();
        // A mistyped signing key must not be sent as a token.
        let is_usable = if secret.starts_with("whsec_") {
            signing::parse_secret(secret).is_some()
        } else {
            secret.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let problem = "must name a token, or whsec_ and 24 to 64 bytes in Base64";
        require(is_usable, SECRET_FIELD, problem)
    }

    async fn prepare(&self, procedure: &Procedure, run: &Run) -> Result<RequestBuilder, String> {
        let missing = |name: String| format!("the request has no value for {{{name}}}");
        let url = template::fill_url(&procedure.url, &|name| run.value(name)).map_err(missing)?;
        let url = parse_url(&url).map_err(|problem| format!("the URL {problem}"))?;
        let body = procedure.fill_body(&|name| run.value(name)).map_err(missing)?;
        let name = &procedure.secret_name;
        let read = |url: &String| self.context.vault.secret(name, SecretPurpose::Bot, url).ok();
        let secret = secret_urls(&url).iter().find_map(read);
        let secret = secret.ok_or_else(|| format!("the secret {name} is not set for this URL"))?;
        let secret = String::from_utf8_lossy(&secret).trim().to_owned();

        let method = procedure.http_method();
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let signed = format!("{method}\n{}{query}\n{}\n{body}", url.path(), run.identity());
        let ca_file = self.context.config.borrow().webhooks.ca_file.clone();
        let clients = &self.clients.http;
        let client = clients.get(&self.context.env, &ca_file, procedure.allow_private_host).await;
        let client = client.map_err(|error| error.to_string())?;
        let mut request = client
            .request(method, url)
            .header("accept", "application/json")
            .header("idempotency-key", &run.run_id)
            .header("antiphon-identity", run.identity());
        if !body.is_empty() {
            request = request.header("content-type", "application/json").body(body);
        }
        if !secret.starts_with("whsec_") {
            return Ok(request.bearer_auth(secret));
        }
        let key = signing::parse_secret(&secret).ok_or("the signing key is malformed")?;
        let now_s = self.context.now_ms() / 1_000;
        let signature = signing::signature(&key, &run.run_id, now_s, signed.as_bytes());
        Ok(request
            .header("webhook-id", &run.run_id)
            .header("webhook-timestamp", now_s)
            .header("webhook-signature", signature))
    }

    /// Makes one attempt at a procedure's call.
    pub(super) async fn call_procedure(&self, procedure: &Procedure, run: &Run) -> Attempt {
        let request = match self.prepare(procedure, run).await {
            Ok(request) => request,
            Err(problem) => return Attempt::Refused(problem),
        };
        let response = match platform::outbound::http::send("provider procedure", request).await {
            Ok(response) => response,
            Err(error) if error.is_connect() || error.is_builder() => {
                return Attempt::Refused(root_cause(&error.without_url()));
            }
            Err(error) => return Attempt::Lost(root_cause(&error.without_url())),
        };
        let status = response.status();
        if !status.is_success() {
            let body = timeout(REASON_TIME, read_body(response, RESPONSE_BYTES_MAX)).await;
            let body = body.ok().and_then(Result::ok).unwrap_or_default();
            let problem = read_problem(status.as_u16(), &body);
            return if status.is_client_error() {
                Attempt::Refused(problem)
            } else {
                Attempt::Lost(problem)
            };
        }
        match read_body(response, RESPONSE_BYTES_MAX).await {
            Ok(body) => read_response(procedure, run, &body),
            Err(_) if run.changes => read_response(procedure, run, b""),
            Err(_) => Attempt::Lost("the response is incomplete or larger than 256 KiB".to_owned()),
        }
    }
}
