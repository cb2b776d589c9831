//! Checks the `host:port` addresses that other machines connect to.
//!
//! The checks use only the text. Host names are not resolved.

use std::net::{IpAddr, SocketAddr};

/// Maximum length of an address in bytes. The control group stores no longer address.
pub(crate) const ADDRESS_BYTES_MAX: usize = 256;

/// Returns the reason why no connection to `text` can ever succeed, if there is one.
pub(crate) fn dial_problem(text: &str) -> Option<&'static str> {
    if text.len() > ADDRESS_BYTES_MAX {
        return Some("is longer than 256 bytes");
    }
    let (problem, port) = match text.parse::<SocketAddr>() {
        Ok(address) => (ip_problem(address.ip()), address.port()),
        Err(_) => match split_host_name(text) {
            Some((_, port)) => (None, port),
            None => return Some("is not of the form host:port, with IPv6 addresses in brackets"),
        },
    };
    problem.or((port == 0).then_some("has port 0, to which nothing can connect"))
}

/// Returns the reason why `ip` does not identify one machine, if there is one.
pub(crate) fn ip_problem(ip: IpAddr) -> Option<&'static str> {
    match ip.to_canonical() {
        ip if ip.is_unspecified() => {
            Some("is a wildcard address, to which other machines cannot connect")
        }
        ip if ip.is_multicast() => Some("is a multicast address, which TCP cannot use"),
        IpAddr::V4(ip) if ip.is_broadcast() || ip.octets()[0] == 0 => {
            Some("is a broadcast or reserved address, which TCP cannot use")
        }
        IpAddr::V6(ip) if ip.is_unicast_link_local() => {
            Some("is a link-local address, which is only valid with a machine's own interface")
        }
        _ => None,
    }
}

/// Splits `name:port`. Rejects numeric hosts such as `0` and `0x0`, which resolvers treat as
/// abbreviated IP addresses.
fn split_host_name(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let labels: Vec<&str> = host.strip_suffix('.').unwrap_or(host).split('.').collect();
    let is_label = |label: &&str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !label.is_empty() && label.bytes().all(is_allowed)
    };
    let is_decimal = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = |label: &&str| is_decimal(label) || label.to_lowercase().starts_with("0x");
    let is_name = labels.iter().all(is_label) && !labels.iter().all(is_number);
    Some((host, port.parse().ok()?)).filter(|_| is_name && is_decimal(port))
}

/// Returns true if `text` is a loopback IP address or `localhost`, with a port.
#[must_use]
pub fn is_loopback_address(text: &str) -> bool {
    match text.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_canonical().is_loopback(),
        Err(_) => localhost_port(text).is_some(),
    }
}

/// Returns the origin of the address `host:port`, spelled as browsers send it.
#[must_use]
pub(crate) fn origin_of(address: &str, is_tls: bool) -> String {
    let (scheme, default_port) = if is_tls { ("https", ":443") } else { ("http", ":80") };
    let host = address.strip_suffix(default_port).unwrap_or(address);
    format!("{scheme}://{}", host.to_ascii_lowercase())
}

/// Returns the host of an HTTPS origin, if a public certificate can have that name.
#[must_use]
pub fn certifiable_host(origin: &str) -> Option<&str> {
    let authority = origin.strip_prefix("https://")?;
    let host = authority.split(':').next().unwrap_or(authority);
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
    let is_address = host.parse::<IpAddr>().is_ok();
    (host.contains('.') && host.bytes().all(is_name) && !is_address).then_some(host)
}

/// Like [`parse_origin`], for an address of the cluster. The pages cannot be served below a path, so
/// dropping one would hide a mistake, and this returns `None` instead.
#[must_use]
pub fn parse_root_origin(text: &str) -> Option<String> {
    let address = text.trim().rsplit("://").next().unwrap_or_default();
    let has_path = address.trim_end_matches('/').contains(['/', '?', '#']);
    parse_origin(text).filter(|_| !has_path)
}

/// Returns the origin of a typed web address, spelled as browsers send it. For example,
/// `Shop.example/help` has the origin `https://shop.example`.
///
/// Returns `None` unless `text` is an HTTP or HTTPS address without credentials or wildcards.
#[must_use]
pub fn parse_origin(text: &str) -> Option<String> {
    let text = text.trim();
    let authority = text.split('/').next().unwrap_or(text);
    let is_local = authority.eq_ignore_ascii_case("localhost") || is_loopback_address(authority);
    let address = if text.contains("://") {
        text.to_owned()
    } else if is_local {
        format!("http://{text}")
    } else if authority.contains('.') {
        format!("https://{text}")
    } else {
        return None;
    };
    let url = url::Url::parse(&address).ok()?;
    let origin = url.origin().ascii_serialization();
    let has_credentials = !url.username().is_empty() || url.password().is_some();
    (!has_credentials && crate::config::is_origin(&origin)).then_some(origin)
}

/// Returns the host and the port of an origin. An IPv6 address keeps its brackets.
#[must_use]
pub fn host_and_port(origin: &str) -> Option<(String, u16)> {
    let url = url::Url::parse(origin).ok()?;
    Some((url.host_str()?.to_owned(), url.port_or_known_default()?))
}

fn localhost_port(text: &str) -> Option<u16> {
    let (host, port) = split_host_name(text)?;
    host.eq_ignore_ascii_case("localhost").then_some(port)
}

/// Returns true if a connection from this machine to `text` arrives at the listener on `bound`.
pub(crate) fn reaches(text: &str, bound: SocketAddr) -> bool {
    let is_wildcard = bound.ip().is_unspecified();
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() != bound.port() => false,
        Ok(address) => address == bound || (is_wildcard && address.ip().is_loopback()),
        Err(_) => {
            localhost_port(text) == Some(bound.port()) && (is_wildcard || bound.ip().is_loopback())
        }
    }
}
