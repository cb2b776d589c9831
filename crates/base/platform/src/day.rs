//! Conversions between UTC day numbers (days since 1970-01-01) and `YYYY-MM-DD` text.
//!
//! Each day has exactly one text form, and parsing rejects any other text. The `storage` crate uses
//! these dates in file names. Times of day are formatted in `cli`.

const DAY_MS: u64 = 86_400_000;

/// Returns the UTC day that contains `wall_ms` (Unix time in milliseconds), or `None` if the day
/// number overflows a `u16`, which happens in 2149.
pub fn day_from_unix_ms(wall_ms: u64) -> Option<u16> {
    u16::try_from(wall_ms / DAY_MS).ok()
}

/// Formats `day` as `YYYY-MM-DD`.
pub fn format_day(day: u16) -> String {
    let (year, month, day) = civil_from_day(day);
    format!("{year:04}-{month:02}-{day:02}")
}

/// Parses a `YYYY-MM-DD` date into a day number. Returns `None` if the text is not a valid date in
/// exactly that format.
pub fn parse_day(text: &str) -> Option<u16> {
    let mut parts = text.splitn(3, '-').map(|part| part.parse::<u32>().ok());
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    day_from_civil(year, month, day).filter(|day| format_day(*day) == text)
}

/// Converts a day number to (year, month, day of month), using the 400-year Gregorian cycle with
/// years starting in March.
fn civil_from_day(day: u16) -> (u32, u32, u32) {
    let days = u32::from(day) + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 {
        from_march + 3
    } else {
        from_march - 9
    };
    (400 * era + year_of_era + u32::from(month <= 2), month, day)
}

/// Converts a date to a day number; the inverse of [`civil_from_day`]. An invalid date such as February 30
/// maps to a different day, which the caller detects by formatting the result.
fn day_from_civil(year: u32, month: u32, day: u32) -> Option<u16> {
    let year = year.checked_sub(u32::from(month <= 2))?;
    let (era, year_of_era) = (year / 400, year % 400);
    let from_march = (month.checked_add(9)?) % 12;
    let day_of_year = ((153 * from_march + 2) / 5).checked_add(day.checked_sub(1)?)?;
    let day_of_era =
        (365 * year_of_era + year_of_era / 4 - year_of_era / 100).checked_add(day_of_year)?;
    let days = era.checked_mul(146_097)?.checked_add(day_of_era)?;
    u16::try_from(days.checked_sub(719_468)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_round_trip_and_invalid_dates_are_rejected() {
        for (day, text) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (20_784, "2026-11-27"),
        ] {
            assert_eq!(format_day(day), text);
        }
        for day in 0..=u16::MAX {
            assert_eq!(parse_day(&format_day(day)), Some(day));
        }
        for invalid in ["", "2026-02-30", "2026-1-01", "1969-12-31", "2026-01-01-1"] {
            assert_eq!(parse_day(invalid), None, "{invalid}");
        }
    }
}
