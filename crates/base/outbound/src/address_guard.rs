//! Protection against server-side request forgery: the URLs and addresses that webhooks and
//! external bots may have.
//!
//! An IP address in a URL is checked before every request. A host name is checked by the HTTP
//! client's resolver, so a connection uses exactly the addresses that were checked, and changing the
//! DNS record later (DNS rebinding) achieves nothing.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use platform::{BoxConn, Listener, Network};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::{Host, Url};

const URL_BYTES_MAX: usize = 2_048;
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
const NOT_PUBLIC: &str =
    "has no public address; to allow a private one, add it to webhooks.allowed_networks";

/// The IPv4 networks that are not public, from the IANA special-purpose registry (RFC 6890).
const SPECIAL_V4: &[([u8; 4], u32)] = &[
    ([0, 0, 0, 0], 8),
    ([10, 0, 0, 0], 8),
    ([100, 64, 0, 0], 10),
    ([127, 0, 0, 0], 8),
    // Azure serves its host agent on this otherwise public address.
    ([168, 63, 129, 16], 32),
    ([169, 254, 0, 0], 16),
    ([172, 16, 0, 0], 12),
    ([192, 0, 0, 0], 24),
    ([192, 0, 2, 0], 24),
    ([192, 88, 99, 0], 24),
    ([192, 168, 0, 0], 16),
    ([198, 18, 0, 0], 15),
    ([198, 51, 100, 0], 24),
    ([203, 0, 113, 0], 24),
    // Multicast, reserved and broadcast.
    ([224, 0, 0, 0], 3),
];

/// Decides which destinations are allowed. Its errors complete the sentence "The URL ...".
#[derive(Clone)]
pub struct Guard {
    network: Arc<dyn Network>,
    allowed: Arc<[IpNet]>,
}

impl Guard {
    /// Creates a guard that also allows the given addresses and networks.
    pub fn new(network: Arc<dyn Network>, allowed: &[String]) -> io::Result<Self> {
        let parse = |text: &String| {
            let single = |_| text.parse::<IpAddr>().map(IpNet::from);
            text.parse::<IpNet>().or_else(single).map_err(|_| {
                io::Error::other(format!(
                    "webhooks.allowed_networks: \"{text}\" is not an IP address or a network such as 10.1.0.0/16"
                ))
            })
        };
        let allowed = allowed.iter().map(parse).collect::<io::Result<_>>()?;
        Ok(Self { network, allowed })
    }

    /// Parses a URL and checks everything that needs no DNS lookup.
    pub fn parse(&self, text: &str) -> Result<Url, &'static str> {
        if text.len() > URL_BYTES_MAX {
            return Err("is longer than 2048 bytes");
        }
        let url = Url::parse(text)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
            .ok_or("is not a valid http or https URL")?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err("must not contain a user name or a password");
        }
        let is_allowed = match url.host() {
            Some(Host::Domain(_)) => true,
            Some(Host::Ipv4(ip)) => self.allows(ip.into()),
            Some(Host::Ipv6(ip)) => self.allows(ip.into()),
            None => false,
        };
        is_allowed.then_some(url).ok_or(NOT_PUBLIC)
    }

    /// Parses a URL and also checks the current addresses of its host.
    pub async fn check(&self, text: &str) -> Result<Url, &'static str> {
        let url = self.parse(text)?;
        if let Some(host) = url.domain() {
            self.lookup(host).await?;
        }
        Ok(url)
    }

    /// Returns the allowed addresses of a host, with port 0. Fails if there are none.
    async fn lookup(&self, host: &str) -> Result<Vec<SocketAddr>, &'static str> {
        let name = format!("{host}:0");
        let found = tokio::time::timeout(RESOLVE_TIMEOUT, self.network.resolve(&name)).await;
        let found = found.ok().and_then(Result::ok).unwrap_or_default();
        let mut addresses: Vec<SocketAddr> =
            found.iter().filter_map(|text| text.parse().ok()).collect();
        if addresses.is_empty() {
            return Err("has a host name that cannot be resolved");
        }
        addresses.retain(|address| self.allows(address.ip()));
        match addresses.is_empty() {
            true => Err(NOT_PUBLIC),
            false => Ok(addresses),
        }
    }

    fn allows(&self, ip: IpAddr) -> bool {
        let is_public = match ip {
            IpAddr::V4(ip) => is_public_v4(ip),
            IpAddr::V6(ip) => is_public_v6(ip),
        };
        is_public || self.allowed.iter().any(|network| network.contains(&ip))
    }
}

impl Resolve for Guard {
    fn resolve(&self, name: Name) -> Resolving {
        let guard = self.clone();
        Box::pin(async move {
            match guard.lookup(name.as_str()).await {
                Ok(addresses) => Ok(Box::new(addresses.into_iter()) as Addrs),
                Err(problem) => Err(format!("the URL {problem}").into()),
            }
        })
    }
}

/// The guarded network, for gRPC clients. It only dials.
#[async_trait::async_trait]
impl Network for Guard {
    async fn listen(&self, _addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn dial(&self, addr: &str) -> io::Result<BoxConn> {
        let mut error = io::Error::other(format!("the URL {NOT_PUBLIC}"));
        for found in self.network.resolve(addr).await? {
            if (found.parse::<SocketAddr>()).is_ok_and(|address| self.allows(address.ip())) {
                match self.network.dial(&found).await {
                    Ok(connection) => return Ok(connection),
                    Err(failed) => error = failed,
                }
            }
        }
        Err(error)
    }
}

fn is_public_v4(ip: Ipv4Addr) -> bool {
    !SPECIAL_V4.iter().any(|&(network, prefix_bits)| {
        (ip.to_bits() ^ u32::from_be_bytes(network)) >> (32 - prefix_bits) == 0
    })
}

/// Accepts only global unicast addresses (2000::/3). That excludes the IPv4-mapped, IPv4-compatible
/// and NAT64 forms as well as the local ones.
fn is_public_v6(ip: Ipv6Addr) -> bool {
    match ip.segments() {
        // Protocol assignments such as Teredo, and 6to4.
        [0x2001, 0..=0x1ff, ..] | [0x2002, ..] => false,
        // Documentation.
        [0x2001, 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => false,
        // ISATAP, which tunnels to the IPv4 address in the last 32 bits.
        [_, _, _, _, 0 | 0x200, 0x5efe, _, _] => false,
        [first, ..] => (0x2000..=0x3fff).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    use platform::memory::MemoryNetwork;

    use super::*;

    fn guard(allowed: &[&str]) -> io::Result<Guard> {
        let allowed: Vec<String> = allowed.iter().map(|&text| text.to_owned()).collect();
        Guard::new(Arc::new(MemoryNetwork::default()), &allowed)
    }

    #[test]
    fn internal_addresses_are_refused_in_every_notation() {
        let hosts = "127.0.0.1 127.1 2130706433 0x7f.0.0.1 0177.0.0.1 0.0.0.0 10.0.0.1 172.31.0.1 \
            192.168.1.1 169.254.169.254 100.100.100.200 198.19.0.1 224.0.0.1 255.255.255.255 [::] \
            [::1] [::ffff:127.0.0.1] [::10.0.0.1] [64:ff9b::a00:1] [2002:a00:1::] [2001::1] \
            [fe80::1] [fd00:ec2::254] [ff02::1] [2600::5efe:a00:1]";
        for host in hosts.split_whitespace() {
            let parsed = guard(&[]).unwrap().parse(&format!("http://{host}/"));
            assert_eq!(parsed, Err(NOT_PUBLIC), "{host}");
        }
    }

    #[test]
    fn public_and_explicitly_allowed_addresses_are_accepted() {
        let guard = guard(&["10.1.0.0/16", "::1"]).unwrap();
        for host in ["8.8.8.8", "172.32.0.1", "[2606:4700::1]", "10.1.2.3", "[::1]"] {
            assert!(guard.parse(&format!("https://{host}/")).is_ok(), "{host}");
        }
        assert!(guard.parse("https://10.2.0.1/").is_err());
    }

    #[test]
    fn other_schemes_and_credentials_are_refused() {
        for url in ["", "file:///etc/passwd", "ftp://8.8.8.8/", "http://a:b@8.8.8.8/"] {
            assert!(guard(&[]).unwrap().parse(url).is_err(), "{url}");
        }
    }

    #[test]
    fn malformed_allowed_network_is_an_error() {
        assert!(guard(&["10.0.0.0/33"]).is_err() && guard(&["intranet"]).is_err());
    }
}
