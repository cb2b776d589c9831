//! Finds the mail after a cursor, and reads it in bounded batches.
//!
//! Invariant: the cursor passes a mail only if its event is returned with it, if the mail has been
//! deleted, or if it was already seen when the account was connected.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{Event, FileContent, Polled, ProviderError, Rejected};
use tokio::time::Instant;

use crate::imap::Session;
use crate::inbound::{RAW_BYTES_MAX, read_mail, reject, reject_oversized};
use crate::settings::Account;
use crate::wire::unavailable;

/// How long a poll waits for mail. The rest of its 25 s is left for reading it.
const WAIT: Duration = Duration::from_secs(20);
/// A batch ends after this many mails, or after the mail that exceeds one of the next two limits.
const BATCH_MAILS_MAX: usize = 20;
const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
const BATCH_TIME_MAX: Duration = Duration::from_secs(3);
/// How long a mail that the server lists but does not return may block the later ones.
const UNREADABLE_TIME_MAX: Duration = Duration::from_secs(600);
const DAY_S: i64 = 86_400;

/// A position in a mailbox.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Cursor {
    /// The `UIDVALIDITY` under which the UIDs are valid.
    validity: u32,
    /// The mail up to this UID has been handled.
    uid: u32,
    /// The mail up to this UID was there before the cursor was. Only some of it is read.
    backlog_uid: u32,
    /// The last day on which no mail was left to read, in days since 1970, or 0 if there was none.
    drained_day: u32,
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(':').map(|number| number.parse().ok());
        Some(Self {
            validity: numbers.next()??,
            uid: numbers.next()??,
            backlog_uid: numbers.next()??,
            drained_day: numbers.next()??,
        })
    }

    /// Returns the search criteria for the backlog. After the server has renumbered the mailbox,
    /// they include recent mail that a person has opened. The caller drops the duplicates.
    fn backlog_criteria(self) -> String {
        const MONTHS: [&str; 12] =
            ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
        if self.drained_day == 0 {
            return "UNSEEN".into();
        }
        // The extra day covers the server's time zone.
        let since = mail_parser::DateTime::from_timestamp(i64::from(self.drained_day - 1) * DAY_S);
        let month = MONTHS[usize::from(since.month).clamp(1, 12) - 1];
        format!("OR UNSEEN SINCE {}-{month}-{}", since.day, since.year)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { validity, uid, backlog_uid, drained_day } = self;
        write!(formatter, "{validity}:{uid}:{backlog_uid}:{drained_day}")
    }
}

/// What the adapter keeps between polls.
#[derive(Default)]
pub(crate) struct Mailbox {
    /// A poll takes the connection and returns it on success, so a canceled poll closes it.
    session: Option<Session>,
    /// The `UIDVALIDITY` and the UID up to which mail has been marked as seen.
    marked: (u32, u32),
    /// The UID of a mail that the server does not return, and when that first happened.
    unreadable: Option<(u32, Instant)>,
}

impl Mailbox {
    /// Returns the events after `cursor`, and waits for mail if there are none.
    pub async fn poll(&mut self, account: &Account, cursor: &str) -> Result<Polled, ProviderError> {
        let stored = Cursor::parse(cursor).unwrap_or_default();
        let deadline = Instant::now() + WAIT;
        // Servers close old connections, for example when the access token expires. That is a
        // failure only if a new connection fails too.
        if let Some(session) = self.session.take()
            && let Ok(polled) = self.poll_on(session, account, stored, deadline).await
        {
            return Ok(polled);
        }
        let session = Session::open(account).await?;
        self.poll_on(session, account, stored, deadline).await
    }

    async fn poll_on(
        &mut self,
        mut session: Session,
        account: &Account,
        stored: Cursor,
        deadline: Instant,
    ) -> Result<Polled, ProviderError> {
        let mut cursor = stored;
        if cursor.validity != session.validity {
            cursor.validity = session.validity;
            cursor.uid = 0;
            cursor.backlog_uid = session.initial_uid;
        }
        if cursor.uid > 0 && self.marked != (cursor.validity, cursor.uid) {
            session.mark_seen_through(cursor.uid).await?;
            self.marked = (cursor.validity, cursor.uid);
        }
        let events = loop {
            let uids = unread(&mut session, &mut cursor).await?;
            if !uids.is_empty() {
                break self.read_batch(&mut session, account, &uids, &mut cursor).await?;
            }
            let today = account.env.clock.now_ms() / 1000 / DAY_S.unsigned_abs();
            cursor.drained_day = u32::try_from(today).unwrap_or(0);
            if cursor != stored || Instant::now() >= deadline {
                break Vec::new();
            }
            session.wait(deadline).await?;
        };
        self.session = Some(session);
        Ok(Polled { events, cursor: cursor.to_string() })
    }

    async fn read_batch(
        &mut self,
        session: &mut Session,
        account: &Account,
        uids: &[u32],
        cursor: &mut Cursor,
    ) -> Result<Vec<Event>, ProviderError> {
        let started = Instant::now();
        let mut events = Vec::new();
        let mut batch_bytes = 0;
        for (index, &uid) in uids.iter().take(BATCH_MAILS_MAX).enumerate() {
            match download(session, uid, account.mail_bytes_max).await? {
                Some((raw, size_bytes)) => {
                    batch_bytes += raw.len();
                    let mut event = parse(account, raw, size_bytes).await;
                    if let Some(Event::Message(message)) = &mut event
                        && !message.files.is_empty()
                    {
                        let print = fingerprint(message);
                        message.files_reference = format!("{}/{uid}/{print}", cursor.validity);
                    }
                    events.extend(event);
                }
                // The next poll starts with this mail, unless it has been deleted.
                None if index > 0 => break,
                None if !session.search(&format!("UID {uid}")).await?.contains(&uid) => {}
                None => events.push(self.give_up_on(uid)?),
            }
            cursor.uid = uid;
            if batch_bytes >= BATCH_BYTES_MAX || started.elapsed() >= BATCH_TIME_MAX {
                break;
            }
        }
        Ok(events)
    }

    /// Fails until the mail has been unreadable for [`UNREADABLE_TIME_MAX`], and then rejects it.
    fn give_up_on(&mut self, uid: u32) -> Result<Event, ProviderError> {
        let known = self.unreadable.filter(|(known, _)| *known == uid);
        let (_, since) = *self.unreadable.insert(known.unwrap_or((uid, Instant::now())));
        let error = format!("the IMAP server does not return the mail with UID {uid}");
        if since.elapsed() < UNREADABLE_TIME_MAX {
            return Err(ProviderError::Refused(error));
        }
        Ok(Event::Rejected(Rejected {
            reason: format!("{error}; it is still in the mailbox"),
            ..Rejected::default()
        }))
    }
}

/// Tells a mail from another that has the same UID, such as after the account has been pointed at
/// another mailbox.
fn fingerprint(message: &channel_adapter::InboundMessage) -> u32 {
    let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
    let names = message.files.iter().map(|file| &file.name);
    for text in [&message.sender, &message.text].into_iter().chain(names) {
        hash.update(text.as_bytes());
    }
    let first = hash.finish().as_ref().first_chunk().copied();
    u32::from_be_bytes(first.unwrap_or_default())
}

/// Reads a mail again, and returns the file with the reference `UIDVALIDITY/UID/FINGERPRINT/INDEX`.
pub(crate) async fn download_file(
    account: &Account,
    reference: &str,
) -> Result<Bytes, ProviderError> {
    let gone = || ProviderError::Refused("the mail is no longer in the mailbox".to_owned());
    let numbers = Vec::from_iter(reference.split('/').flat_map(str::parse::<u32>));
    let [validity, uid, print, index] = numbers[..] else {
        return Err(gone());
    };
    let mut session = Session::open(account).await?;
    if session.validity != validity || !session.search(&format!("UID {uid}")).await?.contains(&uid)
    {
        return Err(gone());
    }
    let mail = download(&mut session, uid, account.mail_bytes_max).await?;
    let (raw, size_bytes) = mail.ok_or_else(|| unavailable("IMAP", "does not return the mail"))?;
    let Some(Event::Message(message)) = parse(account, raw, size_bytes).await else {
        return Err(gone());
    };
    match message.files.get(index as usize).map(|file| &file.content) {
        Some(FileContent::Inline(bytes)) if fingerprint(&message) == print => Ok(bytes.clone()),
        _ => Err(gone()),
    }
}

/// Returns the UIDs to read next. Moves the cursor past a backlog that has nothing left to read.
async fn unread(session: &mut Session, cursor: &mut Cursor) -> Result<Vec<u32>, ProviderError> {
    if cursor.uid < cursor.backlog_uid {
        let first = cursor.uid + 1;
        let last = cursor.backlog_uid;
        let criteria = format!("UID {first}:{last} {}", cursor.backlog_criteria());
        let mut uids = session.search(&criteria).await?;
        uids.retain(|uid| (first..=last).contains(uid));
        if !uids.is_empty() {
            return Ok(uids);
        }
        cursor.uid = last;
    }
    let mut uids = session.search(&format!("UID {}:*", cursor.uid.saturating_add(1))).await?;
    // The range includes the newest mail even if its UID is lower.
    uids.retain(|uid| *uid > cursor.uid);
    Ok(uids)
}

/// Returns a mail and its size. Of a mail that exceeds `bytes_max`, only the start is fetched.
async fn download(
    session: &mut Session,
    uid: u32,
    bytes_max: usize,
) -> Result<Option<(Bytes, usize)>, ProviderError> {
    let Some(size) = session.size(uid).await? else {
        return Ok(None);
    };
    if size > bytes_max {
        let start = session.content(uid, RAW_BYTES_MAX).await?;
        return Ok(start.map(|start| (start, size)));
    }
    // Some servers only estimate the size. One more byte shows whether the mail is complete.
    let raw = session.content(uid, bytes_max + 1).await?;
    Ok(raw.map(|raw| (raw.clone(), raw.len())))
}

async fn parse(account: &Account, raw: Bytes, size_bytes: usize) -> Option<Event> {
    let address = account.address.to_string();
    let bytes_max = account.mail_bytes_max;
    let job = move || {
        let read = || match size_bytes > bytes_max {
            true => Some(reject_oversized(&raw, size_bytes, bytes_max)),
            false => read_mail(&raw, &address),
        };
        // Otherwise a bug in a parser would block the mailbox at this mail.
        catch_unwind(AssertUnwindSafe(read))
            .unwrap_or_else(|_| Some(reject(&raw, "", "the mail cannot be parsed")))
    };
    account.env.compute.run(job).await
}
