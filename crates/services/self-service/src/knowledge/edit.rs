//! Saves, reviews, publishes and deletes articles.
//!
//! Invariant: every change of a text also rewrites its article, so the article's revision guards all
//! of its records.

use std::sync::Arc;
use std::time::Duration;

use kit::{
    CONTROL_GROUP, Entity as _, Event, Reference, Stored, Transaction, check_revision, principal,
};
use ports::requests::errors::{already_exists, field_invalid, refusal};
use ports::requests::validate;
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use records::{Key, Query};

use crate::knowledge::model::{self, DRAFT, Edit, text_id};
use crate::knowledge::restored::Withdrawal;
use crate::knowledge::stored::{Article, Publication, Text, Votes};
use crate::knowledge::v1::{self, ArticleAction as Action};
use crate::knowledge::{Knowledge, images};

pub(crate) const ARTICLES_MAX: u64 = 20_000;
/// How long a response waits for the local replica to contain the change.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

kit::declare_handlers!(|service: &Arc<Knowledge>, request, call| {
    v1::SaveArticleRequest => service.save(request, call).await,
    v1::ChangeArticleRequest => service.change(request, call).await,
    v1::DeleteArticleRequest => service.delete(request, call).await,
});

impl Knowledge {
    async fn save(
        &self,
        request: &v1::SaveArticleRequest,
        call: &ForwardCall,
    ) -> Result<v1::SaveArticleResponse, Refusal> {
        let caller = principal(call)?;
        let action = match Action::try_from(request.action) {
            Ok(action @ (Action::Unspecified | Action::Submit | Action::Publish)) => action,
            _ => return Err(field_invalid("action", "must be SUBMIT, PUBLISH or unset")),
        };
        let content = request.content.clone().unwrap_or_default();
        let text = (self.context.env.compute).run(move || model::draft(&content));
        let text = text.await?;
        let is_new = request.article_id.is_empty();
        let mut new = Edit::default();
        if is_new {
            new.article.id = model::new_id(&request.slug, &request.language, &text.title)?;
        }
        if !request.conversation_id.is_empty() {
            let id = validate::conversation(&request.conversation_id)?;
            new.article.conversation_id = id.to_string();
        }
        let rule = || async {
            self.check_room(is_new)?;
            let mut writes = Transaction::default();
            let before = if is_new {
                self.begin_new(&new, &mut writes).await?
            } else {
                (self.begin(&request.article_id, request.revision, &mut writes)).await?
            };
            images::claim(&self.files, &text.image_ids, &mut writes).await?;
            let mut after = before.clone();
            after.save(text.clone(), caller);
            let events =
                after.apply(action, "", caller, self.context.now_ms(), self.context.store.era())?;
            writes_between(&before, &after, &mut writes);
            announce(&events, &after.article, &caller.label(), &mut writes);
            Ok((writes, Some(self.summary_of(&after)?)))
        };
        let article = self.write_article(call, &request.request_id, rule).await?;
        Ok(v1::SaveArticleResponse { article })
    }

    async fn change(
        &self,
        request: &v1::ChangeArticleRequest,
        call: &ForwardCall,
    ) -> Result<v1::ChangeArticleResponse, Refusal> {
        let caller = principal(call)?;
        let note = model::line("note", &request.note, 1_000)?;
        let rule = || async {
            let mut writes = Transaction::default();
            let before = (self.begin(&request.article_id, request.revision, &mut writes)).await?;
            let mut after = before.clone();
            let events = after.apply(
                request.action(),
                &note,
                caller,
                self.context.now_ms(),
                self.context.store.era(),
            )?;
            writes_between(&before, &after, &mut writes);
            announce(&events, &after.article, &caller.label(), &mut writes);
            Ok((writes, Some(self.summary_of(&after)?)))
        };
        let article = self.write_article(call, &request.request_id, rule).await?;
        Ok(v1::ChangeArticleResponse { article })
    }

    /// Executes a client's change of an article, and returns the article.
    async fn write_article<F>(
        &self,
        call: &ForwardCall,
        request_id: &str,
        rule: impl Fn() -> F,
    ) -> Result<Option<v1::Article>, Refusal>
    where
        F: Future<Output = Result<(Transaction, Option<v1::Article>), Refusal>>,
    {
        let store = &self.context.store;
        let refer = |article: &Option<v1::Article>| {
            Reference::to(article.as_ref().map_or("", |article| &article.article_id))
        };
        let written = store.write_object(call, CONTROL_GROUP, request_id, refer, rule).await?;
        self.catch_up().await;
        let read = |earlier: Reference| async move {
            let article = store.existing::<Article>(CONTROL_GROUP, &earlier.id).await?.value;
            self.stored_summary(&store.local_control(), &article).map(Some)
        };
        written.or_read(store, read).await
    }

    async fn delete(
        &self,
        request: &v1::DeleteArticleRequest,
        call: &ForwardCall,
    ) -> Result<v1::DeleteArticleResponse, Refusal> {
        let id = &request.article_id;
        let caller = principal(call)?.label();
        let rule = || async {
            let mut writes = Transaction::default();
            let article = (self.begin(id, request.revision, &mut writes).await?).article;
            remove(&article, &mut writes);
            writes.outlast_restores(&Withdrawal::Deleted.ending(id, self.context.now_ms()));
            if article.published_version > 0 {
                announce(&["article.unpublished"], &article, &caller, &mut writes);
            }
            Ok((writes, v1::DeleteArticleResponse {}))
        };
        let response =
            self.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        self.catch_up().await;
        Ok(response)
    }

    /// Reads an article that must have this revision, and makes `writes` depend on it.
    pub(crate) async fn begin(
        &self,
        id: &str,
        revision: u64,
        writes: &mut Transaction,
    ) -> Result<Edit, Refusal> {
        model::check_id(id)?;
        let store = &self.context.store;
        let found = store.existing::<Article>(CONTROL_GROUP, id).await?;
        check_revision(Article::KIND, found.value.revision, revision)?;
        writes.require_unchanged(&found);
        let text = async |version| {
            let found = store.get::<Text>(CONTROL_GROUP, &text_id(id, version)).await;
            found.map(|found: Option<Stored<Text>>| found.map(|stored| stored.value))
        };
        Ok(Edit {
            draft: text(DRAFT).await?,
            published: match found.value.published_version {
                0 => None,
                version => text(version).await?,
            },
            article: found.value,
        })
    }

    async fn begin_new(&self, new: &Edit, writes: &mut Transaction) -> Result<Edit, Refusal> {
        let id = &new.article.id;
        let store = &self.context.store;
        writes.require_absent::<Article>(id);
        match store.get::<Article>(CONTROL_GROUP, id).await? {
            Some(_) => Err(already_exists(Article::KIND, id)),
            None => Ok(new.clone()),
        }
    }

    /// Returns the quota of the articles' text, which is 64 MiB by default.
    pub(crate) fn text_bytes_max(&self) -> u64 {
        self.context.store.quota_bytes(CONTROL_GROUP) / 16
    }

    /// Keeps articles from taking the space that users and settings need in the control group.
    pub(crate) fn check_room(&self, is_new: bool) -> Result<(), Refusal> {
        let records = self.context.store.local_control().0;
        let limit = self.text_bytes_max();
        let message = if is_new && records.usage_of(Article::KIND).records >= ARTICLES_MAX {
            format!("there are {ARTICLES_MAX} articles, which is the limit; delete some")
        } else if records.usage_of(Text::KIND).bytes >= limit {
            format!(
                "articles have reached their quota of {limit} bytes; delete some or raise \
                 records.control_quota_mib"
            )
        } else {
            return Ok(());
        };
        Err(refusal(ErrorReason::RecordQuotaExceeded, message))
    }

    /// Waits briefly until the local replica is current, so that a caller reads their own change.
    pub(crate) async fn catch_up(&self) {
        let store = &self.context.store;
        let wait = async {
            let mut revisions = store.replica(CONTROL_GROUP)?.revisions();
            let any = Query::Get(Key::new(Publication::KIND, &Publication {}.id()));
            let current = store.query(CONTROL_GROUP, any, None).await.ok()?.revision;
            revisions.wait_for(|revision| *revision >= current).await.ok().map(drop)
        };
        tokio::time::timeout(CATCH_UP_WAIT, wait).await.ok();
    }

    fn summary_of(&self, edit: &Edit) -> Result<v1::Article, Refusal> {
        let is_public = edit.published.as_ref().is_some_and(|text| !text.is_internal);
        let records = self.context.store.local_control();
        self.summary(&records, &edit.article, is_public.then(|| self.context.public_url()))
    }
}

/// Adds the writes that delete an article.
pub(crate) fn remove(article: &Article, writes: &mut Transaction) {
    let id = &article.id;
    writes.delete::<Article>(id).delete::<Votes>(id);
    for version in article.versions.iter().map(|version| version.number).chain([DRAFT]) {
        writes.delete::<Text>(&text_id(id, version));
    }
    if article.published_version > 0 {
        writes.put(&Publication {});
    }
}

/// Adds the writes that turn `before` into `after`.
pub(crate) fn writes_between(before: &Edit, after: &Edit, writes: &mut Transaction) {
    let id = &after.article.id;
    writes.put(&after.article);
    if before.draft != after.draft {
        match &after.draft {
            Some(draft) => writes.put(draft),
            None => writes.delete::<Text>(&text_id(id, DRAFT)),
        };
    }
    if before.published != after.published {
        writes.put(&Publication {});
        if let Some(published) = &after.published {
            writes.put(published);
        }
    }
    if let Some(withdrawal) = Withdrawal::between(before, after) {
        writes.outlast_restores(&withdrawal.ending(id, after.article.updated_wall_ms));
    }

    let versions = before.article.versions.iter();
    for dropped in versions.filter(|version| !after.article.versions.contains(version)) {
        writes.delete::<Text>(&text_id(id, dropped.number));
    }
}

fn announce(kinds: &[&str], article: &Article, caller: &str, writes: &mut Transaction) {
    for &kind in kinds {
        let mut data = vec![("language".into(), model::split_id(&article.id).1.into())];
        if kind == "article.published" {
            data.push(("version".into(), article.published_version.to_string()));
            data.push(("internal".into(), article.is_internal.to_string()));
        }
        writes.event(Event {
            kind: kind.to_owned(),
            subject: article.id.clone(),
            principal: caller.to_owned(),
            data,
        });
    }
}
