//! Relays a browser's WebRTC offer to Asterisk in a SIP `INVITE`, and returns the answer.
//!
//! The connection closes after the `ACK`. The channel lives until ARI or an RTP timeout ends it.
//!
//! Invariant: no address from an offer reaches Asterisk, so a visitor cannot aim its packets at
//! another host. Asterisk learns the browser's address from the browser's ICE checks, as a
//! peer-reflexive candidate (RFC 8445, section 7.3.1.3).

use std::io;
use std::time::Duration;

use platform::Network as _;
use ports::requests::errors::{field_invalid, internal, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use rsipstack::sip::parser::parse_message;
use rsipstack::sip::{Response, SipMessage};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::Service;
use crate::asterisk::config::{KEY_HEADER, sip_key};
use crate::asterisk::servers::Server;

const RELAY_TIMEOUT: Duration = Duration::from_secs(3);
/// The bound on all responses to one `INVITE`. An answer takes about 1.5 kB.
const RESPONSES_BYTES_MAX: usize = 64 << 10;
/// The bound on what is kept of an offer, which is about 1 kB. Asterisk drops a message that has
/// more than 64 attributes in a section, or more than 4,000 bytes in some builds.
const OFFER_BYTES_MAX: usize = 3_000;
const ATTRIBUTES_MAX: usize = 60;
const FORMATS_MAX: usize = 32;
const PROTOCOL: &str = "UDP/TLS/RTP/SAVPF";
/// Asterisk starts ICE only if there is a candidate. This one is its own discard port.
const PLACEHOLDER_CANDIDATE: &str = "a=candidate:1 1 udp 1 127.0.0.1 9 typ host";
const REQUIRED_ATTRIBUTES: [&str; 4] = ["ice-ufrag", "ice-pwd", "fingerprint", "rtcp-mux"];
const OPTIONAL_ATTRIBUTES: [&str; 7] = ["group", "mid", "setup", "rtpmap", "fmtp", "ssrc", "msid"];

/// Checks an offer before anything is changed for it.
///
/// # Errors
/// Returns `FIELD_INVALID` unless it is a WebRTC offer with one audio section that includes G.711.
pub(crate) fn check_offer(sdp: &str) -> Result<(), Refusal> {
    rebuild_offer(sdp).map(drop)
}

/// Connects a browser to an extension of the browser context, and returns Asterisk's answer.
///
/// # Errors
/// Returns `FIELD_INVALID` for a bad offer, and `NODE_UNREACHABLE` if Asterisk does not take it
/// within 3 seconds.
pub(crate) async fn relay_offer(
    service: &Service,
    server: &Server,
    extension: &str,
    sdp: &str,
) -> Result<String, Refusal> {
    let offer = rebuild_offer(sdp)?;
    if !extension.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(internal("an extension has a character that SIP does not allow"));
    }
    let id = service.context.env.random.uuid();
    let dialog = Dialog { id, extension, key: sip_key(&server.password) };
    let network = service.context.guard(server.allow_private_host);
    let exchange = async {
        let mut connection = network.dial(&server.sip_address).await?;
        dialog.invite(&mut connection, &offer).await
    };
    match tokio::time::timeout(RELAY_TIMEOUT, exchange).await {
        Ok(Ok(response)) => answer_of(response),
        Ok(Err(error)) => Err(unavailable(format!("cannot be reached over SIP: {error}"))),
        Err(_) => Err(unavailable("did not respond over SIP in time")),
    }
}

/// Builds an offer from only those parts of `sdp` that Asterisk needs.
///
/// # Errors
/// Returns `FIELD_INVALID` unless it is a WebRTC offer with one audio section that includes G.711.
pub fn rebuild_offer(sdp: &str) -> Result<String, Refusal> {
    let is_field = |line: &str| {
        matches!(line.as_bytes(), [b'a'..=b'z', b'=', ..])
            && line.bytes().all(|byte| matches!(byte, b' '..=b'~'))
    };
    if sdp.lines().next() != Some("v=0") || !sdp.lines().all(is_field) {
        return Err(invalid("is not a session description"));
    }
    let mut lines = ["v=0", "o=- 1 1 IN IP4 127.0.0.1", "s=-", "t=0 0"].to_vec();
    let media = media_line(sdp)?;
    let mut names = Vec::new();
    for line in sdp.lines() {
        if line.starts_with("m=") {
            lines.extend([
                media.as_str(),
                "c=IN IP4 127.0.0.1",
                PLACEHOLDER_CANDIDATE,
                "a=sendrecv",
            ]);
        } else if let Some(attribute) = line.strip_prefix("a=") {
            let name = attribute.split(':').next().unwrap_or_default();
            if REQUIRED_ATTRIBUTES.contains(&name) || OPTIONAL_ATTRIBUTES.contains(&name) {
                names.push(name);
                lines.push(line);
            }
        }
    }
    if let Some(missing) = REQUIRED_ATTRIBUTES.iter().find(|name| !names.contains(name)) {
        return Err(invalid(format!("has no {missing} attribute")));
    }
    let offer = lines.join("\r\n") + "\r\n";
    if names.len() > ATTRIBUTES_MAX || offer.len() > OFFER_BYTES_MAX {
        return Err(invalid("has too many attributes"));
    }
    Ok(offer)
}

/// Checks the offer's only `m=` line, and returns it with the discard port.
fn media_line(sdp: &str) -> Result<String, Refusal> {
    let sections: Vec<&str> = sdp.lines().filter(|line| line.starts_with("m=")).collect();
    let [section] = sections.as_slice() else {
        return Err(invalid("must have exactly one media section"));
    };
    let fields: Vec<&str> = section.split(' ').collect();
    let ["m=audio", _port, PROTOCOL, formats @ ..] = fields.as_slice() else {
        return Err(invalid("must offer audio over DTLS-SRTP"));
    };
    let is_payload_type = |format: &&str| format.parse::<u8>().is_ok_and(|number| number < 128);
    if formats.len() > FORMATS_MAX || !formats.iter().all(is_payload_type) {
        return Err(invalid("has an invalid list of codecs"));
    }
    if !formats.contains(&"0") && !formats.contains(&"8") {
        return Err(invalid("must offer the codec PCMU or PCMA"));
    }
    Ok(format!("m=audio 9 {PROTOCOL} {}", formats.join(" ")))
}

struct Dialog<'a> {
    id: String,
    extension: &'a str,
    key: String,
}

impl Dialog<'_> {
    /// Sends the `INVITE`, and acknowledges and returns the final response.
    async fn invite(
        &self,
        connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
        offer: &str,
    ) -> io::Result<Response> {
        let to = format!("<sip:{}@asterisk.invalid>", self.extension);
        connection.write_all(self.request("INVITE", &to, 1, offer).as_bytes()).await?;
        connection.flush().await?;
        let mut received = Vec::new();
        let response = loop {
            if let Some(response) = final_response(&received)? {
                break response;
            }
            if received.len() > RESPONSES_BYTES_MAX {
                return Err(io::Error::other("the response is too long"));
            }
            if connection.read_buf(&mut received).await? == 0 {
                return Err(io::Error::other("the connection was closed"));
            }
        };
        // Only the ACK of a success is a transaction of its own (RFC 3261, section 17.1.1.3).
        let transaction = if response.status_code.code() < 300 { 2 } else { 1 };
        let to = header(&response, "To").unwrap_or(&to);
        let ack = self.request("ACK", to, transaction, "");
        connection.write_all(ack.as_bytes()).await?;
        connection.flush().await?;
        Ok(response)
    }

    /// Formats a request. The contact is Asterisk's own discard port, because a node takes no `BYE`.
    fn request(&self, method: &str, to: &str, transaction: u8, sdp: &str) -> String {
        let Self { id, extension, key } = self;
        let content_type = if sdp.is_empty() { "" } else { "Content-Type: application/sdp\r\n" };
        format!(
            "{method} sip:{extension}@asterisk.invalid SIP/2.0\r\n\
             Via: SIP/2.0/TCP node.invalid;rport;branch=z9hG4bK{id}-{transaction}\r\n\
             Max-Forwards: 70\r\n\
             From: <sip:browser@node.invalid>;tag={id}\r\n\
             To: {to}\r\n\
             Call-ID: {id}\r\n\
             CSeq: 1 {method}\r\n\
             Contact: <sip:browser@127.0.0.1:9;transport=tcp>\r\n\
             {KEY_HEADER}: {key}\r\n\
             {content_type}Content-Length: {}\r\n\r\n{sdp}",
            sdp.len()
        )
    }
}

/// Returns the first final response in a stream, or `None` if it is not complete yet.
///
/// # Errors
/// Fails if the stream has a request or a malformed response.
pub fn final_response(mut stream: &[u8]) -> io::Result<Option<Response>> {
    loop {
        // Empty lines between messages are keep-alives.
        stream = stream.trim_ascii_start();
        let Some(head_bytes) = stream.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
            return Ok(None);
        };
        let Ok(SipMessage::Response(response)) = parse_message(stream) else {
            return Err(io::Error::other("the response is malformed"));
        };
        let length =
            header(&response, "Content-Length").and_then(|text| text.trim().parse::<usize>().ok());
        if response.body.len() < length.unwrap_or(0) {
            return Ok(None);
        }
        if response.status_code.code() >= 200 {
            return Ok(Some(response));
        }
        stream = stream.get(head_bytes + 4 + response.body.len()..).unwrap_or_default();
    }
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    let found = response.headers.iter().find(|header| header.name().eq_ignore_ascii_case(name));
    found.map(|header| header.value())
}

fn answer_of(response: Response) -> Result<String, Refusal> {
    match response.status_code.code() {
        200 => String::from_utf8(response.body)
            .ok()
            .filter(|answer| answer.starts_with("v=0"))
            .ok_or_else(|| unavailable("sent no valid answer")),
        400 | 415 | 488 | 606 => Err(invalid("is not acceptable to the phone system")),
        401 | 403 | 404 => Err(unavailable(
            "does not recognize this node; run `antiphon voice config` with its address in --node",
        )),
        status => Err(unavailable(format!("refused the connection with SIP status {status}"))),
    }
}

fn invalid(problem: impl std::fmt::Display) -> Refusal {
    field_invalid("offer_sdp", problem)
}

fn unavailable(problem: impl std::fmt::Display) -> Refusal {
    refusal(ErrorReason::NodeUnreachable, format!("Asterisk {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OFFER: &str = "v=0\r\no=- 46 2 IN IP4 10.9.9.9\r\ns=-\r\nt=0 0\r\na=group:BUNDLE 0\r\n\
        m=audio 5432 UDP/TLS/RTP/SAVPF 111 0 8 126\r\nc=IN IP4 10.9.9.9\r\n\
        a=rtcp:5432 IN IP4 10.9.9.9\r\na=candidate:7 1 udp 2122260223 10.9.9.9 5432 typ host\r\n\
        a=ice-ufrag:abcd\r\na=ice-pwd:abcdefghijklmnopqrstuvwx\r\na=fingerprint:sha-256 AB:CD\r\n\
        a=setup:actpass\r\na=mid:0\r\na=sendrecv\r\na=rtcp-mux\r\na=rtpmap:111 opus/48000/2\r\n\
        a=rtpmap:126 telephone-event/8000\r\n";
    const RESPONSES: &str = "SIP/2.0 100 Trying\r\nContent-Length:  0\r\n\r\n\
        SIP/2.0 200 OK\r\nTo: <sip:echo@asterisk.invalid>;tag=7\r\nContent-Length:   5\r\n\r\nv=0\r\n";

    #[test]
    fn no_address_of_an_offer_reaches_asterisk() {
        let offer = rebuild_offer(OFFER).unwrap();
        assert!(!offer.contains("10.9.9.9") && !offer.contains("5432"), "{offer}");
        assert!(offer.contains("a=fingerprint:sha-256 AB:CD\r\n"));
        assert!(offer.contains("a=rtpmap:126 telephone-event/8000\r\n"));
    }

    #[test]
    fn an_offer_cannot_carry_a_second_request() {
        let refused = check_offer(&format!("{OFFER}\r\nBYE sip:a@b SIP/2.0\r\n\r\n")).unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
    }

    #[test]
    fn bad_offers_are_refused() {
        let offers = [
            String::new(),
            format!("{OFFER}m=video 9 UDP/TLS/RTP/SAVPF 96\r\n"),
            format!("{OFFER}{}", "a=ssrc:1 cname:a\r\n".repeat(ATTRIBUTES_MAX)),
            OFFER.replace("m=audio", "m=video"),
            OFFER.replace(PROTOCOL, "RTP/AVP"),
            OFFER.replace(" 0 8 ", " "),
            OFFER.replace(" 0 8 ", " 0 999 "),
            OFFER.replace("a=fingerprint", "a=other"),
            OFFER.replace("a=mid:0", "a=mid:0\rc=IN IP4 10.9.9.9"),
        ];
        for offer in offers {
            let reason = check_offer(&offer).unwrap_err().reason();
            assert_eq!(reason, ErrorReason::FieldInvalid, "{offer}");
        }
    }

    #[test]
    fn a_response_counts_only_when_it_is_final_and_complete() {
        for length in 0..RESPONSES.len() {
            assert!(final_response(&RESPONSES.as_bytes()[..length]).unwrap().is_none());
        }
        let response = final_response(RESPONSES.as_bytes()).unwrap().unwrap();
        assert_eq!(answer_of(response).unwrap(), "v=0\r\n");
    }

    #[tokio::test]
    async fn the_answer_is_acknowledged_with_its_tag() {
        let (mut node, mut asterisk) = tokio::io::duplex(8_192);
        asterisk.write_all(RESPONSES.as_bytes()).await.unwrap();
        let dialog = Dialog { id: "1".into(), extension: "echo", key: "key".into() };
        dialog.invite(&mut node, OFFER).await.unwrap();
        drop(node);
        let mut sent = String::new();
        asterisk.read_to_string(&mut sent).await.unwrap();
        let (_, ack) = sent.split_once("ACK sip:echo@").unwrap();
        assert!(ack.contains("To: <sip:echo@asterisk.invalid>;tag=7\r\n"), "{ack}");
    }
}
