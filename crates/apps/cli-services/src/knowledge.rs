//! `antiphon knowledge`: moves articles from and to Markdown files, and evaluates the search.

mod evaluate;
mod files;

use clap::Args;
use client::Client;
use self_service::knowledge::v1 as api;
use self_service::knowledge::v1::ArticleState;

use crate::command::{Command, command, group, standalone, with_args};
use crate::support::connection::CliConnection;
use crate::support::error::CliError;
use crate::support::{OutputFormat, json};

const PAGE_SIZE: u32 = 500;

pub(crate) const COMMAND: Command = group("knowledge")
    .about("Import and export knowledge base articles, and evaluate their search.")
    .subcommands(&[
        command("show", &with_args(show)),
        command("save", &with_args(files::save)),
        command("import", &with_args(files::import)),
        command("export", &with_args(files::export)),
        command("evaluate", &standalone(evaluate::run)),
    ]);

async fn get(client: &Client, id: &str, version: u32) -> Result<api::GetArticleResponse, CliError> {
    let request = api::GetArticleRequest { article_id: id.to_owned(), version };
    Ok(client.call(request).await?)
}

/// Returns all pages of a list as one.
async fn list_all(client: &Client) -> Result<api::ListArticlesResponse, CliError> {
    let mut request = api::ListArticlesRequest { page_size: PAGE_SIZE, ..Default::default() };
    let mut all = client.call(request.clone()).await?;
    while !all.next_page_token.is_empty() {
        request.page_token = all.next_page_token;
        let page = client.call(request.clone()).await?;
        all.articles.extend(page.articles);
        all.next_page_token = page.next_page_token;
    }
    Ok(all)
}

fn state(article: &api::Article) -> String {
    let version = article.published_version;
    let pending = match article.state() {
        ArticleState::InReview => "in review",
        ArticleState::Draft => "draft",
        _ => return format!("published (v{version})"),
    };
    match version {
        0 => pending.to_owned(),
        _ => format!("{pending}, v{version} published"),
    }
}

fn summary(article: &api::Article) -> String {
    let id = &article.article_id;
    let revision = article.revision;
    format!("{id}: {}, revision {revision}", state(article))
}

/// Print an article as a Markdown file.
#[derive(Args)]
struct ShowArgs {
    /// ID of the article, such as lost-baggage.en.
    article: String,
    /// Version to print, instead of the newest content.
    #[arg(long, value_name = "NUMBER")]
    at_version: Option<u32>,
}

async fn show(conn: &CliConnection, args: ShowArgs) -> Result<(), CliError> {
    let version = args.at_version.unwrap_or(0);
    let found = get(&conn.client, &args.article, version).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetArticleResponse", &found);
    }
    let article = found.article.clone().unwrap_or_default();
    eprintln!("{}", summary(&article));
    if !article.review_note.is_empty() {
        eprintln!("returned with the note: {}", article.review_note);
    }
    out!("{}", files::document(found, version));
    Ok(())
}
