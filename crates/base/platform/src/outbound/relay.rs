//! Makes the HTTP client use the connections that a [`Guard`] opens through the proxy.
//!
//! The client's own support for proxies sends them host names, which they resolve a second time. It
//! accepts no connection from its caller either, but it does ask a resolver for the address of its
//! proxy. Each proxied request therefore names a proxy whose host name encodes the [`Target`]. Resolving
//! that name opens the connection, and returns a loopback port that relays it to one client.

use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep_until, timeout_at};
use url::{Host, Url};

use crate::outbound::address_guard::{AddressError, AddressPolicy, Guard};
use crate::outbound::proxy::{self, Proxy, Scheme};
use crate::real::Tcp;
use crate::{BoxConn, Listener, Network as _};

/// The end of the host names that encode a target.
const TARGET_SUFFIX: &str = ".target.invalid";
/// A host name that the resolver always refuses.
const REFUSED_HOST: &str = "refused.invalid";
/// How long a relay waits for the client, which connects at once unless its request was canceled.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest time between two warnings of one client.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The server of a proxied request.
pub(crate) struct Target {
    scheme: Scheme,
    /// `host:port`.
    address: String,
}

impl Target {
    fn of(url: &Url) -> Self {
        Self { scheme: Scheme::of(url.as_str()), address: proxy::host_and_port(url) }
    }

    /// Returns the host name that stands for the server of `url`.
    pub(crate) fn encode(url: &Url) -> String {
        let origin = url.origin().ascii_serialization();
        let hex = origin.bytes().fold(String::new(), |mut hex, byte| {
            let _ = write!(hex, "{byte:02x}");
            hex
        });
        hex + TARGET_SUFFIX
    }

    fn decode(name: &str) -> Option<Self> {
        let hex = name.strip_suffix(TARGET_SUFFIX)?;
        let byte_at = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok().map(char::from);
        let origin: Option<String> = (0..hex.len()).step_by(2).map(byte_at).collect();
        Some(Self::of(&origin?.parse().ok()?))
    }
}

impl Guard {
    /// Makes an HTTP client connect only to allowed addresses, and use the proxy.
    pub(crate) fn protect(self, builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder {
        let has_proxy = !self.proxy.http.is_empty() || !self.proxy.https.is_empty();
        if self.policy == AddressPolicy::Any && !has_proxy {
            return builder.no_proxy();
        }
        let guard = self.clone();
        let choose = reqwest::Proxy::custom(move |url| guard.proxy_url(url));
        builder.no_proxy().proxy(choose).dns_resolver(self)
    }

    /// Returns the URL that the client takes for its proxy, or `None` for a direct connection.
    fn proxy_url(&self, url: &Url) -> Option<String> {
        // The client does not ask its resolver about a URL that has an IP address. A request to a
        // refused one is therefore diverted to a proxy whose name the resolver refuses.
        let is_allowed = match url.host() {
            Some(Host::Domain(name)) => !name.ends_with(TARGET_SUFFIX),
            Some(Host::Ipv4(ip)) => self.policy.check(ip.into()).is_ok(),
            Some(Host::Ipv6(ip)) => self.policy.check(ip.into()).is_ok(),
            None => false,
        };
        if !is_allowed {
            return Some(format!("http://{REFUSED_HOST}"));
        }
        let target = Target::of(url);
        if !proxy::applies(&self.proxy, target.scheme, &target.address) {
            return None;
        }
        // In a tunnel, the client's header with the credentials would reach the server.
        let proxy = Proxy::parse(&self.proxy, target.scheme).ok();
        let credentials =
            proxy.filter(|_| self.forwards(&target)).and_then(|proxy| proxy.credentials);
        let user = credentials.map_or(String::new(), |credentials| credentials + "@");
        Some(format!("http://{user}{}", Target::encode(url)))
    }

    /// Returns true if the proxy receives the requests themselves. Most proxies expect that for plain
    /// HTTP, and refuse a tunnel to port 80.
    fn forwards(&self, target: &Target) -> bool {
        target.scheme == Scheme::Http && self.sends_names()
    }

    /// Connects to a target, and returns the address at which the client gets the connection.
    async fn relay(&self, target: Target) -> io::Result<SocketAddr> {
        let far = if self.forwards(&target) {
            self.check_name(&target.address).await?;
            Proxy::parse(&self.proxy, target.scheme)?.connect(&*self.network).await?
        } else {
            self.connect(target.scheme, &target.address).await?
        };
        let mut listener = Tcp.listen((Ipv4Addr::LOCALHOST, 0).into()).await?;
        let address = listener.local_addr()?;
        let task = async move {
            let deadline = Instant::now() + ACCEPT_TIMEOUT;
            let accepted = timeout_at(deadline, accept(&mut *listener, target.scheme)).await;
            // Another process can connect first. It must not then get the port, and with it the
            // client's request and the proxy's password.
            let hold_port = async move {
                sleep_until(deadline).await;
                drop(listener);
            };
            let relay = async move { copy(accepted??, far).await };
            if let ((), Err(error)) = futures::future::join(hold_port, relay).await {
                tracing::debug!(%error, "a connection through the proxy has ended");
            }
        };
        self.executor.spawn("proxy relay", task).detach();
        Ok(address)
    }

    /// Answers the client's question for the addresses of a host name.
    pub(crate) async fn addresses_of(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Some(target) = Target::decode(name) {
            // Some libraries leave the cause out of their errors.
            let warn = |error: &io::Error| {
                if self.warnings.is_due(WARNING_INTERVAL) {
                    tracing::warn!(%error, "cannot connect through the proxy");
                }
            };
            return Ok(vec![self.relay(target).await.inspect_err(warn)?]);
        }
        match (name, self.policy) {
            (REFUSED_HOST, AddressPolicy::Public) => Err(AddressError::Private.into()),
            (REFUSED_HOST, _) => Err(AddressError::Reserved.into()),
            _ => Ok(self.lookup(&format!("{name}:0")).await?),
        }
    }
}

impl Resolve for Guard {
    fn resolve(&self, name: Name) -> Resolving {
        let guard = self.clone();
        Box::pin(async move {
            let addresses = guard.addresses_of(name.as_str()).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// Returns the first connection of `listener`, once it is ready for the server's bytes.
async fn accept(listener: &mut dyn Listener, scheme: Scheme) -> io::Result<BoxConn> {
    let (mut near, _) = listener.accept().await?;
    if scheme == Scheme::Https {
        // The client asks for the tunnel that is already open.
        let mut last_bytes = 0;
        while last_bytes != u32::from_be_bytes(*b"\r\n\r\n") {
            last_bytes = (last_bytes << 8) | u32::from(near.read_u8().await?);
        }
        near.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        near.flush().await?;
    }
    Ok(near)
}

/// Joins two connections, until one of them ends.
async fn copy(mut near: BoxConn, mut far: BoxConn) -> io::Result<()> {
    let (mut from_near, mut to_near) = tokio::io::split(&mut near);
    let (mut from_far, mut to_far) = tokio::io::split(&mut far);
    // An HTTP client never closes only one direction, and a proxy may never close the other.
    let copied = tokio::select! {
        biased;
        copied = tokio::io::copy(&mut from_far, &mut to_near) => copied,
        copied = tokio::io::copy(&mut from_near, &mut to_far) => copied,
    };
    copied.map(drop)
}
