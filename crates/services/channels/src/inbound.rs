//! Stores a provider's events: messages in their conversations, and the rest as records.
//!
//! Invariant: a message commits in the same log entry as the record that deduplicates it, unless
//! its cell had no leader. Then the engine's request ID deduplicates it.

use std::collections::BTreeMap;
use std::time::Duration;

use adapters::{Event, FileContent, InboundFile, InboundMessage, ProviderError, Rejected};
use futures::StreamExt as _;
use prost::Message as _;
use proto_api::rpc::Rpc;
use proto_api::v1::{Attachment, ErrorReason, OpenRequest, Refusal, SendRequest};
use requests::limits::SHORT_BYTES_MAX;
use requests::{normalize, validate};
use service_kit::{Address, Transaction};
use tokio::time::{Instant, sleep, timeout_at};

use crate::compose::{self, Part, truncate};
use crate::model::{hash, identity, identity_id};
use crate::relay::from_refusal;
use crate::service::{Service, locate};
use crate::stored::peer_request::Action;
use crate::stored::{Contact, Download, Heard, Routing, Seen};
use crate::tokens;

/// The senders of one poll or webhook whose messages are stored concurrently.
const SENDERS_IN_FLIGHT: usize = 16;
/// The most files of one message that are stored.
const FILES_MAX: usize = 50;
/// The time for downloading all files of one message.
const DOWNLOADS_TIMEOUT: Duration = Duration::from_secs(30);
const DOWNLOAD_ATTEMPTS: u32 = 3;
const THREAD_BYTES_MAX: usize = 4 * 1024;

/// An inbound message, and where it goes.
struct Arrival<'a> {
    /// The same value for every redelivery.
    id: String,
    message: &'a InboundMessage,
    sender: Address,
    /// The conversation that the message joins if it is still open.
    joins: Option<Routing>,
    /// True if the sender is a verified identity of the conversation's customer.
    is_verified: bool,
}

impl Arrival<'_> {
    fn owner(&self) -> Address {
        self.joins
            .as_ref()
            .map_or_else(|| self.sender.clone(), Routing::owner)
    }
}

/// Returns true if repeating the call can never succeed.
fn is_permanent(refused: &Refusal) -> bool {
    use ErrorReason as R;
    let is_about_the_message = matches!(
        refused.reason(),
        R::AccountNotFound
            | R::ConversationClosed
            | R::ConversationFull
            | R::FieldInvalid
            | R::MessageEmpty
            | R::MessageMalformed
            | R::MessageTooLarge
            | R::NotAllowed
            | R::QueueClosed
            | R::QueueNotFound
            | R::WrongState
    );
    // A quarantine lasts until a supervisor ends it, and would block a whole mailbox until then.
    (is_about_the_message && refused.retry_after_ms == 0)
        || refused.reason() == R::StateMachineFault
}

fn has_no_leader(refused: &Refusal) -> bool {
    use ErrorReason as R;
    matches!(
        refused.reason(),
        R::NotLeader | R::QuorumLost | R::OutcomeUnknown
    )
}

fn has_ended(refused: &Refusal) -> bool {
    use ErrorReason as R;
    matches!(
        refused.reason(),
        R::ConversationClosed | R::ConversationNotFound | R::ConversationLost | R::WrongState
    )
}

fn as_rejected(message: &InboundMessage, reason: &str) -> Rejected {
    Rejected {
        sender: message.sender.clone(),
        reason: reason.to_owned(),
        raw: truncate(&message.text, crate::rejected::RAW_BYTES_MAX)
            .to_owned()
            .into(),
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
        let (mut lanes, mut lane_of) = (Vec::<Vec<Event>>::new(), BTreeMap::new());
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
        results.collect::<Vec<_>>().await.into_iter().collect()
    }

    /// Stores events in order. A message that fails holds back the later ones.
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
                self.reject(account, &id, &as_rejected(message, &refused.message))
                    .await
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
        for cell in self.cells_of(&sender)? {
            if self.get_available::<Seen>(cell, id).await?.is_some() {
                return Ok("duplicate");
            }
        }
        let (joins, is_verified) = self.destination(&sender, message).await?;
        let arrival = Arrival {
            id: id.to_owned(),
            message,
            sender,
            joins,
            is_verified,
        };
        if message.is_automatic && arrival.joins.as_ref().is_none_or(|it| it.is_closed) {
            return Err(automatic_refusal());
        }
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
        let (last, home) = (parts.len() - 1, self.cell_of(&arrival.sender)?);
        let mut cell = home;
        for (index, part) in parts.into_iter().enumerate() {
            cell = self
                .store_part(&arrival, part, (index, index == last))
                .await?;
        }
        if cell != home {
            // A redelivery is recognized in the sender's cell, even after the alias has ended.
            let mut writes = Transaction::default();
            writes.put(&Seen {
                id: arrival.id,
                wall_ms: self.now_ms(),
            });
            self.commit(home, writes).await?;
        }
        Ok("accepted")
    }

    /// Returns the conversation that a message belongs to, if it is not simply the sender's own,
    /// and whether the sender is a verified identity of its customer.
    async fn destination(
        &self,
        sender: &Address,
        message: &InboundMessage,
    ) -> Result<(Option<Routing>, bool), Refusal> {
        let tokens = message.reply_tokens.iter().take(8);
        let mut genuine =
            tokens.filter_map(|token| tokens::replied_to(&self.context, &sender.account, token));
        let answered = match genuine.next() {
            Some(conversation_id) => self.routing(conversation_id).await?,
            None => None,
        };
        let is_verified =
            |routing: &Routing| routing.aliases.iter().any(|it| it.identity() == *sender);
        if let Some(open) = answered.as_ref().filter(|it| !it.is_closed) {
            if self.is_unlinked(open, sender).await? {
                return Ok((None, false));
            }
            return Ok((Some(open.clone()), is_verified(open)));
        }
        let (own, aliased) =
            futures::try_join!(self.open_routing(sender), self.aliased_routing(sender))?;
        if let Some(own) = own {
            return Ok((message.is_automatic.then_some(own), false));
        }
        if let Some(found) = aliased.or(answered) {
            // If the profile is unavailable, a new conversation is better than a delayed message.
            if self.is_unlinked(&found, sender).await.unwrap_or(true) {
                return Ok((None, false));
            }
            let is_verified = is_verified(&found);
            return Ok((Some(found), is_verified));
        }
        Ok((self.interrupted_routing(sender).await, true))
    }

    /// Returns false if the sender only holds a reply token, like the recipient of a forwarded mail.
    /// Such a sender can write to the conversation, but does not receive its replies.
    fn is_own_route(&self, arrival: &Arrival<'_>) -> bool {
        let route = self.route_to(&arrival.sender);
        arrival.is_verified
            || arrival
                .joins
                .as_ref()
                .is_none_or(|routing| routing.knows(&route))
    }

    /// Returns the stored files, and a remark for each one that was refused.
    async fn store_files(
        &self,
        arrival: &Arrival<'_>,
    ) -> Result<(Vec<Attachment>, Vec<String>), Refusal> {
        let (mut stored, mut remarks) = (Vec::new(), Vec::new());
        let (files, deadline) = (&arrival.message.files, Instant::now() + DOWNLOADS_TIMEOUT);
        for file in files.iter().take(FILES_MAX) {
            match self.store_file(arrival, file, deadline).await? {
                Ok(attachment) => stored.push(attachment),
                Err(reason) => {
                    let name = truncate(&file.name, SHORT_BYTES_MAX).replace(char::is_control, " ");
                    remarks.push(format!(
                        "The file {name} was not accepted: {}",
                        truncate(&reason, 256)
                    ));
                }
            }
        }
        if files.len() > FILES_MAX {
            remarks.push(format!(
                "{} more files were not accepted.",
                files.len() - FILES_MAX
            ));
        }
        Ok((stored, remarks))
    }

    /// Returns a stored file, or the reason that the message is accepted without the file.
    async fn store_file(
        &self,
        arrival: &Arrival<'_>,
        file: &InboundFile,
        deadline: Instant,
    ) -> Result<Result<Attachment, String>, Refusal> {
        let (owner, store) = (arrival.owner(), self.context.links.files.get()?);
        if store.size_bytes_max() == 0 {
            return Ok(Err("attachments are disabled".to_owned()));
        }
        let reference = match &file.content {
            FileContent::Remote(reference) => reference.clone(),
            FileContent::Inline(bytes) => {
                return match store.put(&owner, &file.name, bytes.clone()).await {
                    Ok(attachment) => Ok(Ok(attachment)),
                    Err(refused) => match from_refusal(refused.clone()) {
                        ProviderError::Refused(reason) => Ok(Err(reason)),
                        _ => Err(refused),
                    },
                };
            }
        };
        let download = Download {
            reference,
            name: file.name.clone(),
            owner_account: owner.account,
            owner_customer: owner.customer,
        };
        // Some providers redeliver for only a few seconds, so the text does not wait for a file.
        for attempt in 0..DOWNLOAD_ATTEMPTS {
            let call = self.call_provider(
                &arrival.sender.account,
                Action::Download(download.clone()),
                attempt,
            );
            match timeout_at(deadline, call).await {
                Ok(Ok(encoded)) => {
                    return Ok(Attachment::decode(&*encoded).map_err(|it| it.to_string()));
                }
                Ok(Err(ProviderError::Refused(reason))) => return Ok(Err(reason)),
                Ok(Err(_)) if Instant::now() < deadline => sleep(Duration::from_millis(500)).await,
                _ => break,
            }
        }
        Ok(Err(
            "it could not be downloaded from the provider".to_owned()
        ))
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
        if let Some(routing) = arrival.joins.as_ref().filter(|it| !it.is_closed) {
            let request = SendRequest {
                conversation_id: routing.conversation_id.clone(),
                request_id: request_id.clone(),
                text: part.text.clone(),
                attachments: part.attachments.clone(),
                sent_ms: message.sent_ms,
                ..SendRequest::default()
            };
            let cell = locate(&routing.conversation_id)?.0;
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
        let (api, store) = (&self.context.api, &self.context.store);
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
            ErrorReason::Conflict => self
                .context
                .store
                .get::<Seen>(cell, &arrival.id)
                .await?
                .is_some(),
            _ => false,
        };
        if is_stored { Ok(cell) } else { Err(refused) }
    }

    /// Returns the writes that commit with a part.
    fn records_of(&self, arrival: &Arrival<'_>, is_last: bool) -> Transaction {
        let (message, wall_ms) = (arrival.message, self.now_ms());
        let mut writes = Transaction::default();
        match is_last {
            true => writes.create(&Seen {
                id: arrival.id.clone(),
                wall_ms,
            }),
            false => writes.require_absent::<Seen>(&arrival.id),
        };
        if !message.is_automatic && self.is_own_route(arrival) {
            let fits = message.thread.len() <= THREAD_BYTES_MAX;
            writes.put(&Contact {
                id: identity_id(&arrival.sender),
                wall_ms,
                thread: if fits {
                    message.thread.clone()
                } else {
                    String::new()
                },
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
    crate::service::not_allowed("an automatic message does not open a conversation")
}
