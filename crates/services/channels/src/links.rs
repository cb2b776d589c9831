//! What other services use: the outbox, messages that cannot wait, export and erasure.

use channel_adapter::{ProviderError, Retry};
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, AddressHolder, AddressUse, ChannelInfo, Channels, CodeMessage, DataSubject, Entity,
    OutboxMessage, PersonalData, Redaction, Scan, SendingMailbox, SingleRequest, Stored,
    Transaction, not_allowed,
};
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use serde_json::{Value, json};

use crate::accounts::settings::is_listed;
use crate::failover::relay::internal;
use crate::inbound::masking::{mask_mail, mask_text};
use crate::inbound::trail::OutboundLine;
use crate::model::{hash, identity, identity_id, identity_key};
use crate::outbound::rules::{self, SendRestriction, millis};
use crate::outbound::sending_mailbox::{self, Candidate};
use crate::service::{Service, no_adapter};
use crate::stored::{
    Account, Alias, Contact, DedupMarker, Held, LastInbound, OptOut, Outgoing, OutgoingMail,
    Purpose, Queued, Routing, SuspendedBody, Synonym, Usage,
};
use crate::tokens::revocation_id;
use crate::v1::{Route, SuspendedMessage};

/// The records that one transaction erases.
const ERASED_MAX: u32 = 200;

fn from_provider(error: &ProviderError) -> Refusal {
    if error.is_final() {
        return not_allowed(error.to_string());
    }
    let retry_ms = match error.retry {
        Retry::After(delay) => millis(delay).max(1),
        Retry::Backoff | Retry::Never => 5_000,
    };
    // The caller can be a visitor, who must not learn about the account.
    refusal(ErrorReason::ResourceExhausted, "the channel cannot send at the moment").retry(retry_ms)
}

fn from_restriction(restriction: SendRestriction) -> Refusal {
    not_allowed(restriction.reason())
}

#[async_trait::async_trait]
impl Channels for Service {
    fn info(&self, account: &str) -> Option<ChannelInfo> {
        let settings = self.control::<Account>(account)?.settings?;
        let own_name = settings.options.get("from").or(settings.options.get("phone_number_id"));
        Some(ChannelInfo {
            adapter: settings.adapter.clone(),
            provider_account: own_name.cloned().unwrap_or_default(),
            is_email: self.is_mailbox(account),
            authenticates_senders: self.authenticates_senders(account),
            has_forgeable_senders: self.has_forgeable_senders(account),
            display_name: self.display_name(account),
            public_address: settings.public_address_or_own(),
            aliases: settings.aliases,
            hotline: settings.hotline,
            fallback_accounts: settings.fallback_accounts,
            is_down: !self.is_usable(account),
            sends_staff_mail: self.sends_staff_mail(account),
        })
    }

    async fn note_imported_message(&self, sender: &Address, wall_ms: u64) -> Result<(), Refusal> {
        let cell = self.cell_of(sender)?;
        let id = identity_id(sender);
        let known = self.context.store.get::<Contact>(cell, &id).await?;
        if known.as_ref().is_some_and(|known| known.value.wall_ms >= wall_ms) {
            return Ok(());
        }
        let contact = Contact {
            id,
            wall_ms,
            account: sender.account.clone(),
            address: sender.customer.clone(),
            ..known.as_ref().map(|known| known.value.clone()).unwrap_or_default()
        };
        let mut writes = Transaction::default();
        writes.create_or_update(known.as_ref(), &contact);
        // After a conflict, the customer has just written here.
        self.context.store.commit(cell, writes).await.map(drop)
    }

    fn acknowledgment(&self, request: &kit::NewRequest<'_>) -> Option<String> {
        self.acknowledge(request)
    }

    fn mailbox_for(&self, account: &str, queue: &str) -> SendingMailbox {
        if self.is_mailbox(account) {
            return SendingMailbox::Account(account.to_owned());
        }
        let queue_of = |account: &str| {
            let config = self.context.channel_account(account);
            config.map(|config| config.queue.to_string()).unwrap_or_default()
        };
        let mut mailboxes = Vec::new();
        for account in self.other_mailboxes(account) {
            mailboxes.push(Candidate { queue: queue_of(&account), account });
        }

        // A messenger has its admin's choice among its fallbacks.
        let choices = self.context.links.mailbox_choices.get().ok().flatten();
        let mut chosen =
            Vec::from_iter(choices.and_then(|choices| choices.chosen_mailbox(account)));
        chosen.extend(self.settings(account).fallback_accounts);
        sending_mailbox::choose(&mailboxes, queue, &chosen, &queue_of(account))
    }

    fn mailboxes_beside(&self, account: &str) -> Vec<String> {
        self.other_mailboxes(account)
    }

    fn own_addresses(&self) -> Vec<String> {
        let accounts = self.context.store.local_control().all::<Account>().unwrap_or_default();
        let settings = accounts.into_iter().filter_map(|stored| stored.value.settings);
        let mailboxes = settings.filter(|settings| self.exchanges_mail(settings.clone()));
        mailboxes.flat_map(|settings| settings.addresses()).collect()
    }

    fn always_allows(&self, sender: &Address) -> bool {
        let settings = self.settings(&sender.account);
        let spellings = self.context.spellings(sender);
        spellings.iter().any(|spelling| is_listed(&settings.allowed_senders, &spelling.customer))
            || is_listed(&settings.form_senders, &sender.customer)
    }

    fn enqueue(&self, writes: &mut Transaction, message: &OutboxMessage) {
        self.add_to_outbox(writes, &self.to_queued(message));
    }

    async fn cancel(
        &self,
        writes: &mut Transaction,
        cell: u32,
        thread: &str,
        sequence: u32,
    ) -> Result<(), Refusal> {
        self.remove_from_outbox(writes, cell, thread, sequence).await?;
        // An earlier resume link leads to a transcript that can have the message.
        writes.put(&DedupMarker::new(revocation_id(thread), self.context.now_ms()));
        Ok(())
    }

    async fn send(&self, to: &Address, code: CodeMessage<'_>) -> Result<(), Refusal> {
        let CodeMessage { key, text, language, credential } = code;
        let to = identity(&to.account, &to.customer);
        self.control::<Account>(&to.account).ok_or_else(|| no_adapter(&to.account))?;
        if !self.is_usable(&to.account) {
            return Err(from_provider(&internal("it is down or disabled")));
        }
        let cell = self.cell_of(&to)?;
        let mut allowance = self.allowance(cell, &to).await?;
        let subject = text.split_once('\n').map_or("", |(first, _)| first).to_owned();
        let mail = OutgoingMail { subject, ..OutgoingMail::default() };
        let message = Outgoing {
            recipient: allowance.recipient(&to.customer),
            text: text.to_owned(),
            is_automatic: true,
            ..Outgoing::default()
        };
        let purpose = Purpose::Announcement;
        for (index, mut part) in rules::split(message, &allowance.limits).into_iter().enumerate() {
            part.mail = Some(mail.clone());
            if self.is_mailbox(&to.account) {
                part.add_reference(&self.context.credential_reference(credential), language);
            }
            part.key =
                hash(&[&self.context.cluster_id, &identity_id(&to), key, &index.to_string()]);
            let sent = DedupMarker::new(part.key.clone(), self.context.now_ms());
            if !self.context.get_in_account::<DedupMarker>(&to.account, &sent.id).await?.is_empty()
            {
                continue;
            }
            allowance.check(purpose, 1, sent.wall_ms).map_err(from_restriction)?;
            let is_daily =
                allowance.spend_daily(purpose, sent.wall_ms).map_err(from_restriction)?;
            let answer = self.send_to_provider(&to.account, part).await;
            OutboundLine { account: &to.account, queued: None }.log_answer(&answer);
            answer.map_err(|error| from_provider(&error))?;
            self.metrics.count_outbound(&to.account, "sent");
            let mut writes = Transaction::default();
            if allowance.spend_quota(purpose, sent.wall_ms) || is_daily {
                writes.put(&allowance.usage);
            }
            writes.put(&sent);
            self.commit(cell, writes).await?;
        }
        Ok(())
    }
}

fn route_json(route: &Route) -> Value {
    json!({"account": route.account, "address": route.address})
}

fn routing_json(routing: &Routing) -> Value {
    let changes = routing
        .changes
        .iter()
        .map(|change| json!({"to": change.to.as_ref().map(route_json), "wallMs": change.wall_ms}));
    json!({
        "ticketId": routing.ticket_id,
        "route": routing.route.as_ref().map(route_json),
        "changes": Vec::from_iter(changes),
    })
}

fn suspended_json(body: &SuspendedBody) -> Value {
    let entry = body.entry();
    json!({
        "sender": entry.sender,
        "subject": entry.subject,
        "reason": entry.reason,
        "receivedWallMs": entry.received_wall_ms,
        "text": mask_text(&body.plain_text()),
        "data": String::from_utf8_lossy(&mask_mail(&body.raw)),
    })
}

pub(crate) fn of_identity<E: Entity>(identity: &Address) -> Scan {
    Scan::index_key(E::KIND, &identity_key(identity))
}

impl Service {
    async fn export_cell(
        &self,
        cell: u32,
        identity: &Address,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let store = &self.context.store;
        let id = identity_id(identity);
        let mut data = Vec::new();
        for held in self.held_from(cell, identity).await? {
            let message = held.message.unwrap_or_default();
            let file = held.file.map(|file| file.name);
            let waiting =
                json!({"sentWallMs": message.sent_ms, "text": message.text, "file": file});
            data.push((Held::KIND, waiting));
        }
        if let Some(Stored { value: contact, .. }) = store.get::<Contact>(cell, &id).await? {
            let last = json!({
                "lastMessageWallMs": contact.wall_ms,
                "replyAddress": contact.reply_address,
                "thread": contact.thread,
            });
            data.push((Contact::KIND, last));
        }
        if let Some(stored) = store.get::<OptOut>(cell, &id).await? {
            data.push((OptOut::KIND, json!({"wallMs": stored.value.wall_ms})));
        }
        let scan = of_identity::<SuspendedBody>(identity);
        for body in store.scan_values::<SuspendedBody>(cell, scan).await? {
            data.push((SuspendedMessage::KIND, suspended_json(&body)));
        }
        for queued in store.scan_values::<Queued>(cell, of_identity::<Queued>(identity)).await? {
            let has_credential = !queued.credential_reference.is_empty();
            if queued.is_accepted() || queued.is_for_staff() || has_credential {
                continue;
            }
            let text = mask_text(&queued.content.unwrap_or_default().text);
            data.push((Queued::KIND, json!({"queuedWallMs": queued.queued_wall_ms, "text": text})));
        }
        for routing in store.scan_values::<Routing>(cell, of_identity::<Routing>(identity)).await? {
            data.push((Routing::KIND, routing_json(&routing)));
        }
        Ok(data)
    }

    /// Commits the writes that `erase` adds for each of an identity's records of one kind.
    async fn erase_all<E: Entity>(
        &self,
        cell: u32,
        identity: &Address,
        erase: fn(&mut Transaction, &str),
    ) -> Result<(), Refusal> {
        let scan = Scan { limit: ERASED_MAX, ..of_identity::<E>(identity) };
        let mut pages = self.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<E>().await? {
            let mut writes = Transaction::default();
            for stored in page {
                erase(&mut writes, &stored.value.id());
            }
            if !writes.is_empty() {
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}

fn delete<E: Entity>(writes: &mut Transaction, id: &str) {
    writes.delete::<E>(id);
}

#[async_trait::async_trait]
impl PersonalData for Service {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let mut exports = Vec::new();
        for cell in self.context.store.cells() {
            exports.push(self.export_cell(cell, &subject.identity));
        }
        Ok(futures::future::try_join_all(exports).await?.into_iter().flatten().collect())
    }

    /// A messenger can know a number's owner under another ID, such as a WhatsApp user ID.
    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let mut holders = Vec::new();
        for account in self.context.number_forms().keys() {
            for spelling in self.context.spellings_of(account, address).await {
                if let Some(known) = self.synonym(&spelling).await? {
                    let usage = if known.is_forgeable {
                        AddressUse::Unconfirmed
                    } else {
                        AddressUse::Confirmed
                    };
                    holders.push(AddressHolder {
                        identity: identity(account, &known.customer),
                        usage,
                    });
                }
            }
        }
        Ok(holders)
    }

    /// A mail in the outbox can be for a third party.
    fn internal_kinds(&self) -> &'static [&'static str] {
        &[Queued::KIND]
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        let store = &self.context.store;
        let of_contact = |contact: &Contact| vec![identity(&contact.account, &contact.address)];
        search.scan::<Contact>(store, of_contact).await?;
        let of_entry = |entry: &SuspendedMessage| vec![identity(&entry.account, &entry.sender)];
        search.scan::<SuspendedMessage>(store, of_entry).await
    }

    /// An opt-out stays, because the address must still receive nothing. It holds only a hash.
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let identity = &subject.identity;
        let id = identity_id(identity);
        for cell in self.context.store.cells() {
            self.erase_held(cell, identity).await?;
            self.erase_all::<Queued>(cell, identity, delete::<Queued>).await?;
            self.erase_all::<LastInbound>(cell, identity, delete::<LastInbound>).await?;
            self.erase_all::<Routing>(cell, identity, delete::<Routing>).await?;
            self.erase_all::<Synonym>(cell, identity, delete::<Synonym>).await?;
            self.erase_all::<SuspendedBody>(
                cell,
                identity,
                crate::inbound::screening::suspended::remove,
            )
            .await?;
            let mut writes = Transaction::default();
            writes.delete::<Contact>(&id).delete::<Usage>(&id);
            writes.delete::<Alias>(&id).delete::<Synonym>(&id);
            self.commit(cell, writes).await?;
        }
        Ok(())
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        let scan = of_identity::<Queued>(&request.customer);
        for (cell, queued) in self.context.store.scan_cells::<Queued>(scan).await? {
            if queued.continued_ticket().is_some_and(|id| request.covers(id)) {
                let mut writes = Transaction::default();
                writes.delete::<Queued>(&queued.id());
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        self.redact_waiting(&subject.identity, redaction).await
    }
}
