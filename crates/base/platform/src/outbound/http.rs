//! The HTTP client for external services, such as identity providers and webhook endpoints.
//!
//! Unlike the rest of a node, this client opens its own sockets, so the simulation cannot run it.

use std::error::Error;
use std::io;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::sync::OnceCell;

use crate::Env;
use crate::outbound::address_guard::{AddressPolicy, Guard};
use crate::trace::{self, SpanKind};

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest delay that [`asked_delay`] returns.
const DELAY_MAX: Duration = Duration::from_secs(3_600);
const ERROR_CHARS_MAX: usize = 160;

/// Returns a builder for a client that connects only to the addresses that `policy` allows, follows
/// no redirects and uses the node's proxy. The caller sets the request timeout.
///
/// The client trusts the CA certificates in `ca_file`, or the system's if the name is empty. `key`
/// is the configuration key that names the file. On a system without CA certificates, the client
/// can use only plain HTTP.
///
/// # Errors
/// Fails if `ca_file` is set and cannot be read.
pub async fn client(
    env: &Env,
    key: &str,
    ca_file: &str,
    policy: AddressPolicy,
) -> io::Result<reqwest::ClientBuilder> {
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls_config(env, key, ca_file).await?)
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .user_agent(concat!("antiphon/", env!("CARGO_PKG_VERSION")));
    Ok(Guard::new(env, policy).protect(builder))
}

/// Returns a builder for a client of the command line, which uses the proxy of its environment.
///
/// # Panics
/// Panics if called outside a Tokio runtime.
pub fn command_line_client() -> reqwest::ClientBuilder {
    // This fails only if a provider is installed already.
    drop(rustls::crypto::ring::default_provider().install_default());
    Guard::for_command_line().protect(reqwest::Client::builder())
}

/// A service's clients for addresses from the API, which are created on first use.
///
/// Settings with and without `allow_private_host` share no client, so neither can reuse a connection
/// of the other.
#[derive(Default)]
pub struct Clients {
    public: OnceCell<reqwest::Client>,
    private: OnceCell<reqwest::Client>,
}

impl Clients {
    /// Returns the client for a setting. `ca_file` is the value of `webhooks.ca_file`.
    ///
    /// # Errors
    /// Fails if `ca_file` is set and cannot be read.
    pub async fn get(
        &self,
        env: &Env,
        ca_file: &str,
        allow_private_host: bool,
    ) -> io::Result<&reqwest::Client> {
        let cell = if allow_private_host { &self.private } else { &self.public };
        let policy = AddressPolicy::of(allow_private_host);
        let create = || async {
            let builder = client(env, "webhooks.ca_file", ca_file, policy).await?;
            builder.build().map_err(io::Error::other)
        };
        cell.get_or_try_init(create).await
    }
}

/// Returns the TLS configuration that [`client`] uses, for protocols other than HTTP.
///
/// # Errors
/// Fails if `ca_file` is set and cannot be read.
pub async fn tls_config(env: &Env, key: &str, ca_file: &str) -> io::Result<rustls::ClientConfig> {
    let pem = match crate::outbound::ca_roots::read(env, key, ca_file).await {
        Err(_) if ca_file.is_empty() => bytes::Bytes::new(),
        read => read?,
    };
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    let provider = rustls::crypto::ring::default_provider();
    Ok(rustls::ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// Sends a request. In traced work, the wait for the response's head is a span named `span_name`.
/// The span has no URL, which can hold a credential.
///
/// # Errors
/// Fails if no response arrives.
pub async fn send(
    span_name: &str,
    request: reqwest::RequestBuilder,
) -> reqwest::Result<reqwest::Response> {
    let span = trace::start_child(span_name, SpanKind::Client);
    let result = request.send().await;
    if let Some(mut span) = span {
        match result.as_ref().map(reqwest::Response::status) {
            Ok(status) => {
                span.set_number("http.response.status_code", status.as_u16().into());
                if !status.is_success() {
                    span.set_error("refused");
                }
            }
            Err(_) => span.set_error("unavailable"),
        }
    }
    result
}

/// Reads a response body of at most `bytes_max` bytes.
///
/// # Errors
/// Fails if the body is longer, or if the connection fails.
pub async fn read_body(mut response: reqwest::Response, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(io::Error::other)? {
        if body.len() + chunk.len() > bytes_max {
            return Err(io::Error::other(format!("the response exceeds {bytes_max} bytes")));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Returns the delay that a response asks for with `Retry-After`, up to an hour. It is zero without
/// that header. `now_s` is the Unix time in seconds.
pub fn asked_delay(response: &reqwest::Response, now_s: u64) -> Duration {
    let header = response.headers().get(reqwest::header::RETRY_AFTER);
    let delay = header.and_then(|value| parse_retry_after(value.to_str().ok()?, now_s));
    delay.unwrap_or_default().min(DELAY_MAX)
}

/// Parses a `Retry-After` header, which is a number of seconds or an HTTP date.
pub fn parse_retry_after(value: &str, now_s: u64) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let parser = jiff::fmt::rfc2822::DateTimeParser::new();
    let at_s = u64::try_from(parser.parse_timestamp(value).ok()?.as_second()).ok()?;
    Some(Duration::from_secs(at_s.saturating_sub(now_s)))
}

/// Describes the innermost cause of an error, such as a refused connection, in at most 160
/// characters.
pub fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}
