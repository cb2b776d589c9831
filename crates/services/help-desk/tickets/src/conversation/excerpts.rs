//! The parts of a ticket that other services show as a conversation's: its tags and its messages.

use kit::{Entity as _, Transaction, locate_conversation, not_allowed};
use ports::requests::validate;
use proto_api::v1::author::Kind as AuthorKind;
use proto_api::v1::{Author, Message, Principal, Refusal, SupervisorServiceGetTranscriptResponse};

use crate::Tickets;
use crate::conversation::current::CatchUp;
use crate::edit::{Actor, Edit};
use crate::model::check;
use crate::model::entities::parts;
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{ActorKind, EntryKind, GetTicketRequest, TicketChanges};
use crate::views::list::ENTRIES_PER_PAGE;

/// What a ticket's customer has written and received, across its conversations.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dialogue {
    /// The customer's channel account.
    pub account: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The messages, oldest first, each with its sequence number. They have only their text and the kind
    /// of their author.
    pub messages: Vec<(u64, Message)>,
}

impl Tickets {
    /// Implements [`customers::CustomerRequests::add_replies`].
    pub(crate) async fn complete_transcript(
        &self,
        page: &mut SupervisorServiceGetTranscriptResponse,
    ) -> Result<(), Refusal> {
        let is_last = page.next_page_token.is_empty();
        let conversation = page.conversation.as_ref().filter(|found| found.asynchronous && is_last);
        let Some(conversation) = conversation else {
            return Ok(());
        };
        let Some(id) = self.known_ticket_of(&conversation.conversation_id).await? else {
            return Ok(());
        };
        let Some((cell, _)) = self.find(&id).await? else {
            return Ok(());
        };
        let scan = parts::<EntryRecord>(&id);
        let timeline = self.context.store.scan_values::<EntryRecord>(cell, scan).await?;
        let own = timeline.iter().filter(|content| content.owner.is_none()).map(EntryRecord::entry);
        let policy = self.policy()?;
        let agent_of = |user: &str| policy.agent_of(user);
        crate::model::transcript::add_replies(conversation, own, agent_of, &mut page.items);
        Ok(())
    }

    /// Returns the tags of the ticket in which a ticket's customer continues.
    async fn tags_of(&self, ticket_id: &str) -> Result<Vec<String>, Refusal> {
        let Some(found) = self.find(ticket_id).await? else {
            return Ok(Vec::new());
        };
        let (_, found) = self.destination(found).await?;
        Ok(found.value.ticket().tags.clone())
    }
}

impl Tickets {
    /// Returns the tags, sorted and in lowercase.
    pub(crate) async fn conversation_tags(
        &self,
        conversation_id: &str,
    ) -> Result<Vec<String>, Refusal> {
        match self.known_ticket_of(conversation_id).await? {
            Some(ticket_id) => self.tags_of(&ticket_id).await,
            None => Ok(Vec::new()),
        }
    }

    /// Adds and removes tags in the caller's name, and returns all tags. `writes` is a transaction of
    /// the conversation's cell, which the caller commits. This is idempotent.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for a tag with a comma or for more than 16 tags, and `NOT_ALLOWED`
    /// for test traffic and for a ticket that was merged into another customer's.
    pub(crate) async fn change_conversation_tags(
        &self,
        writes: &mut Transaction,
        conversation_id: &str,
        add: &[String],
        remove: &[String],
        caller: &Principal,
    ) -> Result<Vec<String>, Refusal> {
        let mut changes = TicketChanges {
            add_tags: add.to_vec(),
            remove_tags: remove.to_vec(),
            ..TicketChanges::default()
        };
        check::tags("add", &mut changes.add_tags)?;
        check::tags("remove", &mut changes.remove_tags)?;

        // Tags do not depend on the latest lines, so only a conversation without a ticket is copied.
        let id = match self.known_ticket_of(conversation_id).await? {
            None => self.ticket_of(conversation_id).await?,
            known => known,
        };
        let id = id.ok_or_else(|| not_allowed("test traffic has no ticket, and so no tags"))?;
        let id = self.destination(self.read(&id).await?).await?.1.value.id();
        let apply = |edit: &mut Edit| {
            edit.require_editable()?;
            let mut tags = edit.ticket.tags.clone();
            tags.retain(|tag| !changes.remove_tags.contains(tag));
            tags.extend_from_slice(&changes.add_tags);
            tags.sort();
            tags.dedup();
            check::count("add", tags.len(), check::TAGS_MAX)?;
            let is_changed = tags != edit.ticket.tags;
            edit.apply(&changes);
            Ok(is_changed)
        };
        let actor = Actor::of(caller, &self.policy()?);
        let (cell, _) = locate_conversation(conversation_id)?;
        self.change_within(writes, cell, actor, &id, apply).await?;
        match writes.written::<TicketRecord>()?.pop() {
            Some(changed) => Ok(changed.value.ticket().tags.clone()),
            None => self.tags_of(&id).await,
        }
    }
}

/// Returns an entry's message, if the ticket's own customer wrote it or received it.
fn public_message(content: &EntryRecord) -> Option<Message> {
    let entry = content.entry();
    let kind = match entry.actor_kind() {
        ActorKind::Customer => AuthorKind::Customer,
        ActorKind::Staff => AuthorKind::Agent,
        _ => AuthorKind::Bot,
    };
    let is_message = entry.kind() == EntryKind::Comment && entry.public;
    (is_message && content.owner.is_none()).then(|| Message {
        author: Some(Author { kind: kind.into(), ..Author::default() }),
        text: match entry.participant() {
            Some(sender) => format!("[Sent from {sender}, not by the customer]\n{}", entry.text),
            None => entry.text.clone(),
        },
        ..Message::default()
    })
}

impl Tickets {
    /// Returns the messages among the latest 200 entries of a ticket. `id` is the ID of the ticket or
    /// of one of its conversations.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is no such ticket, or the caller may not see it.
    pub async fn dialogue(&self, id: &str, caller: &Principal) -> Result<Dialogue, Refusal> {
        let is_conversation = validate::conversation(id).is_ok();
        let (_, found) = if is_conversation {
            let request = GetTicketRequest { conversation_id: id.to_owned(), ..Default::default() };
            self.visible_by_conversation(&request, caller).await?
        } else {
            self.visible(id, caller).await?
        };
        let ticket = found.value.ticket();
        if !is_conversation {
            self.up_to_date(&found, CatchUp::IfLive).await?;
        }
        let mut messages = Vec::new();
        for content in self.latest_entries(&found.value, ENTRIES_PER_PAGE).await? {
            let sequence = u64::from(content.entry().sequence);
            messages.extend(public_message(&content).map(|message| (sequence, message)));
        }
        Ok(Dialogue {
            account: ticket.account.clone(),
            language: ticket.language.clone(),
            messages,
        })
    }
}
