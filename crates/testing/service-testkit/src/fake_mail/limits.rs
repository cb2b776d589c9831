//! The limits, delays and habits of hosted providers, from their documentation and public reports.

use std::time::Duration;

/// How a server differs from an ideal one. The default has no limit and no delay.
#[derive(Clone, Copy, Default)]
pub struct Limits {
    /// How long each IMAP or SMTP sign-in takes.
    pub sign_in_delay: Duration,
    /// How long the server takes to accept a mail.
    pub submission_delay: Duration,
    /// The time after which it ends an IMAP session, as when an access token expires.
    pub session_time_max: Option<Duration>,
    /// The time after which it closes an unused SMTP connection.
    pub idle_time_max: Option<Duration>,
    /// With more SMTP connections than this, it refuses mail with `432 4.3.2`.
    pub senders_max: Option<usize>,
    /// The mails that one SMTP connection may carry.
    pub connection_mails_max: Option<usize>,
    /// Once [`State::sent`](crate::fake_mail::State::sent) has reached this, it refuses mail with `550 5.4.5`.
    pub daily_mails_max: Option<usize>,
    /// If set, it opens the mailbox only after the `ID` command.
    pub requires_id: bool,
    /// If set, it does not report `UIDNEXT`.
    pub lacks_uid_next: bool,
    /// If set, a session sees only the mail that was there when it last opened the mailbox.
    pub hides_new_mail: bool,
}

impl Limits {
    /// Returns the limits of Exchange Online.
    pub fn exchange() -> Self {
        Self {
            sign_in_delay: Duration::from_millis(1_100),
            submission_delay: Duration::from_millis(500),
            session_time_max: Some(Duration::from_secs(3_600)),
            idle_time_max: Some(Duration::from_secs(300)),
            senders_max: Some(3),
            ..Self::default()
        }
    }

    /// Returns the limits of a personal Gmail account.
    pub fn gmail() -> Self {
        Self { connection_mails_max: Some(100), daily_mails_max: Some(500), ..Self::default() }
    }

    /// Returns the habits of NetEase.
    pub fn netease() -> Self {
        Self { requires_id: true, lacks_uid_next: true, ..Self::default() }
    }
}
