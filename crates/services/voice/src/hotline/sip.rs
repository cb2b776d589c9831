//! Reads the SIP messages that a redirect server needs, and writes its responses and probes.
//!
//! Invariant: a response goes to the IP address that the request came from, never to one that the
//! request names.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::sync::Arc;

use rsipstack::sip::typed::Via;
use rsipstack::sip::uri::{Host, Scheme, parse_uri};
use rsipstack::sip::{Headers, Method, SipMessage};

const DEFAULT_PORT: u16 = 5060;
const URI_BYTES_MAX: usize = 256;
/// The most bytes of headers among which one may be folded. The parser logs a warning for each further line of
/// a longer header, so one datagram could write thousands.
const FOLDED_BYTES_MAX: usize = 4_096;
/// The `Retry-After` of a 503, in seconds. It is short, because some proxies send this node no calls
/// to any number during that time.
const RETRY_AFTER_S: u32 = 5;
const ALLOW: &str = "Allow: INVITE, ACK, OPTIONS\r\n";

/// A message to send.
pub struct Datagram {
    /// The destination.
    pub to: SocketAddr,
    /// The whole SIP message.
    pub text: String,
}

/// A message that was received.
pub enum Message {
    /// A request from a carrier or a proxy.
    Request(Request),
    /// A PBX's response to a probe.
    Response {
        /// The `Call-ID` of the probe.
        call_id: String,
        /// The SIP status code.
        status: u16,
    },
}

/// A request that has every header that its response needs.
pub struct Request {
    pub(crate) method: Method,
    /// The user part of the request URI.
    pub(crate) number: String,
    /// The user part of the URI in `From`.
    pub(crate) caller: String,
    /// A hash that the request shares only with its retransmissions.
    pub(crate) transaction: u64,
    reply_to: SocketAddr,
    /// The header lines that every response starts with.
    echoed: String,
}

/// A final response.
#[derive(Clone)]
pub enum Answer {
    /// The response to `OPTIONS`.
    Ok,
    /// At most 16 URIs, in order of preference.
    Redirect(Vec<Arc<str>>),
    /// No hotline has the number.
    NotFound,
    /// The caller is on the block list.
    Decline,
    /// The method is none of `INVITE`, `ACK` and `OPTIONS`.
    MethodNotAllowed,
    /// No PBX can take the call.
    Unavailable,
}

/// Parses a datagram. Returns `None` if it is malformed.
pub fn parse(datagram: &[u8], source: SocketAddr) -> Option<Message> {
    let is_fold = |pair: &[u8]| matches!(pair, [b'\n', b' ' | b'\t']);
    let head_bytes = datagram.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    if head_bytes > FOLDED_BYTES_MAX && datagram[..head_bytes].windows(2).any(is_fold) {
        return None;
    }
    let request = match rsipstack::sip::parser::parse_message(datagram).ok()? {
        SipMessage::Request(request) => request,
        SipMessage::Response(response) => {
            return Some(Message::Response {
                call_id: values(&response.headers, "Call-ID").next()?.to_owned(),
                status: response.status_code.code(),
            });
        }
    };
    let first = |name| values(&request.headers, name).next();
    let from = first("From")?;
    let to = first("To")?;
    let call_id = first("Call-ID")?;
    let sequence = first("CSeq")?;
    let vias = Vec::from_iter(values(&request.headers, "Via")).join(", ");
    let is_control = |character: char| character.is_control() && character != '\t';
    let copied = [&vias, from, to, call_id, sequence];
    if copied.iter().any(|value| value.contains(is_control)) {
        return None;
    }
    let (top, lower) = vias.split_at(vias.find(',').unwrap_or(vias.len()));
    // The parser takes the number for the host in a `tel:` URI, or if the number has parameters.
    let number = match &request.uri.auth {
        Some(auth) => auth.user.clone(),
        None => request.uri.host_with_port.host.to_string(),
    };
    let mut hasher = DefaultHasher::new();
    (source.ip(), top, call_id, sequence, &number).hash(&mut hasher);
    let transaction = hasher.finish();
    let (top, reply_to) = stamp_via(top, source)?;
    let to_parameters = to.rsplit('>').next().unwrap_or_default().split(';');
    let tag = if to_parameters.skip(1).any(|parameter| is_named(parameter, "tag")) {
        String::new()
    } else {
        format!(";tag={transaction:x}")
    };
    Some(Message::Request(Request {
        method: request.method,
        number: number.replace("%2B", "+").replace("%2b", "+"),
        caller: caller_of(from),
        transaction,
        reply_to,
        echoed: format!(
            "Via: {top}{lower}\r\nFrom: {from}\r\nTo: {to}{tag}\r\nCall-ID: {call_id}\r\n\
             CSeq: {sequence}\r\n"
        ),
    }))
}

/// Returns the user part of the URI in a `From` header, without the separators of a phone number. The
/// international prefix `00` becomes `+`.
fn caller_of(from: &str) -> String {
    let uri = from.rsplit('<').next().unwrap_or_default();
    let rest = uri.split_once(':').map_or("", |(_, rest)| rest);
    let user = rest.split(['@', ';', '>']).next().unwrap_or_default();
    let user = user.replace("%2B", "+").replace("%2b", "+").replace(['-', '.', '(', ')'], "");
    match user.strip_prefix("00") {
        Some(digits) => format!("+{digits}"),
        None => user,
    }
}

fn values<'a>(headers: &'a Headers, name: &'static str) -> impl Iterator<Item = &'a str> {
    let named = headers.iter().filter(move |header| header.name() == name);
    named.map(|header| header.value())
}

fn is_named(parameter: &str, name: &str) -> bool {
    let given = parameter.split('=').next().unwrap_or_default();
    given.trim().eq_ignore_ascii_case(name)
}

/// Sets `received` (RFC 3261, section 18.2.1) and `rport` (RFC 3581) in the topmost `Via`, and
/// returns it with the address for the response.
fn stamp_via(via: &str, source: SocketAddr) -> Option<(String, SocketAddr)> {
    let sent_by = Via::parse(via).ok()?.uri.host_with_port;
    let has_rport = via.split(';').any(|part| is_named(part, "rport"));
    let is_kept = |part: &&str| !is_named(part, "rport") && !is_named(part, "received");
    let mut stamped = Vec::from_iter(via.trim().split(';').filter(is_kept)).join(";");
    if has_rport || sent_by.host != Host::IpAddr(source.ip()) {
        stamped += &format!(";received={}", source.ip());
    }
    if has_rport {
        return Some((format!("{stamped};rport={}", source.port()), source));
    }
    let port = sent_by.port.map_or(DEFAULT_PORT, |port| port.0);
    Some((stamped, SocketAddr::new(source.ip(), port)))
}

impl Request {
    /// Formats a response to this request.
    pub fn respond(&self, answer: &Answer) -> Datagram {
        let (status, headers) = match answer {
            Answer::Ok => ("200 OK", ALLOW.to_owned()),
            Answer::Redirect(uris) => ("302 Moved Temporarily", contacts(uris)),
            Answer::NotFound => ("404 Not Found", String::new()),
            Answer::Decline => ("603 Decline", String::new()),
            Answer::MethodNotAllowed => ("405 Method Not Allowed", ALLOW.to_owned()),
            Answer::Unavailable => {
                ("503 Service Unavailable", format!("Retry-After: {RETRY_AFTER_S}\r\n"))
            }
        };
        let echoed = &self.echoed;
        Datagram {
            to: self.reply_to,
            text: format!("SIP/2.0 {status}\r\n{echoed}{headers}Content-Length: 0\r\n\r\n"),
        }
    }
}

/// Gives each contact a lower `q` than the one before, so that a proxy tries them one by one.
fn contacts(uris: &[Arc<str>]) -> String {
    let percents = (1..=20_u32).rev().map(|step| step * 5);
    let line =
        |(uri, q): (&Arc<str>, u32)| format!("Contact: <{uri}>;q={}.{:02}\r\n", q / 100, q % 100);
    Vec::from_iter(uris.iter().zip(percents).map(line)).concat()
}

/// Formats an `OPTIONS` request from `local`. `id` is its `Call-ID`.
pub(crate) fn probe(uri: &str, local: SocketAddr, id: &str) -> String {
    format!(
        "OPTIONS {uri} SIP/2.0\r\nVia: SIP/2.0/UDP {local};branch=z9hG4bK{id};rport\r\n\
         Max-Forwards: 70\r\nFrom: <sip:antiphon@{local}>;tag={id}\r\nTo: <{uri}>\r\n\
         Call-ID: {id}\r\nCSeq: 1 OPTIONS\r\nAccept: application/sdp\r\nContent-Length: 0\r\n\r\n"
    )
}

/// Returns true if a URI can be written between angle brackets without changing the message.
pub(crate) fn is_safe_uri(uri: &str) -> bool {
    let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"".contains(&byte);
    (1..=URI_BYTES_MAX).contains(&uri.len()) && uri.bytes().all(is_safe)
}

/// Returns the address of a PBX, or `None` unless `uri` is a `sip:` URI with a unicast IP address.
pub fn pbx_address(uri: &str) -> Option<SocketAddr> {
    let parsed = parse_uri(uri).ok()?;
    let Host::IpAddr(ip) = parsed.host_with_port.host else {
        return None;
    };
    let port = parsed.host_with_port.port.map_or(DEFAULT_PORT, |port| port.0);
    let is_plain = parsed.scheme == Some(Scheme::Sip) && parsed.headers.is_empty();
    let is_unicast = !ip.is_unspecified() && !ip.is_multicast() && port != 0;
    (is_safe_uri(uri) && is_plain && is_unicast).then(|| SocketAddr::new(ip.to_canonical(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_may_be_folded_but_not_without_end() {
        let source = SocketAddr::from(([192, 0, 2, 7], DEFAULT_PORT));
        let folded = |lines: usize| {
            let subject = "\r\n x".repeat(lines);
            let request = probe("sip:pbx@192.0.2.1", source, "1");
            request.replace("Max-Forwards: 70", &format!("Subject:{subject}"))
        };
        assert!(parse(folded(3).as_bytes(), source).is_some());
        assert!(parse(folded(10_000).as_bytes(), source).is_none());
    }

    #[test]
    fn caller_is_the_number_in_any_form_of_from() {
        for from in [
            "\"Eve: <x>\" <sip:+49691234567@carrier.example;user=phone>;tag=1",
            "sip:0049691234567@carrier.example;tag=1",
            "<tel:%2B49-69-1234567>",
        ] {
            assert_eq!(caller_of(from), "+49691234567", "{from}");
        }
    }
}
