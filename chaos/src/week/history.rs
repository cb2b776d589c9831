//! The tickets that the company has before the week. They are resolved, and come through an import.

use std::io::{BufWriter, Write as _};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use platform::Random;
use serde_json::json;
use workload::ledger::{Ledger, random_image};
use workload::mail::MAILBOX;
use workload::office::FILE_NAME;

/// One in this many tickets has a file.
const FILE_ONE_IN: usize = 25;
const FILE_BYTES: usize = 20_000;
/// The start of 2025, in Unix milliseconds.
const FIRST_WALL_MS: usize = 1_735_689_600_000;
const MESSAGE_INTERVAL_MS: usize = 120_000;
const SENTENCES: [&str; 3] = [
    "The parcel was due on Monday, and the tracking page has not changed since then.",
    "I am sorry about the delay. The carrier has found it, and will deliver it tomorrow.",
    "It has arrived, and nothing is damaged. Thank you for finding it so quickly.",
];

/// Returns a word that only the ticket with this number has.
pub(super) fn order_number(ticket: usize) -> String {
    (500_000_000 + ticket).to_string()
}

/// Writes a file for `antiphon import`, and enters its tickets in the ledger. The first site has the
/// mailbox's tickets, and each other site has those of its chats.
pub(super) fn write_export(
    path: &Path,
    tickets: usize,
    sites: &[String],
    ledger: &Ledger,
    random: &Random,
) -> anyhow::Result<()> {
    let mut export = BufWriter::new(std::fs::File::create(path)?);
    writeln!(export, "{}", json!({"antiphon_export": 1}))?;
    for ticket in 0..tickets {
        // Each customer has two tickets.
        let customer = format!("earlier-{}@x.test", ticket / 2);
        let account = match ticket / 2 % sites.len() {
            0 => MAILBOX.to_owned(),
            site => format!("web-{}", sites[site]),
        };
        let order = order_number(ticket);
        let subject = format!("Question about order {order}");
        let texts = SENTENCES.map(|sentence| format!("Order {order}: {sentence}"));
        let file = ticket.is_multiple_of(FILE_ONE_IN).then(|| random_image(FILE_BYTES, random));
        let mut messages = Vec::from_iter(texts.iter().enumerate().map(|(position, text)| {
            let created_ms = FIRST_WALL_MS + (ticket * texts.len() + position) * MESSAGE_INTERVAL_MS;
            let author = if position == 1 { "staff" } else { "customer" };
            json!({"id": position.to_string(), "author": author, "text": text, "created_ms": created_ms})
        }));
        if let Some(file) = &file {
            messages[0]["files"] = json!([{"name": FILE_NAME, "data": STANDARD.encode(file)}]);
        }
        let thread = json!({
            "id": ticket.to_string(),
            "customer": {"account": account, "address": customer},
            "subject": subject,
            "status": "resolved",
            "messages": messages,
        });
        writeln!(export, "{}", json!({"thread": thread}))?;
        let texts = texts.each_ref().map(String::as_str);
        ledger.imported(&customer, &subject, &texts, file.as_deref().as_slice());
    }
    writeln!(export, "{}", json!({"end": true}))?;
    Ok(export.flush()?)
}
