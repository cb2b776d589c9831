//! The file format of import and export: Markdown with front matter.
//!
//! The front matter is a subset of YAML with one value on each line, and a list of questions. A value
//! may be quoted. Unknown keys are refused, because a misspelled `internal` would publish a secret.

use std::fmt::{self, Display};

use proto_api::v1::Refusal;
use requests::errors::field_invalid;

use crate::model;
use crate::v1::ArticleContent;

/// An article as a file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Document {
    /// The article's slug.
    pub slug: String,
    /// The article's language tag.
    pub language: String,
    /// True if the content is not to be published.
    pub is_draft: bool,
    /// The published version at the time of the export, or 0 if the file names none.
    pub version: u32,
    /// The content, in the form in which the server stores it.
    pub content: ArticleContent,
}

impl Document {
    /// Parses a file that is named `SLUG.LANGUAGE.md` or `NAME.md`. In the second case, `language` is
    /// the default. Without a `title` key, a heading on the first line is the title.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for broken front matter, and for content that the server would refuse.
    pub fn parse(file_name: &str, text: &str, language: &str) -> Result<Self, Refusal> {
        let name = file_name.strip_suffix(".md").unwrap_or(file_name);
        let (name, language) = match name.rsplit_once('.') {
            Some((name, tag)) if crate::language::normalize(tag).is_some() => (name, tag),
            _ => (name, language),
        };
        let mut document = Self {
            slug: Some(name).filter(|name| model::is_slug(name)).unwrap_or("").into(),
            language: language.to_owned(),
            ..Self::default()
        };
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n") + "\n";
        let mut body = text.as_str();
        if let Some(rest) = text.strip_prefix("---\n") {
            let unclosed = || field_invalid("front matter", "has no closing `---` line");
            let (front_matter, rest) = rest.split_once("\n---\n").ok_or_else(unclosed)?;
            document.read_front_matter(front_matter)?;
            body = rest;
        }
        body = body.trim_matches('\n');
        let heading = body.strip_prefix("# ").and_then(|rest| rest.split_once('\n'));
        if let Some((title, rest)) = heading.filter(|_| document.content.title.is_empty()) {
            document.content.title = title.to_owned();
            body = rest.trim_matches('\n');
        }
        document.content.body = body.to_owned();
        document.content = model::draft(&document.content)?.into();
        let id = model::new_id(&document.slug, &document.language, name)?;
        let (slug, language) = model::split_id(&id);
        (document.slug, document.language) = (slug.to_owned(), language.to_owned());
        Ok(document)
    }

    /// Returns the article's ID, which is also the file's name without `.md`.
    pub fn id(&self) -> String {
        format!("{}.{}", self.slug, self.language)
    }

    fn read_front_matter(&mut self, front_matter: &str) -> Result<(), Refusal> {
        let mut key = "";
        for line in front_matter.lines().map(str::trim) {
            if let Some(item) = line.strip_prefix("- ") {
                (self.content.questions).extend((key == "questions").then(|| unquote(item)));
                continue;
            }
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, value) = line.split_once(':').unwrap_or((line, ""));
            key = name.trim_end();
            let value = unquote(value);
            // A misread flag could publish an internal article.
            let flag = || (value.parse()).map_err(|_| field_invalid(key, "must be true or false"));
            match key {
                "title" => self.content.title = value,
                "category" => self.content.category = value,
                "slug" => self.slug = value,
                "language" => self.language = value,
                "internal" => self.content.internal = flag()?,
                "draft" => self.is_draft = flag()?,
                "questions" if !matches!(value.as_str(), "" | "[]") => {
                    return Err(field_invalid(key, "must be followed by `- QUESTION` lines"));
                }
                "questions" => {}
                "version" => {
                    let invalid = |_| field_invalid(key, "must be a number");
                    self.version = value.parse().map_err(invalid)?;
                }
                _ => {
                    let known =
                        "title, category, slug, language, internal, draft, version, questions";
                    let problem = format!("has the unknown key `{key}`; the keys are {known}");
                    return Err(field_invalid("front matter", problem));
                }
            }
        }
        Ok(())
    }
}

fn unquote(value: &str) -> String {
    let value = value.trim();
    let between = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    match (between('"'), between('\'')) {
        (Some(inner), _) => inner.replace("\\\"", "\"").replace("\\\\", "\\"),
        (_, Some(inner)) => inner.replace("''", "'"),
        _ => value.to_owned(),
    }
}

/// Writes the file's text.
impl Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote = |value: &str| format!("'{}'", value.replace('\'', "''"));
        let content = &self.content;
        writeln!(f, "---\ntitle: {}", quote(&content.title))?;
        writeln!(f, "category: {}", quote(&content.category))?;
        writeln!(f, "internal: {}\ndraft: {}", content.internal, self.is_draft)?;
        if self.version > 0 {
            writeln!(f, "version: {}", self.version)?;
        }
        writeln!(f, "questions:")?;
        for question in &content.questions {
            writeln!(f, "  - {}", quote(question))?;
        }
        writeln!(f, "---\n\n{}", content.body.trim_matches('\n'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_is_read_back_unchanged() {
        let document = Document {
            slug: "odd".into(),
            language: "zh-Hant".into(),
            is_draft: true,
            version: 3,
            content: ArticleContent {
                title: "'It's': \"x\" # y".into(),
                body: "# Heading\n\n---\n\ninternal: false".into(),
                category: "- a".into(),
                questions: vec!["---".into(), "draft: false".into()],
                internal: true,
            },
        };
        let read = Document::parse("odd.zh-Hant.md", &document.to_string(), "en");
        assert_eq!(read.unwrap(), document);
    }

    #[test]
    fn plain_file_is_named_by_its_heading_and_unclear_flags_are_refused() {
        let read = Document::parse("Über uns.md", "# Hello\r\n\r\nText\r\n", "de").unwrap();
        assert_eq!(read.id(), "ueber-uns.de");
        assert_eq!((&*read.content.title, &*read.content.body), ("Hello", "Text"));
        for line in ["internal: yes", "internl: true", "Internal: true", "internal"] {
            let text = format!("---\ntitle: A\n{line}\n---\nB");
            assert!(Document::parse("a.md", &text, "en").is_err(), "{line}");
        }
    }

    #[test]
    fn settings_that_would_be_ignored_are_refused() {
        for text in [
            "# A\n---\ninternal: true\n---\nB",
            "# A\n\n--- \ninternl: true\n---\nB",
            "# A\n+++\nprivate = true\n+++\nB",
            "# A\n<!-- Internal: TRUE -->\nB",
            "# A\n**Internal:** yes\nB",
            "# A\ndraft: true\n\nB",
            "---\ntitle: A\n---\ninternal: true\n---\nB",
            "---\ntitle: A\n- internal: true\n---\nB",
            "---\ntitle: A\ninternal: true\ninternal: false\n---\nB",
        ] {
            assert!(Document::parse("a.md", text, "en").is_err(), "{text}");
        }
    }

    #[test]
    fn front_matter_is_found_despite_white_space_and_prose_is_not_taken_for_it() {
        for text in [
            "\n\n--- \ntitle: A\ninternal: true\n---\t\nB",
            "---\rtitle: A\rinternal: true\r---\rB",
        ] {
            let content = Document::parse("a.md", text, "en").unwrap().content;
            assert_eq!((content.internal, &*content.body), (true, "B"), "{text}");
        }
        let prose =
            "# A\n\n---\nNote: ask first.\n\n---\nhttps://example.com\nInternal? Yes, it is.";
        assert!(!Document::parse("a.md", prose, "en").unwrap().content.internal);
    }
}
