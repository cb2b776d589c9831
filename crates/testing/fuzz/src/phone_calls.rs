//! Fuzzes SIP and SDP: the datagrams that a hotline answers, the offers of browsers, and the responses
//! of Asterisk.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use voice::hotline::sip::{Answer, Message};

const CARRIER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)), 5062);
/// What a response may add to the headers that it repeats.
const RESPONSE_EXTRA_BYTES_MAX: usize = 256;

/// Fuzzes a datagram that a hotline receives, and the URI of a PBX in its settings.
pub fn sip_datagram(data: &[u8]) {
    if let Ok(uri) = std::str::from_utf8(data)
        && let Some(address) = voice::hotline::sip::pbx_address(uri)
    {
        assert!(!uri.contains(['\r', '\n', '>']), "a URI must not end its header");
        assert!(address.port() != 0 && !address.ip().is_multicast());
    }
    let Some(Message::Request(request)) = voice::hotline::sip::parse(data, CARRIER) else {
        return;
    };
    let response = request.respond(&Answer::NotFound);
    assert_eq!(response.to.ip(), CARRIER.ip(), "a response must go to the sender");
    assert!(response.text.len() <= data.len() + RESPONSE_EXTRA_BYTES_MAX, "{}", response.text);
    let lines = response.text.split(['\r', '\n']).filter(|line| !line.is_empty());
    let names = Vec::from_iter(lines.skip(1).filter_map(|line| line.split(':').next()));
    assert_eq!(names, ["Via", "From", "To", "Call-ID", "CSeq", "Content-Length"]);
}

/// Fuzzes a browser's WebRTC offer. None of its addresses may reach Asterisk.
pub fn sdp_offer(data: &[u8]) {
    let Ok(sdp) = std::str::from_utf8(data) else {
        return;
    };
    let Ok(offer) = voice::asterisk::sip::rebuild_offer(sdp) else {
        return;
    };
    assert!(!offer.contains("\r\n\r\n"), "an offer must not carry a second request");
    for line in offer.split(['\r', '\n']) {
        let fields = ["o=", "c=", "a=candidate", "a=remote-candidates", "a=rtcp:"];
        if fields.iter().any(|field| line.starts_with(field)) {
            assert!(line.contains(" 127.0.0.1"), "{line}");
        }
    }
}

/// Fuzzes what Asterisk responds to an `INVITE`. How the bytes arrive must not change the status.
pub fn sip_response(data: &[u8]) {
    let status = |stream| {
        let response = voice::asterisk::sip::final_response(stream).ok().flatten();
        response.map(|response| response.status_code.code())
    };
    let whole = status(data);
    assert!(whole.is_none_or(|code| code >= 200), "a provisional response is not final");
    if let (Some(whole), Some(early)) = (whole, status(&data[..data.len() / 2])) {
        assert_eq!(early, whole);
    }
}

const INVITE: &str = "INVITE sip:+49691234567@hotline.example SIP/2.0\r\n\
    Via: SIP/2.0/UDP 192.0.2.7:5062;branch=z9hG4bK1;rport\r\n\
    Via: SIP/2.0/UDP [2001:db8::1];branch=z9hG4bK2;received=192.0.2.9\r\n\
    From: \"Kim\" <sip:0049301234567@carrier.example;user=phone>;tag=1\r\n\
    To: <sip:+49691234567@hotline.example>\r\nCall-ID: 1@carrier.example\r\nCSeq: 1 INVITE\r\n\
    Content-Length: 5\r\n\r\nv=0\r\n";
const COMPACT_OPTIONS: &str = "OPTIONS tel:%2B49-69-1234567;npdi SIP/2.0\r\n\
    v: SIP/2.0/UDP proxy.example;branch=z9hG4bK3,\r\n SIP/2.0/TCP 192.0.2.8\r\n\
    f: sip:a@b;tag=2\r\nt: sip:c@d;tag=3\r\ni: 2\r\nCSeq: 2 OPTIONS\r\nl: 0\r\n\r\n";
const RESPONSES: &str = "SIP/2.0 100 Trying\r\nCall-ID: 3\r\nContent-Length:  0\r\n\r\n\r\n\
    SIP/2.0 200 OK\r\nTo: <sip:echo@asterisk.invalid>;tag=7\r\nContent-Length: 5\r\n\r\nv=0\r\n";
const OFFER: &str = "v=0\r\no=- 46 2 IN IP4 10.9.9.9\r\ns=-\r\nt=0 0\r\na=group:BUNDLE 0\r\n\
    m=audio 5432 UDP/TLS/RTP/SAVPF 111 0 8\r\nc=IN IP4 10.9.9.9\r\na=rtcp:5432 IN IP4 10.9.9.9\r\n\
    a=candidate:7 1 udp 2122260223 10.9.9.9 5432 typ host\r\na=ice-ufrag:abcd\r\n\
    a=ice-pwd:abcdefghijklmnopqrstuvwx\r\na=fingerprint:sha-256 AB:CD\r\na=rtcp-mux\r\n";

/// Returns requests with long and compact header names, a response, and the URIs of two PBXs.
pub fn datagram_seeds() -> Vec<Vec<u8>> {
    let uris = ["sip:100@192.0.2.1:5080;transport=udp", "sip:[2001:db8::2]"];
    [INVITE, COMPACT_OPTIONS, RESPONSES].into_iter().chain(uris).map(Vec::from).collect()
}

/// Returns an offer with the addresses that a browser includes.
pub fn offer_seeds() -> Vec<Vec<u8>> {
    vec![OFFER.into()]
}

/// Returns an accepted call, and a refused one.
pub fn response_seeds() -> Vec<Vec<u8>> {
    vec![RESPONSES.into(), "SIP/2.0 488 Not Acceptable Here\r\nl: 0\r\n\r\n".into()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_reach_the_invariants() {
        for request in [INVITE, COMPACT_OPTIONS] {
            let message = voice::hotline::sip::parse(request.as_bytes(), CARRIER);
            assert!(matches!(message, Some(Message::Request(_))), "{request}");
        }
        voice::asterisk::sip::rebuild_offer(OFFER).unwrap();
        assert!(voice::asterisk::sip::final_response(RESPONSES.as_bytes()).unwrap().is_some());
    }
}
