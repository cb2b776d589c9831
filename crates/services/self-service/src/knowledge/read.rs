//! Reads articles from the local replica, for staff and for customers.

use std::collections::BTreeSet;
use std::sync::Arc;

use kit::{Entity as _, Order, Scan, Snapshot, Stored};
use ports::requests::errors::{forming, not_found};
use ports::requests::limits::PageLimits;
use ports::requests::network::client_network;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::knowledge::budget::Turn;
use crate::knowledge::model::{self, split_id, text_id};
use crate::knowledge::stored::{Article, Text, Votes};
use crate::knowledge::v1::{self, ArticleState, Markup};
use crate::knowledge::{Knowledge, language, markdown};

const PAGE: PageLimits = PageLimits { default: 100, max: 500 };
const CATEGORIES_MAX: usize = 500;

kit::declare_handlers!(|service: &Arc<Knowledge>, request, call| {
    v1::ListArticlesRequest => {
        let owned = service.clone();
        let request = request.clone();
        (service.context.env.compute).run(move || owned.list(&request)).await
    },
    v1::GetArticleRequest => service.get(request).await,
    v1::GetHelpArticleRequest => service.get_help(request, call).await,
    v1::PreviewArticleRequest => service.preview(request).await,
});

/// Returns the text that readers see, if the article is published.
pub(crate) fn published(records: &Snapshot, id: &str) -> Result<Option<Stored<Text>>, Refusal> {
    // A restored backup may have an article that was withdrawn later.
    if records.is_repeating_endings() {
        return Err(forming("the restored knowledge base"));
    }

    let article = records.get::<Article>(id)?.map(|found| found.value);
    let Some(article) = article.filter(|article| article.published_version > 0) else {
        return Ok(None);
    };
    let mut text = records.get::<Text>(&text_id(id, article.published_version))?;
    // An earlier release stored an internal draft without marking the published version.
    if let Some(text) = &mut text {
        text.value.is_internal |= article.is_internal;
    }
    Ok(text)
}

/// Returns the text that customers see. A draft and an internal article look like a missing one.
pub(crate) fn public(records: &Snapshot, id: &str) -> Result<Text, Refusal> {
    model::check_id(id)?;
    let text = published(records, id)?.map(|found| found.value);
    (text.filter(|text| !text.is_internal)).ok_or_else(|| not_found(Article::KIND, id))
}

/// Returns the IDs of the other articles with the same slug.
pub(crate) fn translations(records: &Snapshot, id: &str) -> Result<Vec<String>, Refusal> {
    let scan = Scan::prefix(Article::KIND, Order::Id, &format!("{}.", split_id(id).0));
    let all = records.scan::<Article>(scan)?.items.into_iter();
    Ok(all.map(|stored| stored.value.id).filter(|other| other != id).collect())
}

impl Knowledge {
    /// Describes an article to staff. `origin` is set if the article is in the help center.
    pub(crate) fn summary(
        &self,
        records: &Snapshot,
        article: &Article,
        origin: Option<String>,
    ) -> Result<v1::Article, Refusal> {
        let votes = records.get::<Votes>(&article.id)?;
        let votes = votes.map(|stored| stored.value).unwrap_or_default();
        let (slug, language) = split_id(&article.id);
        Ok(v1::Article {
            article_id: article.id.clone(),
            slug: slug.to_owned(),
            language: language.to_owned(),
            title: article.title.clone(),
            category: article.category.clone(),
            internal: article.is_internal,
            state: article.state().into(),
            published_version: article.published_version,
            revision: article.revision,
            author: (article.author.trim_start_matches("user:")).to_owned(),
            author_display_name: self.display_name(&article.author)?,
            updated_wall_ms: article.updated_wall_ms,
            helpful_votes: votes.helpful,
            unhelpful_votes: votes.unhelpful,
            url: origin.map_or_else(String::new, |origin| origin + &model::path(&article.id)),
            review_note: article.review_note.clone(),
            conversation_id: article.conversation_id.clone(),
        })
    }

    /// Describes an article that is in `records`.
    pub(crate) fn stored_summary(
        &self,
        records: &Snapshot,
        article: &Article,
    ) -> Result<v1::Article, Refusal> {
        let is_public = public(records, &article.id).is_ok();
        self.summary(records, article, is_public.then(|| self.context.public_url()))
    }

    fn display_name(&self, label: &str) -> Result<String, Refusal> {
        match label.strip_prefix("user:") {
            Some(name) => self.staff.display_name(name),
            None => Ok(label.to_owned()),
        }
    }

    pub(crate) async fn render(&self, text: &Text, turn: &Turn) -> Vec<Markup> {
        let body = text.body.clone();
        let id = text.article_id.clone();
        let parse = move || markdown::parse(&body, split_id(&id).1);
        self.context.env.compute.run(turn.hold(parse)).await
    }

    fn list(&self, request: &v1::ListArticlesRequest) -> Result<v1::ListArticlesResponse, Refusal> {
        let records = self.context.store.local_control();
        let wanted = language::normalize(&request.language).unwrap_or(request.language.clone());
        let mut languages = BTreeSet::new();
        let mut categories = BTreeSet::new();
        let mut response = v1::ListArticlesResponse::default();
        for record in records.0.of_kind(Article::KIND) {
            let article = Stored::<Article>::decode(&record)?.value;
            let language = split_id(&article.id).1;
            languages.insert(language.to_owned());
            if !wanted.is_empty() && wanted != language {
                continue;
            }
            categories.insert(article.category.clone());
            let is_wanted = article.id > request.page_token
                && [ArticleState::Unspecified, article.state()].contains(&request.state())
                && (request.category.is_empty() || request.category == article.category);
            match response.articles.get(PAGE.size(request.page_size) - 1) {
                _ if !is_wanted => {}
                Some(last) => response.next_page_token.clone_from(&last.article_id),
                None => (response.articles).push(self.stored_summary(&records, &article)?),
            }
        }
        categories.remove("");
        response.categories = categories.into_iter().take(CATEGORIES_MAX).collect();
        response.languages = languages.into_iter().collect();
        Ok(response)
    }

    async fn get(
        &self,
        request: &v1::GetArticleRequest,
    ) -> Result<v1::GetArticleResponse, Refusal> {
        let id = &request.article_id;
        let records = self.context.store.local_control();
        model::check_id(id)?;
        let found = records.get::<Article>(id)?;
        let article = found.ok_or_else(|| not_found(Article::KIND, id))?.value;
        let wanted = match request.version {
            0 => text_id(id, article.newest_version()),
            version => text_id(id, version),
        };
        let text = records.get::<Text>(&wanted)?;
        let text = (text.ok_or_else(|| not_found("article_version", &wanted))?).value;
        let mut markup = self.render(&text, &Turn::default()).await;
        self.sign_images(&mut markup);
        let mut versions = Vec::new();
        for version in &article.versions {
            versions.push(v1::ArticleVersion {
                version: version.number,
                title: version.title.clone(),
                author_display_name: self.display_name(&version.author)?,
                publisher_display_name: self.display_name(&version.publisher)?,
                published_wall_ms: version.published_wall_ms,
            });
        }
        Ok(v1::GetArticleResponse {
            article: Some(self.stored_summary(&records, &article)?),
            text: markdown::plain_text(&markup, Some(&self.context.public_url())),
            content: Some(text.into()),
            markup,
            versions,
            translations: translations(&records, id)?,
        })
    }

    async fn get_help(
        &self,
        request: &v1::GetHelpArticleRequest,
        call: &ForwardCall,
    ) -> Result<v1::GetHelpArticleResponse, Refusal> {
        let turn = Turn::wait(&self.budgets.reads, client_network(call)).await;
        let text = public(&self.context.store.local_control(), &request.article_id)?;
        let markup = self.render(&text, &turn).await;
        let article = v1::HelpArticle {
            language: split_id(&text.article_id).1.to_owned(),
            url: self.context.public_url() + &model::path(&text.article_id),
            excerpt: markdown::excerpt(&markdown::plain_text(&markup, None)),
            article_id: text.article_id,
            title: text.title,
            category: text.category,
        };
        let article = Some(article);
        Ok(v1::GetHelpArticleResponse { article, markup })
    }

    async fn preview(
        &self,
        request: &v1::PreviewArticleRequest,
    ) -> Result<v1::PreviewArticleResponse, Refusal> {
        let body = request.body.clone();
        let parse = move || model::check_body("body", &body).map(|()| markdown::parse(&body, ""));
        let mut markup = self.context.env.compute.run(parse).await?;
        self.sign_images(&mut markup);
        Ok(v1::PreviewArticleResponse { markup })
    }
}
