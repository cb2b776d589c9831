//! `antiphon incident`: opens, changes and reviews incidents.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::terminal::Terminal;
use incidents::v1 as api;
use proto_api::rpc::Rpc;

use crate::args::{
    IncidentArgs, IncidentCommand, IncidentDetailsArgs, IncidentKindArg, IncidentReadArgs,
    IncidentWriteArgs, SeverityArg,
};

const LANGUAGES: [&str; 4] = ["en", "de", "zh-Hans", "zh-Hant"];

/// Runs `antiphon incident`.
pub async fn run(args: IncidentArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        IncidentCommand::List { all, conn } => list(&CliConnection::from_args(&conn)?, all).await,
        IncidentCommand::Show(args) => show(args).await,
        IncidentCommand::Open { title, details, idempotency, conn } => {
            open(&CliConnection::from_args(&conn)?, idempotency.request_id, title, *details).await
        }
        IncidentCommand::Update { target, title, no_notice, details } => {
            update(target, (title, no_notice), *details).await
        }
        IncidentCommand::Note { target, text } => {
            let request = |request_id, incident_id| api::AddIncidentNoteRequest {
                request_id,
                incident_id,
                text,
            };
            change(target, request, "added the note").await
        }
        IncidentCommand::Script { target, text } => propose(target, &text).await,
        IncidentCommand::Approve { target, version } => {
            let request = |request_id, incident_id| api::ApproveScriptRequest {
                request_id,
                incident_id,
                version,
            };
            change(target, request, "pinned the script").await
        }
        IncidentCommand::Resolve { target, resolution } => {
            let request = |request_id, incident_id| api::ResolveIncidentRequest {
                request_id,
                incident_id,
                resolution: resolution.unwrap_or_default(),
            };
            change(target, request, "resolved").await
        }
        IncidentCommand::Customers(args) => customers(args).await,
        IncidentCommand::FollowUp { target, text, compensation, yes } => {
            terminal.confirm(&format!("Write to the customers of {}?", target.id), yes)?;
            follow_up(target, &text, compensation.unwrap_or_default()).await
        }
        IncidentCommand::Review(args) => review(args).await,
    }
}

/// Prints the response of the RPC `R` as JSON.
fn print_response<R: Rpc>(response: &R::Response) -> Result<(), CliError> {
    let method = R::PATH.rsplit('/').next().unwrap_or_default();
    json::print(&format!("{method}Response"), response)
}

/// Sends the request that `build` makes from the request ID and the incident's ID.
pub(crate) async fn change<R: Rpc>(
    target: IncidentWriteArgs,
    build: impl FnOnce(String, String) -> R,
    outcome: &str,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = build(target.idempotency.request_id, target.id.clone());
    let response = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => print_response::<R>(&response)?,
        OutputFormat::Table => eprintln!("{}: {outcome}", target.id),
    }
    Ok(Exit::Ok)
}

/// Splits `de=Text` into its language and its text. Any other argument is English.
fn by_language(arguments: &[String]) -> impl Iterator<Item = (String, String)> {
    arguments.iter().map(|argument| {
        let parts = argument.split_once('=');
        let parts = parts.filter(|(language, _)| LANGUAGES.contains(language));
        let (language, text) = parts.unwrap_or(("en", argument));
        (language.to_owned(), text.to_owned())
    })
}

/// Parses a text for [`by_language`]. A prefix that looks like a language must be a supported one,
/// because customers would otherwise see it as part of the English text.
pub(crate) fn parse_text(argument: &str) -> Result<String, String> {
    let is_tag = |prefix: &str| {
        let (language, rest) = prefix.split_once(['-', '_']).unwrap_or((prefix, ""));
        let is_letters = |part: &str| part.bytes().all(|byte| byte.is_ascii_alphabetic());
        language.len() == 2 && is_letters(language) && is_letters(rest)
    };
    match argument.split_once('=') {
        Some((prefix, _)) if is_tag(prefix) && !LANGUAGES.contains(&prefix) => Err(format!(
            "the language must be one of {}; for an English text, start with en=",
            LANGUAGES.join(", ")
        )),
        _ => Ok(argument.to_owned()),
    }
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

/// Overwrites the details that the arguments specify. An empty argument clears a list or a text.
fn merge(details: &mut api::IncidentDetails, args: IncidentDetailsArgs) {
    let kind = args.kind.map(|kind| match kind {
        IncidentKindArg::TechnicalFault => api::IncidentKind::TechnicalFault,
        IncidentKindArg::ComplaintWave => api::IncidentKind::ComplaintWave,
        IncidentKindArg::PrCrisis => api::IncidentKind::PrCrisis,
        IncidentKindArg::NaturalDisaster => api::IncidentKind::NaturalDisaster,
        IncidentKindArg::PlannedPeak => api::IncidentKind::PlannedPeak,
    });
    let severity = args.severity.map(|severity| match severity {
        SeverityArg::Minor => api::Severity::Minor,
        SeverityArg::Major => api::Severity::Major,
        SeverityArg::Critical => api::Severity::Critical,
    });
    let names = |list: Option<Vec<String>>| {
        list.map(|list| list.into_iter().filter(|name| !name.is_empty()).collect())
    };
    set(&mut details.kind, kind.map(Into::into));
    set(&mut details.severity, severity.map(Into::into));
    set(&mut details.description, args.description);
    set(&mut details.responders, names(args.responders));
    set(&mut details.starts_wall_ms, args.starts);
    set(&mut details.ends_wall_ms, args.ends);
    set(&mut details.playbook, args.playbook);
    let scope = details.scope.get_or_insert_default();
    set(&mut scope.sites, names(args.sites));
    set(&mut scope.accounts, names(args.accounts));
    set(&mut scope.queues, names(args.queues));
    let mut notice = details.notice.clone().unwrap_or_default();
    for (texts, given) in
        [(&mut notice.texts, &args.notice), (&mut notice.workarounds, &args.workaround)]
    {
        for (language, text) in by_language(given) {
            match text.is_empty() {
                true => texts.remove(&language),
                false => texts.insert(language, text),
            };
        }
    }
    set(&mut notice.expected_recovery_wall_ms, args.recovery);
    set(&mut notice.hotline, args.hotline);
    set(&mut notice.announcement_uri, args.announcement);
    if details.notice.is_some() || notice != api::Notice::default() {
        details.notice = Some(notice);
    }
}

async fn open(
    conn: &CliConnection,
    request_id: String,
    title: String,
    args: IncidentDetailsArgs,
) -> Result<Exit, CliError> {
    let mut details = api::IncidentDetails {
        title,
        kind: api::IncidentKind::TechnicalFault.into(),
        severity: api::Severity::Major.into(),
        ..Default::default()
    };
    merge(&mut details, args);
    let request = api::OpenIncidentRequest { request_id, details: Some(details) };
    let opened = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("OpenIncidentResponse", &opened)?,
        OutputFormat::Table => outln!("{}", opened.incident_id),
    }
    Ok(Exit::Ok)
}

async fn update(
    target: IncidentWriteArgs,
    (title, no_notice): (Option<String>, bool),
    args: IncidentDetailsArgs,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let incident_id = target.id.clone();
    let found = conn.client.call(api::GetIncidentRequest { incident_id });
    let incident = found.await?.incident.unwrap_or_default();
    let mut details = incident.details.unwrap_or_default();
    set(&mut details.title, title);
    merge(&mut details, args);
    details.notice.take_if(|_| no_notice);
    let request = |request_id, incident_id| api::UpdateIncidentRequest {
        request_id,
        incident_id,
        details: Some(details),
        revision: incident.revision,
    };
    change(target, request, "updated").await
}

async fn propose(target: IncidentWriteArgs, texts: &[String]) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&target.conn)?;
    let request = api::ProposeScriptRequest {
        request_id: target.idempotency.request_id,
        incident_id: target.id,
        texts: by_language(texts).collect(),
    };
    let proposed = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("ProposeScriptResponse", &proposed)?,
        OutputFormat::Table => outln!("{}", proposed.version),
    }
    Ok(Exit::Ok)
}

async fn follow_up(
    target: IncidentWriteArgs,
    texts: &[String],
    compensation: String,
) -> Result<Exit, CliError> {
    let texts = by_language(texts).collect();
    let request = |request_id, incident_id| api::SendFollowUpRequest {
        request_id,
        incident_id,
        follow_up: Some(api::FollowUp { texts, compensation }),
    };
    change(target, request, "queued the follow-up").await
}

/// Converts an enum value such as `SEVERITY_MAJOR` to `major`.
fn label(value: &str) -> String {
    let prefixes = ["SEVERITY_", "INCIDENT_KIND_", "INCIDENT_STATE_", "FOLLOW_UP_STATE_"];
    let name = prefixes.iter().find_map(|prefix| value.strip_prefix(prefix));
    let name = name.filter(|name| *name != "UNSPECIFIED").unwrap_or("-");
    name.to_lowercase().replace('_', "-")
}

fn incident_table(incidents: &[api::Incident]) -> String {
    let mut table = new_table(&["INCIDENT", "STATE", "SEVERITY", "SINCE (UTC)", "SCOPE", "TITLE"]);
    for incident in incidents {
        let details = incident.details.clone().unwrap_or_default();
        let scope = details.scope.clone().unwrap_or_default();
        let scope = [scope.sites, scope.accounts, scope.queues].concat();
        table.add_row([
            incident.incident_id.clone(),
            label(incident.state().as_str_name()),
            label(details.severity().as_str_name()),
            format_timestamp(incident.opened_wall_ms.max(details.starts_wall_ms)),
            if scope.is_empty() { "everything".to_owned() } else { scope.join(",") },
            details.title,
        ]);
    }
    render_table(&table)
}

async fn list(conn: &CliConnection, all: bool) -> Result<Exit, CliError> {
    let mut listed = api::ListIncidentsResponse::default();
    loop {
        let request =
            api::ListIncidentsRequest { active_only: !all, page_token: listed.next_page_token };
        let page = conn.client.call(request).await?;
        listed.incidents.extend(page.incidents);
        listed.next_page_token = page.next_page_token;
        if listed.next_page_token.is_empty() {
            break;
        }
    }
    match conn.output {
        OutputFormat::Json => json::print("ListIncidentsResponse", &listed)?,
        OutputFormat::Table if listed.incidents.is_empty() => outln!("  no incidents"),
        OutputFormat::Table => out!("{}", incident_table(&listed.incidents)),
    }
    Ok(Exit::Ok)
}

fn detail_table(incident: &api::Incident, scripts: &[api::Script]) -> String {
    let details = incident.details.clone().unwrap_or_default();
    let notice = details.notice.clone().unwrap_or_default();
    let mut table = new_table(&["DETAIL", "VALUE"]);
    let mut add = |name: &str, value: &str| {
        if !matches!(value, "" | "-") {
            table.add_row([name, value]);
        }
    };
    add("kind", &label(details.kind().as_str_name()));
    add("description", &details.description);
    add("responders", &details.responders.join(","));
    add("playbook", &details.playbook);
    add("ends (UTC)", &format_timestamp(details.ends_wall_ms));
    add("recovery (UTC)", &format_timestamp(notice.expected_recovery_wall_ms));
    add("hotline", &notice.hotline);
    add("announcement", &notice.announcement_uri);
    let mut all =
        vec![("notice".to_owned(), &notice.texts), ("workaround".to_owned(), &notice.workarounds)];
    for script in scripts {
        let is_pinned =
            incident.script.as_ref().map(|pinned| pinned.version) == Some(script.version);
        let mark = if is_pinned { ", pinned" } else { "" };
        all.push((format!("script {}{mark}", script.version), &script.texts));
    }
    for (name, texts) in all {
        for language in LANGUAGES {
            add(&format!("{name} ({language})"), texts.get(language).map_or("", String::as_str));
        }
    }
    render_table(&table)
}

async fn show(args: IncidentReadArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let incident_id = args.id;
    let found = conn.client.call(api::GetIncidentRequest { incident_id }).await?;
    if matches!(conn.output, OutputFormat::Json) {
        json::print("GetIncidentResponse", &found)?;
        return Ok(Exit::Ok);
    }
    let incident = found.incident.unwrap_or_default();
    out!("{}\n", incident_table(std::slice::from_ref(&incident)));
    out!("{}\n", detail_table(&incident, &found.scripts));
    let mut table = new_table(&["TIME (UTC)", "BY", "EVENT", "DETAILS"]);
    for entry in found.timeline {
        table.add_row([format_timestamp(entry.wall_ms), entry.by, entry.kind, entry.text]);
    }
    out!("{}", render_table(&table));
    Ok(Exit::Ok)
}

async fn customers(args: IncidentReadArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let mut request =
        api::ListAffectedCustomersRequest { incident_id: args.id, page_token: String::new() };
    let mut table =
        new_table(&["ACCOUNT", "CUSTOMER", "NAME", "CONVERSATION", "FOLLOW-UP", "COMPENSATION"]);
    let mut missing = Vec::new();
    loop {
        let page = conn.client.call(request.clone()).await?;
        for found in &page.customers {
            match conn.output {
                OutputFormat::Json => json::print_line("AffectedCustomer", found)?,
                OutputFormat::Table => table.add_row([
                    &found.account,
                    &found.customer,
                    &or_dash(&found.display_name),
                    &found.conversation_id,
                    &label(found.follow_up().as_str_name()),
                    &or_dash(&found.compensation),
                ]),
            }
        }
        missing.extend(page.missing_cells);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    if matches!(conn.output, OutputFormat::Table) {
        out!("{}", render_table(&table));
    }
    Ok(exit_for_missing_cells(&missing))
}

async fn review(args: IncidentReadArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let incident_id = args.id;
    let review = conn.client.call(api::GetIncidentReviewRequest { incident_id }).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetIncidentReviewResponse", &review)?,
        OutputFormat::Table => out!("{}", review.markdown),
    }
    Ok(exit_for_missing_cells(&review.missing_cells))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_english_unless_it_starts_with_a_language() {
        let given = ["de=Störung".to_owned(), "1+1=2".to_owned()];
        let expected = [("de", "Störung"), ("en", "1+1=2")];
        assert!(given.iter().all(|text| parse_text(text).is_ok()));
        assert!(parse_text("zh=你好").unwrap_err().contains("zh-Hans"));
        assert!(
            by_language(&given).eq(expected.map(|pair| (pair.0.to_owned(), pair.1.to_owned())))
        );
    }
}
