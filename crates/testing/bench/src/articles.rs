//! Article benchmark: the time to index a knowledge base, and the latency of a customer's search.
//!
//! The catalog runs in this process, with generated articles whose words follow Zipf's law. A query
//! is a sample question with two words replaced, so its common words occur in most articles.

use cli_services::support::latency::{LatencyHistogram, Percentiles};
use platform::Random;
use self_service::knowledge::v1::ArticleContent;
use self_service::knowledge::{Catalog, Search};
use serde::Serialize;
use tokio::time::Instant;

use crate::args::BenchArticlesArgs;
use crate::format_latency;
use crate::harness::usage;

const SEARCHES: usize = 2_000;
const VOCABULARY: f64 = 30_000.0;
const QUESTIONS: usize = 10;
const QUESTION_WORDS: usize = 10;
const BODY_WORDS: usize = 200;
/// The most common words, in order.
const COMMON: &str = "the i my to a is how can do you and for it in of not card account why when";

/// The result of the article benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ArticlesReport {
    /// Number of articles.
    pub articles: u32,
    /// Time to build the catalog, in seconds.
    pub index_seconds: f64,
    /// Growth of the resident set during the build, in MiB.
    pub index_mib: f64,
    /// Latency of a search for the best five articles.
    pub search_ms: Percentiles,
    /// The share of the searches that returned the question's article first.
    pub top1: f64,
}

fn words(random: &Random, count: usize) -> String {
    let word = |_| {
        let rank = VOCABULARY.powf(random.below(1 << 24) as f64 / f64::from(1 << 24)) as u64 - 1;
        let scattered = rank.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        let letters = scattered[..7].iter().map(|it| char::from(b'a' + it % 26));
        (COMMON.split(' ').nth(rank as usize)).map_or_else(|| letters.collect(), str::to_owned)
    };
    Vec::<String>::from_iter((0..count).map(word)).join(" ")
}

/// Runs the article benchmark.
pub fn run(args: &BenchArticlesArgs) -> anyhow::Result<ArticlesReport> {
    let random = Random::from_seed(1);
    let article = |number| {
        let content = ArticleContent {
            title: words(&random, 5),
            body: words(&random, BODY_WORDS),
            questions: Vec::from_iter((0..QUESTIONS).map(|_| words(&random, QUESTION_WORDS))),
            ..ArticleContent::default()
        };
        (format!("{number}.en"), content)
    };
    let articles = Vec::from_iter((0..args.articles).map(article));
    let (before_mib, started) = (usage::rss_mib(std::process::id()), Instant::now());
    let catalog = Catalog::new(articles.iter().cloned())?;
    let index_seconds = started.elapsed().as_secs_f64();
    let index_mib = usage::rss_mib(std::process::id()) - before_mib;
    let (mut latencies, mut right) = (LatencyHistogram::default(), 0_u32);
    for _ in 0..SEARCHES {
        let (id, content) = &articles[random.below(articles.len() as u64) as usize];
        let kept = Vec::from_iter(content.questions[0].split(' ').skip(2)).join(" ");
        let search =
            Search { text: format!("{} {kept}", words(&random, 2)), limit: 5, ..Search::default() };
        let started = Instant::now();
        let found = catalog.search(&search)?;
        latencies.record(started.elapsed());
        right += u32::from(found.first().is_some_and(|it| it.article_id() == id));
    }
    Ok(ArticlesReport {
        articles: args.articles,
        index_seconds,
        index_mib,
        search_ms: latencies.percentiles(),
        top1: f64::from(right) / SEARCHES as f64,
    })
}

/// Formats the report as lines of text.
pub fn lines(report: &ArticlesReport) -> Vec<String> {
    vec![
        format!(
            "{} articles of {BODY_WORDS} words and {QUESTIONS} questions: indexed in {:.1} s, {:.0} MiB",
            report.articles, report.index_seconds, report.index_mib
        ),
        format!("  search  {}", format_latency(&report.search_ms)),
        format!("  right article first in {:.1}%", report.top1 * 100.0),
    ]
}
