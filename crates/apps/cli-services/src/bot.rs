//! `antiphon bot`: configures bots, and hands off their conversations.

mod chat;

use bots::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::terminal::Terminal;

use crate::args::bot::{BotAccountArgs, BotArgs, BotCommand, BotKindArg, BotSetArgs};

/// Runs `antiphon bot`.
pub async fn run(args: BotArgs) -> Result<Exit, CliError> {
    match args.command {
        BotCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await?,
        BotCommand::Show(bot) => show(&CliConnection::from_args(&bot.conn)?, &bot.account).await?,
        BotCommand::Set(args) => set(*args).await?,
        BotCommand::Enable(bot) => switch(&bot, true).await?,
        BotCommand::Disable(bot) => switch(&bot, false).await?,
        BotCommand::Delete { bot, yes } => {
            let conn = CliConnection::from_args(&bot.conn)?;
            let account = bot.account;
            Terminal::detect().confirm(&format!("Delete the bot of {account}?"), yes)?;
            let request =
                api::DeleteBotRequest { request_id: String::new(), account: account.clone() };
            let deleted = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeleteBotResponse", &deleted)?,
                OutputFormat::Table => eprintln!("deleted the bot of {account}"),
            }
        }
        BotCommand::Chat { bot, language, customer } => chat::run(bot, language, customer).await?,
        BotCommand::HandOff { conversation, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let request = api::HandOffConversationRequest { conversation_id: conversation.clone() };
            let done = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("HandOffConversationResponse", &done)?,
                OutputFormat::Table => eprintln!("{conversation} has left its bot"),
            }
        }
    }
    Ok(Exit::Ok)
}

fn kind_name(bot: &api::Bot) -> &'static str {
    match bot.kind() {
        api::BotKind::Unspecified | api::BotKind::BuiltIn => "built-in",
        api::BotKind::Llm => "llm",
        api::BotKind::Webhook => "webhook",
        api::BotKind::Grpc => "grpc",
    }
}

fn status(bot: &api::Bot) -> &'static str {
    if bot.enabled { "enabled" } else { "disabled" }
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListBotsRequest {}).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListBotsResponse", &listed);
    }
    let mut table = new_table(&["ACCOUNT", "KIND", "STATUS"]);
    for stored in listed.bots {
        let bot = stored.bot.unwrap_or_default();
        table.add_row([&stored.account, kind_name(&bot), status(&bot)]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn find(conn: &CliConnection, account: &str) -> Result<Option<api::AccountBot>, CliError> {
    let listed = conn.client.call(api::ListBotsRequest {}).await?;
    Ok(listed.bots.into_iter().find(|bot| bot.account == account))
}

async fn get(conn: &CliConnection, account: &str) -> Result<api::AccountBot, CliError> {
    find(conn, account).await?.ok_or_else(|| {
        let error = CliError::new(format!("the channel account {account} has no bot"));
        error.with_hint(format!("create one with `antiphon bot set {account}`"))
    })
}

async fn show(conn: &CliConnection, account: &str) -> Result<(), CliError> {
    let stored = get(conn, account).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("AccountBot", &stored);
    }
    let bot = stored.bot.unwrap_or_default();
    let number = |value: u32, unit: &str| match value {
        0 => "default".to_owned(),
        value => format!("{value}{unit}"),
    };
    let mut table = new_table(&["SETTING", "VALUE"]);
    let mut add = |name: &str, value: &str| table.add_row([name, &or_dash(value)]);
    add("status", status(&bot));
    add("kind", kind_name(&bot));
    match bot.kind() {
        api::BotKind::Unspecified | api::BotKind::BuiltIn => {
            add("threshold", &number(bot.threshold_percent, "%"));
        }
        api::BotKind::Llm => {
            add("instructions", &bot.instructions);
            add("reply-tokens", &number(bot.reply_tokens_max, ""));
            add("conversation-tokens", &number(bot.conversation_tokens_max, ""));
        }
        api::BotKind::Webhook | api::BotKind::Grpc => {
            add("url", &bot.url);
            add("secret", &bot.secret_name);
        }
    }
    add("timeout", &number(bot.timeout_ms, "ms"));
    add("order-lookup", &bot.order_lookup.to_string());
    add("answer-while-waiting", &bot.answer_while_waiting.to_string());
    add("ticket-when-closed", &bot.ticket_when_closed.to_string());
    for (language, texts) in std::collections::BTreeMap::from_iter(&bot.texts) {
        add(&format!("greeting {language}"), &texts.greeting);
        for suggestion in &texts.suggestions {
            add(&format!("suggest {language}"), suggestion);
        }
    }
    for field in &bot.fields {
        for (language, question) in std::collections::BTreeMap::from_iter(&field.questions) {
            add(&format!("field {} {language}", field.name), question);
        }
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn store(conn: &CliConnection, stored: api::AccountBot) -> Result<(), CliError> {
    let request = api::SetBotRequest {
        request_id: String::new(),
        account: stored.account.clone(),
        bot: stored.bot,
        revision: stored.revision,
    };
    conn.client.call(request).await?;
    show(conn, &stored.account).await
}

async fn switch(args: &BotAccountArgs, is_enabled: bool) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let mut stored = get(&conn, &args.account).await?;
    stored.bot.get_or_insert_default().enabled = is_enabled;
    store(&conn, stored).await
}

async fn set(args: BotSetArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.bot.conn)?;
    let mut stored = find(&conn, &args.bot.account).await?.unwrap_or_default();
    stored.account.clone_from(&args.bot.account);
    let bot = stored.bot.get_or_insert_default();
    bot.enabled |= stored.revision == 0;
    apply(args, bot)?;
    store(&conn, stored).await
}

fn apply(args: BotSetArgs, bot: &mut api::Bot) -> Result<(), CliError> {
    fn assign<T>(setting: &mut T, given: Option<T>) {
        if let Some(given) = given {
            *setting = given;
        }
    }
    let kind = args.kind.map(|kind| match kind {
        BotKindArg::BuiltIn => api::BotKind::BuiltIn,
        BotKindArg::Llm => api::BotKind::Llm,
        BotKindArg::Webhook => api::BotKind::Webhook,
        BotKindArg::Grpc => api::BotKind::Grpc,
    });
    let timeout_ms =
        (args.timeout).map(|timeout| u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX));
    assign(&mut bot.kind, kind.map(i32::from));
    assign(&mut bot.threshold_percent, args.threshold);
    assign(&mut bot.order_lookup, args.order_lookup);
    assign(&mut bot.answer_while_waiting, args.answer_while_waiting);
    assign(&mut bot.ticket_when_closed, args.ticket_when_closed);
    assign(&mut bot.timeout_ms, timeout_ms);
    assign(&mut bot.url, args.url);
    assign(&mut bot.secret_name, args.secret);
    assign(&mut bot.instructions, args.instructions);
    assign(&mut bot.reply_tokens_max, args.reply_tokens);
    assign(&mut bot.conversation_tokens_max, args.conversation_tokens);
    for (language, greeting) in args.greeting {
        bot.texts.entry(language).or_default().greeting = greeting;
    }
    for (language, _) in &args.suggest {
        let given = (args.suggest.iter())
            .filter(|suggestion| suggestion.0 == *language && !suggestion.1.is_empty());
        let texts = bot.texts.entry(language.clone()).or_default();
        texts.suggestions = given.map(|suggestion| suggestion.1.clone()).collect();
    }
    (bot.fields).retain(|field| !args.remove_field.contains(&field.name));
    (args.field.into_iter()).try_for_each(|(key, question)| add_field(bot, &key, question))
}

fn add_field(bot: &mut api::Bot, key: &str, question: String) -> Result<(), CliError> {
    let usage =
        "--field must be NAME:FORMAT:LANGUAGE=QUESTION, with the format text, email or phone";
    let (name, format, language) = match key.split(':').collect::<Vec<_>>()[..] {
        [name, "text", language] => (name, api::FieldFormat::Text, language),
        [name, "email", language] => (name, api::FieldFormat::Email, language),
        [name, "phone", language] => (name, api::FieldFormat::Phone, language),
        _ => return Err(CliError::usage(usage)),
    };
    if bot.fields.iter().all(|field| field.name != name) {
        bot.fields.push(api::BotField { name: name.to_owned(), ..api::BotField::default() });
    }
    if let Some(field) = bot.fields.iter_mut().find(|field| field.name == name) {
        field.set_format(format);
        field.questions.insert(language.to_owned(), question);
    }
    Ok(())
}
