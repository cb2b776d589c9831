//! The demo's knowledge base. The folder `knowledge` has the format of `antiphon knowledge import`.

use anyhow::anyhow;
use futures::future::try_join_all;
use self_service::knowledge::Document;
use self_service::knowledge::v1::{ArticleAction, SaveArticleRequest, SearchHelpRequest};

use crate::VISITOR_ACCOUNT;

macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../knowledge/", $name)))),*] };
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

/// Searches that no sample article answers.
const UNANSWERED: [&str; 5] = [
    "visa for Japan",
    "Japan visa requirements",
    "wheelchair assistance",
    "wheelchair assistance for my grandmother",
    "seat for a cello or a guitar",
];
/// How often a search box must get a query before it is listed.
const REPEATS: usize = 3;

fn documents() -> anyhow::Result<Vec<Document>> {
    let parse = |(name, text): &(&str, &str)| {
        Document::parse(name, text, "en").map_err(|refused| anyhow!("{name}: {}", refused.message))
    };
    FILES.iter().map(parse).collect()
}

/// Publishes the sample articles, submits the draft for review, and leaves some searches unanswered.
pub(crate) async fn store(admin: &client::Client) -> anyhow::Result<()> {
    let save = |document: Document| {
        let action = if document.is_draft { ArticleAction::Submit } else { ArticleAction::Publish };
        admin.call(SaveArticleRequest {
            content: Some(document.content),
            slug: document.slug,
            language: document.language,
            action: action.into(),
            ..Default::default()
        })
    };
    try_join_all(documents()?.into_iter().map(save)).await?;
    let search = |query: &str| {
        admin.call(SearchHelpRequest {
            query: query.to_owned(),
            language: "en".to_owned(),
            submitted: true,
            account: VISITOR_ACCOUNT.to_owned(),
            ..Default::default()
        })
    };
    for _ in 0..REPEATS {
        try_join_all(UNANSWERED.map(search)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use self_service::knowledge::{Catalog, Search};

    use super::*;

    /// Questions that resemble a sample question, but that no article answers.
    const NEAR_MISSES: [&str; 20] = [
        "How do I change my name?",
        "How do I change my phone number?",
        "Can I bring my skis?",
        "Can I take my stroller on the plane?",
        "Can I travel with a drone?",
        "I lost my wallet",
        "I forgot my headphones",
        "How do I cancel my insurance?",
        "How do I reset my PIN?",
        "How do I choose a movie?",
        "I need a wheelchair for my booking",
        "Where do I get my frequent flyer card?",
        "What documents does my baby need?",
        "My screen was damaged",
        "How long does security take?",
        "Can I pay for my flight in installments?",
        "How do I close my account?",
        "Can I reserve a rental car?",
        "如何修改手机号？",
        "我的钱包丢了",
    ];
    /// Questions with the slug of their article.
    const PARAPHRASES: [(&str, &str); 20] = [
        ("I have to reschedule my flight", "change-flight"),
        ("What does it cost to change my booking?", "change-flight"),
        ("Could you put me on an earlier flight?", "change-flight"),
        ("My luggage has gone missing", "lost-baggage"),
        ("One of my bags did not arrive in Shanghai", "lost-baggage"),
        ("What is the weight limit for hand luggage?", "baggage-allowance"),
        ("I want to buy an extra bag", "baggage-allowance"),
        ("I can't check in online", "check-in"),
        ("Must I print the boarding pass?", "check-in"),
        ("Our plane is delayed, what now?", "flight-delay"),
        ("Am I entitled to compensation for the delay?", "flight-delay"),
        ("Where do I find my invoice?", "invoice"),
        ("May I bring a small dog on board?", "pets"),
        ("Is my cat allowed in the cabin?", "pets"),
        ("Please refund my ticket", "refund"),
        ("How many days until I get my money back?", "refund"),
        ("I am locked out of my account", "reset-password"),
        ("We would like to sit together on the flight", "seats"),
        ("我想申请退款", "refund"),
        ("密码忘记了，登录不了", "reset-password"),
    ];

    fn catalog() -> Catalog {
        let articles = documents().unwrap().into_iter();
        Catalog::new(articles.map(|document| (document.id(), document.content))).unwrap()
    }

    /// Returns the ID of the article that the bot answers with at its default threshold.
    fn answer(catalog: &Catalog, text: &str) -> Option<String> {
        let search = Search { text: text.to_owned(), limit: 1, ..Search::default() };
        let found = catalog.search(&search).unwrap();
        let answer = found.iter().find(|hit| hit.confidence_percent >= 75);
        answer.map(|hit| hit.article_id().to_owned())
    }

    #[test]
    fn near_misses_are_rarely_answered_and_paraphrases_often() {
        let catalog = catalog();
        let is_answered = |text: &&str| answer(&catalog, text).is_some();
        let wrong = Vec::from_iter(NEAR_MISSES.into_iter().filter(is_answered));
        let is_missed = |(text, slug): &(&str, &str)| {
            answer(&catalog, text).is_none_or(|id| !id.starts_with(slug))
        };
        let missed = Vec::from_iter(PARAPHRASES.into_iter().filter(is_missed));
        assert!(wrong.len() <= 1 && missed.len() <= 11, "{wrong:?} {missed:?}");
    }

    #[test]
    fn samples_answer_paraphrases_and_not_other_subjects() {
        let catalog = catalog();
        for (text, expected) in [
            ("can I change the date of my flight", Some("change-flight.en")),
            ("my suitcase never arrived", Some("lost-baggage.en")),
            ("請問怎麼退款", Some("refund.zh-Hans")),
            ("Mein Koffer ist nicht angekommen", Some("lost-baggage.de")),
            ("do I need a visa for Japan", None),
            ("今天天气怎么样", None),
            ("How do I change my name?", None),
        ] {
            assert_eq!(answer(&catalog, text).as_deref(), expected, "{text}");
        }
    }
}
