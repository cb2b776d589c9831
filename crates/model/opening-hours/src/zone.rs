//! Time zones: conversion between instants and local time.
//!
//! Invariant: the conversion from local time is monotonic. A later local time never maps to an
//! earlier instant, even across a DST change.

use std::fmt;

use jiff::civil::Date;
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp, Unit};

/// Number of minutes in a day of local time.
pub(crate) const MINUTES_PER_DAY: u32 = 1_440;

/// Maximum number of zone transitions to search for the one that skips a local time. Some
/// transitions change only the abbreviation and not the offset.
const TRANSITIONS_MAX: usize = 4;

/// A time zone from the bundled tz database. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone(TimeZone);

/// The time zone name is not in the tz database.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown time zone {name:?}; use {suggestion}")]
pub struct UnknownZone {
    /// The name that was not found.
    pub name: String,
    /// A suggested replacement: a zone with the same city name, or a generic example.
    pub suggestion: String,
}

/// A local date and time for display, formatted as `2026-11-23 08:00 +08:00`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalTime {
    /// The calendar year.
    pub year: i16,
    /// The month, from 1 to 12.
    pub month: u8,
    /// The day of the month, starting at 1.
    pub day: u8,
    /// The hour, from 0 to 23.
    pub hour: u8,
    /// The minute, from 0 to 59.
    pub minute: u8,
    /// The offset from UTC in minutes, positive east of Greenwich.
    pub offset_min: i16,
}

impl Zone {
    /// Looks up a zone by its case-insensitive IANA name, such as `Europe/Berlin`.
    pub fn named(name: &str) -> Result<Self, UnknownZone> {
        let zone = TimeZoneDatabase::bundled().get(name).ok();
        let known = zone.filter(|zone| !zone.is_unknown());
        known.map(Self).ok_or_else(|| UnknownZone {
            name: name.to_owned(),
            suggestion: suggest_by_city(name)
                .unwrap_or_else(|| "an IANA name such as \"Europe/Berlin\"".into()),
        })
    }

    /// Returns the names of all zones, in unspecified order.
    pub fn names() -> impl Iterator<Item = String> {
        let names: Vec<String> =
            TimeZoneDatabase::bundled().available().map(|name| name.as_str().to_owned()).collect();
        names.into_iter()
    }

    /// Returns the zone's IANA name.
    pub fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// Returns the local time at `at_ms` (Unix milliseconds). Instants after the year 9999 are
    /// clamped to the end of that year.
    pub fn local(&self, at_ms: u64) -> LocalTime {
        let at = timestamp(at_ms);
        let offset = self.0.to_offset(at);
        let wall = offset.to_datetime(at);
        LocalTime {
            year: wall.year(),
            month: wall.month().unsigned_abs(),
            day: wall.day().unsigned_abs(),
            hour: wall.hour().unsigned_abs(),
            minute: wall.minute().unsigned_abs(),
            // An offset is at most 26 hours, so the conversion cannot fail.
            offset_min: i16::try_from(offset.seconds() / 60).unwrap_or(0),
        }
    }

    /// Returns the local date at `at_ms` (Unix milliseconds).
    pub(crate) fn date(&self, at_ms: u64) -> Date {
        self.0.to_datetime(timestamp(at_ms)).date()
    }

    /// Converts a local time, given as `minute` minutes after midnight on `date`, to Unix
    /// milliseconds. Values of a day or more roll over into the following days.
    ///
    /// A local time that a DST change skips maps to the instant of the change, and one that occurs
    /// twice maps to its first occurrence. Returns `None` before 1970 or after the year 9999.
    pub(crate) fn instant(&self, date: Date, minute: u32) -> Option<u64> {
        let date = add_days_to(date, minute / MINUTES_PER_DAY)?;
        let (hour, minute) = (minute % MINUTES_PER_DAY / 60, minute % 60);
        let wall = date.at(i8::try_from(hour).ok()?, i8::try_from(minute).ok()?, 0, 0);
        let found = self.0.to_ambiguous_timestamp(wall);
        let offset = found.offset();
        let earlier = found.earlier().ok()?;
        let at = match offset {
            AmbiguousOffset::Gap { after, .. } => {
                let mut changes = self.0.following(earlier).take(TRANSITIONS_MAX);
                changes.find(|change| change.offset() == after)?.timestamp()
            }
            AmbiguousOffset::Unambiguous { .. } | AmbiguousOffset::Fold { .. } => earlier,
        };
        u64::try_from(at.as_millisecond()).ok()
    }
}

impl fmt::Display for LocalTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.offset_min < 0 { '-' } else { '+' };
        let ahead = self.offset_min.unsigned_abs();
        write!(
            f,
            "{:04}-{:02}-{:02} {:02}:{:02} {sign}{:02}:{:02}",
            self.year,
            self.month,
            self.day,
            self.hour,
            self.minute,
            ahead / 60,
            ahead % 60
        )
    }
}

/// Returns the date `days` days after `date`, or `None` on overflow.
pub(crate) fn add_days_to(date: Date, days: u32) -> Option<Date> {
    match days {
        0 => Some(date),
        1 => date.tomorrow().ok(),
        _ => date.checked_add(Span::new().try_days(days).ok()?).ok(),
    }
}

/// Returns the Monday of the week that contains `date`.
pub(crate) fn monday_of(date: Date) -> Option<Date> {
    let days = i32::from(date.weekday().to_monday_zero_offset());
    date.checked_sub(Span::new().try_days(days).ok()?).ok()
}

/// Returns the number of days from `first` to `last`, which is negative if `last` is earlier.
pub(crate) fn days_between(first: Date, last: Date) -> i32 {
    first.until((Unit::Day, last)).map_or(i32::MAX, |span| span.get_days())
}

fn timestamp(at_ms: u64) -> Timestamp {
    let at = i64::try_from(at_ms).ok();
    at.and_then(|at| Timestamp::from_millisecond(at).ok()).unwrap_or(Timestamp::MAX)
}

/// Returns the quoted name of a zone whose city matches the last segment of `name`. This catches
/// common mistakes such as `Berlin` and `CN/Shanghai`.
fn suggest_by_city(name: &str) -> Option<String> {
    let last = |name: &str| {
        let part = name.rsplit('/').next().unwrap_or_default();
        part.replace([' ', '-'], "_").to_ascii_lowercase()
    };
    let city = last(name);
    let mut same: Vec<String> = Zone::names().filter(|zone| last(zone) == city).collect();
    same.sort_by_key(|zone| (!zone.contains('/'), zone.clone()));
    same.first().map(|zone| format!("{zone:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_zone_error_suggests_zone_with_same_city() {
        let error_message = |name| Zone::named(name).unwrap_err().to_string();
        assert_eq!(
            error_message("Shanghai"),
            "unknown time zone \"Shanghai\"; use \"Asia/Shanghai\""
        );
        assert_eq!(
            error_message("USA/New York"),
            "unknown time zone \"USA/New York\"; use \"America/New_York\""
        );
        assert_eq!(
            error_message("+08:00"),
            "unknown time zone \"+08:00\"; use an IANA name such as \"Europe/Berlin\""
        );
        assert!(Zone::named("Etc/Unknown").is_err());
    }

    #[test]
    fn formats_instant_in_local_time() {
        let at_ms = 1_795_392_000_000; // 2026-11-23 00:00 UTC
        let shown = |name| Zone::named(name).unwrap().local(at_ms).to_string();
        assert_eq!(shown("asia/shanghai"), "2026-11-23 08:00 +08:00");
        assert_eq!(shown("America/St_Johns"), "2026-11-22 20:30 -03:30");
        let local = Zone::named("Asia/Shanghai").unwrap().local(at_ms);
        assert_eq!(local.offset_min, 480);
    }

    #[test]
    fn far_future_instant_is_clamped() {
        for name in ["Asia/Shanghai", "America/New_York", "UTC"] {
            assert!(Zone::named(name).unwrap().local(u64::MAX).year >= 9999);
        }
    }
}
