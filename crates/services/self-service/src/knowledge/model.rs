//! The rules for articles: their IDs, their limits, and the steps from a draft to a version.

use kit::{Era, not_allowed};
use ports::requests::errors::{field_invalid, permission_denied};
use ports::requests::{normalize, validate};
use proto_api::v1::{Principal, Refusal, Role};

use crate::knowledge::stored::{Article, Publication, Text, Version};
use crate::knowledge::v1::{ArticleAction as Action, ArticleContent, ArticleState};
use crate::knowledge::{language, markdown};

/// The version number under which the draft is stored.
pub(crate) const DRAFT: u32 = 0;
pub(crate) const QUESTIONS_MAX: usize = 250;
pub(crate) const VERSIONS_MAX: usize = 10;
const BODY_BYTES_MAX: usize = 64 * 1024;
const QUESTION_BYTES_MAX: usize = 500;
const SLUG_BYTES_MAX: usize = 64;
/// Each image is an index key, of which a record has at most 32.
const IMAGES_MAX: usize = 30;

kit::entity!(|article| Article { kind: "article", id: article.id.clone() });

kit::entity!(|text| Text {
    kind: "article_text",
    id: text_id(&text.article_id, text.version),
    index_keys: text.image_ids.clone(),
});

kit::entity!(|publication| Publication {
    kind: "article_publication",
    reserved: true,
    id: "latest".to_owned(),
});

pub(crate) fn text_id(article_id: &str, version: u32) -> String {
    format!("{article_id}/{version}")
}

/// Returns the slug and the language of an article's ID.
pub(crate) fn split_id(id: &str) -> (&str, &str) {
    id.split_once('.').unwrap_or((id, ""))
}

/// Returns an article's path in the help center.
pub(crate) fn path(id: &str) -> String {
    let (slug, language) = split_id(id);
    format!("/help/{language}/{slug}")
}

pub(crate) fn is_slug(text: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=SLUG_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

pub(crate) fn is_image_id(text: &str) -> bool {
    text.len() == 64 && (text.bytes()).all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

pub(crate) fn check_id(id: &str) -> Result<(), Refusal> {
    let (slug, tag) = split_id(id);
    let problem = "must be a slug, a dot and a language tag, such as lost-baggage.en";
    if !is_slug(slug) || language::normalize(tag).is_none() {
        return Err(field_invalid("article_id", problem));
    }
    Ok(())
}

/// Returns the ID of a new article. Without a slug, it derives one from the title.
pub(crate) fn new_id(slug: &str, tag: &str, title: &str) -> Result<String, Refusal> {
    let invalid = || field_invalid("language", "must be a language tag, such as en or zh-Hans");
    let tag = language::normalize(tag).ok_or_else(invalid)?;
    if is_slug(slug) {
        return Ok(format!("{slug}.{tag}"));
    }
    if !slug.is_empty() {
        let problem = "must have 1 to 64 lowercase letters, digits and hyphens";
        return Err(field_invalid("slug", problem));
    }
    let spelling = [("ä", "ae"), ("ö", "oe"), ("ü", "ue"), ("ß", "ss")];
    let lower =
        (spelling.iter()).fold(title.to_lowercase(), |title, (from, to)| title.replace(from, to));
    let words = lower.split(|character: char| !character.is_ascii_alphanumeric());
    let mut slug = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    let is_lossy =
        lower.contains(|character: char| character.is_alphanumeric() && !character.is_ascii());
    if is_lossy || !is_slug(&slug) {
        // The hash keeps titles apart that differ only in what the slug omits.
        slug.truncate(SLUG_BYTES_MAX - 9);
        let hash = xxhash_rust::xxh3::xxh3_64(lower.as_bytes()) as u32;
        slug = format!("{slug}-{hash:08x}").trim_start_matches('-').into();
    }
    Ok(format!("{slug}.{tag}"))
}

/// Returns `text` on one line, provided that it has at most `limit` characters.
pub(crate) fn line(field: &str, text: &str, limit: usize) -> Result<String, Refusal> {
    let text = normalize::metadata(text);
    if text.chars().count() > limit {
        return Err(field_invalid(field, format!("exceeds {limit} characters")));
    }
    Ok(text)
}

pub(crate) fn check_body(field: &'static str, body: &str) -> Result<(), Refusal> {
    validate::max_bytes(field, body, BODY_BYTES_MAX)?;
    if markdown::is_too_complex(body) {
        return Err(field_invalid(field, "has too many elements; split it"));
    }
    Ok(())
}

/// Validates and normalizes what an author wrote. The result has no article ID yet.
pub(crate) fn draft(content: &ArticleContent) -> Result<Text, Refusal> {
    let title = line("content.title", &content.title, 200)?;
    check_body("content.body", &content.body)?;
    for (field, text) in [("content.title", &title), ("content.body", &content.body)] {
        if types::text::is_blank(text) {
            return Err(field_invalid(field, "is required"));
        }
    }
    if content.questions.len() > QUESTIONS_MAX {
        let problem = format!("has more than {QUESTIONS_MAX} questions");
        return Err(field_invalid("content.questions", problem));
    }
    let mut questions = Vec::new();
    for question in content.questions.iter().map(|question| normalize::metadata(question)) {
        validate::max_bytes("content.questions", &question, QUESTION_BYTES_MAX)?;
        if !question.is_empty() && !questions.contains(&question) {
            questions.push(question);
        }
    }
    let sources = markdown::image_sources(&content.body);
    let image_ids = sources.iter().filter_map(|source| markdown::image_id(source));
    let image_ids = Vec::from_iter(image_ids.map(str::to_owned));
    if image_ids.len() > IMAGES_MAX {
        let problem = format!("has more than {IMAGES_MAX} images");
        return Err(field_invalid("content.body", problem));
    }
    Ok(Text {
        title,
        body: content.body.clone(),
        category: line("content.category", &content.category, 60)?,
        questions,
        is_internal: content.internal,
        image_ids,
        ..Text::default()
    })
}

impl From<Text> for ArticleContent {
    fn from(text: Text) -> Self {
        Self {
            title: text.title,
            body: text.body,
            category: text.category,
            questions: text.questions,
            internal: text.is_internal,
        }
    }
}

impl Article {
    pub(crate) fn state(&self) -> ArticleState {
        match (self.has_draft, self.is_in_review) {
            (false, _) => ArticleState::Published,
            (true, false) => ArticleState::Draft,
            (true, true) => ArticleState::InReview,
        }
    }

    /// Returns the version of the newest content.
    pub(crate) fn newest_version(&self) -> u32 {
        if self.has_draft { DRAFT } else { self.published_version }
    }

    /// Copies the fields that lists show.
    pub(crate) fn describe(&mut self, text: &Text) {
        self.title.clone_from(&text.title);
        self.category.clone_from(&text.category);
        self.is_internal = text.is_internal;
    }
}

/// An article with its current texts, while a request changes it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Edit {
    pub(crate) article: Article,
    pub(crate) draft: Option<Text>,
    pub(crate) published: Option<Text>,
}

impl Edit {
    /// Replaces the draft. A draft that was in review needs to be submitted again.
    pub(crate) fn save(&mut self, text: Text, caller: &Principal) {
        self.article.author = caller.label();
        self.article.is_in_review = false;
        self.draft = Some(Text { article_id: self.article.id.clone(), ..text });
    }

    /// Makes the published version internal as soon as a draft is. Only publishing makes it public
    /// again, so that an agent cannot. Returns true if customers have lost the article.
    fn inherit_internal(&mut self) -> bool {
        let is_internal =
            self.article.is_internal || self.draft.as_ref().is_some_and(|draft| draft.is_internal);
        let exposed = self.published.as_mut().filter(|text| is_internal && !text.is_internal);
        exposed.map(|text| text.is_internal = true).is_some()
    }

    /// Takes a step, and returns the types of the events that it causes.
    pub(crate) fn apply(
        &mut self,
        action: Action,
        note: &str,
        caller: &Principal,
        now_ms: u64,
        era: Era,
    ) -> Result<Vec<&'static str>, Refusal> {
        let is_allowed = match action {
            Action::Unspecified | Action::Submit => true,
            Action::Discard if self.article.author == caller.label() => true,
            _ => caller.role() != Role::Agent,
        };
        if !is_allowed {
            let message = "an agent can only submit a draft, or discard their own";
            return Err(permission_denied(message));
        }

        let is_hidden = self.inherit_internal();
        let mut events = Vec::from_iter(self.step(action, note, caller, now_ms, era)?);
        // A copy of the help center must learn that the version is internal now.
        if is_hidden && !matches!(action, Action::Publish | Action::Unpublish) {
            events.push("article.published");
        }

        self.article.has_draft = self.draft.is_some();
        self.article.is_in_review &= self.article.has_draft;
        self.article.published_version = self.published.as_ref().map_or(0, |text| text.version);
        self.article.updated_wall_ms = now_ms;
        // Starting from the time keeps a revision from matching a deleted article with this ID.
        self.article.revision = match self.article.revision {
            0 => now_ms.max(1),
            revision => era.next(revision),
        };
        if let Some(newest) = self.draft.as_ref().or(self.published.as_ref()) {
            self.article.describe(newest);
        }
        Ok(events)
    }

    fn step(
        &mut self,
        action: Action,
        note: &str,
        caller: &Principal,
        now_ms: u64,
        era: Era,
    ) -> Result<Option<&'static str>, Refusal> {
        let article = &mut self.article;
        if matches!(action, Action::Submit | Action::Publish | Action::Discard) {
            (self.draft.as_ref()).ok_or_else(|| not_allowed("the article has no draft"))?;
            article.review_note.clear();
        }
        match action {
            Action::Unspecified => Ok(None),
            Action::Submit if article.is_in_review => {
                Err(not_allowed("the draft is already in review"))
            }
            Action::Submit => {
                article.is_in_review = true;
                Ok(Some("article.submitted"))
            }
            Action::Return if !article.is_in_review => Err(not_allowed("no draft is in review")),
            Action::Return => {
                (article.is_in_review, article.review_note) = (false, note.to_owned());
                Ok(None)
            }
            Action::Publish => {
                let draft = self.draft.take().unwrap_or_default();
                let version = article.versions.first().map_or(1, |last| {
                    era.within_created_at(last.published_wall_ms).next_u32(last.number)
                });
                let entry = Version {
                    number: version,
                    title: draft.title.clone(),
                    author: article.author.clone(),
                    publisher: caller.label(),
                    published_wall_ms: now_ms,
                };
                article.versions.insert(0, entry);
                article.versions.truncate(VERSIONS_MAX);
                self.published = Some(Text { version, ..draft });
                Ok(Some("article.published"))
            }
            Action::Unpublish => {
                let withdrawn = self.published.take();
                let mut text =
                    withdrawn.ok_or_else(|| not_allowed("the article is not published"))?;
                text.version = DRAFT;
                self.draft.get_or_insert(text);
                Ok(Some("article.unpublished"))
            }
            Action::Discard if self.published.is_none() => Err(not_allowed(
                "the article is not published, so only deleting it removes the draft",
            )),
            Action::Discard => {
                self.draft = None;
                let published = article.versions.first();
                article.author = published.map(|text| text.author.clone()).unwrap_or_default();
                Ok(None)
            }
        }
    }
}
