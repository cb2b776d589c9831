//! The mails that customers send and receive, and their form on the wire.

use lettre::message::header::ContentType;
use lettre::message::{Attachment, MultiPart, SinglePart};
use mail_parser::{MessageParser, MimeHeaders as _};

use super::ADDRESS;

/// An attached file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub name: String,
    pub bytes: Vec<u8>,
}

/// A customer's mail to the company. Message IDs have no angle brackets.
#[derive(Debug, Clone, Default)]
pub struct Mail {
    pub from: String,
    pub subject: String,
    pub text: String,
    /// Whether the text is sent as HTML, which the cluster stores as a second file.
    pub is_html: bool,
    pub message_id: String,
    /// The IDs of the thread's earlier mails, oldest first. This mail answers the last one.
    pub references: Vec<String>,
    pub files: Vec<File>,
}

/// A mail in a customer's mailbox.
#[derive(Debug, Clone)]
pub struct Delivered {
    /// The address of the mailbox.
    pub recipient: String,
    pub message_id: String,
    pub in_reply_to: Option<String>,
    /// The plain text, including what it quotes.
    pub text: String,
    pub files: Vec<File>,
}

impl Mail {
    /// Returns the headers and the body.
    pub fn render(&self) -> anyhow::Result<Vec<u8>> {
        let mut builder = lettre::Message::builder()
            .from(self.from.parse()?)
            .to(ADDRESS.parse()?)
            .subject(&self.subject)
            .message_id(Some(format!("<{}>", self.message_id)));
        let references = Vec::from_iter(self.references.iter().map(|id| format!("<{id}>")));
        if let Some(parent) = references.last() {
            builder = builder.in_reply_to(parent.clone()).references(references.join(" "));
        }

        let body = if self.is_html {
            SinglePart::html(format!("<p>{}</p>", self.text))
        } else {
            SinglePart::plain(self.text.clone())
        };
        if self.files.is_empty() {
            return Ok(builder.singlepart(body)?.formatted());
        }
        let mut parts = MultiPart::mixed().singlepart(body);
        for file in &self.files {
            let content_type = ContentType::parse("application/octet-stream")?;
            let part = Attachment::new(file.name.clone()).body(file.bytes.clone(), content_type);
            parts = parts.singlepart(part);
        }
        Ok(builder.multipart(parts)?.formatted())
    }
}

impl Delivered {
    /// Parses a mail in the mailbox of `recipient`. Returns `None` if it is malformed.
    pub fn parse(recipient: &str, raw: &[u8]) -> Option<Self> {
        let mail = MessageParser::default().parse(raw)?;
        let files = mail.attachments().map(|part| File {
            name: part.attachment_name().unwrap_or_default().to_owned(),
            bytes: part.contents().to_vec(),
        });
        Some(Self {
            recipient: recipient.to_owned(),
            message_id: mail.message_id()?.to_owned(),
            in_reply_to: mail.in_reply_to().as_text().map(str::to_owned),
            text: mail.body_text(0).unwrap_or_default().into_owned(),
            files: files.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_keeps_its_thread_and_the_bytes_of_its_files() {
        let mail = Mail {
            from: "ann@x.test".to_owned(),
            message_id: "third@x.test".to_owned(),
            references: vec!["first@x.test".to_owned(), "second@x.test".to_owned()],
            files: vec![File { name: "list.txt".to_owned(), bytes: b"one\ntwo\n".to_vec() }],
            ..Mail::default()
        };
        let delivered = Delivered::parse("bob@x.test", &mail.render().unwrap()).unwrap();
        assert_eq!(delivered.message_id, mail.message_id);
        assert_eq!(delivered.in_reply_to.as_deref(), Some("second@x.test"));
        assert_eq!(delivered.files, mail.files);
    }
}
