//! Checks the imported tickets, and the cluster that was restored from the backup.

use super::checks::{Check, Findings, MESSAGES_MIN};
use super::observed::{Earlier, Observed, Snapshot, places};
use super::record::{Channel, Digest, MessageId, Record};

pub(super) fn check(record: &Record, observed: &Observed, findings: &mut Findings) {
    for (check, text) in history_losses(record, &observed.end) {
        findings.add(check, observed.ended_us, text);
    }
    let opened = observed.end.history.iter().filter(|it| matches!(it, Earlier::Opened(_)));
    findings.require(record.imported.len(), 1, "imported tickets");
    findings.require(opened.count(), 1, "imported tickets that were compared by content");
}

/// Describes each imported ticket and file that is missing or different.
fn history_losses(record: &Record, snapshot: &Snapshot) -> Vec<(Check, String)> {
    let mut losses = Vec::new();
    for (imported, earlier) in record.imported.iter().zip(&snapshot.history) {
        let name = format!("imported ticket \"{}\"", imported.subject);
        match earlier {
            Earlier::Missing => losses.push((Check::RecordsLost, format!("{name} is not listed"))),
            Earlier::Listed => {}
            Earlier::Opened(timeline) => {
                let name = format!("{name} ({}, {:?})", timeline.id(), timeline.errors);
                let texts = timeline.comments().map(|it| Digest::of(it.text.trim().as_bytes()));
                if !texts.eq(imported.texts.iter().copied()) {
                    losses.push((Check::RecordsLost, format!("{name} has changed")));
                }
                if timeline.files != imported.files {
                    losses.push((Check::FilesLost, format!("{name} lacks its file")));
                }
            }
        }
    }
    losses
}

/// Returns the messages that the cluster certainly had when the backup was requested.
///
/// A mail server's or a provider's acknowledgment is not the cluster's, so such a request counts from
/// when a desk showed it.
pub(super) fn backed_up(record: &Record, observed: &Observed) -> Vec<MessageId> {
    let erased = observed.erased.as_ref().map(|erased| erased.customer);
    let kept = record.messages().filter(|(_, message)| Some(message.customer) != erased);
    let before_backup = kept.filter(|(id, message)| {
        let is_direct = message.reply.is_some() || record.channel_of(message) == Channel::Chat;
        let shown_us = record.shown_us.get(id).copied();
        let stored_us = if is_direct { message.acknowledged_us() } else { shown_us };
        stored_us.is_some() && stored_us < record.backup_us
    });
    before_backup.map(|(id, _)| id).collect()
}

pub(super) fn check_restore(record: &Record, observed: &Observed, findings: &mut Findings) {
    let places = places(observed.restored.tickets.iter());
    let expected = backed_up(record, observed);
    for id in &expected {
        let message = &record.messages[id.0];
        let problem = match places.get(id).map(Vec::as_slice) {
            None => "is not in the restored cluster".to_owned(),
            Some([timeline]) if message.files.iter().all(|it| timeline.files.contains(it)) => {
                continue;
            }
            Some([timeline]) => format!("is restored without its file: {:?}", timeline.errors),
            Some(_) => "is restored twice".to_owned(),
        };
        let text = format!("{} {problem}", record.describe(*id));
        findings.add(Check::NotRestored, message.sent_us, text);
    }
    for (_, text) in history_losses(record, &observed.restored) {
        findings.add(Check::NotRestored, observed.ended_us, format!("after the restore, {text}"));
    }
    findings.require(expected.len(), MESSAGES_MIN, "messages from before the backup");
    findings.require(observed.restored.history.len(), 1, "imported tickets to restore");
}
