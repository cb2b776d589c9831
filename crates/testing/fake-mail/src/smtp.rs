//! The replies to SMTP commands.

use crate::OnSent;

/// A mail that a client has sent.
#[derive(Default)]
pub struct SentMail {
    /// The addresses in its envelope that the server has accepted.
    pub recipients: Vec<String>,
    /// The headers and the body. Each line ends with `\n`.
    pub text: String,
}

#[derive(Default)]
pub(crate) struct Session {
    mail: SentMail,
    is_in_data: bool,
}

impl Session {
    /// Returns the reply to a line, or `None` for a line of the mail's text.
    pub(crate) fn reply(&mut self, line: &str, on_sent: &OnSent) -> Option<&'static str> {
        match line.split(' ').next()? {
            "." => on_sent(std::mem::take(self).mail),
            _ if self.is_in_data => {
                self.mail.text.extend([line.strip_prefix('.').unwrap_or(line), "\n"]);
                return None;
            }
            "EHLO" => return Some("250-hello\r\n250 AUTH PLAIN XOAUTH2"),
            "AUTH" => return Some("235 welcome"),
            "MAIL" => self.mail.recipients.clear(),
            "RCPT" => self.mail.recipients.extend(line.split(['<', '>']).nth(1).map(str::to_owned)),
            "DATA" => {
                self.is_in_data = true;
                return Some("354 continue");
            }
            _ => {}
        }
        Some("250 done")
    }
}
