//! Determines a client's IP address behind reverse proxies.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use ipnet::IpNet;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// Returns the address of the client that sent a request through the connection from `remote`.
///
/// Each proxy appends its own peer to `X-Forwarded-For`, so the client is the rightmost hop that is
/// not in `trusted`. The client can forge everything to the left of it. If a hop is malformed, the
/// request is attributed to the proxy that reported it.
pub fn client_address(remote: IpAddr, headers: &HeaderMap, trusted: &[IpNet]) -> IpAddr {
    let lines = headers.get_all(FORWARDED_FOR).iter().rev();
    let mut hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    let mut address = remote.to_canonical();
    while trusted.iter().any(|network| network.contains(&address)) {
        match hops.next().and_then(parse_hop) {
            Some(hop) => address = hop.to_canonical(),
            None => break,
        }
    }
    address
}

/// Parses an IP address, which some proxies send with a port.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(hop).ok()?.trim();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    text.parse().ok().or_else(with_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(remote: &str, lines: &[&str]) -> String {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(FORWARDED_FOR, line.parse().unwrap());
        }
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        client_address(remote.parse().unwrap(), &headers, &trusted).to_string()
    }

    #[test]
    fn header_from_an_untrusted_address_is_ignored() {
        assert_eq!(client("192.0.2.1", &["198.51.100.7"]), "192.0.2.1");
    }

    #[test]
    fn client_is_the_rightmost_untrusted_hop() {
        let forged = ["1.1.1.1, 192.0.2.1, 10.0.0.2"];
        assert_eq!(client("10.0.0.1", &forged), "192.0.2.1");
        let two_lines = ["1.1.1.1", "192.0.2.1:4711"];
        assert_eq!(client("::ffff:10.0.0.1", &two_lines), "192.0.2.1");
    }

    #[test]
    fn missing_or_malformed_hop_is_attributed_to_the_proxy() {
        assert_eq!(client("10.0.0.1", &[]), "10.0.0.1");
        assert_eq!(client("10.0.0.1", &["1.1.1.1, unknown"]), "10.0.0.1");
    }
}
