//! What other services use: messages outside conversations, reply addresses, export and erasure.

use channel_adapter::ProviderError;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{RefusalExt as _, refusal};
use requests::validate;
use serde_json::{Value, json};
use service_kit::{
    Address, ChannelInfo, Channels, DataSubject, Entity, Order, PersonalData, Scan, Transaction,
    contended, locate_conversation, not_allowed,
};

use crate::delivery::{ATTEMPTS_MAX, require_open};
use crate::model::{hash, identity, identity_id, sender_key};
use crate::rules::{self, Purpose, millis};
use crate::service::{Service, no_adapter};
use crate::stored::peer_request::Action;
use crate::stored::{
    Account, Alias, Contact, Heard, Held, Outgoing, Progress, RejectedBody, Routing, Seen, Status,
    Template, Usage,
};
use crate::v1::{RejectedMessage, Route, RouteChangeCause};

fn from_provider(error: ProviderError) -> Refusal {
    let retry_ms = match &error {
        ProviderError::Refused(reason) => return not_allowed(reason),
        ProviderError::RetryAfter(delay) => millis(*delay).max(1),
        ProviderError::Unavailable(_) => 5_000,
    };
    refusal(ErrorReason::ResourceExhausted, format!("the channel is unavailable: {error}"))
        .retry(retry_ms)
}

#[async_trait::async_trait]
impl Channels for Service {
    fn info(&self, account: &str) -> Option<ChannelInfo> {
        let settings = self.control::<Account>(account)?.settings?;
        let factory = self.factories.get(settings.adapter.as_str());
        let options = settings.options.into_iter().collect();
        Some(ChannelInfo {
            is_email: factory.is_some_and(|factory| factory.is_email(&options)),
            display_name: self.display_name(account),
            public_address: settings.public_address,
            hotline: settings.hotline,
            fallback_accounts: settings.fallback_accounts,
            is_down: !self.is_usable(account),
        })
    }

    async fn send(&self, to: &Address, key: &str, text: &str) -> Result<(), Refusal> {
        let to = identity(&to.account, &to.customer);
        self.control::<Account>(&to.account).ok_or_else(|| no_adapter(&to.account))?;
        if !self.is_usable(&to.account) {
            return Err(from_provider(ProviderError::Unavailable(
                "it is down or disabled".to_owned(),
            )));
        }
        let cell = self.cell_of(&to)?;
        let mut allowance = self.allowance(cell, &to).await?;
        let message = Outgoing {
            recipient: to.customer.clone(),
            text: text.to_owned(),
            is_automatic: true,
            ..Outgoing::default()
        };
        for (index, mut part) in rules::split(message, &allowance.limits).into_iter().enumerate() {
            part.key =
                hash(&[&self.context.cluster_id, &identity_id(&to), key, &index.to_string()]);
            let sent = Seen { id: part.key.clone(), wall_ms: self.context.now_ms() };
            if self.context.store.get::<Seen>(cell, &sent.id).await?.is_some() {
                continue;
            }
            allowance.check(Purpose::Announcement, 1, sent.wall_ms).map_err(not_allowed)?;
            self.call_provider(&to.account, Action::Send(part), 0).await.map_err(from_provider)?;
            self.metrics.count_outbound(&to.account, "sent");
            allowance.spend(Purpose::Announcement, sent.wall_ms);
            let mut writes = Transaction::default();
            writes.put(&allowance.usage).put(&sent);
            self.commit(cell, writes).await?;
        }
        Ok(())
    }

    async fn reply_at(&self, conversation_id: &str, to: &Address) -> Result<(), Refusal> {
        let (cell, id) = locate_conversation(conversation_id)?;
        validate::customer_id(&to.customer)?;
        let route = self.route_to(&identity(&to.account, &to.customer));
        if route.is_widget {
            return Err(no_adapter(&to.account));
        }
        let found = self.context.api.conversation_as_system(&id).await?;
        if !self.shares_residency(&found.account, &to.account) {
            return Err(not_allowed(format!(
                "the channel account {} has a different residency",
                to.account
            )));
        }
        require_open(&found)?;
        self.keep_waiting(&found).await?;
        for _ in 0..ATTEMPTS_MAX {
            let writes =
                self.choose_route(&found, (&route, false), (RouteChangeCause::Customer, ""));
            if self.context.store.commit(cell, writes.await?).await?.is_some() {
                return Ok(());
            }
        }
        Err(contended())
    }
}

fn route_json(route: &Route) -> Value {
    json!({"account": route.account, "address": route.address})
}

fn of_conversation<E: Entity>(conversation_id: &str) -> Scan {
    Scan::prefix(E::KIND, Order::Id, &format!("{conversation_id}/"))
}

impl Service {
    async fn rejected_from(
        &self,
        cell: u32,
        sender: &Address,
    ) -> Result<Vec<RejectedMessage>, Refusal> {
        self.context
            .store
            .scan_values(cell, Scan::index_key(RejectedMessage::KIND, &sender_key(sender)))
            .await
    }

    /// Returns the subject's conversations in the running cells, with their cells.
    fn conversations_of(&self, subject: &DataSubject) -> Vec<(u32, String)> {
        let cells = self.context.store.cells();
        let ids = subject.conversation_ids.iter();
        ids.filter_map(|id| locate_conversation(id).ok())
            .filter(|(cell, _)| cells.contains(cell))
            .collect()
    }

    async fn erase_all<E: Entity>(&self, cell: u32, conversation_id: &str) -> Result<(), Refusal> {
        let all = self
            .context
            .store
            .scan_values::<E>(cell, of_conversation::<E>(conversation_id))
            .await?;
        for batch in all.chunks(500) {
            let mut writes = Transaction::default();
            for entity in batch {
                writes.delete::<E>(&entity.id());
            }
            self.commit(cell, writes).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl PersonalData for Service {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let store = &self.context.store;
        let mut data = Vec::new();
        for cell in self.context.store.cells() {
            if let Some(stored) =
                store.get::<Contact>(cell, &identity_id(&subject.identity)).await?
            {
                let contact = json!({"lastMessageWallMs": stored.value.wall_ms, "thread": stored.value.thread});
                data.push((Contact::KIND, contact));
            }
            for held in self.held_from(cell, &subject.identity).await? {
                let file = held.file.as_ref().map(|file| &file.name);
                let waiting =
                    json!({"sentWallMs": held.sent_ms, "text": held.text(), "file": file});
                data.push((Held::KIND, waiting));
            }
            for entry in self.rejected_from(cell, &subject.identity).await? {
                let raw =
                    store.get::<RejectedBody>(cell, &entry.id).await?.map(|body| body.value.raw);
                let rejected = json!({
                    "sender": entry.sender,
                    "reason": entry.reason,
                    "receivedWallMs": entry.received_wall_ms,
                    "text": String::from_utf8_lossy(&raw.unwrap_or_default()),
                });
                data.push((RejectedMessage::KIND, rejected));
            }
        }
        for (cell, id) in self.conversations_of(subject) {
            let Some(routing) = store.get::<Routing>(cell, &id).await?.map(|stored| stored.value)
            else {
                continue;
            };
            let changes = routing
                .changes
                .iter()
                .map(|change| json!({"to": change.to.as_ref().map(route_json), "wallMs": change.wall_ms}));
            let statuses = self
                .context
                .store
                .scan_values::<Status>(cell, of_conversation::<Status>(&id))
                .await?;
            let statuses = statuses.iter().map(|status| json!({"sequence": status.sequence, "state": status.state().as_str_name(), "reason": status.reason}));
            let delivery = json!({
                "conversationId": id,
                "route": routing.route.as_ref().map(route_json),
                "changes": Vec::from_iter(changes),
                "statuses": Vec::from_iter(statuses),
            });
            data.push((Routing::KIND, delivery));
        }
        Ok(data)
    }

    /// Erasure has ended the conversations. Their cursors are marked as finished, so that the outbox
    /// neither sends a pending reply nor stores the route again.
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        for (cell, id) in self.conversations_of(subject) {
            self.erase_all::<Status>(cell, &id).await?;
            self.erase_all::<Template>(cell, &id).await?;
            let Some(routing) = self.context.store.get::<Routing>(cell, &id).await? else {
                continue;
            };
            // An address that the customer typed is not one of their identities.
            let routes = routing.value.changes.iter().flat_map(|change| &change.to);
            let ids = std::collections::BTreeSet::from_iter(
                routes.map(|route| identity_id(&route.identity())),
            );
            let mut writes = Transaction::default();
            for id in &ids {
                writes.delete::<Contact>(id).delete::<Usage>(id);
            }
            writes.delete::<Routing>(&id).put(&Progress {
                conversation_id: id.clone(),
                finished_wall_ms: self.context.now_ms(),
                ..Progress::default()
            });
            self.commit(cell, writes).await?;
        }
        let id = identity_id(&subject.identity);
        for cell in self.context.store.cells() {
            self.erase_held(cell, &subject.identity).await?;
            let mut writes = Transaction::default();
            writes
                .delete::<Contact>(&id)
                .delete::<Usage>(&id)
                .delete::<Heard>(&id)
                .delete::<Alias>(&id);
            for entry in self.rejected_from(cell, &subject.identity).await? {
                crate::rejected::remove(&mut writes, &entry.id);
            }
            self.commit(cell, writes).await?;
        }
        Ok(())
    }
}
