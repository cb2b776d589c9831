//! Tests of the conversion from mail to events.

use channel_adapter::{DeliveryStatus, Event, FileContent, InboundMessage};

use crate::{html, quotes};

const SENT: &str = "antiphon.0123456789abcdef0123456789abcdef.new@acme.test";
const EARLIER: &str = "antiphon.ffffffffffffffffffffffffffffffff.old@acme.test";

fn read(raw: impl AsRef<[u8]>) -> Option<Event> {
    crate::read_mail(raw.as_ref(), "help@acme.test")
}

fn message(rest: impl AsRef<[u8]>) -> InboundMessage {
    match read([b"From: Ann <Ann@Example.org>\n", rest.as_ref()].concat()) {
        Some(Event::Message(message)) => message,
        other => panic!("{other:?}"),
    }
}

fn rejection(raw: &str) -> String {
    match read(raw) {
        Some(Event::Rejected(rejected)) => rejected.reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn first_mail_includes_its_subject_and_a_reply_carries_tokens() {
    let first = message("Subject: Parcel\nDate: Thu, 1 Jan 2026 01:00:00 +0100\n\nWhere is it?");
    assert_eq!((&*first.sender, &*first.sender_name), ("ann@example.org", "Ann"));
    assert_eq!((&*first.text, first.sent_ms), ("Parcel\n\nWhere is it?", 1_767_225_600_000));
    assert!(!first.is_automatic);
    let foreign = SENT.replace("new@acme", "foreign@other");
    let reply = message(format!(
        "Subject: Re: Parcel\nReferences: <{EARLIER}> <{foreign}>\n <{SENT}>\nIn-Reply-To: <{SENT}>\n\nThanks"
    ));
    assert_eq!(reply.text, "Thanks");
    assert_eq!(reply.reply_tokens, ["new", "old"]);
}

#[test]
fn thread_is_bounded() {
    let references = Vec::from_iter((0..99).map(|number| format!("<{number:0240}@x>"))).join(" ");
    let mail = message(format!("Subject: {}\nReferences: {references}\n\nHi", "𠀀".repeat(5000)));
    assert!(mail.thread.len() <= 4096);
}

#[test]
fn only_a_redelivery_has_the_same_id() {
    let id = |rest: &str| message(rest).provider_id;
    assert_eq!(id("Message-ID: <a@x>\n\nHi"), id("Received: by x\nMessage-ID: <a@x>\n\nHi"));
    assert_ne!(id("Message-ID: <a@x>\n\nHi"), id("Message-ID: <a@x>\n\nBye"));
}

#[test]
fn legacy_encodings_are_decoded_with_or_without_a_declaration() {
    let samples: [(&str, &[u8], &str); 6] = [
        ("gb2312", b"\xce\xd2\xb5\xc4\xb6\xa9\xb5\xa5", "我的订单"),
        ("GBK", b"\xd6\xec\xe9F\xbb\xf9\xb5\xc4\xb6\xa9\xb5\xa5", "朱镕基的订单"),
        ("gb18030", b"\x952\x826\xb5\xc4\xb6\xa9\xb5\xa5", "𠀀的订单"),
        ("big5", b"\xa7\xda\xaa\xba\xadq\xb3\xe6", "我的訂單"),
        ("iso-8859-1", b"Gr\xfc\xdfe", "Grüße"),
        ("shift_jis", b"\x82\xb1\x82\xf1\x82\xc9\x82\xbf\x82\xcd", "こんにちは"),
    ];
    for (charset, bytes, expected) in samples {
        for declared in [charset, "us-ascii", "unknown"] {
            let head = format!("Content-Type: text/plain; charset={declared}\n\n");
            assert_eq!(message([head.as_bytes(), bytes].concat()).text, expected);
        }
        assert_eq!(message([b"Subject: ", bytes, b"\n\n"].concat()).text, expected);
    }
    assert_eq!(message("Subject: =?GBK?B?tqm1pQ==?=\n\n").text, "订单");
}

#[test]
fn plain_alternative_is_preferred_and_files_keep_their_bytes() {
    let mail = message(concat!(
        "Content-Type: multipart/mixed; boundary=a\n\n",
        "--a\nContent-Type: multipart/alternative; boundary=ab\n\n",
        "--ab\nContent-Transfer-Encoding: quoted-printable\n\nGr=C3=BC=\n=C3=9Fe = hi\n",
        "--ab\nContent-Type: text/html\n\n<b>other</b>\n--ab--\n",
        "--a\nContent-Type: text/plain; name=\"../a.txt\"\nContent-Transfer-Encoding: base64\n\n",
        "/wAK\n--a--\n"
    ));
    assert_eq!((&*mail.text, &*mail.files[0].name), ("Grüße = hi", "a.txt"));
    assert_eq!(mail.files[0].content, FileContent::Inline(b"\xff\0\n".as_slice().into()));
}

#[test]
fn html_becomes_text_with_link_targets() {
    let text = html::to_text(concat!(
        "<title>T</title><style>p{}</style><script>alert('<p>')</script><p>A &amp;\n B<br>",
        "<img src=https://t.test/pixel onerror=x><a href='https://a.test/x'>here</a> ",
        "<a href='javascript:x()'>bad</a> <a href=https://b.test/>b.test</a></p>",
        "<blockquote>old<br>mail</blockquote>"
    ));
    assert_eq!(text, "A & B\nhere (https://a.test/x) bad b.test\n\n> old\n> mail");
}

#[test]
fn quotes_and_signatures_are_folded() {
    for rest in [
        "On Mon, 5 Jan 2026 at 10:00, Acme <\nhelp@acme.test> wrote:\n\n> Old\n\n-- \nAnn",
        "Am 05.01.2026 um 10:00 schrieb Acme <help@acme.test>:\n> Alt",
        "Von meinem iPhone gesendet\n\n> Am 05.01.2026 um 10:00 schrieb Acme:\n> Alt",
        "________________\nVon: Acme\nGesendet: Montag\nAn: Ann\nBetreff: Paket\n\nAlt",
        "-----Original Message-----\nFrom: Acme\n\nOld",
        "在 2026-01-05 10:00:00，\"Acme\" <help@acme.test> 写道：\n旧邮件",
        "Acme <help@acme.test> 于2026年1月5日周一 10:00写道：\n> 旧邮件",
        "------------------ 原始邮件 ------------------\n发件人: Acme\n\n旧邮件",
        "发件人： help@acme.test\n发送时间： 2026-01-05\n收件人： Ann\n旧邮件",
        "发自我的iPhone",
    ] {
        assert_eq!(quotes::split(&format!("New\n\n{rest}")), ("New", rest));
    }
}

#[test]
fn inline_answers_and_forwarded_mail_are_not_folded() {
    for text in [
        "Hi\nOn 5 Jan 2026, 10:00, Acme wrote:\n> Which order?\n42\n> Which day?\nMonday",
        "Hi\n-----Original Message-----\nFrom: Acme\n> Which order?\n42",
        "My flight:\nFrom: Berlin\nTo: Shanghai\nDate: 5 January\nPlease change it.",
        "See below\n--- Forwarded message ---\nFrom: a@x.test\nTo: b@x.test\nDate: today\n\nBooked",
        "> Only a quote",
    ] {
        assert_eq!(quotes::split(text), (text, ""));
    }
}

fn delivery_report(action: &str, id: &str) -> String {
    format!(
        "From: MAILER-DAEMON@example.org\nContent-Type: multipart/report; boundary=b\n\n\
         --b\nContent-Type: message/delivery-status\n\n\
         Action: {action}\nDiagnostic-Code: smtp; 550 no such\n user\n\
         --b\nContent-Type: text/rfc822-headers\n\nReferences: <{EARLIER}>\nMessage-ID:\n <{id}>\n--b--"
    )
}

#[test]
fn bounce_fails_the_returned_mail_and_a_delay_does_not() {
    let free_text =
        format!("From: mailer-daemon@x.test\n\nSaid: 550 no such user\nMessage-ID: <{SENT}>");
    for bounce in [delivery_report("failed", SENT), free_text] {
        let Some(Event::Report(report)) = read(bounce) else {
            panic!("the bounce is not recognized");
        };
        assert_eq!(report.provider_id, SENT);
        assert_eq!(
            report.status,
            DeliveryStatus::Failed("the mail bounced: 550 no such user".into())
        );
    }
    assert_eq!(read(delivery_report("delayed", SENT)), None);
    assert!(rejection(&delivery_report("failed", "other@x.test")).contains("matches no sent mail"));
}

#[test]
fn automatic_replies_lists_and_own_mail_are_marked() {
    for header in [
        "Auto-Submitted: auto-replied",
        "Return-Path: <>",
        "Precedence: bulk",
        "List-Id: <news.example.org>",
        "Subject: Automatische Antwort: Paket",
        "Subject: 自动回复：订单",
        &format!("Message-ID: <{SENT}>"),
    ] {
        assert!(message(format!("{header}\n\nAway")).is_automatic, "{header}");
    }
    for header in ["Auto-Submitted: no", "Subject: Delivery failed again", "Subject: Auto: Panne"] {
        assert!(!message(format!("{header}\n\nHelp")).is_automatic, "{header}");
    }
}

#[test]
fn forged_senders_are_rejected() {
    let results =
        |dmarc| format!("Authentication-Results: mx; spf=pass (a; dmarc=fail);\n dmarc={dmarc}\n");
    let forged = format!("{}{}From: ann@example.org\n\nHi", results("fail"), results("pass"));
    assert!(rejection(&forged).contains("forged"));
    assert_eq!(message(format!("{}{}\nHi", results("pass"), results("fail"))).text, "Hi");
    assert!(rejection("From: a@x.test\nFrom: b@x.test\n\nHi").contains("several senders"));
}

#[test]
fn mail_beyond_the_limits_is_rejected() {
    let level = |depth| format!("Content-Type: multipart/mixed; boundary={depth}\n\n--{depth}\n");
    assert!(rejection(&Vec::from_iter((0..1000).map(level)).concat()).contains("too deeply"));
    assert!(rejection(&(level(0) + &"\nx\n--0\n".repeat(1000))).contains("too many parts"));
    assert!(rejection(&"A: b\n".repeat(200_000)).contains("headers are too long"));
    assert_eq!(message("Content-Type: message/rfc822\n\n".repeat(10_000)).files.len(), 1);
}

#[test]
fn truncated_mail_never_panics() {
    let raw = delivery_report("failed", SENT);
    for length in 0..raw.len() {
        read(&raw[..length]);
    }
}
