//! Asks the system's resolver for a domain's MX records (RFC 1035, over TCP).
//!
//! The answer is not authenticated, so a credential must never go to a host that only it names.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use platform::Env;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const RESOLVER_FILE: &str = "/etc/resolv.conf";
const RESOLVER_FILE_BYTES_MAX: usize = 16 * 1024;
const DNS_PORT: u16 = 53;
/// The header of a query with one question, which asks for recursion.
const QUERY_HEADER: [u8; 12] = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
/// The type `MX` and the class `IN`.
const MX_IN: [u8; 4] = [0, 15, 0, 1];
/// The labels and pointers of one name. The bound ends a loop of pointers.
const NAME_PARTS_MAX: usize = 128;
/// The length of a name with its dots. Pointers could otherwise expand a response a hundredfold.
const NAME_BYTES_MAX: usize = 253;

/// Returns the preferred server for a domain's mail, in lowercase. The caller applies a timeout.
pub(crate) async fn mail_exchanger(env: &Env, domain: &str) -> Option<String> {
    let file = env.disk.read(Path::new(RESOLVER_FILE), RESOLVER_FILE_BYTES_MAX).await.ok()?;
    let resolver = first_resolver(&String::from_utf8_lossy(&file))?.to_string();
    let query = encode_query(domain)?;
    let mut connection = env.network.dial(&resolver).await.ok()?;
    connection.write_all(&query).await.ok()?;
    connection.flush().await.ok()?;
    let mut response = vec![0; usize::from(connection.read_u16().await.ok()?)];
    connection.read_exact(&mut response).await.ok()?;
    preferred_server(&response)
}

fn first_resolver(file: &str) -> Option<SocketAddr> {
    let mut listed = file.lines().filter_map(|line| line.strip_prefix("nameserver"));
    let ip: IpAddr = listed.find_map(|rest| rest.split_whitespace().next()?.parse().ok())?;
    Some(SocketAddr::new(ip, DNS_PORT))
}

/// Returns a query after its length.
fn encode_query(domain: &str) -> Option<Vec<u8>> {
    let mut query = QUERY_HEADER.to_vec();
    for label in domain.split('.') {
        query.push(u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?);
        query.extend_from_slice(label.as_bytes());
    }
    query.push(0);
    query.extend_from_slice(&MX_IN);
    let length = u16::try_from(query.len()).ok()?.to_be_bytes();
    Some([length.as_slice(), query.as_slice()].concat())
}

fn preferred_server(response: &[u8]) -> Option<String> {
    let (_, question_end) = name_at(response, QUERY_HEADER.len())?;
    let mut at = question_end + MX_IN.len();
    let answer_count = number_at(response, 6)?;
    let mut servers = Vec::new();
    for _ in 0..answer_count {
        // After its name, a record has its type, class, lifetime and length in 10 bytes.
        let (_, name_end) = name_at(response, at)?;
        let data = name_end + 10;
        if response.get(name_end..data)?.starts_with(&MX_IN) {
            let (server, _) = name_at(response, data + 2)?;
            servers.push((number_at(response, data)?, server));
        }
        at = data + number_at(response, data - 2)?;
    }
    servers.into_iter().min().map(|(_, server)| server)
}

fn number_at(message: &[u8], at: usize) -> Option<usize> {
    Some(usize::from(u16::from_be_bytes([*message.get(at)?, *message.get(at + 1)?])))
}

/// Returns a name, which may be compressed, and the position after it.
fn name_at(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let mut labels = Vec::new();
    let mut end = None;
    for _ in 0..NAME_PARTS_MAX {
        match usize::from(*message.get(at)?) {
            0 => {
                let name = labels.join(".");
                return (name.len() <= NAME_BYTES_MAX).then_some((name, end.unwrap_or(at + 1)));
            }
            length @ 1..64 => {
                let label = message.get(at + 1..at + 1 + length)?;
                labels.push(String::from_utf8_lossy(label).to_ascii_lowercase());
                at += 1 + length;
            }
            // These types of label are reserved.
            64..0xc0 => return None,
            _ => {
                end = end.or(Some(at + 2));
                at = number_at(message, at)? & 0x3fff;
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_preference_wins_and_a_malformed_response_has_no_server() {
        let mut response = encode_query("acme.test").unwrap().split_off(2);
        response[7] = 2;
        response.extend_from_slice(b"\xc0\x0c\0\x0f\0\x01\0\0\0\0\0\x08\0\x14\x03old\xc0\x0c");
        response.extend_from_slice(b"\xc0\x0c\0\x0f\0\x01\0\0\0\0\0\x07\0\x0a\x02MX\xc0\x0c");
        assert_eq!(preferred_server(&response).as_deref(), Some("mx.acme.test"));
        assert_eq!(preferred_server(&response[..response.len() - 1]), None);
        assert_eq!(name_at(b"\xc0\0", 0), None);
    }

    /// A response that dnspython encoded: an alias, then two servers, the second as a pointer.
    const ALIASED: &[u8] = b"\0\x01\x81\0\0\x01\0\x03\0\0\0\0\x03www\x04acme\x04test\0\0\x0f\0\x01\
        \xc0\x0c\0\x05\0\x01\0\0\x01,\0\x02\xc0\x10\
        \xc0\x10\0\x0f\0\x01\0\0\x01,\0\x1b\0\x05\x04alt1\x05aspmx\x01l\x06google\x03com\0\
        \xc0\x10\0\x0f\0\x01\0\0\x01,\0\x04\0\x01\xc0@";

    #[test]
    fn messages_match_those_of_dnspython() {
        let query = b"\0\x1b\0\x01\x01\0\0\x01\0\0\0\0\0\0\x04acme\x04test\0\0\x0f\0\x01";
        assert_eq!(encode_query("acme.test").unwrap(), query);
        assert_eq!(preferred_server(ALIASED).as_deref(), Some("aspmx.l.google.com"));
        let no_domain = b"\0\x01\x81\x03\0\x01\0\0\0\x01\0\0\x04acme\x04test\0\0\x0f\0\x01\
            \xc0\x11\0\x06\0\x01\0\0\x01,\0\x1d\x02ns\xc0\x11\x01a\xc0\x11\
            \0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0\x04\0\0\0\x05";
        assert_eq!(preferred_server(no_domain), None);
    }

    #[test]
    fn hostile_response_causes_no_panic_and_no_oversized_name() {
        for at in 0..ALIASED.len() {
            assert_eq!(preferred_server(&ALIASED[..at]), None);
            for byte in 0..=u8::MAX {
                let mut response = ALIASED.to_vec();
                response[at] = byte;
                assert!(preferred_server(&response).unwrap_or_default().len() <= NAME_BYTES_MAX);
            }
        }
        let mut oversized = b"\x03abc".repeat(64);
        oversized.push(0);
        assert_eq!(name_at(&oversized, 0), None);
        assert_eq!(name_at(b"\x40\x02\0", 0), None);
    }

    #[test]
    fn first_usable_resolver_is_asked() {
        let file = "# nameserver 192.0.2.1\nnameserver fe80::1%eth0\nnameserver 192.0.2.2\n";
        assert_eq!(first_resolver(file).unwrap().to_string(), "192.0.2.2:53");
    }
}
