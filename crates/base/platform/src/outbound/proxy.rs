//! The outbound proxy: which connections use it, and the `CONNECT` request that opens a tunnel.
//!
//! Invariant: no message contains a proxy's URL, which can have a password. They name its host and port.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use url::Url;

use crate::{BoxConn, Network, ProxySettings};

/// How long the proxy may take to open a tunnel. The HTTP client's limit is a second longer, so that
/// the error names the proxy.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum size of the head of the proxy's response.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Which proxy variable applies to a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// `HTTP_PROXY`, for `http://` URLs.
    Http,
    /// `HTTPS_PROXY`, for everything else.
    Https,
}

impl Scheme {
    /// Returns the scheme of a URL.
    pub fn of(url: &str) -> Self {
        if url.starts_with("http://") { Self::Http } else { Self::Https }
    }

    fn value_in(self, settings: &ProxySettings) -> &str {
        match self {
            Self::Http => &settings.http,
            Self::Https => &settings.https,
        }
    }

    fn variable(self) -> &'static str {
        match self {
            Self::Http => "HTTP_PROXY",
            Self::Https => "HTTPS_PROXY",
        }
    }
}

/// Returns the `host:port` of each proxy that is set.
///
/// # Errors
/// Fails if a variable's value is not usable. The connections that it applies to then fail too.
pub fn addresses(settings: &ProxySettings) -> io::Result<Vec<String>> {
    let mut addresses = Vec::new();
    for scheme in [Scheme::Https, Scheme::Http] {
        if !scheme.value_in(settings).is_empty() {
            addresses.push(Proxy::parse(settings, scheme)?.address);
        }
    }
    addresses.dedup();
    Ok(addresses)
}

/// Returns true if a connection to `address`, which is `host:port`, uses a proxy. One to this
/// machine never does, because the proxy would connect to itself.
pub(crate) fn applies(settings: &ProxySettings, scheme: Scheme, address: &str) -> bool {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    let is_local = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
    let is_direct = host.parse().is_ok_and(is_local)
        || is_within(&host, "localhost")
        || settings.no_proxy.split([',', ' ']).any(|entry| is_excluded(entry, &host, port));
    !is_direct && !scheme.value_in(settings).is_empty()
}

/// Matches an entry of `NO_PROXY`: `*`, a network, or a domain or an address with an optional port.
fn is_excluded(entry: &str, host: &str, port: &str) -> bool {
    let ip = host.parse::<IpAddr>().ok();
    if let Ok(network) = entry.parse::<IpNet>() {
        return ip.is_some_and(|ip| network.contains(&ip));
    }
    let name = match entry.rsplit_once(':') {
        Some((name, wanted)) if wanted == port && entry.parse::<IpAddr>().is_err() => name,
        _ => entry,
    };
    match ip {
        _ if name == "*" => true,
        Some(ip) => name.trim_matches(['[', ']']).parse() == Ok(ip),
        None => is_within(host, &name.trim_matches(['*', '.']).to_ascii_lowercase()),
    }
}

fn is_within(host: &str, domain: &str) -> bool {
    let subdomain = host.strip_suffix(domain).filter(|_| !domain.is_empty());
    subdomain.is_some_and(|subdomain| subdomain.is_empty() || subdomain.ends_with('.'))
}

/// An HTTP proxy. Its own address is the operator's choice, so no policy applies to it.
pub(crate) struct Proxy {
    /// `host:port`.
    address: String,
    /// `user:password` as in a URL, if there is a user.
    pub(crate) credentials: Option<String>,
    scheme: Scheme,
}

impl Proxy {
    pub(crate) fn parse(settings: &ProxySettings, scheme: Scheme) -> io::Result<Self> {
        let text = scheme.value_in(settings);
        let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        // With a `/`, `?` or `#` in the password, a part of it would be taken for the host.
        let is_plain = |url: &Url| &url[url::Position::BeforePath..] == "/";
        let url = Url::parse(&text).ok().filter(|url| url.scheme() == "http" && is_plain(url));
        let Some(url) = url else {
            let message = format!(
                "{} must have the form http://[USER:PASSWORD@]HOST:PORT, with a percent-encoded \
                 password",
                scheme.variable()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        };
        let user = Some(url.username()).filter(|user| !user.is_empty());
        Ok(Self {
            address: host_and_port(&url),
            credentials: user.map(|user| format!("{user}:{}", url.password().unwrap_or_default())),
            scheme,
        })
    }

    /// Connects to the proxy itself.
    pub(crate) async fn connect(&self, network: &dyn Network) -> io::Result<BoxConn> {
        self.in_time(self.dial(network)).await
    }

    /// Opens a tunnel to `target`, which is `host:port`. If the proxy's rules forbid that, the error
    /// has the kind `PermissionDenied`.
    pub(crate) async fn tunnel(&self, network: &dyn Network, target: &str) -> io::Result<BoxConn> {
        if !target.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the host name is malformed"));
        }
        let opening = async {
            let mut connection = self.dial(network).await?;
            let status = self.request(&mut connection, target).await;
            let status =
                status.map_err(|error| self.failure(error.kind(), "gave no valid response"))?;
            let (kind, problem) = match status {
                200..=299 => return Ok(connection),
                407 => {
                    let variable = self.scheme.variable();
                    let problem = format!("needs a valid user and password in {variable} (407)");
                    (io::ErrorKind::InvalidInput, problem)
                }
                403 => (io::ErrorKind::PermissionDenied, format!("refused {target} (403)")),
                _ => (io::ErrorKind::HostUnreachable, format!("cannot reach {target} ({status})")),
            };
            Err(self.failure(kind, &problem))
        };
        self.in_time(opening).await
    }

    async fn dial(&self, network: &dyn Network) -> io::Result<BoxConn> {
        let dialed = network.dial(&self.address).await;
        dialed.map_err(|error| self.failure(error.kind(), &format!("is unreachable: {error}")))
    }

    async fn in_time(
        &self,
        step: impl Future<Output = io::Result<BoxConn>>,
    ) -> io::Result<BoxConn> {
        let late = |_| self.failure(io::ErrorKind::TimedOut, "did not connect in time");
        timeout(TUNNEL_TIMEOUT, step).await.map_err(late)?
    }

    /// Sends the `CONNECT` request, and returns the status of the response.
    async fn request(&self, connection: &mut BoxConn, target: &str) -> io::Result<u16> {
        let authorization = self.credentials.as_ref().map_or(String::new(), |credentials| {
            let decoded = Vec::from_iter(percent_decode_str(credentials));
            format!("Proxy-Authorization: Basic {}\r\n", STANDARD.encode(decoded))
        });
        let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n");
        connection.write_all(request.as_bytes()).await?;
        connection.flush().await?;
        // A mail server's greeting can follow the head at once, so this reads no further.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == HEAD_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            head.push(connection.read_u8().await?);
        }
        let head = String::from_utf8_lossy(&head);
        let status = head.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1));
        status.and_then(|status| status.parse().ok()).ok_or(io::ErrorKind::InvalidData.into())
    }

    fn failure(&self, kind: io::ErrorKind, problem: &str) -> io::Error {
        io::Error::new(kind, format!("the proxy {} {problem}", self.address))
    }
}

/// Returns the `host:port` of an `http` or `https` URL.
pub(crate) fn host_and_port(url: &Url) -> String {
    let port = url.port_or_known_default().unwrap_or_default();
    format!("{}:{port}", url.host_str().unwrap_or_default())
}
