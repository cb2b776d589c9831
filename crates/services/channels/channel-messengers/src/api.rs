//! The HTTP client of one channel account, and the options that all adapters share.

use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{
    Capabilities, OptionError, OptionSpec, Options, OutboundFile, OutboundMessage, ProviderError,
    formatting,
};
use http::header::{LOCATION, RETRY_AFTER};
use outbound::address_guard::AddressPolicy;
use outbound::http::{parse_retry_after, root_cause};
use platform::{Env, Opaque};
use reqwest::multipart::Part;
use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use url::Url;

use crate::inbound;

/// The longest response of an API call. A full page of Telegram updates is the largest.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
const REDIRECTS_MAX: usize = 3;
/// The delay after HTTP 429 if the provider names none.
const DELAY_DEFAULT: Duration = Duration::from_secs(5);
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// The option that names a private CA.
pub(crate) const CA_FILE: OptionSpec = OptionSpec::optional(
    "ca_file",
    "",
    "A PEM file on every node with the CAs to trust in place of the system's.",
);

/// Describes the option that sets the provider's base URL.
pub(crate) const fn api_url(default: &'static str) -> OptionSpec {
    OptionSpec::optional("api_url", default, "The base URL of the provider's API.")
}

/// Describes the option that sets the time between probes.
pub(crate) const fn probe_interval_ms(default: &'static str) -> OptionSpec {
    let description = "The time between two health probes from one site, in milliseconds.";
    OptionSpec::optional("probe_interval_ms", default, description)
}

/// Returns true if `text` cannot change the structure of a URL in which it is a path segment.
pub(crate) fn is_path_segment(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_:.".contains(&byte);
    !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_plain)
}

/// Returns an option that becomes part of a URL's path.
pub(crate) fn path_option(options: &Options, name: &str) -> Result<String, OptionError> {
    let value = options.get(name);
    let invalid = || OptionError::new(name, "may contain only letters, digits and `-_:.`");
    is_path_segment(value).then(|| value.to_owned()).ok_or_else(invalid)
}

/// Calls one provider's API.
pub(crate) struct Api {
    pub(crate) client: Opaque<reqwest::Client>,
    pub(crate) base: Url,
    probe_interval: Duration,
    pub(crate) env: Env,
}

impl Api {
    /// Creates a client from the options `api_url`, `ca_file` and `probe_interval_ms`.
    pub(crate) async fn new(options: &Options, env: &Env) -> Result<Self, OptionError> {
        let expected = "an HTTP or HTTPS URL without a user, query or fragment";
        let base: Url = options.parse("api_url", expected)?;
        let has_extras = !base.username().is_empty()
            || base.password().or(base.query()).or(base.fragment()).is_some();
        if has_extras || !matches!(base.scheme(), "http" | "https") {
            return Err(OptionError::new("api_url", format!("must be {expected}")));
        }
        let interval_ms = options.get("probe_interval_ms").parse().ok();
        let interval_ms = interval_ms
            .filter(|ms| (100..=3_600_000).contains(ms))
            .ok_or_else(|| OptionError::new("probe_interval_ms", "must be from 100 to 3600000"))?;
        let unreadable = || OptionError::new("ca_file", "must name a PEM file with certificates");
        let policy = AddressPolicy::of(options.allows_private_host());
        let builder = outbound::http::client(env, "ca_file", options.get("ca_file"), policy).await;
        let builder = builder.map_err(|_| unreadable())?;
        Ok(Self {
            client: Opaque::new(builder.build().map_err(|_| unreadable())?),
            base,
            probe_interval: Duration::from_millis(interval_ms),
            env: env.clone(),
        })
    }

    /// Describes a provider that calls a webhook and limits only the length of a text.
    pub(crate) fn capabilities(&self, text_bytes_max: usize) -> Capabilities {
        Capabilities {
            polls: false,
            reply_window: None,
            reply_quota: None,
            text_bytes_max,
            combines_files: false,
            templates: false,
            sender_is_forgeable: false,
            probe_interval: self.probe_interval,
        }
    }

    /// Returns the URL of `path`, which is relative to the base URL.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.base.as_str().trim_end_matches('/'))
    }

    pub(crate) fn get(&self, path: &str) -> RequestBuilder {
        self.client.get(self.url(path))
    }

    pub(crate) fn post(&self, path: &str) -> RequestBuilder {
        self.client.post(self.url(path))
    }

    /// Returns the wall clock in Unix seconds.
    pub(crate) fn now_s(&self) -> u64 {
        self.env.clock.now_ms() / 1_000
    }

    /// Sends a request, and returns the response whatever its status is.
    pub(crate) async fn call(&self, request: RequestBuilder) -> Result<Reply, ProviderError> {
        let response = request.send().await.map_err(unreachable)?;
        let mut reply = self.head_of(&response);
        let body = read(response, RESPONSE_BYTES_MAX).await?;
        let body = body.ok_or_else(|| unavailable("the provider's response is too large"))?;
        reply.is_empty = body.is_empty();
        reply.json = inbound::parse_json(&body);
        Ok(reply)
    }

    /// Downloads a file. A redirect is followed without the request's headers, and only if
    /// [`Self::is_trusted`] accepts its target.
    pub(crate) async fn download(
        &self,
        mut request: RequestBuilder,
        domains: &[&str],
        bytes_max: usize,
    ) -> Result<Bytes, ProviderError> {
        for _ in 0..=REDIRECTS_MAX {
            let response = request.send().await.map_err(unreachable)?;
            match response.status().as_u16() {
                200 => {
                    let too_large = || oversized_file(bytes_max);
                    return read(response, bytes_max).await?.ok_or_else(too_large);
                }
                301..=303 | 307 | 308 => {
                    let target = (response.headers().get(LOCATION))
                        .and_then(|location| response.url().join(location.to_str().ok()?).ok())
                        .filter(|target| self.is_trusted(target, domains));
                    request = self.client.get(target.ok_or_else(foreign_file)?);
                }
                400 | 404 | 410 => return Err(missing_file()),
                _ => return Err(self.head_of(&response).unexpected()),
            }
        }
        Err(refused("the file's address redirects too often"))
    }

    /// Returns true if `url` has the base URL's origin, or uses HTTPS within one of `domains`.
    pub(crate) fn is_trusted(&self, url: &Url, domains: &[&str]) -> bool {
        let host = url.domain().unwrap_or_default();
        let is_within = |domain: &&str| {
            let prefix = host.strip_suffix(*domain);
            prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
        };
        url.origin() == self.base.origin()
            || (url.scheme() == "https" && url.port().is_none() && domains.iter().any(is_within))
    }

    fn head_of(&self, response: &Response) -> Reply {
        let retry_after = response.headers().get(RETRY_AFTER);
        Reply {
            status: response.status().as_u16(),
            retry_after: retry_after
                .and_then(|value| parse_retry_after(value.to_str().ok()?, self.now_s())),
            is_empty: true,
            json: Value::Null,
        }
    }
}

/// A provider's response.
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    /// True if there was no body.
    pub(crate) is_empty: bool,
    /// The body, or `Null` if it is not JSON.
    pub(crate) json: Value,
}

impl Reply {
    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the delay that the provider asked for, limited to between a second and an hour.
    pub(crate) fn delay(&self) -> ProviderError {
        let delay = self.retry_after.unwrap_or(DELAY_DEFAULT);
        ProviderError::RetryAfter(delay.clamp(DELAY_MIN, DELAY_MAX))
    }

    /// Returns the error for a response that the provider's protocol does not explain. It is never
    /// `Refused`, so a proxy's error page cannot make a message fail permanently.
    pub(crate) fn unexpected(&self) -> ProviderError {
        match self.status {
            429 => self.delay(),
            200..=299 => malformed(),
            401 => unavailable("the provider refused the credentials (HTTP status 401)"),
            status => unavailable(format!("the provider responded with HTTP status {status}")),
        }
    }
}

/// Reads a body, or returns `None` if it exceeds `bytes_max`.
async fn read(mut response: Response, bytes_max: usize) -> Result<Option<Bytes>, ProviderError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
        if body.len() + chunk.len() > bytes_max {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body.into()))
}

fn unreachable(error: reqwest::Error) -> ProviderError {
    let cause = root_cause(&error.without_url());
    unavailable(format!("cannot reach the provider: {cause}"))
}

pub(crate) fn unavailable(reason: impl Into<String>) -> ProviderError {
    ProviderError::Unavailable(reason.into())
}

pub(crate) fn refused(reason: impl Into<String>) -> ProviderError {
    ProviderError::Refused(reason.into())
}

pub(crate) fn malformed() -> ProviderError {
    unavailable("the provider's response is malformed")
}

pub(crate) fn oversized_file(bytes_max: usize) -> ProviderError {
    refused(format!("the file exceeds {bytes_max} bytes"))
}

pub(crate) fn missing_file() -> ProviderError {
    refused("the provider no longer has the file")
}

pub(crate) fn foreign_file() -> ProviderError {
    refused("the file's address does not belong to the provider")
}

/// Converts the error of a call that concerns the whole account, and so cannot refuse a message.
pub(crate) fn as_outage(error: ProviderError) -> ProviderError {
    match error {
        ProviderError::Refused(reason) => ProviderError::Unavailable(reason),
        other => other,
    }
}

/// Returns a message's file, if the message consists of nothing else.
pub(crate) fn lone_file(message: &OutboundMessage) -> Option<&OutboundFile> {
    match message.files.as_slice() {
        [file] if message.text.is_empty() => Some(file),
        _ => None,
    }
}

/// Returns a file as a part of a multipart form.
pub(crate) fn file_part(file: &OutboundFile) -> Result<Part, ProviderError> {
    Part::stream_with_length(file.bytes.clone(), file.bytes.len() as u64)
        .file_name(file.name.clone())
        .mime_str(&file.content_type)
        .map_err(|_| refused("the file's type is malformed"))
}

/// Returns `text` followed by a link to each of a message's files, for files that a provider cannot
/// carry. `text` is the message's text in the provider's formatting.
pub(crate) fn with_links(text: String, message: &OutboundMessage) -> Result<String, ProviderError> {
    let mut lines = Vec::from_iter((!text.is_empty()).then_some(text));
    for file in &message.files {
        if file.url.is_empty() {
            return Err(refused("this channel cannot carry the file"));
        }
        lines.push(format!("{}: {}", file.name, file.url));
    }
    Ok(lines.join("\n"))
}

/// Returns a message's text without formatting, followed by a link to each file.
pub(crate) fn plain_text(message: &OutboundMessage) -> Result<String, ProviderError> {
    with_links(formatting::strip(&message.text), message)
}
