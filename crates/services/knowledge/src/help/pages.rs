//! Lays out the pages of the help center. Every value from an author or a reader is escaped here.

use std::collections::BTreeMap;
use std::sync::Arc;

use service_kit::locales;

use super::html::{self, escape};
use crate::catalog::Entry;
use crate::model::{self, split_id};
use crate::stored::Text;
use crate::v1::Markup;

/// The number of articles that the home page shows of each category.
const PREVIEW: usize = 6;
const CATEGORIES_MAX: usize = 200;
const PAGE_SIZE: usize = 50;

/// What all pages have in common.
pub(super) struct Page {
    /// A valid language tag, which needs no escaping.
    language: String,
    /// The tag and the path of this page in each language.
    versions: Vec<(String, String)>,
}

impl Page {
    pub(super) fn new(language: &str, versions: Vec<(String, String)>) -> Self {
        Self { language: language.to_owned(), versions }
    }

    /// Returns a fixed text. A test of the catalogs ensures that it needs no escaping.
    fn text(&self, key: &'static str) -> &'static str {
        locales::text(&self.language, key)
    }

    pub(super) fn home(&self, entries: &[Arc<Entry>]) -> String {
        let mut categories: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
        for entry in entries {
            categories.entry(&entry.category).or_default().push(entry);
        }
        let mut cards = String::new();
        for (category, entries) in categories.iter().take(CATEGORIES_MAX) {
            let item = |entry: &&Entry| format!("<li>{}</li>", link(entry));
            let mut items: String = entries.iter().take(PREVIEW).map(item).collect();
            if entries.len() > PREVIEW {
                let path = self.path_of(category);
                let all = self.text("server.help.all");
                let count = entries.len();
                items += &format!(r#"<li><a class="link" href="{path}">{all} ({count})</a></li>"#);
            }
            let heading = self.category_link(category);
            cards +=
                &format!(r#"<section class="card"><h2>{heading}</h2><ul>{items}</ul></section>"#);
        }
        let nothing = self.text("server.help.noArticles");
        let content = match cards.is_empty() {
            true => format!(r#"<p class="card empty">{nothing}</p>"#),
            false => format!(r#"<div class="topics">{cards}</div>"#),
        };
        let greeting = self.text("server.help.greeting");
        let heading = format!("<h1>{greeting}</h1>");
        self.frame(greeting, (&heading, ""), &content)
    }

    /// Returns a page of a category's articles, counted from 1, or `None` if there is no such page.
    pub(super) fn category(&self, name: &str, all: &[Arc<Entry>], number: usize) -> Option<String> {
        let mut content = list(all.chunks(PAGE_SIZE).nth(number.checked_sub(1)?)?);
        if number * PAGE_SIZE < all.len() {
            let path = self.path_of(name);
            let next = number + 1;
            let more = self.text("server.help.more");
            content +=
                &format!(r#"<p><a class="btn" href="{path}&amp;page={next}">{more}</a></p>"#);
        }
        Some(self.listing(self.name_of(name), "", &content))
    }

    pub(super) fn results(&self, query: &str, entries: &[Arc<Entry>]) -> String {
        let nothing = self.text("server.help.noResults");
        let content = match entries.is_empty() {
            true => format!(r#"<p class="card empty">{nothing}</p>"#),
            false => list(entries),
        };
        self.listing(self.text("server.help.results"), query, &content)
    }

    pub(super) fn failure(&self, is_missing: bool) -> String {
        let title = match is_missing {
            true => self.text("server.help.notFound"),
            false => self.text("server.help.unavailable"),
        };
        self.listing(title, "", "")
    }

    pub(super) fn article(&self, text: &Text, markup: &[Markup], has_voted: bool) -> String {
        let path = model::path(&text.article_id);
        let vote = |answer, label| {
            format!(r#"<button class="btn" formaction="{path}?helpful={answer}">{label}</button>"#)
        };
        let yes = vote("yes", self.text("server.help.yes"));
        let no = vote("no", self.text("server.help.no"));
        let question = self.text("server.help.helpful");
        let feedback = match has_voted {
            true => format!(r#"<p role="status">{}</p>"#, self.text("server.help.thanks")),
            false => format!(r#"<form method="post"><p>{question}</p>{yes}{no}</form>"#),
        };
        let content = format!(
            r#"{trail}<article class="card"><h1>{title}</h1><div class="prose">{body}</div>
<div id="vote">{feedback}</div></article>"#,
            trail = self.trail(&format!(" › {}", self.category_link(&text.category))),
            title = escape(&text.title),
            body = html::render(markup),
        );
        self.frame(&text.title, ("", ""), &content)
    }

    fn listing(&self, title: &str, query: &str, content: &str) -> String {
        let content = format!("{}<h1>{}</h1>{content}", self.trail(""), escape(title));
        self.frame(title, ("", query), &content)
    }

    fn trail(&self, rest: &str) -> String {
        let language = &self.language;
        let all = self.text("server.help.all");
        format!(r#"<p class="trail"><a href="/help/{language}">{all}</a>{rest}</p>"#)
    }

    fn name_of<'a>(&self, category: &'a str) -> &'a str {
        match category {
            "" => self.text("server.help.general"),
            name => name,
        }
    }

    fn path_of(&self, category: &str) -> String {
        let name: String = url::form_urlencoded::byte_serialize(category.as_bytes()).collect();
        format!("/help/{}?category={name}", self.language)
    }

    fn category_link(&self, category: &str) -> String {
        let path = self.path_of(category);
        let name = escape(self.name_of(category));
        format!(r#"<a href="{path}">{name}</a>"#)
    }

    /// Returns a whole document. `heading` and `content` are HTML.
    fn frame(&self, title: &str, (heading, query): (&str, &str), content: &str) -> String {
        let version = |(tag, path): &(String, String)| {
            let name = crate::language::name(tag);
            let is_current = *tag == self.language;
            format!(r#"<a href="{path}" lang="{tag}" aria-current="{is_current}">{name}</a>"#)
        };
        let versions = self.versions.iter().filter(|_| self.versions.len() > 1);
        format!(
            r#"<!doctype html>
<html lang="{language}"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title} · {name}</title>
<link rel="icon" href="/assets/favicon.svg">
<link rel="stylesheet" href="/assets/theme.css"><link rel="stylesheet" href="/help/style.css">
</head><body><header class="masthead">
<div class="top"><a class="name" href="/help/{language}">{name}</a>
<nav aria-label="{languages}">{versions}</nav></div>{heading}
<form role="search" action="/help/{language}">
<input type="search" name="q" value="{query}" maxlength="500" aria-label="{search}"
 placeholder="{placeholder}"><button class="btn primary">{search}</button></form>
</header><main>{content}</main></body></html>
"#,
            language = self.language,
            title = escape(title),
            name = self.text("server.help.name"),
            languages = self.text("server.help.languages"),
            versions = String::from_iter(versions.map(version)),
            query = escape(query),
            search = self.text("server.help.search"),
            placeholder = self.text("server.help.placeholder"),
        )
    }
}

fn link(entry: &Entry) -> String {
    let path = model::path(&entry.id);
    let title = escape(&entry.title);
    format!(r#"<a href="{path}">{title}</a>"#)
}

fn list(entries: &[Arc<Entry>]) -> String {
    let item = |entry: &Arc<Entry>| {
        let tag = split_id(&entry.id).1;
        let link = link(entry);
        let excerpt = escape(&entry.excerpt);
        format!(r#"<li lang="{tag}">{link}<p>{excerpt}</p></li>"#)
    };
    let items: String = entries.iter().map(item).collect();
    format!(r#"<ul class="card results">{items}</ul>"#)
}
