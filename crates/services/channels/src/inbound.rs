//! Stores a provider's events: messages in their conversations, and the rest as records.
//!
//! A message or a file that is refused for now goes to `held`, so that it blocks nothing.
//!
//! Invariant: a message commits in the same log entry as the record that deduplicates it, unless
//! its cell had no leader. Then the engine's request ID deduplicates it.

use std::collections::BTreeMap;
use std::time::Duration;

use channel_adapter::{Event, FileContent, InboundFile, InboundMessage, ProviderError, Rejected};
use futures::StreamExt as _;
use prost::Message as _;
use proto_api::rpc::Rpc;
use proto_api::v1::{Attachment, ErrorReason, OpenRequest, Refusal, SendRequest};
use requests::limits::SHORT_BYTES_MAX;
use requests::{normalize, validate};
use service_kit::{
    Address, Headroom, RetryPolicy, Transaction, locate_conversation, not_allowed, truncate,
};
use tokio::time::{Instant, sleep, timeout_at};

use crate::compose::{self, Part};
use crate::held::LateFile;
use crate::model::{hash, identity, identity_id};
use crate::relay::from_refusal;
use crate::service::Service;
use crate::stored::peer_request::Action;
use crate::stored::{Contact, Download, Heard, Routing, Seen};
use crate::tokens;

/// The senders of one poll or webhook whose messages are stored concurrently.
const SENDERS_IN_FLIGHT: usize = 16;
/// The most files of one message that are stored.
const FILES_MAX: usize = 50;
/// The time for downloading all files of one message.
const DOWNLOADS_TIMEOUT: Duration = Duration::from_secs(30);
const DOWNLOAD_RETRY: RetryPolicy = RetryPolicy::fixed(500).with_attempts(3);
pub(crate) const THREAD_BYTES_MAX: usize = 4 * 1024;
pub(crate) const NOT_DOWNLOADED: &str = "the provider does not return a file";

/// An inbound message, and where it goes.
pub(crate) struct Arrival<'a> {
    /// The same value for every redelivery.
    pub(crate) id: String,
    pub(crate) message: &'a InboundMessage,
    pub(crate) sender: Address,
    /// True if it only brings a file of an earlier message, and so is no news from the sender.
    pub(crate) is_late_file: bool,
    /// The conversation that the message joins if it is still open.
    joins: Option<Routing>,
    /// True if the sender is a verified identity of the conversation's customer.
    is_verified: bool,
    /// True if the message continues an open conversation.
    is_follow_up: bool,
}

/// Why a file is not part of its message.
pub(crate) enum FileFailure {
    /// It will never be accepted.
    Refused(String),
    /// It cannot be stored at the moment. The reason may be unknown.
    NotStored(Option<String>),
    /// The provider did not return it.
    NotDownloaded,
}

impl From<Refusal> for FileFailure {
    fn from(refused: Refusal) -> Self {
        match from_refusal(refused) {
            ProviderError::Refused(reason) => Self::Refused(reason),
            other => Self::NotStored(Some(other.to_string())),
        }
    }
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

impl Arrival<'_> {
    pub(crate) fn owner(&self) -> Address {
        self.joins.as_ref().map_or_else(|| self.sender.clone(), Routing::owner)
    }
}

/// Returns true if repeating the call can never succeed.
pub(crate) fn is_permanent(refused: &Refusal) -> bool {
    use ErrorReason as R;
    let is_about_the_message = matches!(
        refused.reason(),
        R::AccountNotFound
            | R::ConversationClosed
            | R::FieldInvalid
            | R::MessageEmpty
            | R::MessageMalformed
            | R::MessageTooLarge
            | R::NotAllowed
            | R::WrongState
    );
    is_about_the_message && refused.retry_after_ms == 0
}

pub(crate) fn has_no_leader(refused: &Refusal) -> bool {
    use ErrorReason as R;
    matches!(refused.reason(), R::NotLeader | R::QuorumLost | R::OutcomeUnknown)
}

fn has_ended(refused: &Refusal) -> bool {
    use ErrorReason as R;
    matches!(
        refused.reason(),
        R::ConversationClosed | R::ConversationNotFound | R::ConversationLost | R::WrongState
    )
}

pub(crate) fn as_rejected(message: &InboundMessage, reason: &str) -> Rejected {
    Rejected {
        sender: message.sender.clone(),
        reason: reason.to_owned(),
        raw: truncate(&message.text, crate::rejected::RAW_BYTES_MAX).to_owned().into(),
        size_bytes: message.text.len() as u64,
    }
}

impl Service {
    /// Stores each sender's messages in order. Senders proceed concurrently, because a message takes
    /// several round trips between sites, and one sender's failure does not stop the others.
    ///
    /// # Errors
    /// Fails if the provider must deliver the events again.
    pub(crate) async fn accept_all(
        &self,
        account: &str,
        events: Vec<Event>,
    ) -> Result<(), Refusal> {
        // The events that are not messages form one more lane.
        let mut lanes = Vec::<Vec<Event>>::new();
        let mut lane_of = BTreeMap::new();
        for event in events {
            let sender = match &event {
                Event::Message(message) => Some(message.sender.clone()),
                Event::Report(_) | Event::Rejected(_) => None,
            };
            let lane = *lane_of.entry(sender).or_insert_with(|| {
                lanes.push(Vec::new());
                lanes.len() - 1
            });
            lanes[lane].push(event);
        }
        let results = futures::stream::iter(lanes)
            .map(|lane| self.accept_lane(account, lane))
            .buffer_unordered(SENDERS_IN_FLIGHT);
        let result: Result<(), Refusal> = results.collect::<Vec<_>>().await.into_iter().collect();
        self.note_inbound_result(account, &result);
        result
    }

    /// Stores events in order. A message that can be neither stored nor held stops the later ones.
    async fn accept_lane(&self, account: &str, events: Vec<Event>) -> Result<(), Refusal> {
        let mut result = Ok(());
        for event in &events {
            let stored = match event {
                Event::Message(_) if result.is_err() => break,
                Event::Message(message) => self.accept(account, message).await,
                Event::Report(report) => self.store_report(account, report).await,
                Event::Rejected(rejected) => self.reject(account, "", rejected).await,
            };
            if stored.is_err() {
                self.metrics.count_inbound(account, "deferred");
            }
            result = result.and(stored);
        }
        result
    }

    async fn accept(&self, account: &str, message: &InboundMessage) -> Result<(), Refusal> {
        let sender = identity(account, &message.sender);
        let id = hash(&[account, &sender.customer, &message.provider_id]);
        match self.store_message(&id, sender, message).await {
            Ok(result) => {
                self.metrics.count_inbound(account, result);
                Ok(())
            }
            Err(refused) if is_permanent(&refused) => {
                self.reject(account, &id, &as_rejected(message, &refused.message)).await
            }
            Err(refused) => Err(refused),
        }
    }

    /// Returns the result for the metric.
    async fn store_message(
        &self,
        id: &str,
        sender: Address,
        message: &InboundMessage,
    ) -> Result<&'static str, Refusal> {
        validate::customer_id(&sender.customer)?;
        let (is_seen, ahead) = futures::join!(self.is_seen(id, &sender), self.first_held(&sender));
        if is_seen? || (ahead.is_some() && self.is_held(id, &sender.account).await?) {
            return Ok("duplicate");
        }
        let arrival = self.arrival(id, sender, message).await?;
        let (files, mut remarks) = self.store_files(&arrival).await?;
        if !self.is_own_route(&arrival) {
            remarks.push(format!("Sent from {}", arrival.sender.customer));
        }
        if message.text.len() > compose::TOTAL_BYTES_MAX {
            let rest = &message.text[truncate(&message.text, compose::TOTAL_BYTES_MAX).len()..];
            let rest = InboundMessage {
                sender: message.sender.clone(),
                text: rest.to_owned(),
                ..Default::default()
            };
            let rejected = as_rejected(&rest, "this is the rest of a message that was shortened");
            self.reject(&arrival.sender.account, id, &rejected).await?;
        }
        let parts = compose::parts(&message.text, &message.quoted, &remarks, &files);
        let reason = match ahead {
            Some(earlier) => earlier.reason,
            None => match self.store_parts(&arrival, parts.clone()).await {
                Ok(()) => return Ok("accepted"),
                Err(refused) if is_permanent(&refused) => return Err(refused),
                Err(refused) => refused.message,
            },
        };
        self.hold_message(&arrival, &parts, &reason).await?;
        Ok("held")
    }

    /// Returns true if the message with this ID is in a conversation.
    pub(crate) async fn is_seen(&self, id: &str, sender: &Address) -> Result<bool, Refusal> {
        for cell in self.cells_of(sender)? {
            if self.get_available::<Seen>(cell, id).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds out where a message goes.
    pub(crate) async fn arrival<'a>(
        &self,
        id: &str,
        sender: Address,
        message: &'a InboundMessage,
    ) -> Result<Arrival<'a>, Refusal> {
        let (joins, is_verified, has_own) = self.destination(&sender, message).await?;
        let joins_open = joins.as_ref().is_some_and(|routing| !routing.is_closed);
        if message.is_automatic && !joins_open {
            return Err(automatic_refusal());
        }
        Ok(Arrival {
            id: id.to_owned(),
            message,
            sender,
            is_late_file: false,
            joins,
            is_verified,
            is_follow_up: joins_open || has_own,
        })
    }

    /// Sends a message's parts to the engine. A repeat after a failure adds only the missing ones.
    pub(crate) async fn store_parts(
        &self,
        arrival: &Arrival<'_>,
        parts: Vec<Part>,
    ) -> Result<(), Refusal> {
        let last = parts.len().saturating_sub(1);
        let home = self.cell_of(&arrival.sender)?;
        let mut cell = home;
        for (index, part) in parts.into_iter().enumerate() {
            cell = self.store_part(arrival, part, (index, index == last)).await?;
        }
        if cell != home {
            // A redelivery is recognized in the sender's cell, even after the alias has ended.
            let mut writes = Transaction::default();
            writes.put(&Seen { id: arrival.id.clone(), wall_ms: self.context.now_ms() });
            self.commit(home, writes).await?;
        }
        Ok(())
    }

    /// Returns the conversation that a message belongs to, if it is not simply the sender's own,
    /// whether the sender is a verified identity of its customer, and whether the message goes to
    /// an open conversation of the sender's own.
    async fn destination(
        &self,
        sender: &Address,
        message: &InboundMessage,
    ) -> Result<(Option<Routing>, bool, bool), Refusal> {
        let tokens = message.reply_tokens.iter().take(8);
        let mut genuine =
            tokens.filter_map(|token| tokens::replied_to(&self.context, &sender.account, token));
        let answered = match genuine.next() {
            Some(conversation_id) => self.routing(conversation_id).await?,
            None => None,
        };
        let is_verified =
            |routing: &Routing| routing.aliases.iter().any(|alias| alias.identity() == *sender);
        if let Some(open) = answered.as_ref().filter(|routing| !routing.is_closed) {
            if self.is_unlinked(open, sender).await? {
                return Ok((None, false, false));
            }
            return Ok((Some(open.clone()), is_verified(open), false));
        }
        let (own, aliased) =
            futures::try_join!(self.open_routing(sender), self.aliased_routing(sender))?;
        if let Some(own) = own {
            return Ok((message.is_automatic.then_some(own), false, true));
        }
        if let Some(found) = aliased.or(answered) {
            // If the profile is unavailable, a new conversation is better than a delayed message.
            if self.is_unlinked(&found, sender).await.unwrap_or(true) {
                return Ok((None, false, false));
            }
            let is_verified = is_verified(&found);
            return Ok((Some(found), is_verified, false));
        }
        Ok((self.interrupted_routing(sender).await, true, false))
    }

    /// Returns false if the sender only holds a reply token, like the recipient of a forwarded mail.
    /// Such a sender can write to the conversation, but does not receive its replies.
    fn is_own_route(&self, arrival: &Arrival<'_>) -> bool {
        let route = self.route_to(&arrival.sender);
        arrival.is_verified || arrival.joins.as_ref().is_none_or(|routing| routing.knows(&route))
    }

    /// Returns the stored files, and a remark for each other one. Holds those that can follow.
    async fn store_files(
        &self,
        arrival: &Arrival<'_>,
    ) -> Result<(Vec<Attachment>, Vec<String>), Refusal> {
        let mut stored = Vec::new();
        let mut remarks = Vec::new();
        let files = &arrival.message.files;
        let deadline = Instant::now() + DOWNLOADS_TIMEOUT;
        for (index, file) in files.iter().enumerate().take(FILES_MAX) {
            let reason = match self.store_file(arrival, file, deadline).await {
                Ok(attachment) => {
                    stored.push(attachment);
                    continue;
                }
                Err(FileFailure::Refused(reason)) => {
                    remarks.push(refusal_remark(&file.name, &reason));
                    continue;
                }
                Err(FileFailure::NotStored(reason)) => reason,
                Err(FileFailure::NotDownloaded) => Some(NOT_DOWNLOADED.to_owned()),
            };
            let late = LateFile {
                index,
                file,
                reason: reason.as_deref().unwrap_or("a file cannot be stored"),
            };
            self.hold_file(arrival, late).await?;
            let name = shown_name(&file.name);
            remarks.push(format!("The file {name} is delayed and will follow."));
        }
        if files.len() > FILES_MAX {
            remarks.push(format!("{} more files were not accepted.", files.len() - FILES_MAX));
        }
        Ok((stored, remarks))
    }

    /// Stores a file for the owner of the message's conversation.
    pub(crate) async fn store_file(
        &self,
        arrival: &Arrival<'_>,
        file: &InboundFile,
        deadline: Instant,
    ) -> Result<Attachment, FileFailure> {
        let owner = arrival.owner();
        let store = self.context.links.files.get()?;
        if store.size_bytes_max() == 0 {
            return Err(FileFailure::Refused("attachments are disabled".to_owned()));
        }
        let reference = match &file.content {
            FileContent::Remote(reference) => reference.clone(),
            FileContent::Inline(bytes) => {
                return Ok(store.put(&owner, &file.name, bytes.clone()).await?);
            }
        };
        let download = Download {
            reference,
            name: file.name.clone(),
            owner_account: owner.account,
            owner_customer: owner.customer,
        };
        // Some providers redeliver for only a few seconds, so the text does not wait for a file.
        for attempt in 0..DOWNLOAD_RETRY.attempts_max {
            let call = self.call_provider(
                &arrival.sender.account,
                Action::Download(download.clone()),
                attempt,
            );
            match timeout_at(deadline, call).await {
                Ok(Ok(encoded)) => {
                    return Attachment::decode(&*encoded).map_err(|_| FileFailure::NotDownloaded);
                }
                Ok(Err(ProviderError::Refused(reason))) => {
                    return Err(FileFailure::Refused(reason));
                }
                Ok(Err(ProviderError::RetryAfter(_))) => return Err(FileFailure::NotStored(None)),
                Ok(Err(_)) if Instant::now() < deadline => sleep(DOWNLOAD_RETRY.delay(1)).await,
                _ => break,
            }
        }
        Err(FileFailure::NotDownloaded)
    }

    /// Sends one part to the engine, and returns the cell that has it.
    async fn store_part(
        &self,
        arrival: &Arrival<'_>,
        part: Part,
        (index, is_last): (usize, bool),
    ) -> Result<u32, Refusal> {
        let message = arrival.message;
        let request_id = format!("{}-{index}", arrival.id);
        if let Some(routing) = arrival.joins.as_ref().filter(|routing| !routing.is_closed) {
            let request = SendRequest {
                conversation_id: routing.conversation_id.clone(),
                request_id: request_id.clone(),
                text: part.text.clone(),
                attachments: part.attachments.clone(),
                sent_ms: message.sent_ms,
                ..SendRequest::default()
            };
            let cell = locate_conversation(&routing.conversation_id)?.0;
            match self.submit(&request, arrival, cell, is_last).await {
                Err(refused) if has_ended(&refused) => {}
                result => return self.stored_in(cell, arrival, result).await,
            }
        }
        if message.is_automatic {
            return Err(automatic_refusal());
        }
        let owner = arrival.owner();
        let cell = self.cell_of(&owner)?;
        let mut request = normalize::open(OpenRequest {
            request_id,
            account: owner.account,
            customer: owner.customer,
            display_name: truncate(&message.sender_name, SHORT_BYTES_MAX).to_owned(),
            language: truncate(&message.language, SHORT_BYTES_MAX).to_owned(),
            text: part.text,
            attachments: part.attachments,
            sent_ms: message.sent_ms,
            asynchronous: true,
            ..OpenRequest::default()
        });
        if validate::name_or_empty("language", &request.language).is_err() {
            request.language.clear();
        }
        let opened = self.submit(&request, arrival, cell, is_last).await;
        self.stored_in(cell, arrival, opened).await
    }

    /// Calls the engine with a part and its records. The spool cannot hold records, so a webhook's
    /// message is offered without them if the cell has no leader. A polled one waits at its provider.
    async fn submit<R: Rpc>(
        &self,
        request: &R,
        arrival: &Arrival<'_>,
        cell: u32,
        is_last: bool,
    ) -> Result<(), Refusal> {
        let api = &self.context.api;
        let store = &self.context.store;
        let records = self.records_of(arrival, is_last);
        let attached = store.attachment(cell, records.clone());
        let Err(refused) = api.call_as_system_with_writes(request, attached).await else {
            return Ok(());
        };
        if !has_no_leader(&refused) || self.connect(&arrival.sender.account).await?.limits.polls {
            return Err(refused);
        }
        api.call_as_system(request).await?;
        // The cell has a leader again. A conflict means that the first call has committed.
        store.commit(cell, records).await.map(drop)
    }

    /// Interprets the engine's answer. Some refusals mean that the message is safe.
    async fn stored_in(
        &self,
        cell: u32,
        arrival: &Arrival<'_>,
        result: Result<(), Refusal>,
    ) -> Result<u32, Refusal> {
        let Err(refused) = result else {
            return Ok(cell);
        };
        let is_stored = match refused.reason() {
            // A redelivery differs from the first one if a file could be downloaded only once.
            ErrorReason::Spooled | ErrorReason::RequestIdReused => true,
            ErrorReason::Conflict => {
                self.context.store.get::<Seen>(cell, &arrival.id).await?.is_some()
            }
            _ => false,
        };
        if is_stored { Ok(cell) } else { Err(refused) }
    }

    /// Returns the writes that commit with a part.
    fn records_of(&self, arrival: &Arrival<'_>, is_last: bool) -> Transaction {
        let message = arrival.message;
        let wall_ms = self.context.now_ms();
        let mut writes = Transaction::default();
        match is_last {
            true => writes.create(&Seen { id: arrival.id.clone(), wall_ms }),
            false => writes.require_absent::<Seen>(&arrival.id),
        };
        if !arrival.is_follow_up {
            writes.use_headroom(Headroom::Traffic);
        }
        if !message.is_automatic && !arrival.is_late_file && self.is_own_route(arrival) {
            let fits = message.thread.len() <= THREAD_BYTES_MAX;
            writes.put(&Contact {
                id: identity_id(&arrival.sender),
                wall_ms,
                thread: if fits { message.thread.clone() } else { String::new() },
            });
            writes.put(&Heard {
                id: identity_id(&arrival.owner()),
                route: Some(self.route_to(&arrival.sender)),
                message_id: arrival.id.clone(),
                wall_ms,
                is_verified: arrival.is_verified,
            });
        }
        writes
    }
}

fn automatic_refusal() -> Refusal {
    not_allowed("an automatic message does not open a conversation")
}
