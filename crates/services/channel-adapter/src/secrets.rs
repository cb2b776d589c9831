//! Removes credentials and personal data from what a provider has written.

use std::fmt;
use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use regex::{Captures, Regex};

const MASK: &str = "[hidden]";
/// The longest explanation that is kept. Exchange Online's are the longest, at about 300.
const WORDS_CHARS_MAX: usize = 320;
/// How much of a reply is searched. A secret that this cuts is far beyond the part that is kept.
const SEARCHED_CHARS_MAX: usize = 16 * 1024;
/// A shorter secret would match ordinary words, and the gaps would give it away.
const SECRET_BYTES_MIN: usize = 4;

/// Finds mail addresses, phone numbers, long numeric IDs, and the runs that may be tokens.
static PRIVATE: LazyLock<Regex> = LazyLock::new(|| {
    let address = r#"[^ <>()"',;:@]+@[^ <>()"',;:]*[^ <>()"',;:.]"#;
    let phone = r"\+[0-9][0-9 ()-]{5,}[0-9]";
    let run = r"(?P<run>[A-Za-z0-9+_=%-]{16,})";
    Regex::new(&format!("{address}|{phone}|{run}|[0-9]{{9,}}")).expect("the pattern is valid")
});

/// The secrets of one account, which a provider's reply may repeat. See [`crate::Options::secrets`].
#[derive(Clone, Default)]
pub struct Secrets(Arc<[String]>);

impl Secrets {
    /// Remembers the values, also as SMTP's `AUTH LOGIN` encodes them.
    pub fn new<'a>(values: impl IntoIterator<Item = &'a str>) -> Self {
        let values = values.into_iter().filter(|value| value.len() >= SECRET_BYTES_MIN);
        let forms = values.flat_map(|value| [value.to_owned(), STANDARD_NO_PAD.encode(value)]);
        Self(forms.collect())
    }

    /// Returns these secrets and one more, such as an access token that was fetched later.
    #[must_use]
    pub fn and(&self, value: &str) -> Self {
        Self(self.0.iter().chain(Self::new([value]).0.iter()).cloned().collect())
    }

    /// Returns a text without the known secrets.
    pub(crate) fn mask(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }

    /// Returns the start of a provider's text as one line, without the known secrets and without
    /// anything that looks like a token, a mail address or a phone number.
    pub fn redact(&self, text: &str) -> String {
        let text = self.mask(&String::from_iter(text.chars().take(SEARCHED_CHARS_MAX)));
        let words = text.split(|letter: char| letter.is_whitespace() || letter.is_control());
        let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
        let redacted = PRIVATE.replace_all(&line, |found: &Captures<'_>| match found.name("run") {
            Some(run) if is_name(run.as_str()) => run.as_str().to_owned(),
            _ => MASK.to_owned(),
        });
        redacted.chars().take(WORDS_CHARS_MAX).collect()
    }
}

/// Returns true for a run such as `SmtpClientAuthentication` or `smtp_auth_disabled`. Encoded data
/// has digits, padding, or far more capitals.
fn is_name(run: &str) -> bool {
    let capitals = run.bytes().filter(u8::is_ascii_uppercase).count();
    let has_one_case = capitals == 0 || !run.bytes().any(|byte| byte.is_ascii_lowercase());
    !run.ends_with('=')
        && !run.bytes().any(|byte| byte.is_ascii_digit())
        && (has_one_case || capitals * 3 <= run.len())
}

impl fmt::Debug for Secrets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secrets")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explanation_and_help_link_are_kept() {
        for text in [
            "SmtpClientAuthentication is disabled. Visit https://aka.ms/smtp_auth_disabled",
            "Application-specific password required. https://support.google.com/mail/?p=InvalidSecondFactor",
            "AADSTS7000215: Invalid client secret provided.",
        ] {
            assert_eq!(Secrets::default().redact(text), text);
        }
    }

    #[test]
    fn secrets_tokens_addresses_and_numbers_are_hidden() {
        let secrets = Secrets::new(["hunter2"]).and("short-lived");
        for private in [
            "hunter2",
            "aHVudGVyMg",
            "short-lived",
            "AGFubkBleGFtcGxlLmNvbQBodW50ZXIy",
            "EAAGm0PX4ZCpsBA7ZCZAd9",
            "ann.lee+shop@example.com",
            "+1 (555) 010-0123",
            "8613800138000",
        ] {
            let redacted = secrets.redact(&format!("refused\r\n <{private}>."));
            assert_eq!(redacted, "refused <[hidden]>.", "{private}");
        }
    }
}
