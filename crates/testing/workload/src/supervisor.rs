//! The supervisors' pages: wallboards, and a report every minute.

use std::time::Duration;

use console_page::script::{Variables, variables};
use console_page::{Company as _, Page};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use platform::WallClock as _;
use platform::real::SystemClock;
use serde_json::json;
use tokio::time::interval;

use crate::office::Person;

const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The console's default period, which includes today.
const REPORT_DAYS: i64 = 7;

/// Keeps a wallboard open until the task is aborted.
pub async fn show_wallboard(page: Page<Person>) {
    let script = &page.company.script().supervisor;
    page.perform(&page.company.script().open_console, Variables::new()).await;
    tokio::join!(
        page.perform(&script.open_wallboard, Variables::new()),
        page.follow_changes(&|_| {}),
        page.follow(&script.statistics, &|_| {}, &|| {}),
        page.poll(&script.polls),
    );
}

/// Opens the report of the last days every minute, until the task is aborted.
pub async fn read_reports(page: Page<Person>) {
    let mut minutes = interval(REPORT_INTERVAL);
    loop {
        minutes.tick().await;
        let now = Timestamp::from_millisecond(SystemClock.now_ms() as i64).unwrap_or_default();
        let today = now.to_zoned(TimeZone::UTC).date();
        let first = today.saturating_sub((REPORT_DAYS - 1).days());
        let period = json!({"fromDate": first.to_string(), "toDate": today.to_string()});
        page.perform(&page.company.script().supervisor.open_report, variables(period)).await;
    }
}
