//! Translates messages and replies, and keeps the results in the conversation's cell.
//!
//! Invariant: the translation of a reply in a conversation is returned only after what the agent
//! typed is stored, and only a redaction changes it. Translations for a ticket are not stored.

use std::sync::Arc;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use kit::{
    DataSubject, Entity as _, Order, PersonalData, Redaction, Scan, Transaction,
    locate_conversation, principal,
};
use ports::requests::errors::{field_invalid, message_too_large, permission_denied, refusal};
use ports::requests::validate;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{ConversationState, ConversationSummary, ErrorReason, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use serde_json::{Value, json};
use types::text::links::mask_foreign;

use crate::assist::stored::Translation;
use crate::assist::{Assist, model, require_enabled, settings, v1};

const TEXT_BYTES_MAX: usize = 8 * 1024;
const CONCURRENT_READS: usize = 32;

kit::entity!(|translation| Translation {
    kind: "translation",
    id: match translation.sequence {
        0 => format!("{}/r{}", translation.conversation_id, translation.message_id),
        sequence =>
            format!("{}/m{sequence:010}/{}", translation.conversation_id, translation.language),
    },
    expires_at_ms: translation.expires_wall_ms,
});

impl From<Translation> for v1::Translation {
    fn from(stored: Translation) -> Self {
        Self {
            sequence: stored.sequence,
            message_id: stored.message_id,
            language: stored.language,
            text: stored.text,
            original: stored.original,
        }
    }
}

kit::declare_handlers!(|assist: &Arc<Assist>, request, call| {
    v1::TranslateMessageRequest where cell = kit::conversation_cell(&request.conversation_id)
        => translate_message(assist, request, call).await,
    v1::TranslateReplyRequest where cell = kit::conversation_cell(&request.conversation_id)
        => translate_reply(assist, request, call).await,
    v1::ListTranslationsRequest => list(assist, request, call).await,
});

/// Returns a conversation's cell, and the scan of its translations.
fn scan_of(conversation_id: &str) -> Result<(u32, Scan), Refusal> {
    let (cell, id) = locate_conversation(conversation_id)?;
    Ok((cell, Scan::prefix(Translation::KIND, Order::Id, &format!("{id}/"))))
}

impl Assist {
    /// Translates a text of an account's customer into the language with this tag.
    async fn translate_text(
        &self,
        account: &str,
        text: &str,
        tag: &str,
    ) -> Result<String, Refusal> {
        require_enabled(settings::local(&self.context)?.translation, "translation")?;
        let language = model::language_name(&*self.context.routing_config()?, tag)?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(message_too_large(text.len(), TEXT_BYTES_MAX));
        }
        validate::text(text)?;
        let prompt = model::translation_prompt(account, &language, text);
        let reply = self.models.chat(&prompt).await?;
        if reply.is_truncated {
            let message = "the model did not finish the translation; shorten or change the text";
            return Err(refusal(ErrorReason::ModelAnswerIncomplete, message));
        }
        Ok(mask_foreign(&reply.text, text))
    }

    /// Completes `record` with the translation of `text` and an expiry.
    async fn translate(
        &self,
        conversation: &ConversationSummary,
        text: &str,
        record: Translation,
    ) -> Result<Translation, Refusal> {
        let text = self.translate_text(&conversation.account, text, &record.language).await?;
        Ok(Translation {
            text,
            expires_wall_ms: self.context.expiry_after_archive_ms(conversation.ended_wall_ms),
            ..record
        })
    }

    /// Deletes a new record if its conversation is gone, because an erasure that ran while the model
    /// worked has missed it.
    async fn discard_if_erased(
        &self,
        record: &Translation,
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let (cell, id) = locate_conversation(&record.conversation_id)?;
        let Err(refused) = self.readable(&id, call).await else {
            return Ok(());
        };
        if refused.reason() == ErrorReason::ConversationNotFound {
            let mut writes = Transaction::default();
            writes.delete::<Translation>(&record.id());
            self.context.store.commit(cell, writes).await?;
        }
        Err(refused)
    }

    /// Returns the pages of all translations in a customer's conversations. None of them is empty.
    async fn pages_of(&self, subject: &DataSubject) -> Result<Vec<Vec<Translation>>, Refusal> {
        let read = |id: String| async move {
            let (cell, scan) = scan_of(&id)?;
            let mut pages = self.context.store.pages(cell, scan);
            let mut all = Vec::new();
            while let Some(page) = pages.next_page::<Translation>().await? {
                all.push(Vec::from_iter(page.into_iter().map(|stored| stored.value)));
            }
            Ok::<_, Refusal>(all)
        };
        let reads = stream::iter(subject.conversation_ids.clone()).map(read);
        let mut pages = reads.buffered(CONCURRENT_READS).try_concat().await?;
        pages.retain(|page| !page.is_empty());
        Ok(pages)
    }
}

async fn translate_message(
    assist: &Assist,
    request: &v1::TranslateMessageRequest,
    call: &ForwardCall,
) -> Result<v1::TranslateMessageResponse, Refusal> {
    let no_message = || field_invalid("sequence", "is not the sequence number of a message");
    let ticket = assist.named_ticket(&request.ticket_id, &request.conversation_id, call).await?;
    if let Some(ticket) = ticket {
        let found = ticket.messages.iter().find(|(sequence, _)| *sequence == request.sequence);
        let (_, message) = found.ok_or_else(no_message)?;
        let text = assist.translate_text(&ticket.account, &message.text, &request.language).await?;
        let translation = v1::Translation {
            sequence: request.sequence,
            language: request.language.clone(),
            text,
            ..v1::Translation::default()
        };
        return Ok(v1::TranslateMessageResponse { translation: Some(translation) });
    }
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let after = request.sequence.checked_sub(1).ok_or_else(no_message)?;
    let (conversation, mut page) = assist.transcript(&id, after, 1, call).await?;
    let Some(Content::Message(message)) = page.items.pop().and_then(|item| item.content) else {
        return Err(no_message());
    };
    let wanted = Translation {
        conversation_id: id,
        sequence: request.sequence,
        language: request.language.clone(),
        ..Translation::default()
    };
    let store = &assist.context.store;
    let translation = match store.get::<Translation>(cell, &wanted.id()).await? {
        Some(found) => found.value,
        None => {
            let translation = assist.translate(&conversation, &message.text, wanted).await?;
            let mut writes = Transaction::default();
            writes.put(&translation);
            store.commit(cell, writes).await?;
            assist.discard_if_erased(&translation, call).await?;
            translation
        }
    };
    Ok(v1::TranslateMessageResponse { translation: Some(translation.into()) })
}

/// The record itself makes this idempotent. A stored response would keep text that cannot be erased.
async fn translate_reply(
    assist: &Assist,
    request: &v1::TranslateReplyRequest,
    call: &ForwardCall,
) -> Result<v1::TranslateReplyResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let ticket = assist.named_ticket(&request.ticket_id, &request.conversation_id, call).await?;
    if let Some(ticket) = ticket {
        let text = assist.translate_text(&ticket.account, &request.text, &request.language).await?;
        let translation = v1::Translation {
            sequence: 0,
            message_id: request.request_id.clone(),
            language: request.language.clone(),
            text,
            original: request.text.clone(),
        };
        return Ok(v1::TranslateReplyResponse { translation: Some(translation) });
    }
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let conversation = assist.readable(&id, call).await?;
    let caller = principal(call)?;
    let is_owner = !caller.agent.is_empty()
        && caller.agent == conversation.agent
        && conversation.state() != ConversationState::Offered;
    if !is_owner && caller.role() != Role::Admin {
        return Err(permission_denied("only the conversation's agent can translate a reply"));
    }
    let wanted = Translation {
        conversation_id: id,
        message_id: request.request_id.clone(),
        language: request.language.clone(),
        original: request.text.clone(),
        ..Translation::default()
    };
    let store = &assist.context.store;
    let key = wanted.id();
    let mut found = store.get::<Translation>(cell, &key).await?;
    if found.is_none() {
        let translation = assist.translate(&conversation, &request.text, wanted).await?;
        let mut writes = Transaction::default();
        writes.create(&translation);
        if store.commit(cell, writes).await?.is_some() {
            assist.discard_if_erased(&translation, call).await?;
        }
        // A concurrent attempt may have stored its translation first.
        found = store.get(cell, &key).await?;
    }
    let is_same = |translation: &Translation| {
        translation.original == request.text && translation.language == request.language
    };
    let Some(translation) = found.map(|found| found.value).filter(is_same) else {
        let message = "this request ID was already used for a different reply; use a new one";
        return Err(refusal(ErrorReason::RequestIdReused, message));
    };
    Ok(v1::TranslateReplyResponse { translation: Some(translation.into()) })
}

async fn list(
    assist: &Assist,
    request: &v1::ListTranslationsRequest,
    call: &ForwardCall,
) -> Result<v1::ListTranslationsResponse, Refusal> {
    let mut response = v1::ListTranslationsResponse {
        enabled: settings::local(&assist.context)?.translation,
        ..Default::default()
    };
    let (cell, scan) = scan_of(&request.conversation_id)?;
    let scan = Scan { cursor: request.page_token.clone(), limit: request.page_size, ..scan };
    let page = assist.context.store.scan::<Translation>(cell, scan).await?;
    // The check adds an audit entry, which most conversations have no reason for.
    if page.items.is_empty() {
        return Ok(response);
    }
    match assist.readable(&request.conversation_id, call).await {
        Err(refused) if refused.reason() == ErrorReason::ConversationNotFound => {
            return Ok(response);
        }
        checked => checked?,
    };
    response.translations = page.items.into_iter().map(|stored| stored.value.into()).collect();
    response.next_page_token = page.next_cursor;
    Ok(response)
}

#[dyn_async::dyn_async]
impl PersonalData for Assist {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let export = |translation: Translation| {
            let value = json!({
                "conversationId": translation.conversation_id, "sequence": translation.sequence,
                "messageId": translation.message_id, "language": translation.language, "text": translation.text,
                "original": translation.original,
            });
            (Translation::KIND, value)
        };
        let pages = self.pages_of(subject).await?;
        Ok(pages.into_iter().flatten().map(export).collect())
    }

    /// A translation can be of another person's mail.
    fn internal_kinds(&self) -> &'static [&'static str] {
        &[Translation::KIND]
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let mut found = Vec::new();
        for translation in self.pages_of(subject).await?.into_iter().flatten() {
            let (cell, _) = locate_conversation(&translation.conversation_id)?;
            found.push((cell, translation));
        }
        self.context.store.delete_all(found).await
    }

    /// The translations of messages are deleted and made again, because they can reword a secret.
    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        if redaction.secrets.is_empty() {
            return Ok(());
        }
        let redact_reply = |translation: &mut Translation| {
            redaction.mask(&mut translation.text);
            redaction.mask(&mut translation.original);
        };
        for page in self.pages_of(subject).await? {
            let mut writes = Transaction::default();
            let (cell, _) = locate_conversation(&page[0].conversation_id)?;
            for translation in &page {
                if translation.sequence == 0 {
                    self.context.store.amend(cell, &translation.id(), redact_reply).await?;
                } else {
                    writes.delete::<Translation>(&translation.id());
                }
            }
            if !writes.is_empty() {
                self.context.store.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}
