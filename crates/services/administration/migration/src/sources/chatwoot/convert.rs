//! Converts Chatwoot's agents, contacts, conversations and articles to items.

use serde_json::Value;
use service_kit::portable::{
    Article, Author, Customer, File, Identity, Item, Mail, Mailbox, Message, Staff, Status, Thread,
};

use crate::source::Batch;
use crate::sources::json::{self, first_text, list, text, texts, time_ms};
use crate::sources::markdown;
use crate::v1::{ItemKind, SkipReason};

// The values of `message_type`.
const INCOMING: u64 = 0;
const OUTGOING: u64 = 1;
const ACTIVITY: u64 = 2;

pub(super) fn thread_id(scope: &str, conversation: &Value) -> String {
    format!("{scope}/{}", text(&conversation["id"]))
}

pub(super) fn staff(agent: &Value) -> Staff {
    Staff {
        id: text(&agent["id"]),
        user: String::new(),
        name: text(&agent["name"]),
        email: text(&agent["email"]),
    }
}

/// Returns the email address, or else an address from the contact's ID.
fn identity(scope: &str, contact: &Value) -> Identity {
    let address = match text(&contact["email"]) {
        email if email.is_empty() => format!("{scope}/contacts/{}", text(&contact["id"])),
        email => email,
    };
    Identity { account: String::new(), address }
}

pub(super) fn customer(scope: &str, contact: &Value) -> Item {
    let details = &contact["additional_attributes"];
    let mut fields = json::fields(&contact["custom_attributes"]);
    json::add_field(&mut fields, "phone", &contact["phone_number"]);
    json::add_field(&mut fields, "company", &details["company_name"]);
    json::add_field(&mut fields, "city", &details["city"]);
    Item::Customer(Box::new(Customer {
        id: text(&contact["id"]),
        identities: vec![identity(scope, contact)],
        name: text(&contact["name"]),
        region: text(&details["country_code"]),
        fields,
        external_id: text(&contact["identifier"]),
        ..Customer::default()
    }))
}

/// Adds a conversation's thread, without the lines that only record an activity.
pub(super) fn add_conversation(
    batch: &mut Batch,
    scope: &str,
    conversation: &Value,
    found: &[Value],
    agents: &[Value],
) {
    let meta = &conversation["meta"];
    let details = &conversation["additional_attributes"];
    let mut messages = Vec::new();
    for found in found.iter().filter(|found| found["message_type"] != ACTIVITY) {
        if found["content_attributes"]["deleted"] == true {
            let detail = "the message was deleted in Chatwoot";
            batch.skip(ItemKind::Message, &text(&found["id"]), SkipReason::Unavailable, detail);
            continue;
        }
        let mut message = message(batch, found, agents);
        if meta["channel"] == "Channel::Email" && !message.internal {
            message.mail = Some(mail(found, &details["mail_subject"], &meta["sender"]));
        }
        messages.push(message);
    }
    batch.items.push(Item::Thread(Box::new(Thread {
        id: thread_id(scope, conversation),
        customer: identity(scope, &meta["sender"]),
        customer_name: text(&meta["sender"]["name"]),
        language: text(&details["browser_language"]),
        subject: text(&details["mail_subject"]),
        status: match conversation["status"].as_str() {
            Some("resolved") => Status::Resolved,
            Some("pending") => Status::Pending,
            Some("snoozed") => Status::Snoozed,
            _ => Status::Open,
        },
        priority: json::priority(&conversation["priority"]),
        assignee: meta["assignee"].is_object().then(|| staff(&meta["assignee"])),
        tags: texts(&conversation["labels"]),
        fields: json::fields(&conversation["custom_attributes"]),
        created_ms: time_ms(&conversation["created_at"]),
        updated_ms: time_ms(&conversation["last_activity_at"]),
        snoozed_until_ms: time_ms(&conversation["snoozed_until"]),
        messages,
        ..Thread::default()
    })));
}

fn message(batch: &mut Batch, found: &Value, agents: &[Value]) -> Message {
    let sender = &found["sender"];
    let author = match (found["message_type"].as_u64(), sender["type"].as_str()) {
        (Some(INCOMING), _) => Author::Customer,
        (Some(OUTGOING), Some("user")) => Author::Staff,
        (Some(OUTGOING), Some(_)) => Author::Bot,
        _ => Author::System,
    };
    // A message names its agent without the email address.
    let agent = agents.iter().find(|agent| agent["id"] == sender["id"]).unwrap_or(sender);
    let mail_text = &found["content_attributes"]["email"]["text_content"]["full"];
    let mut lines = vec![first_text(&[&found["content"], mail_text])];
    let mut files = Vec::new();
    for attachment in list(&found["attachments"]) {
        let url = text(&attachment["data_url"]);
        match attachment["file_type"].as_str() {
            // These have no file, and their address can be any page.
            Some("location" | "contact" | "fallback" | "embed") => {
                lines.extend([text(&attachment["fallback_title"]), position(attachment), url]);
            }
            _ if url.is_empty() => {
                let id = text(&attachment["id"]);
                batch.skip(ItemKind::File, &id, SkipReason::Unavailable, "Chatwoot has no content");
            }
            _ => files.push(File { name: file_name(&url), url, ..File::default() }),
        }
    }
    lines.retain(|line| !line.is_empty());
    Message {
        id: text(&found["id"]),
        author,
        staff: (author == Author::Staff).then(|| staff(agent)),
        // The customer has never received a reply that failed.
        internal: found["private"] == true || found["status"] == "failed",
        created_ms: time_ms(&found["created_at"]),
        text: lines.join("\n"),
        mail: None,
        files,
    }
}

/// Returns the coordinates of a location, or an empty text for another attachment.
fn position(attachment: &Value) -> String {
    if attachment["file_type"] != "location" {
        return String::new();
    }
    format!("{}, {}", text(&attachment["coordinates_lat"]), text(&attachment["coordinates_long"]))
}

/// Returns the last segment of a file's address, which is the only place that has its name.
fn file_name(url: &str) -> String {
    let path = url.split(['?', '#']).next().unwrap_or_default();
    let segment = path.rsplit('/').next().unwrap_or_default();
    // The decoder is that of forms, in which these characters have a meaning.
    let escaped = segment.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    url::form_urlencoded::parse(escaped.as_bytes()).map(|(name, _)| name).collect()
}

/// Returns the addresses of the first of the values that has any. Each is a list or one address.
fn mailboxes(values: &[&Value]) -> Vec<Mailbox> {
    for value in values {
        let mut addresses = texts(value);
        addresses.push(text(value));
        addresses.retain(|address| !address.is_empty());
        if !addresses.is_empty() {
            let mailbox = |address| Mailbox { address, name: String::new() };
            return addresses.into_iter().map(mailbox).collect();
        }
    }
    Vec::new()
}

/// Only a received mail has headers. A reply goes to the contact, unless it names other recipients.
fn mail(found: &Value, subject: &Value, contact: &Value) -> Mail {
    let attributes = &found["content_attributes"];
    let headers = &attributes["email"];
    let to = if found["message_type"] == INCOMING {
        mailboxes(&[&headers["to"]])
    } else {
        mailboxes(&[&headers["to"], &attributes["to_emails"], &contact["email"]])
    };
    let sender = if found["message_type"] == INCOMING { &found["sender"] } else { &Value::Null };
    let html = text(&headers["html_content"]["full"]);
    Mail {
        message_id: json::message_id(&found["source_id"]),
        references: Vec::new(),
        from: mailboxes(&[&headers["from"], &sender["email"]]).into_iter().next(),
        to,
        cc: mailboxes(&[&headers["cc"], &attributes["cc_emails"]]),
        subject: first_text(&[&headers["subject"], subject]),
        html: if html.contains("<img") || html.contains("<table") { html } else { String::new() },
    }
}

pub(super) fn article(portal: &Value, article: &Value) -> Item {
    let category = &article["category"];
    let locales = [&article["locale"], &category["locale"], &portal["meta"]["default_locale"]];
    let body = text(&article["content"]);
    Item::Article(Box::new(Article {
        slug: first_text(&[&article["slug"], &article["id"]]),
        language: first_text(&locales).replace('_', "-"),
        title: text(&article["title"]),
        images: markdown::images(&body),
        body,
        category: text(&category["name"]),
        questions: Vec::new(),
        internal: false,
        draft: article["status"] != "published" || portal["archived"] == true,
    }))
}
