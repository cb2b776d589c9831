//! What the readers of APIs share: requests, downloads, rate limits and cursors.
//!
//! Invariant: the credentials go only to the source's own origin, also after a redirect.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use outbound::address_guard::{AddressError, parse_url};
use outbound::http::{parse_retry_after, root_cause};
use proto_api::v1::Refusal;
use requests::errors::field_invalid;
use reqwest::header::{ACCEPT, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER};
use reqwest::{Response, StatusCode, Url};
use serde_json::Value;
use tokio::time::Instant;

use crate::source::{Batch, FILE_STATUS_PROBLEM, SourceError};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// The limit for one response: 1,000 tickets, each with a description of 64 KiB.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
const REDIRECTS_MAX: usize = 5;
/// The pause after a rate limit that names none. Both products count requests per minute.
const PAUSE_DEFAULT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// How many internal errors in a row show that the source cannot deliver one item.
const INTERNAL_ERRORS_MAX: usize = 3;
/// How many threads are read at once. At 300 ms for a request, four reach Zendesk's rate limits.
const PARALLEL_THREADS: usize = 4;

/// The names and values of a request's parameters.
pub(super) type Query<'a> = &'a [(&'a str, &'a str)];

/// A JSON API with its credentials.
pub(super) struct Api {
    client: reqwest::Client,
    /// The address that the admin has given. Requests use only its origin.
    pub(super) url: Url,
    credentials: HeaderMap,
    opened: Instant,
    opened_ms: u64,
    /// The end of the pause that the source has asked for, in Unix milliseconds.
    paused_until_ms: AtomicU64,
}

impl Api {
    pub(super) fn new(client: reqwest::Client, url: Url, now_ms: u64) -> Self {
        Self {
            client,
            url,
            credentials: HeaderMap::new(),
            opened: Instant::now(),
            opened_ms: now_ms,
            paused_until_ms: AtomicU64::new(0),
        }
    }

    fn now_ms(&self) -> u64 {
        self.opened_ms + self.opened.elapsed().as_millis() as u64
    }

    /// Makes all requests before a time in Unix milliseconds fail with a rate limit.
    pub(super) fn pause_until(&self, end_ms: u64) {
        self.paused_until_ms.fetch_max(end_ms, Ordering::Relaxed);
    }

    /// Returns the end of the latest pause. A page that ends early passes it on in its cursor.
    pub(super) fn paused_until_ms(&self) -> u64 {
        self.paused_until_ms.load(Ordering::Relaxed)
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

    /// Returns a resource, or `None` if it is missing or forbidden, or if it always causes an
    /// internal error at the source.
    pub(super) async fn find(
        &self,
        path: &str,
        query: Query<'_>,
    ) -> Result<Option<Value>, SourceError> {
        for _ in 0..INTERNAL_ERRORS_MAX {
            let response = self.send(path, query).await?;
            match response.status().as_u16() {
                403 | 404 | 410 => break,
                500 => {}
                _ => return self.read_json(response).await.map(Some),
            }
        }
        Ok(None)
    }

    async fn send(&self, path: &str, query: Query<'_>) -> Result<Response, SourceError> {
        let pause_ms = self.paused_until_ms().saturating_sub(self.now_ms());
        if pause_ms > 0 {
            return Err(SourceError::RateLimited(Duration::from_millis(pause_ms)));
        }
        let mut url = self.url.clone();
        url.set_path(path);
        url.set_query(None);
        let request = self.client.get(url).query(query).headers(self.credentials.clone());
        let request = request.header(ACCEPT, "application/json").timeout(REQUEST_TIMEOUT);
        request.send().await.map_err(|error| connection_error(&error))
    }

    async fn read_json(&self, response: Response) -> Result<Value, SourceError> {
        let host = self.host();
        let status = response.status();
        if status == StatusCode::UNAUTHORIZED {
            return Err(SourceError::Refused(format!("{host} does not accept the token")));
        }
        if !status.is_success() {
            let path = response.url().path();
            let error = self.status_error(&response, format!("{host} answers {status} for {path}"));
            if let SourceError::RateLimited(pause) = &error {
                self.pause_until(self.now_ms() + pause.as_millis() as u64);
            }
            return Err(error);
        }
        let body = read_body(response, RESPONSE_BYTES_MAX).await?;
        // A proxy can answer with a page of its own while the source is down.
        serde_json::from_slice(&body)
            .map_err(|_| SourceError::Unavailable(format!("{host} does not answer with JSON")))
    }

    fn status_error(&self, response: &Response, problem: String) -> SourceError {
        let header = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let pause = header.and_then(|value| parse_retry_after(value, self.now_ms() / 1000));
        match (response.status().as_u16(), pause) {
            (429 | 503, Some(pause)) => SourceError::RateLimited(pause.clamp(PAUSE_MIN, PAUSE_MAX)),
            (429, None) => SourceError::RateLimited(PAUSE_DEFAULT),
            (408 | 500..=599, _) => SourceError::Unavailable(problem),
            _ => SourceError::Refused(problem),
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
            let mut request = self.client.get(url.clone()).timeout(DOWNLOAD_TIMEOUT);
            if url.origin() == self.url.origin() {
                request = request.headers(self.credentials.clone());
            }
            let response = request.send().await.map_err(|error| connection_error(&error))?;
            let status = response.status();
            if status.is_success() {
                return Ok((url, read_body(response, bytes_max).await?));
            }
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| status.is_redirection()) else {
                let problem = format!("{FILE_STATUS_PROBLEM} {status}");
                return Err(self.status_error(&response, problem));
            };
            url = resolve(&url, location)?;
        }
        Err(SourceError::Refused("the file's server redirects too often".to_owned()))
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

/// Reads threads in order, a few at a time, and returns how many it has added to `batch`.
///
/// It stops at the first failure, so that a rate limit does not undo the reads before it.
///
/// # Errors
/// Fails only if the first read fails.
pub(super) async fn read_threads<F>(
    mut reads: Vec<F>,
    batch: &mut Batch,
) -> Result<usize, SourceError>
where
    F: Future<Output = Result<Batch, SourceError>>,
{
    let mut done = 0;
    while !reads.is_empty() {
        let later = reads.split_off(reads.len().min(PARALLEL_THREADS));
        for result in join_all(std::mem::replace(&mut reads, later)).await {
            let found = match result {
                Ok(found) => found,
                Err(error) if done == 0 => return Err(error),
                Err(_) => return Ok(done),
            };
            batch.items.extend(found.items);
            batch.skipped.extend(found.skipped);
            done += 1;
        }
    }
    Ok(done)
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
