//! A mailbox in Microsoft Graph: its requests and their failures.
//!
//! Mail travels as MIME in both directions, so it is read and composed like any other. `inbox` finds
//! new mail, and `send` submits it.
//!
//! Invariant: the access token goes only to the origin of the option `graph_url`.

mod inbox;
mod send;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{OptionError, Options, ProviderError};
use platform::Env;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;

pub(crate) use inbox::Inbox;

use crate::credentials::{OAuth, text};
use crate::inbound::START_BYTES;
use crate::settings::{Identity, secure_url};
use crate::wire::unavailable;

/// The size of a JSON response, which for a new draft repeats the mail's body.
const JSON_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The delay after throttling, if the response names none.
const THROTTLE_DELAY: Duration = Duration::from_secs(30);
/// Asks for IDs that survive a move to another folder, and sets the size of a page of changes.
const PREFERENCES: &str = r#"IdType="ImmutableId", odata.maxpagesize=200"#;

/// One mailbox, and the means to reach it.
pub(crate) struct Graph {
    pub env: Env,
    pub identity: Identity,
    oauth: Arc<OAuth>,
    /// The address of the mailbox's user.
    user: Url,
    folder: String,
}

/// A response with an error status.
struct Failure {
    status: StatusCode,
    /// Graph's error code. Its message is left out, because it can repeat parts of a mail.
    code: String,
}

impl From<Failure> for ProviderError {
    fn from(Failure { status, code }: Failure) -> Self {
        failure(&match status.as_u16() {
            403 => format!("denied access to the mailbox ({code})"),
            404 => format!("cannot open the mailbox ({code})"),
            _ => format!("responded with {status} ({code})"),
        })
    }
}

fn failure(problem: &str) -> ProviderError {
    unavailable("Microsoft Graph", problem)
}

impl Graph {
    /// Validates the options, without contacting a server. `fixed_token` may be empty.
    pub async fn new(options: &Options, env: &Env, fixed_token: &str) -> Result<Self, OptionError> {
        let identity = Identity::new(options)?;
        let base = secure_url(options, "graph_url")?;
        let user = match options.get("username") {
            "" => with_path(&base, &["users", &identity.origin.address]),
            username => with_path(&base, &["users", username]),
        };
        let folder = match options.get("imap_mailbox") {
            "INBOX" => "inbox",
            id => id,
        };
        Ok(Self {
            env: env.clone(),
            identity,
            oauth: Arc::new(OAuth::new(options, env, fixed_token).await?),
            user,
            folder: folder.to_owned(),
        })
    }

    fn url(&self, segments: &[&str]) -> Url {
        with_path(&self.user, segments)
    }

    async fn request(&self, method: Method, url: Url) -> Result<RequestBuilder, ProviderError> {
        if url.origin() != self.user.origin() {
            return Err(failure("sent a link to another server"));
        }
        let token = self.oauth.access_token().await?;
        let request = self.oauth.endpoint.client.request(method, url);
        Ok(request.bearer_auth(token).header("prefer", PREFERENCES))
    }

    /// Sends a request. The outer error concerns every request, and the inner one only this one.
    async fn call(
        &self,
        request: RequestBuilder,
    ) -> Result<Result<Response, Failure>, ProviderError> {
        let response = request.send().await.map_err(|error| {
            failure(&format!("is unreachable: {}", outbound::http::root_cause(&error)))
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(Ok(response));
        }
        let now_s = self.env.clock.now_ms() / 1000;
        let delay = response.headers().get("retry-after").and_then(|value| value.to_str().ok());
        let delay = delay.and_then(|value| outbound::http::parse_retry_after(value, now_s));
        let body = json(response).await.unwrap_or_default();
        let code = text(&body["error"], "code").chars().filter(char::is_ascii_alphanumeric);
        let failed = Failure { status, code: code.take(60).collect() };
        match (status.as_u16(), delay) {
            (401, _) => {
                self.oauth.forget_token();
                Err(failure("refused the credentials"))
            }
            (429, _) | (503, Some(_)) => {
                Err(ProviderError::RetryAfter(delay.unwrap_or(THROTTLE_DELAY)))
            }
            (502..=504, _) => Err(failed.into()),
            _ => Ok(Err(failed)),
        }
    }

    async fn get(&self, url: Url) -> Result<Result<Response, Failure>, ProviderError> {
        self.call(self.request(Method::GET, url).await?).await
    }

    /// Returns the number of unread mails in the folder.
    pub async fn count_unread(&self) -> Result<u32, ProviderError> {
        let mut url = self.url(&["mailFolders", &self.folder]);
        url.set_query(Some("$select=unreadItemCount"));
        let folder = json(self.get(url).await??).await?;
        let count = folder["unreadItemCount"].as_u64().unwrap_or(0);
        Ok(u32::try_from(count).unwrap_or(u32::MAX))
    }

    /// Returns the start of a recent mail whose subject has `word`, which must be alphanumeric.
    pub async fn find_recent(&self, word: &str) -> Result<Option<Bytes>, ProviderError> {
        let since_s = (self.env.clock.now_ms() / 1000).saturating_sub(3_600);
        let since = mail_parser::DateTime::from_timestamp(since_s as i64).to_rfc3339();
        let mut url = self.url(&["mailFolders", &self.folder, "messages"]);
        let filter = format!("receivedDateTime ge {since} and contains(subject,'{word}')");
        url.set_query(Some(&format!("$select=id&$top=1&$filter={filter}")));
        let found = json(self.get(url).await??).await?;
        match text(&found["value"][0], "id") {
            "" => Ok(None),
            id => Ok(Some(self.content(id, START_BYTES).await??.0)),
        }
    }

    /// Returns a mail and its size. Of a mail that exceeds `bytes_max`, only the start is returned,
    /// and the size can be a lower bound.
    async fn content(
        &self,
        id: &str,
        bytes_max: usize,
    ) -> Result<Result<(Bytes, usize), Failure>, ProviderError> {
        let mut response = match self.get(self.url(&["messages", id, "$value"])).await? {
            Ok(response) => response,
            Err(failed) => return Ok(Err(failed)),
        };
        let declared = usize::try_from(response.content_length().unwrap_or(0)).unwrap_or(0);
        let closed = |_: reqwest::Error| failure("closed the connection");
        let mut raw = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(closed)? {
            raw.extend_from_slice(&chunk);
            if declared.max(raw.len()) > bytes_max && raw.len() >= START_BYTES {
                break;
            }
        }
        let size_bytes = declared.max(raw.len());
        if size_bytes > bytes_max {
            raw.truncate(START_BYTES);
            raw.shrink_to_fit();
        }
        Ok(Ok((raw.into(), size_bytes)))
    }
}

fn with_path(base: &Url, segments: &[&str]) -> Url {
    let mut url = base.clone();
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().extend(segments);
    }
    url
}

async fn json(response: Response) -> Result<Value, ProviderError> {
    let body = outbound::http::read_body(response, JSON_BYTES_MAX).await.ok();
    let parsed = body.and_then(|body| serde_json::from_slice(&body).ok());
    parsed.ok_or_else(|| failure("sent an unreadable response"))
}
