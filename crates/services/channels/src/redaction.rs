//! Removes redacted secrets from a customer's messages that wait: in the outbox, held or suspended.
//!
//! Invariant: a message that has a secret stays deliverable. It loses its formatting, because encoded
//! data can hide the secret anywhere.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use channel_adapter::{FileContent, InboundMail, InboundMessage, html};
use kit::redaction::MARK;
use kit::{Address, Entity as _, Redaction, Stored, Transaction, contended, hex};
use ports::requests::errors::is_permanent;
use proto_api::v1::Refusal;
use ring::digest::{SHA256, digest};

use crate::inbound::files::ORIGINAL_NAME;
use crate::inbound::screening::suspended::RAW_BYTES_MAX;
use crate::model::identity;
use crate::personal_data::of_identity;
use crate::service::Channels;
use crate::stored::{Held, Incoming, Queued, SuspendedBody};

/// Separates the parts of a rebuilt mail. Base64 has no `-`, so no part contains it.
const BOUNDARY: &str = "redacted-mail";
/// The bytes that fill one line of Base64.
const LINE_BYTES: usize = 57;

fn redact_queued(queued: &mut Queued, redaction: &Redaction) {
    let Some(content) = &mut queued.content else {
        return;
    };
    redaction.mask(&mut content.text);
    for value in content.template.iter_mut().flat_map(|template| template.values.values_mut()) {
        redaction.mask(value);
    }
    let had_files = !content.files.is_empty();
    content.files.retain(|file| !redaction.removed_files.contains_key(&file.id));
    if had_files && content.files.is_empty() && content.text.is_empty() {
        MARK.clone_into(&mut content.text);
    }
    for file in &mut content.files {
        redaction.mask(&mut file.name);
    }
    if let Some(mail) = &mut content.mail {
        redaction.mask_excerpt(&mut mail.subject);
        redaction.mask(&mut mail.quoted_text);
        redaction.replace_file(&mut mail.html_file_id);
        redaction.replace_file(&mut mail.quoted_html_file_id);
    }
}

fn redact_incoming(incoming: &mut Incoming, redaction: &Redaction) {
    redaction.mask(&mut incoming.text);
    redaction.mask_excerpt(&mut incoming.related_excerpt);
    let had_files = !incoming.files.is_empty();
    incoming.files.retain(|file| !redaction.removed_files.contains_key(&file.id));
    if had_files && incoming.files.is_empty() && incoming.text.is_empty() {
        MARK.clone_into(&mut incoming.text);
    }
    for file in &mut incoming.files {
        redaction.mask(&mut file.name);
    }
    if let Some(mail) = &mut incoming.mail {
        redaction.mask_excerpt(&mut mail.subject);
    }
}

/// Returns a mail's header without the fields that describe its subject and its content.
fn kept_header(data: &[u8]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut is_kept = true;
    for line in String::from_utf8_lossy(data).lines().take_while(|line| !line.is_empty()) {
        if !line.starts_with([' ', '\t']) {
            let field = line.to_ascii_lowercase();
            let dropped = ["content-", "subject", "thread-topic"];
            is_kept = !dropped.iter().any(|name| field.starts_with(name));
        }
        if is_kept {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// Returns a text for a header, which can then hold any character.
fn encoded_word(text: &str) -> String {
    format!("=?utf-8?B?{}?=", STANDARD.encode(text))
}

/// Returns a mail with the text and the files of `message` after a redaction, or `None` if that
/// changes nothing. It keeps the header fields that name its sender and its thread.
fn rebuild(
    data: &[u8],
    message: &InboundMessage,
    mail: &InboundMail,
    redaction: &Redaction,
) -> Option<String> {
    let mut is_changed = false;
    let mut masked = |text: &str| {
        let mut copy = text.to_owned();
        redaction.mask(&mut copy);
        is_changed |= copy != text;
        copy
    };
    let subject = masked(&mail.subject);
    let whole = if mail.html.is_empty() { message.text.clone() } else { html::to_text(&mail.html) };
    let text = Bytes::from(masked(&whole));
    let mut parts = vec![("Content-Type: text/plain; charset=utf-8".to_owned(), &text)];
    for file in &message.files {
        if let FileContent::Inline(bytes) = &file.content
            && !redaction.removed_files.contains_key(&hex(digest(&SHA256, bytes).as_ref()))
        {
            let name = encoded_word(&masked(&file.name));
            let header = format!(
                "Content-Type: application/octet-stream\r\n\
                 Content-Disposition: attachment; filename=\"{name}\""
            );
            parts.push((header, bytes));
        }
    }
    if !is_changed && parts.len() > message.files.len() {
        return None;
    }
    let mut lines = kept_header(data);
    lines.push(format!("Subject: {}", encoded_word(&subject)));
    lines.push(format!("Content-Type: multipart/mixed; boundary={BOUNDARY}\r\n"));
    for (header, bytes) in parts {
        lines.push(format!("--{BOUNDARY}\r\n{header}\r\nContent-Transfer-Encoding: base64\r\n"));
        lines.extend(bytes.chunks(LINE_BYTES).map(|line| STANDARD.encode(line)));
    }
    lines.push(format!("--{BOUNDARY}--\r\n"));
    Some(lines.join("\r\n"))
}

/// Returns suspended data after a redaction, or `None` if that changes nothing.
fn redacted_data(data: &Bytes, redaction: &Redaction) -> Option<String> {
    // The account's adapter is not asked, because its mailbox may have been disconnected.
    if let Some(message) = &channel_mail::release_mail(data, "")
        && let Some(mail) = &message.mail
    {
        return rebuild(data, message, mail, redaction);
    }
    let mut text = String::from_utf8_lossy(data).into_owned();
    let has_secret = redaction.secrets.occur_in(&text);
    redaction.mask(&mut text);
    has_secret.then_some(text)
}

impl Channels {
    pub(crate) async fn redact_waiting(
        &self,
        customer: &Address,
        redaction: &Redaction,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        for (cell, queued) in store.scan_cells::<Queued>(of_identity::<Queued>(customer)).await? {
            if !queued.is_ticket || redaction.ticket_ids.contains(&queued.thread) {
                let redact = |queued: &mut Queued| redact_queued(queued, redaction);
                store.amend(cell, &queued.id(), redact).await?;
            }
        }
        let mut cells = Vec::new();
        for cell in store.cells() {
            cells.push(Box::pin(self.redact_inbound(cell, customer, redaction)));
        }
        futures::future::join_all(cells).await.into_iter().collect()
    }

    async fn redact_inbound(
        &self,
        cell: u32,
        sender: &Address,
        redaction: &Redaction,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        for held in self.held_from(cell, sender).await? {
            let message = self.redacted_incoming(held.message.clone(), redaction).await?;
            // Once it is delivered, another message can take its ID.
            let replace = |stored: &mut Held| {
                if stored.message == held.message {
                    stored.message.clone_from(&message);
                }
            };
            store.amend(cell, &held.id, replace).await?;
        }
        let scan = of_identity::<SuspendedBody>(sender);
        for read in store.scan_all::<SuspendedBody>(cell, scan).await? {
            Box::pin(self.redact_suspended(cell, &read, redaction)).await?;
        }
        Ok(())
    }

    /// Returns a message after a redaction. If that changes a mail, its HTML and its original are
    /// deleted.
    async fn redacted_incoming(
        &self,
        stored: Option<Incoming>,
        redaction: &Redaction,
    ) -> Result<Option<Incoming>, Refusal> {
        let Some(stored) = stored else {
            return Ok(None);
        };
        let owner = stored.owner();
        let mut incoming = stored.clone();
        redact_incoming(&mut incoming, redaction);
        let mut is_changed = incoming != stored;
        let Some(mail) = &mut incoming.mail else {
            return Ok(Some(incoming));
        };
        if !is_changed && let Some(file) = &mail.html {
            let body = self.file_bytes(&owner, &file.id).await?;
            let secrets = redaction.secrets.clone();
            // An interrupted attempt may have deleted it.
            let search = move || {
                body.is_none_or(|body| {
                    secrets.occur_in(&html::to_text(&String::from_utf8_lossy(&body)))
                })
            };
            is_changed = self.context.env.compute.run(search).await;
        }
        if is_changed {
            for file in [mail.original.take(), mail.html.take()].into_iter().flatten() {
                self.delete_file(&owner, &file.id).await?;
            }
        }
        Ok(Some(incoming))
    }

    async fn redact_suspended(
        &self,
        cell: u32,
        read: &Stored<SuspendedBody>,
        redaction: &Redaction,
    ) -> Result<(), Refusal> {
        let mut body = read.value.clone();
        let mut entry = body.entry();
        let owner = identity(&entry.account, &entry.sender);
        let former_file_id = &read.value.file_id;
        let data = self.file_bytes(&owner, former_file_id).await?;
        let data = data.unwrap_or_else(|| body.raw.clone());
        let is_whole = data.len() as u64 >= entry.size_bytes;
        let wanted = redaction.clone();
        let redact = move || redacted_data(&data, &wanted).map(Bytes::from);
        if let Some(redacted) = self.context.env.compute.run(redact).await {
            if is_whole {
                entry.size_bytes = redacted.len() as u64;
            }
            body.raw = redacted.slice(..redacted.len().min(RAW_BYTES_MAX));
            body.file_id.clear();
            if body.raw.len() < redacted.len() {
                match self.files.put_mail(&owner, ORIGINAL_NAME, redacted).await {
                    Ok(file) => body.file_id = file.id,
                    Err(refused) if is_permanent(&refused) => {
                        self.context.log_failure("keep a redacted mail whole", &refused);
                    }
                    Err(refused) => return Err(refused),
                }
            }
        }
        redaction.mask_excerpt(&mut entry.subject);
        redaction.mask_excerpt(&mut body.text);
        body.remote_files.iter_mut().for_each(|file| redaction.mask(&mut file.name));
        body.message = self.redacted_incoming(body.message.take(), redaction).await?;
        body.entry = Some(entry.clone());
        if body == read.value {
            return Ok(());
        }
        let mut writes = Transaction::default();
        writes.update(read, &body).use_reserve();
        if body.release_wall_ms == 0 {
            writes.put(&entry);
        }
        self.context.store.commit(cell, writes).await?.ok_or_else(contended)?;
        if !former_file_id.is_empty() && *former_file_id != body.file_id {
            self.delete_file(&owner, former_file_id).await?;
        }
        Ok(())
    }

    /// Deletes a file, unless a ticket keeps it.
    async fn delete_file(&self, owner: &Address, id: &str) -> Result<(), Refusal> {
        self.files.release(owner, id, "").await
    }
}

#[cfg(test)]
mod tests {
    use kit::redaction::Secrets;

    use super::*;
    use crate::stored::{Outgoing, Template};

    #[test]
    fn waiting_template_loses_a_secret_in_its_values() {
        let values = [("card".to_owned(), "It is 4111 1234".to_owned())].into();
        let template = Some(Template { values, ..Template::default() });
        let content = Some(Outgoing { template, ..Outgoing::default() });
        let mut queued = Queued { content, ..Queued::default() };
        let secrets = Secrets::new(&["4111 1234".to_owned()]);
        redact_queued(&mut queued, &Redaction { secrets, ..Redaction::default() });
        assert_eq!(queued.content.unwrap().template.unwrap().values["card"], "It is ███");
    }

    #[test]
    fn suspended_mail_loses_an_encoded_secret_and_keeps_its_thread_and_its_files() {
        let raw = "From: ann@example.com\nSubject: Card\n 4111 1234\nIn-Reply-To: <1@example.com>\n\
                   Content-Type: multipart/mixed;\n boundary=b\n\n\
                   --b\nContent-Type: text/html\nContent-Transfer-Encoding: quoted-printable\n\n\
                   <p>It is 41=\n11<b>1234</b>.</p>\n\
                   --b\nContent-Disposition: attachment; filename=receipt.txt\n\nPaid\n--b--\n";
        let raw = Bytes::from(raw);
        let read = |raw: &Bytes| channel_mail::release_mail(raw, "help@example.com").unwrap();
        let secrets = Secrets::new(&["4111 1234".to_owned()]);
        let redaction = Redaction { secrets, ..Redaction::default() };
        let rebuilt = Bytes::from(redacted_data(&raw, &redaction).unwrap());
        let message = read(&rebuilt);
        let mail = message.mail.as_ref().unwrap();
        assert_eq!((message.text.as_str(), mail.subject.as_str()), ("It is ███.", "Card ███"));
        assert_eq!(mail.references, ["1@example.com"]);
        assert_eq!(message.files, read(&raw).files);
        assert_eq!(redacted_data(&rebuilt, &redaction), None);
    }
}
