//! Finds the cause in the text of a mailbox's failure, so that a screen can explain it.
//!
//! The text is all that passes between sites and into the health records. The tests produce each
//! cause with the real adapter.

use channel_adapter::ProviderError;

use crate::v1::{MailProblem, MailProblemKind as Kind};

/// The phrases of `channel-mail`. The first one that occurs decides.
const CAUSES: &[(&str, Kind)] = &[
    ("refused the mail", Kind::MailRefused),
    ("(invalid_grant)", Kind::SignedOut),
    ("returned no refresh token", Kind::SignedOut),
    ("token endpoint refused", Kind::AppRefused),
    ("refused the credentials", Kind::Credentials),
    ("offers no sign-in method", Kind::Credentials),
    ("cannot be resolved", Kind::UnknownHost),
    ("can allow a private host", Kind::PrivateHost),
    ("is unreachable", Kind::Unreachable),
    ("did not respond", Kind::Unreachable),
    ("certificate", Kind::Certificate),
    ("TLS", Kind::Encryption),
    ("the mailbox", Kind::NoMailbox),
    ("SMTP server failed:", Kind::MailRefused),
];

fn kind_of(text: &str) -> Kind {
    let found = CAUSES.iter().find(|(phrase, _)| text.contains(*phrase));
    found.map_or(Kind::Unspecified, |(_, kind)| *kind)
}

/// Returns true if a failure lasts until a person signs in again.
pub(crate) fn needs_sign_in(text: &str) -> bool {
    matches!(kind_of(text), Kind::Credentials | Kind::SignedOut | Kind::AppRefused)
}

/// Describes a failure to send, or else one to receive or to sign in.
pub(crate) fn explain(error: &ProviderError, outgoing: bool) -> MailProblem {
    let detail = error.to_string();
    MailProblem { kind: kind_of(&detail).into(), outgoing, detail }
}
