//! `antiphon knowledge`: reads, reviews, searches and evaluates articles. `files` writes them.

mod files;

use std::path::Path;

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells, missing_cells_warning};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table, truncate};
use cli_core::terminal::Terminal;
use client::Client;
use knowledge::v1::{self as api, ArticleAction as Action, ArticleState};

use crate::args::knowledge::{
    ArticleArgs, ArticleStateArg, KnowledgeArgs, KnowledgeCommand as Command,
    KnowledgeEvaluateArgs, KnowledgeListArgs, KnowledgeSearchArgs,
};

const TITLE_WIDTH: usize = 48;

/// Runs `antiphon knowledge`.
pub async fn run(args: KnowledgeArgs) -> Result<Exit, CliError> {
    match args.command {
        Command::List(args) => list(args).await?,
        Command::Show { article, at_version, conn } => {
            show(&article, at_version.unwrap_or(0), &conn).await?
        }
        Command::History { article, conn } => history(&article, &conn).await?,
        Command::Search(args) => search(args).await?,
        Command::Save(args) => files::save(args).await?,
        Command::Submit(target) => change(target, Action::Submit, None).await?,
        Command::Return { target, note } => change(target, Action::Return, note).await?,
        Command::Publish(target) => change(target, Action::Publish, None).await?,
        Command::Unpublish(target) => change(target, Action::Unpublish, None).await?,
        Command::Discard(target) => change(target, Action::Discard, None).await?,
        Command::Delete { target, yes } => delete(target, yes).await?,
        Command::Import(args) => files::import(args).await?,
        Command::Export { folder, conn } => files::export(&folder, &conn).await?,
        Command::FailedSearches { conn } => return failed_searches(&conn).await,
        Command::Evaluate(args) => evaluate(&args)?,
    }
    Ok(Exit::Ok)
}

async fn get(client: &Client, id: &str, version: u32) -> Result<api::GetArticleResponse, CliError> {
    let request = api::GetArticleRequest { article_id: id.to_owned(), version };
    Ok(client.call(request).await?)
}

/// Returns all pages of a list as one.
async fn list_all(
    client: &Client,
    mut request: api::ListArticlesRequest,
) -> Result<api::ListArticlesResponse, CliError> {
    request.page_size = 500;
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

fn visibility(article: &api::Article) -> String {
    if article.internal { "internal" } else { "public" }.to_owned()
}

fn summary(article: &api::Article) -> String {
    let id = &article.article_id;
    let revision = article.revision;
    format!("{id}: {}, revision {revision}", state(article))
}

async fn list(args: KnowledgeListArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let wanted = match args.state {
        None => ArticleState::Unspecified,
        Some(ArticleStateArg::Draft) => ArticleState::Draft,
        Some(ArticleStateArg::InReview) => ArticleState::InReview,
        Some(ArticleStateArg::Published) => ArticleState::Published,
    };
    let request = api::ListArticlesRequest {
        state: wanted.into(),
        language: args.language.unwrap_or_default(),
        category: args.category.unwrap_or_default(),
        ..Default::default()
    };
    let listed = list_all(&conn.client, request).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListArticlesResponse", &listed);
    }
    let mut table = new_table(&["ID", "TITLE", "CATEGORY", "VISIBILITY", "STATE", "VOTES"]);
    for article in &listed.articles {
        table.add_row([
            article.article_id.clone(),
            truncate(&article.title, TITLE_WIDTH),
            or_dash(&article.category),
            visibility(article),
            state(article),
            format!("+{} -{}", article.helpful_votes, article.unhelpful_votes),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn show(id: &str, version: u32, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = get(&conn.client, id, version).await?;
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

async fn history(id: &str, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = get(&conn.client, id, 0).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetArticleResponse", &found);
    }
    let mut table = new_table(&["VERSION", "PUBLISHED", "AUTHOR", "PUBLISHER", "TITLE"]);
    for version in found.versions {
        table.add_row([
            version.version.to_string(),
            format_timestamp(version.published_wall_ms),
            version.author_display_name,
            version.publisher_display_name,
            truncate(&version.title, TITLE_WIDTH),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn search(args: KnowledgeSearchArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::SearchArticlesRequest {
        query: args.query.join(" "),
        language: args.language.unwrap_or_default(),
        limit: args.limit,
        conversation_id: String::new(),
    };
    let found = conn.client.call(request).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("SearchArticlesResponse", &found);
    }
    let mut table = new_table(&["ID", "CONFIDENCE", "VISIBILITY", "TITLE"]);
    for hit in found.hits {
        let article = hit.article.unwrap_or_default();
        table.add_row([
            article.article_id.clone(),
            format!("{}%", hit.confidence_percent),
            visibility(&article),
            truncate(&article.title, TITLE_WIDTH),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

/// Returns the revision that the user gave, or else the current one.
async fn revision(client: &Client, target: &ArticleArgs) -> Result<u64, CliError> {
    if let Some(given) = target.revision {
        return Ok(given);
    }
    let found = get(client, &target.article, 0).await?;
    Ok(found.article.unwrap_or_default().revision)
}

async fn change(target: ArticleArgs, action: Action, note: Option<String>) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = api::ChangeArticleRequest {
        request_id: String::new(),
        revision: revision(&conn.client, &target).await?,
        article_id: target.article,
        action: action.into(),
        note: note.unwrap_or_default(),
    };
    let changed = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("ChangeArticleResponse", &changed)?,
        OutputFormat::Table => outln!("{}", summary(&changed.article.unwrap_or_default())),
    }
    Ok(())
}

async fn delete(target: ArticleArgs, yes: bool) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let id = &target.article;
    let request = api::DeleteArticleRequest {
        request_id: String::new(),
        article_id: id.clone(),
        revision: revision(&conn.client, &target).await?,
    };
    Terminal::detect().confirm(&format!("Delete {id} with its history?"), yes)?;
    let deleted = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("DeleteArticleResponse", &deleted)?,
        OutputFormat::Table => outln!("Deleted {id}."),
    }
    Ok(())
}

async fn failed_searches(conn: &ConnectionArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(conn)?;
    let listed = conn.client.call(api::ListFailedSearchesRequest {}).await?;
    if let Some(warning) = missing_cells_warning(&listed.missing_cells) {
        eprintln!("{warning}");
    }
    let mut table = new_table(&["COUNT", "LAST", "LANGUAGE", "QUERY"]);
    for failed in &listed.searches {
        table.add_row([
            failed.count.to_string(),
            format_timestamp(failed.last_wall_ms),
            or_dash(&failed.language),
            failed.query.clone(),
        ]);
    }
    match conn.output {
        OutputFormat::Json => json::print("ListFailedSearchesResponse", &listed)?,
        OutputFormat::Table => out!("{}", render_table(&table)),
    }
    Ok(exit_for_missing_cells(&listed.missing_cells))
}

/// Reads pairs of a category and a question.
fn labeled_questions(file: &Path) -> Result<Vec<(String, String)>, CliError> {
    let text = std::fs::read_to_string(file).map_err(|error| CliError::unreadable(file, &error))?;
    let problem = match classifier::parse_training_csv(&text) {
        Ok(pairs) if !pairs.is_empty() => return Ok(pairs),
        Ok(_) => "has no questions".to_owned(),
        Err(invalid) => format!("lacks a text or a category in row {}", invalid.row),
    };
    Err(CliError::usage(format!("{} {problem}", file.display())))
}

fn evaluate(args: &KnowledgeEvaluateArgs) -> Result<(), CliError> {
    let train = labeled_questions(&args.train)?;
    let test = labeled_questions(&args.test)?;
    let phrases = args.phrases.map_or(usize::MAX, |count| count as usize);
    let counts = knowledge::evaluate(&train, &test, phrases).map_err(anyhow::Error::from)?;
    let share = |part: usize, total: usize| part as f64 / total.max(1) as f64;
    let articles = counts.articles;
    let phrases = counts.phrases;
    let questions = counts.questions;
    let top1 = share(counts.top1, questions);
    let top3 = share(counts.top3, questions);
    let answered = share(counts.answered, questions);
    let correct = share(counts.answered_correct, counts.answered);
    if matches!(args.output, OutputFormat::Json) {
        let figures = serde_json::json!({
            "articles": articles,
            "phrases": phrases,
            "questions": questions,
            "top1": top1,
            "top3": top3,
            "answered": answered,
            "answered_correct": correct,
        });
        out!("{figures:#}\n");
        return Ok(());
    }
    outln!("Searched {articles} articles with {phrases} sample questions {questions} times.");
    let mut table = new_table(&["MEASURE", "SHARE"]);
    for (name, share) in [
        ("Right article first", top1),
        ("Right article among the first three", top3),
        ("Answered by the bot", answered),
        ("Right, of those answered", correct),
    ] {
        table.add_row([name.to_owned(), format!("{:.1}%", share * 100.0)]);
    }
    out!("{}", render_table(&table));
    Ok(())
}
