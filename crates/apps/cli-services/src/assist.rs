//! `antiphon assist`: manages the model endpoints, and asks for suggestions and summaries.

use std::time::Duration;

use assist::v1 as api;
use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::{CliConnection, Target};
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};

use crate::args::AssistArgs;
use crate::args::assist::{
    AssistCommand, AssistDraftArgs, AssistEndpointArgs, AssistFeature, AssistFeatureArgs,
    AssistNameArgs,
};

/// The time allowed for a call that waits for a model. It exceeds the server's own limit.
const MODEL_CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs `antiphon assist`.
pub async fn run(args: AssistArgs) -> Result<Exit, CliError> {
    match args.command {
        AssistCommand::Show { conn } => show(&CliConnection::from_args(&conn)?).await?,
        AssistCommand::SetEndpoint(args) => set_endpoint(*args).await?,
        AssistCommand::RemoveEndpoint(args) => remove_endpoint(args).await?,
        AssistCommand::Test(args) => test(args).await?,
        AssistCommand::Enable(args) => set_features(args, true).await?,
        AssistCommand::Disable(args) => set_features(args, false).await?,
        AssistCommand::Suggest(args) => suggest(args).await?,
        AssistCommand::Summarize(args) => summarize(args).await?,
        AssistCommand::Translations { conversation, conn } => {
            translations(&CliConnection::from_args(&conn)?, conversation).await?;
        }
    }
    Ok(Exit::Ok)
}

/// Creates a client that waits long enough for a model.
fn connect_patiently(args: &ConnectionArgs) -> Result<client::Client, CliError> {
    let target = Target::from_args(&args.nodes)?;
    let options = client::Options {
        call_budget: MODEL_CALL_TIMEOUT,
        attempt_timeout: MODEL_CALL_TIMEOUT,
        ..client::Options::default()
    };
    target.connect_to(&target.addresses, options)
}

async fn show(conn: &CliConnection) -> Result<(), CliError> {
    let settings = conn.client.call(api::GetAssistSettingsRequest {}).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetAssistSettingsResponse", &settings);
    }
    let mut table = new_table(&["ENDPOINT", "URL", "CHAT", "EMBEDDINGS", "SITES", "SECRET"]);
    for endpoint in settings.endpoints {
        let sites = endpoint.sites.join(",");
        let row = [
            endpoint.name,
            endpoint.url,
            endpoint.chat_model,
            endpoint.embedding_model,
            sites,
            endpoint.secret_name,
        ];
        table.add_row(row.map(|cell| or_dash(&cell)));
    }
    out!("{}", render_table(&table));
    outln!("");
    let features = settings.features.unwrap_or_default();
    let mut table = new_table(&["FEATURE", "STATE"]);
    let state = |is_enabled| if is_enabled { "on" } else { "off" };
    table.add_row(["suggestions", state(features.suggestions)]);
    table.add_row(["summaries", state(features.summaries)]);
    table.add_row(["translation", state(features.translation)]);
    out!("{}", render_table(&table));
    Ok(())
}

/// Reads the settings, applies `change`, stores them and shows the result.
async fn update(
    conn: &ConnectionArgs,
    change: impl FnOnce(&mut api::SetAssistSettingsRequest) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let current = conn.client.call(api::GetAssistSettingsRequest {}).await?;
    let mut request = api::SetAssistSettingsRequest {
        request_id: String::new(),
        endpoints: current.endpoints,
        features: current.features,
        revision: current.revision,
    };
    change(&mut request)?;
    conn.client.call(request).await?;
    show(&conn).await
}

async fn set_endpoint(args: AssistEndpointArgs) -> Result<(), CliError> {
    update(&args.conn, |settings| {
        let endpoints = &mut settings.endpoints;
        let known = endpoints.iter().position(|endpoint| endpoint.name == args.name);
        let old = known.map(|at| endpoints.remove(at)).unwrap_or_default();
        let mut sites = args.sites.unwrap_or(old.sites);
        sites.retain(|site| !site.is_empty());
        let endpoint = api::ModelEndpoint {
            name: args.name,
            url: args.url.unwrap_or(old.url),
            secret_name: args.secret.unwrap_or(old.secret_name),
            chat_model: args.chat_model.unwrap_or(old.chat_model),
            embedding_model: args.embedding_model.unwrap_or(old.embedding_model),
            sites,
            reply_tokens_max: args.reply_tokens_max.unwrap_or(old.reply_tokens_max),
        };
        endpoints.insert(known.unwrap_or(endpoints.len()), endpoint);
        Ok(())
    })
    .await
}

async fn remove_endpoint(args: AssistNameArgs) -> Result<(), CliError> {
    update(&args.conn, |settings| {
        let Some(at) = settings.endpoints.iter().position(|endpoint| endpoint.name == args.name)
        else {
            let message = format!("the model endpoint {} does not exist", args.name);
            let error = CliError::new(message).with_reason("NOT_FOUND");
            return Err(error.with_hint("antiphon assist show"));
        };
        settings.endpoints.remove(at);
        Ok(())
    })
    .await
}

async fn set_features(args: AssistFeatureArgs, is_enabled: bool) -> Result<(), CliError> {
    update(&args.conn, |settings| {
        let features = settings.features.get_or_insert_default();
        for feature in args.features {
            match feature {
                AssistFeature::Suggestions => features.suggestions = is_enabled,
                AssistFeature::Summaries => features.summaries = is_enabled,
                AssistFeature::Translation => features.translation = is_enabled,
            }
        }
        Ok(())
    })
    .await
}

async fn test(args: AssistNameArgs) -> Result<(), CliError> {
    let name = args.name.clone();
    let client = connect_patiently(&args.conn)?;
    let tested = client.call(api::TestModelEndpointRequest { name }).await?;
    if matches!(args.conn.output, OutputFormat::Json) {
        json::print("TestModelEndpointResponse", &tested)?;
    } else {
        let mut table = new_table(&["MODEL", "TIME", "RESULT"]);
        for result in &tested.results {
            let outcome = if result.error.is_empty() { "ok" } else { &result.error };
            table.add_row([&result.model, &format!("{} ms", result.duration_ms), outcome]);
        }
        out!("{}", render_table(&table));
    }
    match tested.results.iter().all(|result| result.error.is_empty()) {
        true => Ok(()),
        false => Err(CliError::new(format!("the test of {} failed", args.name))
            .with_reason("NODE_UNREACHABLE")
            .with_hint("antiphon assist show, and check the URL, the models and the secret")),
    }
}

fn print_draft(text: &str, is_truncated: bool) {
    for line in text.lines() {
        outln!("{line}");
    }
    if is_truncated {
        eprintln!("warning: the text was cut off at the token limit");
    }
}

async fn suggest(args: AssistDraftArgs) -> Result<(), CliError> {
    let request = api::SuggestReplyRequest {
        conversation_id: args.conversation,
        language: args.language.unwrap_or_default(),
    };
    let draft = connect_patiently(&args.conn)?.call(request).await?;
    if matches!(args.conn.output, OutputFormat::Json) {
        return json::print("SuggestReplyResponse", &draft);
    }
    print_draft(&draft.text, draft.truncated);
    for source in draft.sources {
        outln!("source: {}", source.url);
    }
    Ok(())
}

async fn summarize(args: AssistDraftArgs) -> Result<(), CliError> {
    let request = api::SummarizeConversationRequest {
        conversation_id: args.conversation,
        language: args.language.unwrap_or_default(),
    };
    let draft = connect_patiently(&args.conn)?.call(request).await?;
    match args.conn.output {
        OutputFormat::Json => json::print("SummarizeConversationResponse", &draft)?,
        OutputFormat::Table => print_draft(&draft.text, draft.truncated),
    }
    Ok(())
}

async fn translations(conn: &CliConnection, conversation_id: String) -> Result<(), CliError> {
    let mut all = api::ListTranslationsResponse::default();
    loop {
        let request = api::ListTranslationsRequest {
            conversation_id: conversation_id.clone(),
            page_token: all.next_page_token,
        };
        let mut page = conn.client.call(request).await?;
        page.translations.splice(..0, all.translations);
        all = page;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListTranslationsResponse", &all);
    }
    let mut table = new_table(&["MESSAGE", "LANGUAGE", "TRANSLATION", "TYPED"]);
    for translation in all.translations {
        let message = match translation.sequence {
            0 => translation.message_id,
            sequence => sequence.to_string(),
        };
        table.add_row([
            message,
            translation.language,
            translation.text,
            or_dash(&translation.original),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}
