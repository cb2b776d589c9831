//! Stores the files of an inbound message, and a mail's original and formatted body.
//!
//! Invariant: every file is stored, held until it can be, or named in a remark. A messenger's text
//! waits only briefly for its files, because the provider may not deliver it again.

use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{Cause, FileContent, InboundFile, InboundMessage, ProviderError, Retry};
use files::SmallFile;
use kit::{Address, RetryPolicy, truncate};
use ports::requests::errors::{is_leader_unavailable, is_transient, refusal};
use ports::requests::limits::SHORT_BYTES_MAX;
use prost::Message as _;
use proto_api::v1::{Attachment, ErrorReason, Refusal};
use tokio::time::{Instant, sleep, timeout_at};

use crate::accounts::relay::from_refusal;
use crate::accounts::settings::is_listed;
use crate::inbound::compose::KEPT_BYTES_MAX;
use crate::inbound::held::asked_delay;
use crate::inbound::screening::budget_key;
use crate::inbound::screening::suspended_room::no_room;
use crate::service::Channels;
use crate::stored::peer_request::Action;
use crate::stored::{Download, FileReference, Incoming};

/// The most files of one message that are stored. One more can hold the whole of a long text.
const FILES_MAX: usize = 99;
/// The time for downloading all files of a messenger's message, after which the rest are held.
/// WeChat waits 5 s for the webhook's response, and Twilio 15 s.
const DOWNLOADS_TIMEOUT: Duration = Duration::from_secs(4);
/// The same for a mail, which stays in its mailbox meanwhile.
const MAIL_DOWNLOADS_TIMEOUT: Duration = Duration::from_secs(30);
/// The downloads of one file before it is held. Twilio has most files within 3 s of its webhook.
const DOWNLOADS: RetryPolicy = RetryPolicy::growing(400, 1_600).with_attempts(4);
/// How long a download waits while its sender's budget, which comes back evenly, is used up.
const BUDGET_WAIT: Duration = Duration::from_secs(300);
/// The attempts to store a body, after which it is held.
const ATTEMPTS: RetryPolicy = RetryPolicy::fixed(500).with_attempts(3);
pub(crate) const ORIGINAL_NAME: &str = "mail.eml";
const HTML_NAME: &str = "mail.html";

/// A file of a message that has just arrived.
pub(crate) struct NewFile<'a> {
    /// The position among the message's files.
    pub(crate) index: usize,
    pub(crate) file: &'a InboundFile,
    /// See [`InboundMessage::files_reference`].
    pub(crate) files_reference: &'a str,
    /// True if it is a form of the message itself, and not an attachment.
    pub(crate) is_mail: bool,
}

/// Why a file is not part of its message.
pub(crate) enum FileFailure {
    /// It will never be accepted.
    Refused(String),
    /// It cannot be stored at the moment.
    NotStored(String),
    /// The provider did not return it, and may do so later.
    NotDownloaded(ProviderError),
}

impl From<ProviderError> for FileFailure {
    fn from(error: ProviderError) -> Self {
        if error.is_final() {
            Self::Refused(error.to_string())
        } else if error.cause == Cause::Internal {
            Self::NotStored(error.to_string())
        } else {
            Self::NotDownloaded(error)
        }
    }
}

impl From<Refusal> for FileFailure {
    fn from(refused: Refusal) -> Self {
        from_refusal(refused).into()
    }
}

/// Returns why a file is held that its provider did not return.
pub(crate) fn not_downloaded(error: &ProviderError) -> String {
    format!("a file cannot be downloaded yet: {error}")
}

/// Returns a file's name as a remark shows it.
pub(crate) fn shown_name(name: &str) -> String {
    truncate(name, SHORT_BYTES_MAX).replace(char::is_control, " ")
}

/// Returns the remark about a file that will never be stored.
pub(crate) fn refusal_remark(name: &str, reason: &str) -> String {
    let name = shown_name(name);
    let reason = truncate(reason, 256);
    format!("The file {name} was not accepted: {reason}")
}

pub(crate) fn delay_remark(name: &str) -> String {
    format!("The file {} is delayed and will follow.", shown_name(name))
}

/// Returns the remark about the files beyond [`FILES_MAX`], if there are any.
fn surplus_remark(message: &InboundMessage) -> Option<String> {
    let count = message.files.len().saturating_sub(FILES_MAX);
    (count > 0).then(|| format!("{count} more files were not accepted."))
}

/// Returns the forms of a message that become files: the original, the HTML, and a text that is too
/// long and is in neither of them.
fn bodies(message: &InboundMessage) -> [Bytes; 3] {
    let mail = message.mail.as_deref();
    let original = mail.map(|mail| mail.original.clone()).unwrap_or_default();
    let html = mail.map(|mail| Bytes::from(mail.html.clone())).unwrap_or_default();
    let needs_text = message.text.len() > KEPT_BYTES_MAX && original.is_empty() && html.is_empty();
    let text = if needs_text { Bytes::from(message.text.clone()) } else { Bytes::new() };
    [original, html, text]
}

impl Channels {
    /// Stores a message's files for its owner, and adds them or a remark about each to `incoming`.
    pub(crate) async fn store_files(
        &self,
        incoming: &mut Incoming,
        message: &InboundMessage,
    ) -> Result<(), Refusal> {
        self.store_bodies(incoming, message).await?;
        self.store_attachments(incoming, message).await
    }

    /// Returns a mail's bodies if all are small enough to commit with it, and refers to them in
    /// `incoming`. After `None` or a failed delivery, the caller must call [`Self::store_bodies`].
    pub(crate) fn name_small_bodies(
        &self,
        incoming: &mut Incoming,
        message: &InboundMessage,
    ) -> Option<Vec<SmallFile>> {
        let files = &self.files;
        let [original, html, _] = bodies(message);
        let original = files.small_mail(ORIGINAL_NAME, &original)?;
        let html = if html.is_empty() { None } else { Some(files.small_mail(HTML_NAME, &html)?) };
        let reference = |small: &SmallFile| FileReference::new(small.attachment.clone(), "");
        let mail = incoming.mail.as_mut()?;
        mail.original = Some(reference(&original));
        mail.html = html.as_ref().map(reference);
        Some([original].into_iter().chain(html).collect())
    }

    /// Like [`Self::store_files`], without the bodies.
    pub(crate) async fn store_attachments(
        &self,
        incoming: &mut Incoming,
        message: &InboundMessage,
    ) -> Result<(), Refusal> {
        let limit = if message.mail.is_some() { MAIL_DOWNLOADS_TIMEOUT } else { DOWNLOADS_TIMEOUT };
        let deadline = Instant::now() + limit;
        let files_reference = message.files_reference.as_str();
        for (index, file) in message.files.iter().enumerate().take(FILES_MAX) {
            let stored = self.store_attachment(incoming, file, deadline).await;
            let new = NewFile { index, file, files_reference, is_mail: false };
            let stored = self.settle_file(incoming, &new, stored).await?;
            incoming.files.extend(stored);
        }
        incoming.remarks.extend(surplus_remark(message));
        Ok(())
    }

    /// Stores the files of a message that will be suspended, and returns those that stay at its
    /// provider. None is held, because it would follow although no one has released the message.
    ///
    /// # Errors
    /// Fails if a file that came with the message cannot be stored, so that it is delivered again.
    pub(crate) async fn store_suspended_files(
        &self,
        incoming: &mut Incoming,
        message: &InboundMessage,
    ) -> Result<Vec<Download>, Refusal> {
        // A blocked sender's files must not fill the storage.
        let has_room =
            message.files.is_empty() || self.has_room_for_content(&incoming.account).await?;
        let deadline = Instant::now() + DOWNLOADS_TIMEOUT;
        let mut remote = Vec::new();
        for file in message.files.iter().take(FILES_MAX) {
            let stored = if has_room {
                Some(self.store_attachment(incoming, file, deadline).await)
            } else {
                None
            };
            match (stored, &file.content) {
                (Some(Ok(attachment)), _) => {
                    incoming.files.push(FileReference::new(attachment, &file.content_id));
                }
                (Some(Err(FileFailure::Refused(reason))), _) => {
                    incoming.remarks.push(refusal_remark(&file.name, &reason));
                }
                (_, FileContent::Remote(reference)) => {
                    let name = shown_name(&file.name);
                    incoming.remarks.push(delay_remark(&name));
                    let reference = reference.clone();
                    remote.push(Download { reference, name, ..Download::default() });
                }
                (Some(Err(FileFailure::NotStored(reason))), FileContent::Inline(_)) => {
                    return Err(refusal(ErrorReason::ResourceExhausted, reason));
                }
                (_, FileContent::Inline(_)) => return Err(no_room()),
            }
        }

        incoming.remarks.extend(surplus_remark(message));
        self.store_bodies(incoming, message).await?;
        Ok(remote)
    }

    /// Holds the files that a released message has left at its provider, so that they follow it.
    pub(crate) async fn hold_remote_files(
        &self,
        incoming: &Incoming,
        remote: &[Download],
    ) -> Result<(), Refusal> {
        for (index, download) in remote.iter().enumerate() {
            let content = FileContent::Remote(download.reference.clone());
            let name = download.name.clone();
            let file = &InboundFile { name, content, content_id: String::new() };
            let new = NewFile { index, file, files_reference: "", is_mail: false };
            self.hold_file(incoming, &new, "its message was suspended", Duration::ZERO).await?;
        }
        Ok(())
    }

    /// Stores an attachment. Repeats a download that fails, as long as `deadline` allows.
    async fn store_attachment(
        &self,
        incoming: &Incoming,
        file: &InboundFile,
        deadline: Instant,
    ) -> Result<Attachment, FileFailure> {
        let mut failures = 0;
        loop {
            let stored = self.store_file(incoming, file, false, failures, deadline).await;
            let Err(FileFailure::NotDownloaded(error)) = &stored else {
                return stored;
            };
            failures += 1;
            let delay = match error.retry {
                Retry::Backoff => DOWNLOADS.delay(failures),
                Retry::After(delay) => delay,
                Retry::Never => return stored,
            };
            if DOWNLOADS.is_exhausted(failures) || Instant::now() + delay >= deadline {
                return stored;
            }
            sleep(delay).await;
        }
    }

    /// Like [`Self::store_files`], without the attachments.
    pub(crate) async fn store_bodies(
        &self,
        incoming: &mut Incoming,
        message: &InboundMessage,
    ) -> Result<(), Refusal> {
        let owner = incoming.owner();
        let [original, html, text] = bodies(message);
        let (original, html, text) = futures::try_join!(
            self.store_body(&owner, ORIGINAL_NAME, original),
            self.store_body(&owner, HTML_NAME, html),
            self.store_body(&owner, "message.txt", text),
        )?;
        // An original that follows later has the HTML too.
        let is_late = |body: &Body| matches!(body.stored, Err(FileFailure::NotStored(_)));
        let is_original_late = original.as_ref().is_some_and(is_late);
        let html = html.filter(|html| !(is_original_late && is_late(html)));
        let original = self.settle_body(incoming, FILES_MAX, original).await?;
        let html = self.settle_body(incoming, FILES_MAX + 1, html).await?;
        let text = self.settle_body(incoming, FILES_MAX + 2, text).await?;
        incoming.files.extend(text);
        if let Some(mail) = &mut incoming.mail {
            mail.original = original;
            mail.html = html;
        }
        Ok(())
    }

    /// Stores a body unless it is empty. A mail is hard to read without it, so this outlasts a short
    /// failure, and leaves the mail at its provider during an election.
    async fn store_body(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Option<Body>, Refusal> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let mut failures = 0;
        let stored = loop {
            let stored = self.files.put_inbound(owner, name, bytes.clone(), true).await;
            failures += 1;
            match stored {
                Err(refused) if is_leader_unavailable(&refused) => return Err(refused),
                Err(refused) if is_transient(&refused) && !ATTEMPTS.is_exhausted(failures) => {
                    sleep(ATTEMPTS.delay(failures)).await;
                }
                stored => break stored.map_err(FileFailure::from),
            }
        };
        let content = FileContent::Inline(bytes);
        let file = InboundFile { name: name.to_owned(), content, content_id: String::new() };
        Ok(Some(Body { file, stored }))
    }

    async fn settle_body(
        &self,
        incoming: &mut Incoming,
        index: usize,
        body: Option<Body>,
    ) -> Result<Option<FileReference>, Refusal> {
        let Some(Body { file, stored }) = body else {
            return Ok(None);
        };
        let new = NewFile { index, file: &file, files_reference: "", is_mail: true };
        self.settle_file(incoming, &new, stored).await
    }

    /// Returns a file that was stored. For any other, adds a remark, and holds it if it can follow.
    async fn settle_file(
        &self,
        incoming: &mut Incoming,
        new: &NewFile<'_>,
        stored: Result<Attachment, FileFailure>,
    ) -> Result<Option<FileReference>, Refusal> {
        let file = new.file;
        let (reason, delay) = match stored {
            Ok(attachment) => return Ok(Some(FileReference::new(attachment, &file.content_id))),
            Err(FileFailure::Refused(reason)) => {
                incoming.remarks.push(refusal_remark(&file.name, &reason));
                return Ok(None);
            }
            Err(FileFailure::NotStored(reason)) => (reason, Duration::ZERO),
            Err(FileFailure::NotDownloaded(error)) => (not_downloaded(&error), asked_delay(&error)),
        };
        self.hold_file(incoming, new, &reason, delay).await?;
        incoming.remarks.push(delay_remark(&file.name));
        Ok(None)
    }

    /// Stores a file for the owner of a message's files. Each `attempt` downloads at the next site.
    pub(crate) async fn store_file(
        &self,
        incoming: &Incoming,
        file: &InboundFile,
        is_mail: bool,
        attempt: u32,
        deadline: Instant,
    ) -> Result<Attachment, FileFailure> {
        let owner = incoming.owner();
        let store = &self.files;
        if !is_mail && store.size_bytes_max() == 0 {
            return Err(FileFailure::Refused("attachments are disabled".to_owned()));
        }
        let reference = match &file.content {
            FileContent::Remote(reference) => reference.clone(),
            FileContent::Inline(bytes) if bytes.is_empty() => {
                return Err(FileFailure::Refused("the file is empty".to_owned()));
            }
            FileContent::Inline(bytes) => {
                return Ok(store.put_inbound(&owner, &file.name, bytes.clone(), is_mail).await?);
            }
        };

        // Screening has counted the files that came with the message, but not those to download.
        let settings = self.settings(&incoming.account);
        let is_exempt = is_mail || is_listed(&settings.allowed_senders, &incoming.sender);
        let local = self.local(&incoming.account);
        let sender = budget_key(incoming);
        let requests_max = settings.requests_per_hour;
        if !is_exempt && !local.budget.lock().has_room_for_download(&sender, requests_max) {
            let reason = "the sender has used up their daily budget for files";
            let retry = Retry::After(BUDGET_WAIT);
            return Err(ProviderError::message(Cause::RateLimit, retry, reason).into());
        }

        let download = Download {
            reference,
            name: file.name.clone(),
            owner_account: owner.account,
            owner_customer: owner.customer,
            is_mail,
        };
        let late =
            || ProviderError::message(Cause::Unreachable, Retry::Backoff, "it takes too long");
        if Instant::now() >= deadline {
            return Err(late().into());
        }
        let call = self.call_provider(&incoming.account, Action::Download(download), attempt);
        let encoded = timeout_at(deadline, call).await.map_err(|_| late())??;
        let stored = Attachment::decode(&*encoded)
            .map_err(|error| FileFailure::NotStored(error.to_string()))?;
        // The file is stored by now, so it is kept even if it no longer fits.
        local.budget.lock().count_download(&sender, stored.size_bytes, requests_max);
        Ok(stored)
    }

    /// Makes `owner` the owner of a message's files, by giving them a copy of each one.
    pub(crate) async fn transfer_files(
        &self,
        incoming: &mut Incoming,
        owner: Address,
    ) -> Result<(), Refusal> {
        let first_owner = incoming.owner();
        if owner == first_owner {
            return Ok(());
        }
        let mut all = incoming.files.clone();
        if let Some(mail) = &incoming.mail {
            all.extend(mail.html.clone());
            all.extend(mail.original.clone());
        }
        for file in all {
            let files = &self.files;
            let bytes = match files.get(&first_owner, &file.id).await {
                Ok((_, bytes)) => bytes,
                // The file has expired, as it would have in the ticket.
                Err(refused) if refused.reason() == ErrorReason::NotFound => continue,
                Err(refused) => return Err(refused),
            };
            // The settings for attachments have accepted the file once, or do not apply to it.
            files.put_inbound(&owner, &file.name, bytes, true).await?;
        }
        incoming.owner_account = owner.account;
        incoming.owner_customer = owner.customer;
        Ok(())
    }
}

/// A form of a message, and the result of storing it.
struct Body {
    file: InboundFile,
    stored: Result<Attachment, FileFailure>,
}
