//! Fuzzes the parser of inbound mail, and the HTML sanitizer.

use bytes::Bytes;
use channel_adapter::{Event, OutboundMail, OutboundMessage, html};
use channel_mail::{Origin, compose_mail, read_mail, release_mail};

const ADDRESS: &str = "help@acme.test";
const HTML: &str = "<p style='color:red'>Hi <a href='https://a.test'>Ann</a><img src=cid:a>\
    <table><tr><td>1<td>2</table>On 5 May, 10:00, b@a.test wrote:<blockquote>Old</blockquote>";

/// Fuzzes a whole mail, and composes a reply from its headers.
pub fn inbound_mail(data: &[u8]) {
    let raw = Bytes::copy_from_slice(data);
    let released = release_mail(&raw, ADDRESS);
    if let Some(Event::Message(message)) = read_mail(&raw, ADDRESS) {
        assert_eq!(Some(&message.mail), released.as_ref().map(|same| &same.mail));
    }
    let Some(message) = released else {
        return;
    };
    let mail = *message.mail.expect("a mail has headers");
    assert_inert(&mail.html);
    let reply = OutboundMessage {
        idempotency_key: "0".repeat(32),
        recipient: message.sender,
        mail: OutboundMail {
            subject: mail.subject,
            cc: mail.cc.into_iter().map(|mailbox| mailbox.address).collect(),
            references: mail.references,
            quoted_html: mail.html,
            ..OutboundMail::default()
        },
        ..OutboundMessage::default()
    };
    let origin = Origin { address: ADDRESS.to_owned(), ..Origin::default() };
    let composed = compose_mail(&origin, &reply, 0).expect("a mail can be answered");
    let sent = String::from_utf8_lossy(&composed.bytes);
    let mut headers = sent.lines().take_while(|line| !line.is_empty());
    assert!(!headers.any(|line| line.starts_with("Bcc")), "{sent}");
}

/// Fuzzes HTML, and uses the same input as plain text.
pub fn mail_html(data: &[u8]) {
    let input = String::from_utf8_lossy(data);
    let text = html::to_text(&input);
    assert_inert(&html::sanitize(&input));
    assert_inert(&html::sanitize_mail(&input, text.len() / 2));
    assert_inert(&html::from_text(&input));
}

/// Checks the tags of serialized HTML, in which every value has double quotes.
fn assert_inert(html: &str) {
    let mut rest = html;
    while let Some((_, tag)) = rest.split_once('<') {
        let forbidden = ["script", "style", "iframe", "form", "svg", "object", "link", "meta"];
        assert!(!forbidden.iter().any(|name| tag.starts_with(name)), "{html}");
        rest = tag;
        // Each round reads one attribute, until the tag ends.
        while let Some(end) = rest.find(['"', '>']).filter(|end| rest[*end..].starts_with('"')) {
            let name = rest[..end].rsplit(' ').next().unwrap_or_default();
            let (value, after) = rest[end + 1..].split_once('"').expect("a value is closed");
            let runs =
                name.starts_with("on") || (name == "href=" && value.starts_with("javascript"));
            let loads = name == "style=" && value.contains("url(");
            assert!(!runs && !loads, "{html}");
            rest = after;
        }
    }
}

/// Returns a reply with HTML and an image, a list's mail, and a bounce.
pub fn mail_seeds() -> Vec<Vec<u8>> {
    let reply = format!(
        "From: Ann <ann@a.test>\nCc: b@a.test\nSubject: Re: =?GBK?B?tqm1pQ==?=\nReferences: <a@b>\n\
         Content-Type: multipart/related; boundary=b\n\n--b\nContent-Type: text/html\n\n{HTML}\n\
         --b\nContent-Type: image/png\nContent-ID: <a>\nContent-Transfer-Encoding: base64\n\n/wAK\n--b--"
    );
    let listed = "Authentication-Results: mx; dmarc=fail (p=none)\nList-ID: <a>\n\
                  From: Ann via List <list@acme.test>\nX-Original-From: ann@a.test\n\nNew\n> Old";
    let bounce = format!(
        "From: mailer-daemon@a.test\n\nFinal-Recipient: rfc822; b@a.test\nAction: failed\n\n\
         Message-ID: <antiphon.{}@acme.test>",
        "0".repeat(32)
    );
    vec![reply.into(), listed.into(), bounce.into()]
}

/// Returns ordinary and hostile HTML.
pub fn html_seeds() -> Vec<Vec<u8>> {
    let hostile = "<svg><style></style><a href=javascript:a() onclick=b style='background:url(c)'>";
    vec![HTML.into(), hostile.into()]
}
