//! The signature of a mail that staff write: the mailbox's, or else the author's own.
//!
//! A logo is part of its signature's record, so every site has it and nothing must sweep it. Each
//! mail stores it as a file of the customer, so a later logo does not change earlier mails.

use channel_adapter::html;
use files::SmallFile;
use proto_api::v1::Attachment;
use types::text::is_blank;
use types::text::template::{Value, fill_named};

use crate::model::signing_name;
use crate::stored::SignatureTemplate;

/// The variables of a mailbox's signature.
pub const SIGNATURE_VARIABLES: [&str; 3] = ["agent.first_name", "agent.name", "agent.signature"];
/// The size of the largest logo, which commits together with each mail.
pub const LOGO_BYTES_MAX: usize = 32 * 1024;
/// How each permitted format starts, with its media type and a file name.
const LOGO_FORMATS: [(&[u8], &str, &str); 3] = [
    (b"\x89PNG\r\n\x1a\n", "image/png", "logo.png"),
    (b"\xff\xd8\xff", "image/jpeg", "logo.jpg"),
    (b"GIF8", "image/gif", "logo.gif"),
];

/// The person who signs a mail. An API key has no name and no signature.
#[derive(Debug)]
pub struct Author {
    /// Their display name.
    pub name: String,
    /// Their own signature, as plain text.
    pub signature: String,
}

impl Author {
    /// Returns a template's HTML with the author's values.
    pub fn fill(&self, template: &SignatureTemplate) -> String {
        let escape = |text: &str| {
            let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
            escaped.replace('\n', "<br>")
        };
        let values =
            [&signing_name(&self.name), &self.name, &self.signature].map(|text| escape(text));
        fill_named(
            &template.html,
            SIGNATURE_VARIABLES,
            values.each_ref().map(|html| Value::Own(html)),
        )
    }

    /// Returns the HTML and the text that follow a mail's body. Both are empty if there is nothing to
    /// add.
    pub fn sign(&self, template: Option<&SignatureTemplate>) -> (String, String) {
        // A variable can be inside an attribute, so the result is sanitized again.
        let signed = html::sanitize(&self.markup(template));
        let text = html::to_text(&signed);
        (signed, if text.is_empty() { text } else { format!("\n\n{text}") })
    }

    fn markup(&self, template: Option<&SignatureTemplate>) -> String {
        let Some(template) = template else {
            if is_blank(&self.signature) {
                return String::new();
            }
            return format!("<br><div>{}</div>", html::from_mail_text(&self.signature, usize::MAX));
        };
        let mut signed = format!("<br><div>{}</div>", self.fill(template));
        if !template.logo_id.is_empty() {
            signed.extend([r#"<div><img src="cid:"#, &template.logo_id, r#"" alt=""></div>"#]);
        }
        signed
    }
}

/// Describes a signature's logo. Returns `None` if it has none, or one in another format.
pub fn logo(template: &SignatureTemplate) -> Option<SmallFile> {
    let mut formats = LOGO_FORMATS.into_iter();
    let (_, content_type, name) = formats.find(|(start, ..)| template.logo.starts_with(start))?;
    let attachment = Attachment {
        id: template.logo_id.clone(),
        name: name.to_owned(),
        content_type: content_type.to_owned(),
        size_bytes: template.logo.len() as u64,
    };
    Some(SmallFile { attachment, bytes: template.logo.clone() })
}
