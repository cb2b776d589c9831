//! What the readers of APIs share: requests, downloads, rate limits and cursors.
//!
//! Invariant: the credentials go only to the source's own origin, also after a redirect.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use platform::outbound::address_guard::{AddressError, parse_url};
use platform::outbound::http::{parse_retry_after, root_cause};
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use reqwest::header::{
    ACCEPT, AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER,
};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::Attempt;
use super::oauth::{self, AccessToken};
use crate::source::{Batch, FILE_STATUS_PROBLEM, SourceError};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// The limit for one response: 1,000 tickets, each with a description of 64 KiB.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
const REDIRECTS_MAX: usize = 5;
/// The pause after a rate limit that names none. Both products count requests per minute.
const PAUSE_DEFAULT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
/// How long a pause may be for each page of a thread that waiting for it saves.
const WAIT_PER_PAGE: Duration = Duration::from_secs(15);
/// How often one request waits for such a pause.
const WAITS_MAX: usize = 10;
/// How often one request gets a new access token. Other requests can use up or replace the first.
const RENEWALS_MAX: usize = 3;
const SIGN_IN_PATHS: [&str; 2] = ["/access/", "/auth/"];
/// How many internal errors in a row show that the source cannot deliver one item.
const INTERNAL_ERRORS_MAX: usize = 3;
/// How many threads are read at once. At 300 ms for a request, four reach Zendesk's rate limits.
const PARALLEL_THREADS: usize = 4;

/// The names and values of a request's parameters.
pub(super) type Query<'a> = &'a [(&'a str, &'a str)];

/// A JSON API with its credentials.
pub(super) struct Api {
    attempt: Attempt,
    /// The address that the admin has given. Requests use only its origin.
    pub(super) url: Url,
    credentials: HeaderMap,
    /// The request for an access token, if the credential is an OAuth client.
    grant: Option<Value>,
    opened: Instant,
    /// The end of the pause that the source has asked for, in Unix milliseconds.
    paused_until_ms: AtomicU64,
}

impl Api {
    pub(super) fn new(url: Url, attempt: Attempt) -> Self {
        Self {
            attempt,
            url,
            credentials: HeaderMap::new(),
            grant: None,
            opened: Instant::now(),
            paused_until_ms: AtomicU64::new(0),
        }
    }

    fn now_ms(&self) -> u64 {
        self.attempt.now_ms + self.opened.elapsed().as_millis() as u64
    }

    /// Returns the end of the latest pause that the source has asked for.
    pub(super) fn paused_until_ms(&self) -> u64 {
        self.paused_until_ms.load(Ordering::Relaxed)
    }

    /// See [`Attempt::skips_broken`].
    pub(super) fn skips_broken(&self) -> bool {
        self.attempt.skips_broken
    }

    /// Makes all requests carry an access token of an OAuth client.
    pub(super) fn authorize_client(&mut self, client_id: &str, secret: &str) {
        self.grant = Some(oauth::grant(client_id, secret));
    }

    /// Adds a header with a credential to all requests. `name` must be in lowercase.
    pub(super) fn authorize(&mut self, name: &'static str, value: &str) -> Result<(), Refusal> {
        let mut value = HeaderValue::from_str(value)
            .map_err(|_| field_invalid("token", "has a character that no token has"))?;
        value.set_sensitive(true);
        self.credentials.insert(HeaderName::from_static(name), value);
        Ok(())
    }

    pub(super) fn host(&self) -> &str {
        self.url.host_str().unwrap_or_default()
    }

    /// Returns a resource without which the import cannot continue.
    pub(super) async fn get(&self, path: &str, query: Query<'_>) -> Result<Value, SourceError> {
        let response = self.send(path, query).await?;
        self.read_json(response).await
    }

    /// Returns a resource, or `None` if it is missing or forbidden, or if it keeps causing an internal
    /// error at a source that otherwise works.
    pub(super) async fn find(
        &self,
        path: &str,
        query: Query<'_>,
    ) -> Result<Option<Value>, SourceError> {
        for _ in 0..INTERNAL_ERRORS_MAX {
            let response = self.send(path, query).await?;
            match response.status().as_u16() {
                403 | 404 | 410 => break,
                500 if self.skips_broken() => {}
                _ => return self.read_json(response).await.map(Some),
            }
        }
        Ok(None)
    }

    /// Like [`Self::find`], for the next page of a thread. A failure would lose the `pages_read`, and a
    /// long thread would never be complete, so this waits for a rate limit once they are worth it.
    pub(super) async fn find_next(
        &self,
        path: &str,
        query: Query<'_>,
        pages_read: usize,
    ) -> Result<Option<Value>, SourceError> {
        let patience = WAIT_PER_PAGE * pages_read as u32;
        for _ in 0..WAITS_MAX {
            match self.find(path, query).await {
                Err(SourceError::RateLimited(pause)) if pause <= patience => sleep(pause).await,
                result => return result,
            }
        }
        self.find(path, query).await
    }

    fn url_of(&self, path: &str) -> Url {
        let mut url = self.url.clone();
        url.set_path(path);
        url.set_query(None);
        url
    }

    async fn send(&self, path: &str, query: Query<'_>) -> Result<Response, SourceError> {
        let request = || {
            let request = self.attempt.client.get(self.url_of(path)).query(query);
            request.header(ACCEPT, "application/json").timeout(REQUEST_TIMEOUT)
        };
        self.send_authorized(request).await
    }

    /// Sends a request to the source's own origin. It gets a new access token if the source refuses
    /// the current one, which can be revoked or can expire early.
    async fn send_authorized(
        &self,
        request: impl Fn() -> RequestBuilder + Send,
    ) -> Result<Response, SourceError> {
        let mut refused = None;
        let mut renewals = 0;
        loop {
            let token = self.access_token(refused.as_ref()).await?;
            let mut headers = self.credentials.clone();
            headers.extend(token.clone().map(|token| (AUTHORIZATION, token)));
            let response = self.send_unless_paused(request().headers(headers)).await?;
            let is_refused = response.status() == StatusCode::UNAUTHORIZED;
            if !is_refused || token.is_none() || renewals == RENEWALS_MAX {
                return Ok(response);
            }
            refused = token;
            renewals += 1;
        }
    }

    /// Sends a request, unless the source has asked any request for a pause that has not ended.
    async fn send_unless_paused(&self, request: RequestBuilder) -> Result<Response, SourceError> {
        let pause_ms = self.paused_until_ms().saturating_sub(self.now_ms());
        if pause_ms > 0 {
            return Err(SourceError::RateLimited(Duration::from_millis(pause_ms)));
        }
        let response = request.send().await.map_err(|error| connection_error(&error))?;
        let Some(pause) = self.requested_pause(&response) else { return Ok(response) };
        self.paused_until_ms.fetch_max(self.now_ms() + pause.as_millis() as u64, Ordering::Relaxed);
        Err(SourceError::RateLimited(pause))
    }

    /// Returns an access token other than the `refused` one, or `None` without an OAuth client.
    async fn access_token(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<Option<HeaderValue>, SourceError> {
        let Some(grant) = &self.grant else { return Ok(None) };
        let mut cached = self.attempt.tokens.lock().await;
        let asked_ms = self.now_ms();
        cached.take_if(|token| token.renew_ms <= asked_ms || Some(&token.header) == refused);
        if cached.is_none() {
            let request = self.attempt.client.post(self.url_of("/oauth/tokens")).json(grant);
            let response = self.send_unless_paused(request.timeout(REQUEST_TIMEOUT)).await?;
            if matches!(response.status().as_u16(), 400 | 401 | 403) {
                let body = read_body(response, RESPONSE_BYTES_MAX).await?;
                let answer = serde_json::from_slice(&body).unwrap_or_default();
                return Err(SourceError::Refused(oauth::describe_refusal(self.host(), &answer)));
            }
            let token = AccessToken::read(&self.read_json(response).await?, asked_ms);
            let missing = || SourceError::Unavailable(format!("{} issues no token", self.host()));
            *cached = Some(token.ok_or_else(missing)?);
        }
        Ok(cached.as_ref().map(|token| token.header.clone()))
    }

    async fn read_json(&self, response: Response) -> Result<Value, SourceError> {
        let host = self.host();
        let status = response.status();
        if status == StatusCode::UNAUTHORIZED {
            let problem = format!("{host} does not accept the token, which may have expired");
            return Err(SourceError::Refused(problem));
        }
        if !status.is_success() {
            let path = response.url().path();
            return Err(status_error(status, format!("{host} answers {status} for {path}")));
        }
        let body = read_body(response, RESPONSE_BYTES_MAX).await?;
        // A proxy can answer with a page of its own while the source is down.
        serde_json::from_slice(&body)
            .map_err(|_| SourceError::Unavailable(format!("{host} does not answer with JSON")))
    }

    fn requested_pause(&self, response: &Response) -> Option<Duration> {
        let header = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let pause = header.and_then(|value| parse_retry_after(value, self.now_ms() / 1000));
        match (response.status().as_u16(), pause) {
            (429 | 503, Some(pause)) => Some(pause.clamp(PAUSE_MIN, PAUSE_MAX)),
            (429, None) => Some(PAUSE_DEFAULT),
            _ => None,
        }
    }

    /// Returns the content of a file. `address` may be relative to the source.
    pub(super) async fn download(
        &self,
        address: &str,
        bytes_max: usize,
    ) -> Result<Bytes, SourceError> {
        self.follow(address, bytes_max).await.map(|(_, content)| content)
    }

    /// Like [`Self::download`], and also returns the address that the redirects have led to.
    pub(super) async fn follow(
        &self,
        address: &str,
        bytes_max: usize,
    ) -> Result<(Url, Bytes), SourceError> {
        let mut url = resolve(&self.url, address)?;
        for _ in 0..=REDIRECTS_MAX {
            let is_own = url.origin() == self.url.origin();
            let is_authorized = is_own && (self.grant.is_some() || !self.credentials.is_empty());
            // Zendesk leads to its sign-in page, which must not be stored in place of the file.
            if is_authorized && SIGN_IN_PATHS.iter().any(|path| url.path().starts_with(path)) {
                return Err(SourceError::Denied(format!("{FILE_STATUS_PROBLEM} with a sign-in")));
            }
            let request = || self.attempt.client.get(url.clone()).timeout(DOWNLOAD_TIMEOUT);
            let response = if is_own {
                self.send_authorized(request).await?
            } else {
                request().send().await.map_err(|error| connection_error(&error))?
            };
            let status = response.status();
            if status.is_success() {
                return Ok((url, read_body(response, bytes_max).await?));
            }
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| status.is_redirection()) else {
                let problem = format!("{FILE_STATUS_PROBLEM} {status}");
                return Err(match (status.as_u16(), self.requested_pause(&response)) {
                    (_, Some(pause)) => SourceError::RateLimited(pause),
                    (401 | 403 | 404, _) if is_authorized => SourceError::Denied(problem),
                    _ => status_error(status, problem),
                });
            };
            url = resolve(&url, location)?;
        }
        Err(SourceError::Refused("the file's server redirects too often".to_owned()))
    }

    /// Reads threads in order, a few at a time, and returns how many it has added to `batch`.
    ///
    /// It stops at the first failure, so that a rate limit does not undo the reads before it.
    ///
    /// # Errors
    /// Fails only if the first read fails.
    pub(super) async fn read_threads<F>(
        &self,
        mut reads: Vec<F>,
        batch: &mut Batch,
    ) -> Result<usize, SourceError>
    where
        F: Future<Output = Result<Batch, SourceError>>,
    {
        if self.skips_broken() {
            reads.truncate(1);
        }
        let mut done = 0;
        while !reads.is_empty() {
            let later = reads.split_off(reads.len().min(PARALLEL_THREADS));
            for result in join_all(std::mem::replace(&mut reads, later)).await {
                match result {
                    Ok(found) => batch.append(found),
                    Err(error) if done == 0 => return Err(error),
                    Err(_) => return Ok(done),
                }
                done += 1;
            }
        }
        Ok(done)
    }
}

fn status_error(status: StatusCode, problem: String) -> SourceError {
    match status.as_u16() {
        408 | 500..=599 => SourceError::Unavailable(problem),
        _ => SourceError::Refused(problem),
    }
}

fn resolve(base: &Url, address: &str) -> Result<Url, SourceError> {
    let invalid = || SourceError::Refused("the file has no valid http or https address".to_owned());
    let url = base.join(address).map_err(|_| invalid())?;
    // The signature in a storage service's address can make it longer than a setting may be.
    let mut unsigned = url.clone();
    unsigned.set_query(None);
    parse_url(unsigned.as_str()).map_err(|_| invalid())?;
    Ok(url)
}

/// Describes a failed connection. An address that the guard refuses will never work.
fn connection_error(error: &reqwest::Error) -> SourceError {
    let cause = root_cause(error);
    let is_refused = [AddressError::Private, AddressError::Reserved]
        .iter()
        .any(|refusal| cause.contains(&refusal.to_string()));
    if is_refused {
        SourceError::Refused(cause)
    } else {
        SourceError::Unavailable(format!("the connection failed: {cause}"))
    }
}

async fn read_body(mut response: Response, bytes_max: usize) -> Result<Bytes, SourceError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| connection_error(&error))? {
        if body.len() + chunk.len() > bytes_max {
            let problem = format!("the content is larger than {bytes_max} bytes");
            return Err(SourceError::Refused(problem));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

/// Parses a cursor. The empty cursor of the first page is the default.
pub(super) fn parse_cursor<C>(cursor: &str) -> Result<C, SourceError>
where
    C: Default + serde::de::DeserializeOwned,
{
    if cursor.is_empty() {
        return Ok(C::default());
    }
    let problem = "the import was started by another version; start it again";
    serde_json::from_str(cursor).map_err(|_| SourceError::Refused(problem.to_owned()))
}

/// Returns the percentage after `done` of `total` items, in a stage that spans `start` to `end`.
pub(super) fn percent(start: u32, end: u32, done: u64, total: u64) -> u32 {
    let span = u64::from(end - start);
    start + (span * done).checked_div(total).unwrap_or(0).min(span) as u32
}
