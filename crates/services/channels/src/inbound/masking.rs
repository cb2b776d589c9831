//! Hides credentials from staff: every token that the cluster signs, and verification codes.
//!
//! This is for text that has no reference, such as a pasted link or a server's error. It cannot know
//! every encoding, so answers to our own mails go through [`crate::outbound::credentials`] first.
//!
//! Invariant: masking replaces single bytes with `x`, so a mail keeps its size and its encodings.

use std::ops::Range;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use channel_adapter::{FileContent, InboundMessage, ProviderError, Secrets};
use customers::VERIFICATION_CODE_PREFIX;
use kit::token;
use ports::requests::link_tokens;
use regex::bytes::Regex;

use crate::service::Channels;

/// The line break that quoted-printable encoding can insert between any two characters.
const SOFT_BREAK: &str = r"(?:=\r?\n)?";

/// Finds codes, and the secret part of our Message-IDs. The only group that takes part in a match is
/// the secret.
static CREDENTIAL: LazyLock<Regex> = LazyLock::new(|| {
    let id_start = format!("{}{}{}", literal("antiphon."), run("[0-9a-f]", "32"), literal("."));
    let reply_token = format!("{id_start}({})@", run("[a-z0-9-]", "1,"));
    let code = format!(r"{}({})\b", literal(VERIFICATION_CODE_PREFIX), run("[0-9]", "6"));
    compile(&format!("{reply_token}|{code}"))
});
/// Finds the rest of the header of a part that has text or another mail.
static TEXT_HEADER: LazyLock<Regex> =
    LazyLock::new(|| compile(r"(?i)content-type:[ \t]*(?:text|message)/(?:[^\r\n]+\r?\n)+\r?\n"));

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?-u){pattern}")).expect("the pattern is valid")
}

/// Returns the pattern for a text with any soft breaks.
fn literal(text: &str) -> String {
    let escaped = text.chars().map(|character| regex::escape(&character.to_string()));
    escaped.map(|character| character + SOFT_BREAK).collect()
}

/// Returns the pattern for `count` characters of a class with any soft breaks.
fn run(class: &str, count: &str) -> String {
    format!("(?:{class}{SOFT_BREAK}){{{count}}}")
}

/// Returns a copy of `data` without credentials, or `None` if it has none.
fn mask(data: &[u8]) -> Option<Vec<u8>> {
    let mut secrets = token::find_all(data);
    for found in CREDENTIAL.captures_iter(data) {
        secrets.extend(found.iter().skip(1).flatten().map(|secret| secret.range()));
    }
    let mut masked = None;
    for secret in secrets {
        let copy = masked.get_or_insert_with(|| data.to_vec());
        for byte in &mut copy[secret] {
            if byte.is_ascii_alphanumeric() || *byte == b'-' {
                *byte = b'x';
            }
        }
    }
    masked
}

/// Returns a text without credentials.
pub(crate) fn mask_text(text: &str) -> String {
    match mask(text.as_bytes()) {
        Some(masked) => String::from_utf8_lossy(&masked).into_owned(),
        None => text.to_owned(),
    }
}

/// Returns an error without credentials. A spam filter can name the link to which it objects.
pub(crate) fn mask_error(error: ProviderError) -> ProviderError {
    let (code, words) = (error.code().to_owned(), mask_text(error.words()));
    error.with_reply(code, &words, &Secrets::default())
}

/// Returns an encoded mail, or its start, without credentials. The time is linear in its size.
pub(crate) fn mask_mail(raw: &Bytes) -> Bytes {
    mask_encoded(raw).map_or_else(|| raw.clone(), Bytes::from)
}

fn mask_encoded(raw: &[u8]) -> Option<Vec<u8>> {
    let mut masked = mask(raw);
    for header in TEXT_HEADER.find_iter(raw) {
        let body = base64_body(raw, header.end());
        let Some(encoded) = mask_base64(&raw[body.clone()]) else {
            continue;
        };
        let copy = masked.get_or_insert_with(|| raw.to_vec());
        let places = copy[body].iter_mut().filter(|byte| !byte.is_ascii_whitespace());
        for (place, byte) in places.zip(encoded.bytes()) {
            *place = byte;
        }
    }
    masked
}

/// Returns the lines from `start` on that could be Base64.
fn base64_body(raw: &[u8], start: usize) -> Range<usize> {
    let is_base64 = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(*byte);
    start..start + raw[start..].iter().take_while(is_base64).count()
}

/// Returns a body in Base64 without credentials and line breaks, or `None` if it has no credential.
fn mask_base64(body: &[u8]) -> Option<String> {
    let mut encoded = body.to_vec();
    encoded.retain(|byte| !byte.is_ascii_whitespace());
    // The start of a large mail can end anywhere.
    encoded.truncate(encoded.len() / 4 * 4);
    let decoded = STANDARD.decode(encoded).ok()?;
    Some(STANDARD.encode(mask_encoded(&decoded)?))
}

/// Removes the credentials from everything of a message that staff can read.
fn mask_message(mut message: InboundMessage) -> InboundMessage {
    if let Some(relation) = &mut message.relation {
        relation.excerpt = mask_text(&relation.excerpt);
    }
    let Some(mail) = &mut message.mail else {
        // On a messenger, the customer repeats a verification code for the agent.
        message.text = link_tokens::hide(&message.text);
        return message;
    };
    mail.subject = mask_text(&mail.subject);
    mail.html = mask_text(&mail.html);
    mail.original = mask_mail(&mail.original);
    message.text = mask_text(&message.text);
    for file in &mut message.files {
        if let FileContent::Inline(bytes) = &mut file.content
            && file.name.to_ascii_lowercase().ends_with(".eml")
        {
            *bytes = mask_mail(bytes);
        }
    }
    message
}

impl Channels {
    /// Returns a message as staff may see it. It keeps the tokens that find its ticket.
    pub(crate) async fn masked(&self, message: &InboundMessage) -> InboundMessage {
        let message = message.clone();
        if message.mail.is_some() {
            self.context.env.compute.run(move || mask_message(message)).await
        } else {
            mask_message(message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "ant1secretsecretsecretsecret23aaaaaesecret";

    fn masked_mail(raw: &str) -> String {
        String::from_utf8(mask_mail(&Bytes::from(raw.to_owned())).to_vec()).unwrap()
    }

    #[test]
    fn links_codes_and_reply_tokens_are_masked_and_nothing_else() {
        let hidden = "x".repeat(SECRET.len());
        for page in ["", "/resume#", "%2Fsurvey%23", "/confirm-email?language=zh-Hans#"] {
            assert_eq!(mask_text(&format!("见{page}{SECRET} ok")), format!("见{page}{hidden} ok"));
        }
        let id = |token: &str| format!("<antiphon.{}.{token}@example.com>", "0".repeat(32));
        assert_eq!(mask_text(&id("t1-7-1-ab")), id("xxxxxxxxx"));
        assert_eq!(mask_text("VERIFY-481516."), "VERIFY-xxxxxx.");
        let harmless = "Order VERIFY-48151623, see /resume#experience-and-education-since-2019";
        assert_eq!(mask_text(harmless), harmless);
    }

    #[test]
    fn encodings_of_a_mail_do_not_hide_a_link() {
        let wrapped = masked_mail("/sur=\r\nvey#ant1secretsecretsecret=\r\nsecret23aaa");
        assert_eq!(wrapped, format!("/sur=\r\nvey#{}=\r\n{}", "x".repeat(22), "x".repeat(11)));
        let mail = |token: &str| {
            let body = STANDARD.encode(format!("> https://example.com/survey#{token}"));
            let (first, second) = body.split_at(60);
            let header = "Content-Type: text/plain\r\nContent-Transfer-Encoding: base64";
            format!("{header}\r\n\r\n{first}\r\n{second}\r\n--boundary--")
        };
        assert_eq!(masked_mail(&mail(SECRET)), mail(&"x".repeat(SECRET.len())));
    }
}
