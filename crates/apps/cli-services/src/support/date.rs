//! Formats and parses UTC timestamps.
//!
//! Every formatted timestamp can be parsed again, so output can be pasted into a command. Durations
//! are formatted in `table`, and calendar arithmetic is in the `platform` crate.

use std::time::Duration;

use jiff::civil::Time;
use platform::clock::day;
use types::time_units::DAY_MS;

/// Formats Unix milliseconds as a timestamp, such as `2026-12-19 08:30:05`. Returns `-` if the
/// value is 0 (unset) or out of range.
pub fn format_timestamp(wall_ms: u64) -> String {
    let Some(day) = day::day_from_unix_ms(wall_ms).filter(|_| wall_ms > 0) else {
        return "-".to_owned();
    };
    let time = Time::midnight().wrapping_add(Duration::from_millis(wall_ms));
    format!("{} {}", day::format_day(day), time.strftime("%H:%M:%S"))
}

/// Parses `2026-12-19`, `2026-12-19T08:30` or `2026-12-19 08:30:05` into Unix milliseconds.
///
/// # Errors
/// Returns a message that shows the accepted formats if `text` matches none of them.
pub fn parse_timestamp(text: &str) -> Result<u64, String> {
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let wall_ms = day::parse_day(date).zip(parse_time_of_day(time));
    wall_ms
        .map(|(day, ms)| u64::from(day) * DAY_MS + ms)
        .ok_or_else(|| "expected a UTC time such as 2026-12-19 or 2026-12-19T08:30".to_owned())
}

/// Parses a UTC time at which something is to happen, such as `2026-12-19T08:30`.
///
/// # Errors
/// Refuses a date alone, because midnight in UTC is on another day in many time zones.
pub fn parse_instant(text: &str) -> Result<u64, String> {
    let wall_ms = parse_timestamp(text).ok().filter(|_| text.contains(['T', ' ']));
    wall_ms.ok_or_else(|| "expected a UTC date and time, such as 2026-12-19T08:30".to_owned())
}

/// Parses `08:30` or `08:30:05` into milliseconds since midnight.
fn parse_time_of_day(text: &str) -> Option<u64> {
    let text = text.trim_end_matches('Z');
    let time = ["%H:%M", "%H:%M:%S"].into_iter().find_map(|format| {
        let time = Time::strptime(format, text).ok()?;
        // `strptime` also accepts single digits and leap seconds.
        (time.strftime(format).to_string() == text).then_some(time)
    })?;
    u64::try_from(time.duration_since(Time::midnight()).as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_alone_is_not_an_instant() {
        assert_eq!(parse_instant("2026-12-19T08:30"), Ok(1_797_669_000_000));
        assert!(parse_instant("2026-12-19").unwrap_err().contains("date and time"));
    }

    #[test]
    fn timestamps_round_trip_and_errors_show_format() {
        let wall_ms = 1_797_669_005_000;
        assert_eq!(format_timestamp(wall_ms), "2026-12-19 08:30:05");
        assert_eq!(parse_timestamp(&format_timestamp(wall_ms)), Ok(wall_ms));
        assert_eq!(parse_timestamp("2026-12-19T08:30"), Ok(wall_ms - 5_000));
        assert_eq!(parse_timestamp("2026-12-19"), Ok(wall_ms - 30_605_000));
        assert_eq!(format_timestamp(0), "-");
        for invalid in [
            "",
            "today",
            "2026-13-01",
            "2026-12-19T8:30",
            "2026-12-19T24:00",
            "2026-12-19T23:59:60",
        ] {
            assert!(parse_timestamp(invalid).unwrap_err().contains("2026-12-19T08:30"));
        }
    }
}
