//! Recognizes bounces, automatic mail (RFC 3834) and forged senders.

use std::sync::LazyLock;

use regex::Regex;

use crate::mime::Part;
use crate::thread::own_ids;
use crate::{one_line, pattern};

/// How much of a report is searched for its details.
const REPORT_BYTES_MAX: usize = 256 * 1024;
/// Headers that only lists and automatic responders add.
const AUTOMATIC_HEADERS: [&str; 9] = [
    "List-Id",
    "List-Unsubscribe",
    "List-Post",
    "X-MLServer",
    "X-Autoreply",
    "X-Autorespond",
    "X-Auto-Reply",
    "X-QQ-Auto-Reply",
    "X-MS-Exchange-Inbox-Rules-Loop",
];

static BOUNCE_SUBJECT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)^(?:undeliver|returned mail|failure notice|(?:mail |message )?delivery ",
        r"(?:status|fail|notif|report|has failed)|unzustellbar|系统退信|退信|未送达|无法投递)"
    ))
});
static DELAY_SUBJECT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"(?i)^(?:warning:|delayed mail|delivery delayed|verzögert)|\(delay\)$")
});
static AUTOMATIC_SUBJECT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)^[\[【]?(?:auto(?:matic)?[ -]?(?:reply|response)|out of (?:the )?office(?: autoreply)?|",
        r"automatische antwort|abwesenheitsnotiz|abwesend|自动回复|自动答复|自動回覆)\s*(?:[:：\]】])"
    ))
});
static ACTION: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?im-u)^action:[ \t]*([a-z]+)"));
static DIAGNOSTIC: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?im)^diagnostic-code:(?:[^;\n]*;)?(.*(?:\n[ \t].*)*)"));
static SMTP_REPLY: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?m)(?:^|[ \t])((?:5[0-9]{2}[ -]|5\.[0-9]\.[0-9]).*)"));
static MESSAGE_ID: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?i)message-id:\s*(\S+)"));

/// What sent a mail, and why.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A person wrote it.
    Personal,
    /// An automatic reply, or mail from a list or a program.
    Automatic,
    /// A server reports on the delivery of another mail, or a client on its display.
    Report,
    /// A provider reports that a recipient marked a mail as spam.
    Complaint,
}

/// Classifies a mail. `sender` is its address in lowercase, which need not be valid.
pub(crate) fn kind(mail: &Part<'_>, sender: &str) -> Kind {
    let subject = mail.headers.subject().unwrap_or_default().trim();
    let local_part = sender.split('@').next().unwrap_or_default();
    let local_part = local_part.replace(['-', '_', '.'], "");
    let has = |name| mail.fields(name).next().is_some();
    let contains = |name, words: &[&str]| {
        mail.field(name).is_some_and(|value| words.iter().any(|word| value.contains(word)))
    };
    let report_type = mail.parameter("report-type").unwrap_or_default();
    if report_type.eq_ignore_ascii_case("feedback-report") {
        return Kind::Complaint;
    }
    let is_automatic = mail.field("Auto-Submitted").is_some_and(|value| !value.starts_with("no"))
        || mail.field("Return-Path").is_some_and(|path| !path.contains('@'))
        || contains("Return-Path", &["mailer-daemon"])
        || contains("Precedence", &["bulk", "junk", "list", "auto_reply"])
        || contains("X-Auto-Response-Suppress", &["all", "oof", "autoreply"])
        || AUTOMATIC_HEADERS.into_iter().any(has)
        || ["noreply", "donotreply"].iter().any(|word| local_part.contains(word))
        || matches!(&*local_part, "" | "postmaster")
        || AUTOMATIC_SUBJECT.is_match(subject);
    let has_status =
        || mail.leaves().iter().any(|part| part.media_type.ends_with("delivery-status"));
    let has_report_subject = BOUNCE_SUBJECT.is_match(subject) || DELAY_SUBJECT.is_match(subject);
    if mail.media_type == "multipart/report"
        || local_part == "mailerdaemon"
        || has("X-Failed-Recipients")
        || (is_automatic && (has_report_subject || has_status()))
    {
        Kind::Report
    } else if is_automatic {
        Kind::Automatic
    } else {
        Kind::Personal
    }
}

/// The content of a mail of [`Kind::Report`].
pub(crate) struct Report {
    /// The Message-ID of the mail that it is about, if Antiphon sent that mail.
    pub message_id: Option<String>,
    /// Why delivery failed, or `None` for a delay warning or a receipt.
    pub failure: Option<String>,
}

/// Reads a report in the format of RFC 3464, or in free text.
pub(crate) fn report(mail: &Part<'_>, domain: &str) -> Report {
    let mut text = String::new();
    for part in mail.leaves() {
        if part.media_type.starts_with("text/") || part.media_type.starts_with("message/") {
            let content = part.content();
            let length = content.len().min(REPORT_BYTES_MAX.saturating_sub(text.len()));
            text.push_str(&String::from_utf8_lossy(&content[..length]));
            text.push('\n');
        }
    }
    // The returned mail also names earlier mails of its thread, so only these headers count.
    let returned =
        MESSAGE_ID.captures_iter(&text).filter_map(|captures| Some(captures.get(1)?.as_str()));
    let mut candidates = returned.chain(mail.fields("In-Reply-To"));
    let message_id = candidates.find_map(|value| own_ids(value, domain).next());

    let subject = mail.headers.subject().unwrap_or_default().trim();
    let actions = Vec::from_iter(
        ACTION.captures_iter(&text).map(|captures| captures[1].to_ascii_lowercase()),
    );
    let is_harmless =
        |action: &String| matches!(&**action, "delayed" | "delivered" | "relayed" | "expanded");
    let report_type = mail.parameter("report-type").unwrap_or_default();
    let has_failed = match actions.is_empty() {
        true => {
            !DELAY_SUBJECT.is_match(subject)
                && !report_type.eq_ignore_ascii_case("disposition-notification")
        }
        false => !actions.iter().all(is_harmless),
    };
    let failure = has_failed.then(|| {
        match DIAGNOSTIC.captures(&text).or_else(|| SMTP_REPLY.captures(&text)) {
            Some(detail) => format!("the mail bounced: {}", one_line(&detail[1], 200)),
            None => "the mail bounced".to_owned(),
        }
    });
    Report { message_id: message_id.map(|own| own.id.to_owned()), failure }
}

/// Returns true if the top `Authentication-Results` header (RFC 8601), which the receiving server
/// adds, reports a DMARC failure. The sender can write the headers below it.
pub(crate) fn fails_dmarc(mail: &Part<'_>) -> bool {
    let header = mail.field("Authentication-Results").unwrap_or_default();
    // Comments and quoted strings repeat what the sender chose, so they are removed.
    let mut results = String::new();
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut characters = header.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '"' if depth == 0 => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth = depth.saturating_sub(1),
            _ if depth == 0 && !is_quoted && !character.is_whitespace() => results.push(character),
            _ => {}
        }
    }
    results.split(';').any(|result| result.starts_with("dmarc=fail"))
}
