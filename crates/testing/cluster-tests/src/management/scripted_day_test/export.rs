//! Compares the rows of the scheduled export with the script. `tests/interop/duckdb` checks the SQL
//! that turns such rows into measures. A test of its own covers erasure.

use std::collections::HashMap;
use std::path::Path;

use admin::backup::v1::{
    DataExportSettings, Destination, GetDataExportRequest, RunDataExportRequest,
    SetDataExportSettingsRequest,
};
use customers::v1::{CreateCustomerRequest, EraseCustomerRequest, Identity};
use kit::{DAY_MS, HOUR_MS, MINUTE_MS};
use workforce::quality::v1::CreateReviewRequest;

use super::center::Center;
use super::expected::{CHAT_TOLERANCE_MS, Ending, Kind, Log, MAIL_TOLERANCE_MS, OPEN, Time, Visit};
use super::{MONDAY_MS, THURSDAY_MS, pass};

const DIRECTORY: &str = "/export";
const FILE_BYTES_MAX: usize = 1 << 20;

/// An exported row, by column.
type Row = HashMap<String, String>;

/// What some of a row's columns must hold.
struct Expected {
    texts: Vec<(&'static str, String)>,
    /// Instants and durations, in milliseconds.
    times: Vec<(&'static str, Option<u64>)>,
    tolerance_ms: u64,
}

fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Reads an instant in January 2026 or a duration, in milliseconds.
fn parse_ms(column: &str, field: &str) -> Option<u64> {
    let Some(rest) = field.strip_prefix("2026-01-") else {
        let unit_ms = if column.ends_with("_s") { 1_000 } else { 1 };
        return Some(field.parse::<u64>().ok()? * unit_ms);
    };
    let parts =
        rest.split(['T', ':', '.', 'Z']).map(|part| part.parse::<u64>().unwrap_or_default());
    let units_ms = [DAY_MS, HOUR_MS, MINUTE_MS, 1_000, 1];
    let offset_ms: u64 = parts.zip(units_ms).map(|(count, unit_ms)| count * unit_ms).sum();
    Some(THURSDAY_MS + offset_ms - DAY_MS)
}

fn field<'a>(row: &'a Row, column: &str) -> &'a str {
    row.get(column).map_or("(no such column)", String::as_str)
}

/// Returns a table's rows, sorted by a column. No field of the script needs quotes.
async fn read(center: &Center, table: &str, sorted_by: &str) -> Vec<Row> {
    let disk = &center.env.disk;
    let directory = Path::new(DIRECTORY).join(table).join("c1");
    let mut rows = Vec::new();
    for name in disk.list(&directory).await.unwrap_or_default() {
        let bytes = disk.read(&directory.join(name), FILE_BYTES_MAX).await.unwrap();
        let mut lines = std::str::from_utf8(&bytes).unwrap().lines();
        let header = lines.next().unwrap_or_default();
        for line in lines {
            let fields = line.split(',').map(str::to_owned);
            rows.push(Row::from_iter(header.split(',').map(str::to_owned).zip(fields)));
        }
    }
    rows.sort_by_key(|row| field(row, sorted_by).to_owned());
    rows
}

fn differences(table: &str, rows: &[Row], expected: &[Expected]) -> Vec<String> {
    if rows.len() != expected.len() {
        return vec![format!(
            "export of {table}: the script has {} rows: {rows:?}",
            expected.len()
        )];
    }
    let mut lines = Vec::new();
    for (position, (row, expected)) in rows.iter().zip(expected).enumerate() {
        let mut wrong = Vec::new();
        for (column, text) in &expected.texts {
            if field(row, column) != text.as_str() {
                wrong.push((column, format!("{text:?}")));
            }
        }
        for (column, ms) in &expected.times {
            let found = field(row, column);
            let is_right = match ms {
                Some(ms) => parse_ms(column, found)
                    .is_some_and(|found_ms| found_ms.abs_diff(*ms) <= expected.tolerance_ms),
                None => found.is_empty(),
            };
            if !is_right {
                wrong.push((column, format!("{ms:?} ms")));
            }
        }
        for (column, wanted) in wrong {
            let found = field(row, column);
            let place = format!("export of {table}, row {position}");
            lines.push(format!("{place}: {column} is {found:?}, and the script has {wanted}"));
        }
    }
    lines
}

fn segment(log: &Log, visit: &Visit, now_ms: u64) -> Expected {
    let chat_end_ms = visit.ended_ms.filter(|_| visit.kind == Kind::Chat);
    let met = text(chat_end_ms.and(visit.is_in_time(now_ms)));
    let texts = vec![
        ("conversation_id", visit.conversation_id.clone()),
        ("queue", visit.queue.to_owned()),
        ("agent", visit.agent.to_owned()),
        ("is_first", visit.is_first.to_string()),
        ("is_queued", matches!(visit.kind, Kind::Chat | Kind::Mail).to_string()),
        ("is_abandoned", (visit.ending == Ending::Abandoned).to_string()),
        ("is_transferred", (visit.ending == Ending::Transferred).to_string()),
        ("met_target", met.clone()),
        ("business_met_target", met),
        ("score", text(log.score(visit))),
    ];
    let started_ms = visit.started_ms;
    let mut times = vec![("started_at", Some(started_ms)), ("ended_at", visit.ended_ms)];
    let response_ms = |time: Time| Some(time.between(started_ms, visit.replied_ms?));
    match visit.kind {
        Kind::Chat => times.extend([
            ("wait_ms", visit.accepted_ms.or(visit.ended_ms).map(|end_ms| end_ms - started_ms)),
            ("reply_ms", visit.reply_ms()),
            ("handle_ms", visit.handle_ms()),
            ("wrap_up_ms", visit.handle_ms().and(Some(visit.wrap_up_ms))),
            ("first_response_ms", log.first_response_ms(visit)),
        ]),
        Kind::Mail => times.extend([
            ("first_response_ms", response_ms(Time::Calendar)),
            ("business_first_response_ms", response_ms(Time::Business)),
            ("business_due_at", None),
        ]),
        Kind::Bot | Kind::Resumed => {}
    }
    let tolerance_ms = if visit.kind == Kind::Chat { CHAT_TOLERANCE_MS } else { MAIL_TOLERANCE_MS };
    Expected { texts, times, tolerance_ms }
}

fn tickets(log: &Log, now_ms: u64) -> Vec<Expected> {
    let mut rows = Vec::new();
    for request in &log.requests {
        for (reopenings, period) in request.periods.iter().enumerate() {
            let is_last = period == request.last_period();
            let resolution_ms = |time: Time| request.resolution_ms(time).filter(|_| is_last);
            let texts = vec![
                ("reopenings", reopenings.to_string()),
                ("queue", request.queue.to_owned()),
                ("agent", request.agent.to_owned()),
                ("is_resolved", (period.end != OPEN).to_string()),
                ("met_sla", text(request.meets_sla(now_ms).filter(|_| is_last))),
            ];
            let times = vec![
                ("started_at", Some(period.start)),
                ("ended_at", (period.end != OPEN).then_some(period.end)),
                ("prior_age_s", Some(period.start - request.created_ms())),
                ("resolution_s", resolution_ms(Time::Calendar)),
                ("business_resolution_s", resolution_ms(Time::Business)),
            ];
            rows.push((period.start, Expected { texts, times, tolerance_ms: MAIL_TOLERANCE_MS }));
        }
    }
    rows.sort_by_key(|(started_ms, _)| *started_ms);
    rows.into_iter().map(|(_, row)| row).collect()
}

fn wait(mail: &Visit, now_ms: u64) -> Expected {
    let answered_ms = mail.answered_ms();
    let reply_ms = |time: Time| Some(time.between(mail.started_ms, answered_ms?));
    let texts = vec![
        ("queue", mail.queue.to_owned()),
        ("agent", mail.answerer().to_owned()),
        ("met_target", text(answered_ms.and(mail.is_in_time(now_ms)))),
    ];
    let times = vec![
        ("started_at", Some(mail.started_ms)),
        ("reply_ms", reply_ms(Time::Calendar)),
        ("business_reply_ms", reply_ms(Time::Business)),
        ("due_at", answered_ms.is_none().then(|| Time::due_ms(mail.started_ms))),
    ];
    Expected { texts, times, tolerance_ms: MAIL_TOLERANCE_MS }
}

/// Returns the rows in which agents became ready or stopped being ready.
fn statuses(log: &Log) -> Vec<Expected> {
    let mut rows = Vec::new();
    for (agent, ready) in &log.ready {
        for (status, wall_ms) in [("ready", ready.start), ("not_ready", ready.end)] {
            rows.push(Expected {
                texts: vec![("agent", (*agent).to_owned()), ("status", status.to_owned())],
                times: vec![("changed_at", Some(wall_ms))],
                tolerance_ms: CHAT_TOLERANCE_MS,
            });
        }
    }
    rows
}

/// Returns the row of a survey or a review, which belongs to the last agent who wrote.
fn credited(log: &Log, conversation_id: &str) -> Expected {
    let visit = log.last_written(conversation_id).cloned().unwrap_or_default();
    let texts = vec![("agent", visit.agent.to_owned()), ("queue", visit.queue.to_owned())];
    Expected { texts, times: Vec::new(), tolerance_ms: 0 }
}

/// Schedules the export, which starts at once. Returns the refusal, if there is one.
pub(super) async fn schedule(center: &Center) -> Option<String> {
    let url = DIRECTORY.to_owned();
    let settings = Some(DataExportSettings {
        destination: Some(Destination { url, shared: true, ..Default::default() }),
        interval_ms: HOUR_MS,
        ..Default::default()
    });
    let set = SetDataExportSettingsRequest { settings, ..Default::default() };
    center.admin.call(set).await.err().map(|error| format!("export: {error}"))
}

/// Returns one line for each difference.
pub(super) async fn compare(center: &Center) -> Vec<String> {
    let state = center.admin.call(GetDataExportRequest {}).await;
    let parts = state.as_ref().map_or(&[][..], |state| &state.parts[..]);
    if parts.is_empty() || parts.iter().any(|part| !part.error.is_empty()) {
        return vec![format!("export: it has not succeeded: {state:?}")];
    }
    let log = &center.log;
    let now_ms = center.now_ms();
    let rows = read(center, "segments", "started_at").await;
    let expected = Vec::from_iter(log.visits.iter().map(|visit| segment(log, visit, now_ms)));
    let mut lines = differences("segments", &rows, &expected);

    let rows = read(center, "waits", "started_at").await;
    let mails = log.visits.iter().filter(|visit| visit.kind == Kind::Mail);
    let expected = Vec::from_iter(mails.map(|mail| wait(mail, now_ms)));
    lines.extend(differences("waits", &rows, &expected));

    let mut rows = read(center, "tickets", "started_at").await;
    // The one star has an internal ticket for its follow-up.
    rows.retain(|row| field(row, "is_request") == "true");
    lines.extend(differences("tickets", &rows, &tickets(log, now_ms)));

    // The agents were not ready when they signed in.
    let rows = read(center, "agent_statuses", "changed_at").await;
    let rows = Vec::from_iter(rows.into_iter().skip_while(|row| field(row, "status") != "ready"));
    lines.extend(differences("agent_statuses", &rows, &statuses(log)));

    let rows = read(center, "survey_answers", "answered_at").await;
    let mut expected = Vec::new();
    for (conversation_id, score) in &log.ratings {
        let mut row = credited(log, conversation_id);
        row.texts.extend([("survey_id", conversation_id.clone()), ("score", score.to_string())]);
        expected.push(row);
    }
    lines.extend(differences("survey_answers", &rows, &expected));

    // Sampling decides which conversations have a review.
    let rows = read(center, "reviews", "selected_at").await;
    let reviewed = rows.iter().map(|row| field(row, "conversation_id"));
    let expected = Vec::from_iter(reviewed.map(|id| credited(log, id)));
    lines.extend(differences("reviews", &rows, &expected));
    lines
}

/// Exports, and returns the conversations that then have a survey answer and a review in the files.
async fn surveyed_and_reviewed(center: &Center) -> [Vec<String>; 2] {
    pass(5).await;
    center.admin.call(RunDataExportRequest::default()).await.unwrap();
    pass(10).await;
    let ids = async |table: &str, column: &str| {
        let rows = read(center, table, column).await;
        Vec::from_iter(rows.iter().map(|row| field(row, column).to_owned()))
    };
    [ids("survey_answers", "survey_id").await, ids("reviews", "conversation_id").await]
}

#[tokio::test(start_paused = true)]
async fn erasure_removes_reviews_from_exported_files_and_keeps_scores() {
    let mut center = Box::pin(Center::start(6502)).await;
    center.skip_to(MONDAY_MS + 10 * HOUR_MS);
    center.start_sessions().await;
    let mut ids = Vec::new();
    for customer in ["eve", "fay"] {
        center.open_chat(customer).await;
        center.accept("ann").await;
        center.reply().await;
        center.close(1).await;
        center.rate(4).await;
        let conversation_id = center.log.visits.last().unwrap().conversation_id.clone();
        ids.push(conversation_id.clone());
        let review = CreateReviewRequest { conversation_id, ..Default::default() };
        center.admin.call(review).await.unwrap();
    }
    let kept = vec![ids[1].clone()];
    ids.sort();
    assert_eq!(schedule(&center).await, None);
    assert_eq!(surveyed_and_reviewed(&center).await, [ids.clone(), ids.clone()]);

    let account = "web".to_owned();
    let identity = Identity { account, address: "eve".to_owned(), ..Default::default() };
    let create = CreateCustomerRequest { identities: vec![identity], ..Default::default() };
    let customer_id = center.admin.call(create).await.unwrap().customer_id;
    let reason = "requested".to_owned();
    let erase = EraseCustomerRequest { customer_id, reason, ..Default::default() };
    center.admin.call(erase).await.unwrap();

    assert_eq!(surveyed_and_reviewed(&center).await, [ids, kept]);
    assert_eq!(read(&center, "segments", "started_at").await.len(), 2);
    for table in ["segments", "tickets", "waits", "survey_answers", "reviews"] {
        let rows = format!("{:?}", read(&center, table, "").await).to_lowercase();
        assert!(!rows.contains("fay"), "{table} names a customer: {rows}");
    }
    center.dev.shutdown().await;
}
