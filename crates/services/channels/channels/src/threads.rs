//! Finds the ticket that an inbound message belongs to.
//!
//! A genuine reply token decides. Otherwise a mail joins a thread that it refers to, if its sender
//! takes part in it, and a messenger's message joins its sender's latest ticket. Nothing in a subject
//! ever finds a ticket.
//!
//! Invariant: a lookup that fails never becomes a guess. Only a messenger's own message continues
//! without its ticket, because a new conversation joins the same one.

use std::time::Duration;

use futures::future::try_join_all;
use proto_api::v1::{ConversationSummary, Refusal};
use requests::errors::read_timed_out;
use requests::normalize;
use service_kit::{Address, EarlierMessage, Thread};
use tokio::time::timeout;

use crate::compose::message_id;
use crate::model::hash;
use crate::service::Service;
use crate::stored::{Incoming, IncomingMail, MailThread, SenderRole, Sent};
use crate::tokens;

/// How long a messenger's message waits for a lookup that it can do without.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A ticket, and how the sender relates to it.
type Found = Option<(Thread, SenderRole)>;

/// Returns the ID of the `MailThread` for a Message-ID. It includes the sender, so no one else's
/// mail can refer to it or replace it.
pub(crate) fn mail_thread_id(incoming: &Incoming, message_id: &str) -> String {
    hash(&[&incoming.account, &incoming.sender, message_id])
}

impl Service {
    /// Returns the ticket that a message joins, and notes it in the message. A message that has been
    /// placed before keeps its ticket. Afterward, the message's files belong to the right customer.
    pub(crate) async fn place(&self, incoming: &mut Incoming) -> Result<Option<Thread>, Refusal> {
        let found = Box::pin(self.find_thread(incoming)).await?;
        let (thread, role) = found.unzip();
        if thread.is_none()
            && let Some(key) = self.earlier_key(incoming).await?
        {
            incoming.thread_key = key;
        }
        let owner =
            thread.as_ref().map_or_else(|| incoming.identity(), |found| found.customer.clone());
        self.transfer_files(incoming, owner).await?;
        incoming.ticket_id =
            thread.as_ref().map(|found| found.ticket_id.clone()).unwrap_or_default();
        incoming.set_role(role.unwrap_or(SenderRole::Customer));
        Ok(thread)
    }

    async fn find_thread(&self, incoming: &Incoming) -> Result<Found, Refusal> {
        let tickets = self.context.links.tickets.get()?;
        if !incoming.ticket_id.is_empty()
            && let Some(thread) = tickets.thread(&incoming.ticket_id).await?
        {
            return Ok(Some((thread, incoming.role())));
        }
        let sender = incoming.identity();
        for token in &incoming.reply_tokens {
            if let Some(id) = tokens::replied_to(&self.context, token)
                && let Some(thread) = tickets.thread(&id).await?
                && let Some(role) = self.role_in(&thread, &sender).await?
            {
                return Ok(Some((thread, role)));
            }
        }
        match &incoming.mail {
            Some(mail) => self.find_mail_thread(&sender, mail).await,
            None => self.find_messenger_thread(incoming).await,
        }
    }

    /// Returns how the sender of an answer relates to a ticket, or `None` if they must not join it:
    /// it has another residency, or staff have separated them from its customer.
    async fn role_in(
        &self,
        thread: &Thread,
        sender: &Address,
    ) -> Result<Option<SenderRole>, Refusal> {
        let customer = &thread.customer;
        if customer == sender {
            return Ok(Some(SenderRole::Customer));
        }
        if !self.shares_residency(&customer.account, &sender.account) {
            return Ok(None);
        }
        let aliases = self.routing(thread).await?.aliases;
        if aliases.iter().any(|alias| alias.identity() == *sender) {
            return Ok(self.is_linked(customer, sender).await?.then_some(SenderRole::Linked));
        }
        let is_listed = std::iter::once(&customer.customer)
            .chain(&thread.participants)
            .any(|address| normalize::customer(address) == sender.customer);
        Ok(Some(if is_listed || self.is_linked(customer, sender).await? {
            SenderRole::Participant
        } else {
            SenderRole::Stranger
        }))
    }

    async fn find_mail_thread(
        &self,
        sender: &Address,
        mail: &IncomingMail,
    ) -> Result<Found, Refusal> {
        let tickets = self.context.links.tickets.get()?;
        if !mail.references.is_empty()
            && let Some(thread) = tickets.thread_of_mail(sender, &mail.references).await?
            && let Some(role) = self.role_in(&thread, sender).await?
        {
            return Ok(Some((thread, role)));
        }
        // A mail with a subject of its own is a new request, even during a failover to its sender.
        if !mail.subject.is_empty() || mail.is_form || mail.fails_checks {
            return Ok(None);
        }
        let moved = self.moved_thread(sender).await?;
        self.as_linked(moved, sender).await
    }

    async fn find_messenger_thread(&self, incoming: &Incoming) -> Result<Found, Refusal> {
        let tickets = self.context.links.tickets.get()?;
        let sender = incoming.identity();
        let latest = timeout(LOOKUP_TIMEOUT, tickets.latest_thread(&sender));
        let (own, alias) = futures::join!(latest, self.alias(&sender));
        let alias = alias?;
        let own = match own.unwrap_or_else(|_| Err(read_timed_out())) {
            Ok(own) => own,
            // This is how an isolated site spools a message.
            Err(_) if alias.is_none() && !incoming.is_automatic => return Ok(None),
            Err(refused) => return Err(refused),
        };
        if !own.as_ref().is_some_and(|own| own.is_conversation_open) {
            if let Some(alias) = alias {
                let aliased = self.aliased_thread(&alias).await?;
                if let Some(found) = self.as_linked(aliased, &sender).await? {
                    return Ok(Some(found));
                }
            }
            // A second ticket is better than a delayed message.
            let interrupted = timeout(LOOKUP_TIMEOUT, self.interrupted_thread(&sender)).await;
            if let Ok(Ok(Some(thread))) = interrupted {
                return Ok(Some((thread, SenderRole::Linked)));
            }
        }
        Ok(own.map(|thread| (thread, SenderRole::Customer)))
    }

    /// Keeps a ticket that an alias names, if the sender is still its customer.
    async fn as_linked(&self, thread: Option<Thread>, sender: &Address) -> Result<Found, Refusal> {
        let Some(thread) = thread else {
            return Ok(None);
        };
        let is_linked = self.is_linked(&thread.customer, sender).await?;
        Ok(is_linked.then_some((thread, SenderRole::Linked)))
    }

    /// Returns an open chat of the same person whose channel is down or has changed.
    async fn interrupted_thread(&self, sender: &Address) -> Result<Option<Thread>, Refusal> {
        let tickets = self.context.links.tickets.get()?;
        for other in self.profile(sender).await?.verified {
            if self.shares_residency(&sender.account, &other.account)
                && !self.is_mailbox(&other.account)
                && let Some(thread) = tickets.latest_thread(&other).await?
                && thread.is_conversation_open
            {
                let routing = self.routing(&thread).await?;
                let is_down = routing.route.is_some_and(|route| !self.is_usable(&route.account));
                if routing.version > 0 || is_down {
                    return Ok(Some(thread));
                }
            }
        }
        Ok(None)
    }

    /// Returns the thread key of the sender's own mail that a mail refers to, whose ticket may not
    /// exist yet.
    async fn earlier_key(&self, incoming: &Incoming) -> Result<Option<String>, Refusal> {
        let Some(mail) = &incoming.mail else {
            return Ok(None);
        };
        let sender = incoming.identity();
        let ids = Vec::from_iter(mail.references.iter().map(|id| mail_thread_id(incoming, id)));
        let mut lookups = Vec::new();
        for id in &ids {
            lookups.push(self.get_near::<MailThread>(&sender, id));
        }
        let found = try_join_all(lookups).await?;
        Ok(found.into_iter().flatten().next_back().map(|thread| thread.thread_key))
    }

    /// Returns the conversation whose attributes and language a ticket's next one takes. It is
    /// empty on a channel, where the engine adds the current attributes from the profile.
    pub(crate) async fn inherited(&self, thread: &Thread) -> ConversationSummary {
        let id = &thread.conversation_id;
        if id.is_empty() || !self.route_to(&thread.customer).is_widget {
            return ConversationSummary::default();
        }
        let read = timeout(LOOKUP_TIMEOUT, self.context.api.conversation_as_system(id));
        read.await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the message that a message refers to: one that the outbox has sent, or else one of the
    /// sender's own. Without that lookup, the timeline shows only the excerpt.
    pub(crate) async fn earlier_message(
        &self,
        incoming: &Incoming,
        thread: Option<&Thread>,
    ) -> EarlierMessage {
        let mut earlier = EarlierMessage {
            excerpt: incoming.related_excerpt.clone(),
            ..EarlierMessage::default()
        };
        if incoming.related_id.is_empty() {
            return earlier;
        }
        if let Some(thread) = thread {
            let id = hash(&[&incoming.account, &incoming.related_id]);
            let sent = self.get_available::<Sent>(thread.cell, &id).await.ok().flatten();
            earlier.entry = sent.map(|sent| (sent.ticket_id, sent.entry_sequence));
        }
        if earlier.entry.is_none() {
            earlier.message_id = message_id(&incoming.identity(), &incoming.related_id);
        }
        earlier
    }
}
