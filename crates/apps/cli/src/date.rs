//! Formats and parses UTC timestamps.
//!
//! Every formatted timestamp can be parsed again, so output can be pasted into a command. Durations
//! are formatted in `table`, and calendar arithmetic is in the `platform` crate.

use platform::day;

/// The number of milliseconds in a day.
pub const DAY_MS: u64 = 86_400_000;

/// Formats Unix milliseconds as a date, such as `2026-12-19`. Returns `-` if the date is out of
/// range.
pub fn day(wall_ms: u64) -> String {
    day::day_from_unix_ms(wall_ms).map_or_else(|| "-".to_owned(), day::format_day)
}

/// Formats Unix milliseconds as a timestamp, such as `2026-12-19 08:30:05`. Returns `-` if the
/// value is 0 (unset) or out of range.
pub fn format_timestamp(wall_ms: u64) -> String {
    let Some(day) = day::day_from_unix_ms(wall_ms).filter(|_| wall_ms > 0) else {
        return "-".to_owned();
    };
    let seconds = wall_ms % DAY_MS / 1_000;
    let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    let day = day::format_day(day);
    format!("{day} {hour:02}:{minute:02}:{second:02}")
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

/// Parses `08:30` or `08:30:05` into milliseconds since midnight.
fn parse_time_of_day(time: &str) -> Option<u64> {
    let parts = time.trim_end_matches('Z').split(':');
    let number = |part: &str| match part.len() {
        2 if part.bytes().all(|letter| letter.is_ascii_digit()) => part.parse::<u64>().ok(),
        _ => None,
    };
    let parts: Vec<u64> = parts.map(number).collect::<Option<_>>()?;
    let (hour, minute, second) = match parts[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let is_time = hour < 24 && minute < 60 && second < 60;
    is_time.then_some((hour * 3_600 + minute * 60 + second) * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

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
        ] {
            assert!(
                parse_timestamp(invalid)
                    .unwrap_err()
                    .contains("2026-12-19T08:30")
            );
        }
    }
}
