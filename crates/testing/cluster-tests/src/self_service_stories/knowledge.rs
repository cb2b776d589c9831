//! Tests in which a visitor finds a help article.

use std::time::Duration;

use client::api::ErrorReason;
use platform::memory;
use self_service::knowledge::v1 as api;
use self_service::knowledge::v1::ArticleAction;
use tokio::time::{sleep, timeout};

use crate::access::visitors::visitor;
use crate::engine::conversations::{WAIT, client_of, formed_with, slow_heartbeat_options};
use crate::help_desk::channel_failover::until;

fn article(title: &str, internal: bool) -> api::SaveArticleRequest {
    api::SaveArticleRequest {
        content: Some(api::ArticleContent {
            title: title.to_owned(),
            body: "Report your luggage at the desk.".to_owned(),
            internal,
            ..Default::default()
        }),
        language: "en".to_owned(),
        action: ArticleAction::Publish.into(),
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn visitor_finds_and_rates_an_article_that_was_published_through_another_node() {
    let env = memory::env(403);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = dev.api_addresses();
    let admin = client_of(&env, &addresses[1..2]);
    let ann = visitor(&env, &addresses[..1]).await;
    let search = async |query: &str, submitted| {
        let request = api::SearchHelpRequest {
            query: query.to_owned(),
            submitted,
            account: "web-us".to_owned(),
            ..Default::default()
        };
        ann.call(request).await.unwrap().articles
    };
    // A search box does not know the customer, so only a common query is listed.
    for _ in 0..3 {
        assert_eq!(search("lost luggage", true).await, []);
    }

    admin.call(article("Luggage claims", true)).await.unwrap();
    admin.call(article("Lost luggage", false)).await.unwrap();
    let replicated = async {
        while search("luggage", false).await.is_empty() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, replicated).await.unwrap();

    let found = search("luggage claims", false).await;
    assert_eq!(Vec::from_iter(found.iter().map(|it| &it.title)), ["Lost luggage"]);
    let vote = |id: &str| api::VoteArticleRequest { article_id: id.to_owned(), helpful: true };
    let hidden = ann.call(vote("luggage-claims.en")).await.unwrap_err();
    assert_eq!(hidden.reason, ErrorReason::NotFound);
    // A new token from the same address is the same voter.
    for voter in [&ann, &visitor(&env, &addresses[..1]).await] {
        voter.call(vote("lost-luggage.en")).await.unwrap();
    }
    let local = client_of(&env, &addresses[..1]);
    let listed = local.call(api::ListArticlesRequest::default()).await.unwrap();
    assert_eq!(listed.articles[0].helpful_votes, 1);

    let list = async || admin.call(api::ListFailedSearchesRequest {}).await.unwrap().groups.pop();
    let failed = until("the failed searches are stored", list).await;
    assert_eq!((failed.searches[0].query.as_str(), failed.count), ("lost luggage", 3));
    dev.shutdown().await;
}
