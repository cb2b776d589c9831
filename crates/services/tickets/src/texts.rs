//! The messages that inform a customer of a ticket's progress, in English, German and Chinese.

use crate::v1::{Ticket, TicketStatus};

/// A text in English, German, Simplified Chinese and Traditional Chinese.
type Text = [&'static str; 4];

const TICKET: Text = ["Ticket", "Ticket", "工单", "工單"];
const RECEIVED: Text = [
    "We have received your request and will keep you informed.",
    "Wir haben Ihre Anfrage erhalten und halten Sie auf dem Laufenden.",
    "我们已收到您的请求，有进展会及时通知您。",
    "我們已收到您的請求，有進展會隨時通知您。",
];
const IN_PROGRESS: Text = [
    "We are working on your request.",
    "Wir bearbeiten Ihre Anfrage.",
    "我们正在处理您的请求。",
    "我們正在處理您的請求。",
];
const WAITING: Text = [
    "We need your reply to continue.",
    "Wir benötigen Ihre Antwort, um fortzufahren.",
    "我们需要您的回复才能继续处理。",
    "我們需要您的回覆才能繼續處理。",
];
const RESOLVED: Text = [
    "Your request is resolved. If you still need help, reply to reopen it.",
    "Ihre Anfrage ist gelöst. Wenn Sie weiter Hilfe benötigen, antworten Sie einfach.",
    "您的问题已解决。如仍需帮助，请直接回复，工单将重新打开。",
    "您的問題已解決。如仍需協助，請直接回覆，工單將重新開啟。",
];
const CLOSED: Text = [
    "Your request is closed.",
    "Ihre Anfrage ist abgeschlossen.",
    "您的工单已关闭。",
    "您的工單已結案。",
];

/// Returns the position in a [`Text`] that serves a language tag.
fn language_index(tag: &str) -> usize {
    let tag = tag.to_ascii_lowercase();
    let subtags = Vec::from_iter(tag.split(['-', '_']));
    let has = |subtag| subtags.contains(&subtag);
    match subtags.first().copied() {
        Some("zh") if !has("hans") && ["hant", "tw", "hk", "mo"].into_iter().any(has) => 3,
        Some("zh") => 2,
        Some("de") => 1,
        _ => 0,
    }
}

/// Returns the message about a change, or `None` if the change is no news for the customer.
pub(crate) fn progress(
    before: Option<&Ticket>,
    ticket: &Ticket,
    comment: Option<&str>,
) -> Option<String> {
    let status = match (before.map(Ticket::status), ticket.status()) {
        (Some(before), after) if before == after => None,
        (None, TicketStatus::New | TicketStatus::Open) => Some(RECEIVED),
        (Some(TicketStatus::Resolved), TicketStatus::Closed) => None,
        (_, TicketStatus::Pending) => Some(WAITING),
        (_, TicketStatus::Resolved) => Some(RESOLVED),
        (_, TicketStatus::Closed) => Some(CLOSED),
        _ => comment.is_none().then_some(IN_PROGRESS),
    };
    let language = language_index(&ticket.language);
    let status = status.map(|text| text[language]);
    status.or(comment)?;
    let id = &ticket.ticket_id;
    let subject = &ticket.subject;
    let heading = format!("{} {id}: {subject}", TICKET[language]);
    let parts = [Some(&*heading), comment, status].into_iter().flatten();
    Some(Vec::from_iter(parts.filter(|part| !part.is_empty())).join("\n\n"))
}
