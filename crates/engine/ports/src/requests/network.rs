//! The network of a client, which is the unit of every limit for each address.

use std::net::{IpAddr, Ipv6Addr};

use proto_internal::raft::v1::ForwardCall;
use tonic::codegen::http::Request;

/// The request extension with the client's network, on the HTTP routes of services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientNetwork(pub IpAddr);

impl ClientNetwork {
    /// Returns the network of the client that sent `request`, if it came through a listener.
    pub fn of<B>(request: &Request<B>) -> Option<IpAddr> {
        request.extensions().get::<Self>().map(|network| network.0)
    }
}

/// Returns an IPv4 address unchanged, and the /64 prefix of an IPv6 address, because one subscriber
/// has a whole prefix.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

/// Returns the network of the client that made `call`, or `None` for a node's own call.
pub fn client_network(call: &ForwardCall) -> Option<IpAddr> {
    call.client_address.parse().ok().map(network_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_share_their_prefix() {
        let network = |text: &str| network_of(text.parse().unwrap());
        assert_eq!(network("2001:db8:0:1::1"), network("2001:db8:0:1:ffff::2"));
        assert_ne!(network("2001:db8:0:1::1"), network("2001:db8:0:2::1"));
        assert_eq!(network("::ffff:192.0.2.1"), network("192.0.2.1"));
    }
}
