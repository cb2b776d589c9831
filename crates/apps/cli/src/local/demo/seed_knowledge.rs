//! The demo's knowledge base. The folder `knowledge` has the format of `antiphon knowledge import`.

use anyhow::anyhow;
use futures::future::try_join_all;
use knowledge::Document;
use knowledge::v1::{ArticleAction, SaveArticleRequest};

macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("knowledge/", $name)))),*] };
}

/// The name and the text of each article's file.
const FILES: &[(&str, &str)] = files![
    "baggage-allowance.en.md",
    "baggage-allowance.zh-Hans.md",
    "change-flight.de.md",
    "change-flight.en.md",
    "change-flight.zh-Hans.md",
    "check-in.en.md",
    "check-in.zh-Hans.md",
    "flight-delay.en.md",
    "flight-delay.zh-Hans.md",
    "goodwill-vouchers.en.md",
    "invoice.en.md",
    "invoice.zh-Hans.md",
    "lost-baggage.de.md",
    "lost-baggage.en.md",
    "lost-baggage.zh-Hans.md",
    "lounge-access.en.md",
    "pets.en.md",
    "pets.zh-Hans.md",
    "refund.de.md",
    "refund.en.md",
    "refund.zh-Hans.md",
    "reset-password.en.md",
    "reset-password.zh-Hans.md",
    "seats.en.md",
    "seats.zh-Hans.md",
];

fn documents() -> anyhow::Result<Vec<Document>> {
    let parse = |(name, text): &(&str, &str)| {
        Document::parse(name, text, "en").map_err(|refused| anyhow!("{name}: {}", refused.message))
    };
    FILES.iter().map(parse).collect()
}

/// Publishes the sample articles, and submits the draft for review.
pub(super) async fn store(admin: &client::Client) -> anyhow::Result<()> {
    let save = |document: Document| {
        let action = match document.is_draft {
            true => ArticleAction::Submit,
            false => ArticleAction::Publish,
        };
        admin.call(SaveArticleRequest {
            content: Some(document.content),
            slug: document.slug,
            language: document.language,
            action: action.into(),
            ..Default::default()
        })
    };
    try_join_all(documents()?.into_iter().map(save)).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use knowledge::{Catalog, Search};

    use super::*;

    #[test]
    fn samples_answer_paraphrases_and_not_other_subjects() {
        let articles = documents().unwrap().into_iter();
        let catalog = Catalog::new(articles.map(|it| (it.id(), it.content))).unwrap();
        for (text, expected) in [
            (
                "can I change the date of my flight",
                Some("change-flight.en"),
            ),
            ("my suitcase never arrived", Some("lost-baggage.en")),
            ("請問怎麼退款", Some("refund.zh-Hans")),
            ("Mein Koffer ist nicht angekommen", Some("lost-baggage.de")),
            ("do I need a visa for Japan", None),
            ("今天天气怎么样", None),
        ] {
            let search = Search {
                text: text.to_owned(),
                limit: 1,
                ..Search::default()
            };
            let found = catalog.search(&search).unwrap();
            let answer = found.iter().find(|it| it.confidence_percent >= 75);
            assert_eq!(answer.map(|it| it.article_id()), expected, "{text}");
        }
    }
}
