//! Tests the reader of sitemaps against a small help site.

use axum::response::Response;
use interchange::Item;

use super::fake_test::{Call, Fake, reply};
use crate::source::Batch;
use crate::v1::{ImportSource, SkipReason, SourceKind};

pub(super) fn answer(call: &Call) -> Response {
    let origin = format!("http://{}", call.header("host"));
    let listing = |root: &str, entry: &str, addresses: &[&str]| {
        let mut xml = format!("<{root}>");
        for address in addresses {
            let origin = if address.starts_with('/') { origin.as_str() } else { "" };
            xml += &format!("<{entry}><loc>{origin}{address}</loc></{entry}>");
        }
        reply(200, &[], &format!("{xml}</{root}>"))
    };
    let pages = ["/help/old", "/help/gone", "/help/down", "/blog/news", "http://a.test/help/x"];
    match call.path.as_str() {
        "/sitemap.xml" => {
            listing("sitemapindex", "sitemap", &["/sitemap.xml", "/lost.xml", "/pages.xml"])
        }
        "/pages.xml" => listing("urlset", "url", &pages),
        "/help/old" => reply(301, &[("location", "/help/returns")], ""),
        "/help/returns" | "/blog/news" => reply(200, &[], "<h1>Returns</h1><p>Within 30 days."),
        "/help/down" => reply(500, &[], ""),
        _ => reply(404, &[], ""),
    }
}

pub(super) fn source(fake: &Fake, path_prefix: &str) -> ImportSource {
    ImportSource {
        kind: SourceKind::Sitemap.into(),
        url: fake.url.clone(),
        path_prefix: path_prefix.to_owned(),
        allow_private_host: true,
        ..ImportSource::default()
    }
}

fn skipped<'a>(fake: &Fake, batch: &'a Batch) -> Vec<(&'a str, SkipReason)> {
    let all = super::fake_test::skipped(batch).into_iter();
    all.map(|(id, reason)| (id.trim_start_matches(fake.url.as_str()), reason)).collect()
}

#[tokio::test]
async fn pages_under_the_path_become_drafts_and_the_rest_is_reported() {
    let fake = Fake::start(answer).await;
    let (batch, _) = fake.read_all(&source(&fake, "help/")).await;
    let [Item::Article(article)] = batch.items.as_slice() else { panic!("{:?}", batch.items) };
    assert!(article.draft && article.slug.starts_with("returns-"));
    let expected = [
        ("/lost.xml", SkipReason::Unavailable),
        ("http://a.test/help/x", SkipReason::Unsupported),
        ("/help/gone", SkipReason::Unavailable),
        ("/help/down", SkipReason::Unavailable),
    ];
    assert_eq!(skipped(&fake, &batch), expected);
    assert_eq!(fake.read_all(&source(&fake, "/help/")).await.0, batch);
}

#[tokio::test]
async fn a_path_that_matches_nothing_is_reported() {
    let fake = Fake::start(answer).await;
    let (batch, _) = fake.read_all(&source(&fake, "/faq/")).await;
    assert_eq!(skipped(&fake, &batch).last(), Some(&("/sitemap.xml", SkipReason::Invalid)));
}
