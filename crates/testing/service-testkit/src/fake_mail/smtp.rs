//! The replies to SMTP commands.

use crate::fake_mail::State;

const CROWDED: &str = "432 4.3.2 Concurrent connections limit exceeded. Visit \
    https://aka.ms/concurrent_sending for more information.";
const DAILY_LIMIT: &str = "550-5.4.5 Daily user sending limit exceeded. For more information on Gmail\r\n\
    550 5.4.5 sending limits go to https://support.google.com/a/answer/166852 - gsmtp";
const WORN_OUT: &str = "421 4.7.0 Try again later, closing connection. (MAIL) - gsmtp";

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
    /// The number of mails that this connection has carried.
    sent: usize,
}

impl Session {
    /// Returns false for a line of the mail's text.
    pub(crate) fn is_command(&self, line: &str) -> bool {
        !self.is_in_data || line == "."
    }

    /// Returns the reply to a line, which is empty within the mail's text, and the mail if the reply
    /// accepts one.
    pub(crate) fn reply(
        &mut self,
        state: &mut State,
        line: &str,
    ) -> (&'static str, Option<SentMail>) {
        let refusal = state.receive(line);
        if !self.is_command(line) {
            self.mail.text.extend([line.strip_prefix('.').unwrap_or(line), "\n"]);
            return ("", None);
        }
        if !std::mem::take(&mut self.is_in_data) {
            return (refusal.unwrap_or_else(|| self.execute(state, line)), None);
        }
        let is_crowded = state.limits.senders_max.is_some_and(|max| state.senders > max);
        if let Some(refusal) = refusal.or(is_crowded.then_some(CROWDED)) {
            return (refusal, None);
        }
        self.sent += 1;
        state.sent += 1;
        ("250 done", Some(std::mem::take(&mut self.mail)))
    }

    fn execute(&mut self, state: &State, line: &str) -> &'static str {
        let limits = state.limits;
        match line.split(' ').next().unwrap_or_default() {
            "EHLO" => return "250-hello\r\n250-PIPELINING\r\n250 AUTH PLAIN XOAUTH2",
            "AUTH" => return "235 welcome",
            "QUIT" => return "221 bye",
            "MAIL" if limits.connection_mails_max.is_some_and(|max| self.sent >= max) => {
                return WORN_OUT;
            }
            "MAIL" => self.mail = SentMail::default(),
            "RCPT" => self.mail.recipients.extend(line.split(['<', '>']).nth(1).map(str::to_owned)),
            "DATA" if limits.daily_mails_max.is_some_and(|max| state.sent >= max) => {
                return DAILY_LIMIT;
            }
            "DATA" => {
                self.is_in_data = true;
                return "354 continue";
            }
            _ => {}
        }
        "250 done"
    }
}
