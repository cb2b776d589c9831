//! Reads Chatwoot's application API: agents, canned responses, contacts, conversations with their
//! messages, and the articles of all portals.
//!
//! Chatwoot's pages have numbers. Contacts and conversations are therefore sorted by creation, so
//! that activity during an import does not move them to a page that has been read.

mod convert;

use bytes::Bytes;
use proto_api::v1::Refusal;
use requests::errors::field_invalid;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use service_kit::portable::{CannedReply, Item};

use super::api::{self, Api, Query};
use super::json::{list, text};
use super::placeholders;
use crate::source::{Batch, Page, Source, SourceError};
use crate::v1::{ItemKind, SkipReason};

/// How many messages Chatwoot returns at once, unless they are the first of their conversation.
const PAGE_MESSAGES: usize = 20;
/// The limit for one conversation, which keeps its latest 10,000 messages.
const MESSAGE_PAGES_MAX: usize = 500;

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
enum Stage {
    #[default]
    Agents,
    Contacts,
    Conversations,
    Articles,
    Done,
}

#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    stage: Stage,
    /// How many of the stage's pages have been read.
    pages: u64,
    /// How many conversations of the next page have been read, or how many portals.
    position: usize,
    done_items: u64,
    total_items: u64,
    paused_until_ms: u64,
}

impl Cursor {
    fn at(stage: Stage) -> Self {
        Self { stage, ..Self::default() }
    }

    fn page_number(&self) -> String {
        (self.pages + 1).to_string()
    }
}

/// The reader of one Chatwoot account.
pub(super) struct Chatwoot {
    api: Api,
    account: u64,
}

impl Chatwoot {
    /// Creates a reader. If `account` is empty, the address must be that of a page of the account.
    pub(super) fn new(mut api: Api, account: &str, token: &str) -> Result<Self, Refusal> {
        let mut segments = api.url.path().split('/').skip_while(|segment| *segment != "accounts");
        let account =
            if account.is_empty() { segments.nth(1).unwrap_or_default() } else { account };
        let Ok(account) = account.parse::<u64>() else {
            let problem = "must have the account's number, as in \
                           https://app.chatwoot.com/app/accounts/1";
            return Err(field_invalid("source.url", problem));
        };
        // The documented name has underscores, and nginx drops such headers by default.
        api.authorize("api_access_token", token)?;
        api.authorize("api-access-token", token)?;
        Ok(Self { api, account })
    }

    fn path(&self, resource: &str) -> String {
        format!("/api/v1/accounts/{}/{resource}", self.account)
    }

    /// Returns what makes this account's IDs unlike those of other sources.
    fn scope(&self) -> String {
        format!("{}/{}", self.api.host(), self.account)
    }

    async fn get(&self, resource: &str, query: Query<'_>) -> Result<Value, SourceError> {
        self.api.get(&self.path(resource), query).await
    }

    /// Reads the agents and the canned responses. Neither list has pages.
    async fn read_agents(&self, cursor: &mut Cursor, batch: &mut Batch) -> Result<(), SourceError> {
        let agents = self.get("agents", &[]).await?;
        batch.items.extend(list(&agents).iter().map(convert::staff).map(Item::Staff));
        let responses = self.get("canned_responses", &[]).await?;
        for response in list(&responses) {
            let reply = CannedReply {
                shortcut: text(&response["short_code"]),
                text: text(&response["content"]),
                ..CannedReply::default()
            };
            placeholders::add_reply(batch, &text(&response["id"]), reply);
        }
        *cursor = Cursor::at(Stage::Contacts);
        Ok(())
    }

    async fn read_contacts(
        &self,
        cursor: &mut Cursor,
        batch: &mut Batch,
    ) -> Result<(), SourceError> {
        let number = cursor.page_number();
        let query = [
            ("page", number.as_str()),
            ("sort", "created_at"),
            ("include_contact_inboxes", "false"),
        ];
        let page = self.get("contacts", &query).await?;
        let contacts = list(&page["payload"]);
        for contact in contacts {
            batch.items.push(convert::customer(&self.scope(), contact));
        }
        cursor.pages += 1;
        cursor.done_items += contacts.len() as u64;
        cursor.total_items = page["meta"]["count"].as_u64().unwrap_or(0);
        if contacts.is_empty() {
            *cursor = Cursor::at(Stage::Conversations);
        }
        Ok(())
    }

    async fn read_conversations(
        &self,
        cursor: &mut Cursor,
        batch: &mut Batch,
    ) -> Result<(), SourceError> {
        let number = cursor.page_number();
        // Without a status, Chatwoot lists only the open conversations.
        let query = [
            ("page", number.as_str()),
            ("status", "all"),
            ("assignee_type", "all"),
            ("sort_by", "created_at_asc"),
        ];
        let page = self.get("conversations", &query).await?;
        let conversations = list(&page["data"]["payload"]);
        if conversations.is_empty() {
            *cursor = Cursor::at(Stage::Articles);
            return Ok(());
        }
        let agents = self.get("agents", &[]).await?;
        let mut reads = Vec::new();
        for conversation in conversations.iter().skip(cursor.position) {
            reads.push(self.read_conversation(conversation, &agents));
        }
        let done = api::read_threads(reads, batch).await?;
        cursor.position += done;
        cursor.done_items += done as u64;
        cursor.total_items = page["data"]["meta"]["all_count"].as_u64().unwrap_or(0);
        if cursor.position >= conversations.len() {
            cursor.pages += 1;
            cursor.position = 0;
        }
        Ok(())
    }

    /// Reads a conversation's messages, from the latest page to the first.
    async fn read_conversation(
        &self,
        conversation: &Value,
        agents: &Value,
    ) -> Result<Batch, SourceError> {
        let mut batch = Batch::default();
        let scope = self.scope();
        let id = convert::thread_id(&scope, conversation);
        let path = self.path(&format!("conversations/{}/messages", text(&conversation["id"])));
        let mut messages = Vec::new();
        let mut before = String::new();
        for page_count in 1..=MESSAGE_PAGES_MAX {
            let query = [("before", before.as_str())];
            let query = if before.is_empty() { &query[..0] } else { &query[..] };
            let Some(page) = self.api.find(&path, query).await? else {
                let detail = "Chatwoot does not deliver the conversation's messages";
                batch.skip(ItemKind::Thread, &id, SkipReason::Unavailable, detail);
                return Ok(batch);
            };
            let found = list(&page["payload"]);
            messages.extend(found.iter().rev().cloned());
            let first_id = found.iter().filter_map(|message| message["id"].as_u64()).min();
            match first_id {
                Some(first_id) if found.len() >= PAGE_MESSAGES => before = first_id.to_string(),
                _ => break,
            }
            if page_count == MESSAGE_PAGES_MAX {
                let detail = "only the latest 10,000 messages are imported";
                batch.skip(ItemKind::Thread, &id, SkipReason::Incomplete, detail);
            }
        }
        messages.reverse();
        convert::add_conversation(&mut batch, &scope, conversation, &messages, list(agents));
        Ok(batch)
    }

    async fn read_articles(
        &self,
        cursor: &mut Cursor,
        batch: &mut Batch,
    ) -> Result<(), SourceError> {
        let portals = self.api.find(&self.path("portals"), &[]).await?;
        if portals.is_none() {
            let detail = "Chatwoot has no help center, or does not list its portals";
            batch.skip(ItemKind::Article, "portals", SkipReason::Unavailable, detail);
        }
        let portals = portals.unwrap_or_default();
        let Some(portal) = list(&portals["payload"]).get(cursor.position) else {
            *cursor = Cursor::at(Stage::Done);
            return Ok(());
        };
        let slug = text(&portal["slug"]);
        let number = cursor.page_number();
        let path = self.path(&format!("portals/{slug}/articles"));
        let page = self.api.find(&path, &[("page", number.as_str())]).await?;
        if page.is_none() {
            let detail = "Chatwoot does not list the portal's articles";
            batch.skip(ItemKind::Article, &slug, SkipReason::Unavailable, detail);
        }
        let page = page.unwrap_or_default();
        let articles = list(&page["payload"]);
        batch.items.extend(articles.iter().map(|article| convert::article(portal, article)));
        cursor.pages += 1;
        if articles.is_empty() {
            cursor.pages = 0;
            cursor.position += 1;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Source for Chatwoot {
    async fn check(&self) -> Result<(), SourceError> {
        let profile = self.api.get("/api/v1/profile", &[]).await?;
        let number = self.account;
        let problem = match list(&profile["accounts"]).iter().find(|found| found["id"] == number) {
            Some(account) if account["role"] == "administrator" => return Ok(()),
            // An agent's lists would silently lack the other inboxes.
            Some(_) => "the token's user is not an administrator in Chatwoot".to_owned(),
            None => format!("the token's user does not belong to the Chatwoot account {number}"),
        };
        Err(SourceError::Refused(problem))
    }

    async fn read(&self, cursor: &str) -> Result<Page, SourceError> {
        let mut cursor: Cursor = api::parse_cursor(cursor)?;
        self.api.pause_until(cursor.paused_until_ms);
        let mut batch = Batch::default();
        match cursor.stage {
            Stage::Agents => self.read_agents(&mut cursor, &mut batch).await?,
            Stage::Contacts => self.read_contacts(&mut cursor, &mut batch).await?,
            Stage::Conversations => self.read_conversations(&mut cursor, &mut batch).await?,
            Stage::Articles => self.read_articles(&mut cursor, &mut batch).await?,
            Stage::Done => {}
        }
        cursor.paused_until_ms = self.api.paused_until_ms();
        let percent = match cursor.stage {
            Stage::Agents => 0,
            Stage::Contacts => api::percent(1, 15, cursor.done_items, cursor.total_items),
            Stage::Conversations => api::percent(15, 95, cursor.done_items, cursor.total_items),
            Stage::Articles => 95,
            Stage::Done => 100,
        };
        let next_cursor =
            serde_json::to_string(&cursor).ok().filter(|_| cursor.stage != Stage::Done);
        Ok(Page { batch, next_cursor, percent })
    }

    async fn fetch(&self, url: &str, bytes_max: usize) -> Result<Bytes, SourceError> {
        self.api.download(url, bytes_max).await
    }
}
