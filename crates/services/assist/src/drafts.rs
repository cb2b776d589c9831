//! Reports what an agent can use in a conversation, and drafts replies and summaries.
//!
//! Invariant: a prompt contains only this conversation's messages and public articles, so a
//! customer cannot make a draft reveal an internal note or article.

use std::sync::Arc;

use proto_api::v1::transcript_item::Content;
use proto_api::v1::{ConversationSummary, Message, Refusal};
use proto_internal::raft::v1::ForwardCall;
use service_kit::{
    ArticleMatch, ArticleQuery, ChatRequest, Models as _, agent_profile, not_allowed, principal,
};

use crate::{Assist, model, require_enabled, settings, v1};

/// How many of the latest transcript items are read.
const ITEMS_MAX: u32 = 100;
/// That many items of the maximum size fill this many pages.
const PAGES_MAX: usize = 4;
const ARTICLES_MAX: usize = 3;
/// An article with a lower confidence would only mislead the model.
const CONFIDENCE_PERCENT_MIN: u32 = 10;

service_kit::declare_handlers!(|assist: &Arc<Assist>, request, call| {
    v1::GetAssistOptionsRequest => options(assist, request, call).await,
    v1::SuggestReplyRequest => suggest(assist, request, call).await,
    v1::SummarizeConversationRequest => summarize(assist, request, call).await,
});

async fn options(
    assist: &Assist,
    request: &v1::GetAssistOptionsRequest,
    call: &ForwardCall,
) -> Result<v1::GetAssistOptionsResponse, Refusal> {
    let features = settings::local(&assist.context)?.features();
    if features == v1::AssistFeatures::default() {
        return Ok(v1::GetAssistOptionsResponse::default());
    }
    let config = assist.context.routing_config()?;
    let preferred = match request.language.as_str() {
        "" => "en",
        given => model::language_name(&config, given).map(|_| given)?,
    };
    let conversation = assist.readable(&request.conversation_id, call).await?;
    let endpoints = (assist.client).endpoints::<ChatRequest>(Some(&conversation.account))?;
    let agent = agent_profile(&config, &principal(call)?.agent);
    let language = Some(conversation.language).filter(|tag| model::is_language(&config, tag));
    let is_foreign = (agent.zip(language.as_ref()))
        .is_some_and(|(agent, tag)| model::lacks_language(agent, tag));
    let staff_language = agent.map_or(preferred, |agent| model::best_language(agent, preferred));
    Ok(v1::GetAssistOptionsResponse {
        features: (!endpoints.is_empty()).then_some(features),
        needs_translation: features.translation && is_foreign,
        staff_language: staff_language.to_owned(),
        customer_language: language.unwrap_or_default(),
        languages: config.languages.keys().map(ToString::to_string).collect(),
    })
}

/// Names the language of a draft for a prompt.
fn draft_language(assist: &Assist, tag: &str) -> Result<String, Refusal> {
    match tag {
        "" => Ok("the language in which the customer writes".to_owned()),
        tag => model::language_name(&*assist.context.routing_config()?, tag),
    }
}

/// Returns a conversation and its latest messages that have text, oldest first.
async fn latest_messages(
    assist: &Assist,
    id: &str,
    call: &ForwardCall,
) -> Result<(ConversationSummary, Vec<Message>), Refusal> {
    let conversation = assist.readable(id, call).await?;
    let mut after = conversation.last_sequence.saturating_sub(ITEMS_MAX.into());
    // After a restore, the numbers jump, and the earlier items are further back.
    let has_jumped = conversation.last_sequence > service_kit::Era::STEP;
    if has_jumped && conversation.item_count <= u64::from(ITEMS_MAX) * PAGES_MAX as u64 {
        after = 0;
    }
    let mut messages = Vec::new();
    for _ in 0..PAGES_MAX {
        let (_, page) = assist.transcript(id, (after, ITEMS_MAX), call).await?;
        for item in page.items {
            after = item.sequence;
            if let Some(Content::Message(message)) = item.content {
                messages.push(message);
            }
        }
        if !page.has_more {
            break;
        }
    }
    messages.retain(|message| !text::is_blank(&message.text));
    if messages.is_empty() {
        let message = "the conversation has no text to work from yet";
        return Err(not_allowed(message));
    }
    Ok((conversation, messages))
}

/// Returns the public articles about the customer's latest question. If the search fails, the
/// suggestion has no sources, which the agent sees.
async fn articles(
    assist: &Assist,
    conversation: &ConversationSummary,
    messages: &[Message],
) -> Vec<ArticleMatch> {
    let query = ArticleQuery {
        account: conversation.account.clone(),
        language: conversation.language.clone(),
        text: model::latest_question(messages),
        limit: ARTICLES_MAX,
        record_miss: false,
    };
    let mut found = match assist.context.links.knowledge.get() {
        Ok(knowledge) => knowledge.search_public(&query).await.unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    found.retain(|article| article.confidence_percent >= CONFIDENCE_PERCENT_MIN);
    found
}

async fn suggest(
    assist: &Assist,
    request: &v1::SuggestReplyRequest,
    call: &ForwardCall,
) -> Result<v1::SuggestReplyResponse, Refusal> {
    require_enabled(settings::local(&assist.context)?.suggestions, "suggestions")?;
    let language = draft_language(assist, &request.language)?;
    let (conversation, messages) = latest_messages(assist, &request.conversation_id, call).await?;
    let articles = articles(assist, &conversation, &messages).await;
    let prompt = model::suggestion_prompt(&conversation.account, &language, &messages, &articles);
    let reply = assist.client.chat(&prompt).await?;
    let source = |article: ArticleMatch| v1::SuggestionSource {
        article_id: article.id,
        title: article.title,
        url: article.url,
    };
    Ok(v1::SuggestReplyResponse {
        text: reply.text,
        sources: articles.into_iter().map(source).collect(),
        truncated: reply.is_truncated,
    })
}

async fn summarize(
    assist: &Assist,
    request: &v1::SummarizeConversationRequest,
    call: &ForwardCall,
) -> Result<v1::SummarizeConversationResponse, Refusal> {
    require_enabled(settings::local(&assist.context)?.summaries, "summaries")?;
    let language = draft_language(assist, &request.language)?;
    let (conversation, messages) = latest_messages(assist, &request.conversation_id, call).await?;
    let prompt = model::summary_prompt(&conversation.account, &language, &messages);
    let reply = assist.client.chat(&prompt).await?;
    Ok(v1::SummarizeConversationResponse { text: reply.text, truncated: reply.is_truncated })
}
