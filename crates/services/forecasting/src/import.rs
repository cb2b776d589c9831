//! Reads history and holidays from CSV, and packs imported history into a record.

use std::collections::BTreeMap;

use csv::StringRecord;
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;

use crate::series::{self, Day, DayHistory, SLOTS, Series};
use crate::stored::ImportedDay;

/// With the limits on values, this many days fit in one record of 256 KiB.
pub(crate) const DAYS_MAX: usize = 800;
pub(crate) const CONTACTS_MAX: f64 = 100_000.0;
pub(crate) const HANDLE_S_MAX: f64 = 14_400.0;
/// The most days in one file, which bounds the memory that it takes.
const FILE_DAYS_MAX: usize = 4_000;

/// The contents of a file.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    pub series: Series,
    /// The number of rows that a later row with the same time replaced.
    pub duplicate_rows: u32,
}

/// Passes each row, including the header, to `read`, and adds the line number to its error.
fn read_rows(
    text: &str,
    mut read: impl FnMut(&StringRecord) -> Result<(), String>,
) -> Result<(), String> {
    let mut reader = csv::ReaderBuilder::new();
    reader.has_headers(false).trim(csv::Trim::All);
    for row in reader.from_reader(text.as_bytes()).records() {
        let row = row.map_err(|error| error.to_string())?;
        let line = row.position().map_or(0, csv::Position::line);
        read(&row).map_err(|problem| format!("line {line}: {problem}"))?;
    }
    Ok(())
}

fn date(text: &str) -> Result<Day, String> {
    series::parse_day(text).ok_or_else(|| "expected a date such as 2027-02-06".to_owned())
}

/// Parses a number from 0 to `max`. An empty cell is 0.
fn number(text: &str, what: &str, max: f64) -> Result<f64, String> {
    let value = if text.is_empty() { "0" } else { text }.parse().ok();
    let value = value.filter(|value| (0.0..=max).contains(value));
    value.ok_or_else(|| format!("{what} must be a number from 0 to {max}"))
}

enum Layout {
    /// One row per interval.
    Long,
    /// One row per day, with the slot of each column.
    Wide(Vec<usize>),
}

fn layout(header: &StringRecord) -> Result<Layout, String> {
    let names: Vec<&str> = header.iter().collect();
    let slot = |name: &&str| name.parse::<Time>().ok().map(series::slot_of);
    let layout = match names.as_slice() {
        ["time", "contacts"] | ["time", "contacts", "handle_seconds"] => Some(Layout::Long),
        ["date", times @ ..] if !times.is_empty() => {
            let slots: Option<_> = times.iter().map(slot).collect();
            slots.map(Layout::Wide)
        }
        _ => None,
    };
    let expected = "expected the header time,contacts[,handle_seconds] or date,00:00,00:30,...";
    layout.ok_or_else(|| expected.to_owned())
}

/// Parses an instant, or a local time in `zone`.
fn instant(text: &str, zone: &TimeZone) -> Result<Timestamp, String> {
    let local = || zone.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    let instant = text.parse().ok().or_else(local);
    let instant = instant.filter(|instant| series::is_supported(zone.to_datetime(*instant).date()));
    instant.ok_or_else(|| "expected a time such as 2027-02-06T14:30".to_owned())
}

/// Parses history in either format. Intervals that are shorter than a half hour are added up.
pub(crate) fn arrivals(text: &str, zone: &TimeZone) -> Result<Arrivals, String> {
    let mut found = Arrivals::default();
    let mut format = None;
    let mut rows = BTreeMap::new();
    let too_long = || format!("a file may have at most {FILE_DAYS_MAX} days");
    read_rows(text, |row| {
        let cell = |at| row.get(at).unwrap_or_default();
        let contacts = |at| number(cell(at), "contacts", CONTACTS_MAX);
        let is_duplicate = match &format {
            None => return layout(row).map(|layout| format = Some(layout)),
            Some(Layout::Long) => {
                let values = (contacts(1)?, number(cell(2), "handle_seconds", HANDLE_S_MAX)?);
                rows.insert(instant(cell(0), zone)?, values).is_some()
            }
            Some(Layout::Wide(slots)) => {
                let mut day = DayHistory::default();
                for (at, slot) in slots.iter().enumerate() {
                    day.contacts[*slot] += contacts(at + 1)?;
                }
                found.series.insert(date(cell(0))?, day).is_some()
            }
        };
        found.duplicate_rows += u32::from(is_duplicate);
        match found.series.len() > FILE_DAYS_MAX {
            true => Err(too_long()),
            false => Ok(()),
        }
    })?;
    for (&instant, &(contacts, handle_s)) in &rows {
        let time = zone.to_datetime(instant);
        // A file in local time has the repeated hour only once, so it is not averaged.
        let later = zone.to_ambiguous_timestamp(time).later();
        let has_both = later.is_ok_and(|later| rows.contains_key(&later));
        let zone = if has_both { zone } else { &TimeZone::UTC };
        let handled = if handle_s > 0.0 { contacts } else { 0.0 };
        let values = [contacts, handled, handled * handle_s];
        series::record(&mut found.series, zone, time, values);
        if found.series.len() > FILE_DAYS_MAX {
            return Err(too_long());
        }
    }
    let mut slots = found.series.values().flat_map(|day| &day.contacts);
    if slots.any(|contacts| *contacts > CONTACTS_MAX) {
        return Err(format!("a half hour has more than {CONTACTS_MAX} contacts"));
    }
    match found.series.is_empty() {
        true => Err("the file has no rows of data".to_owned()),
        false => Ok(found),
    }
}

/// Parses rows of a date and an optional name, with an optional header that starts with `date`.
pub(crate) fn holidays(text: &str) -> Result<BTreeMap<Day, String>, String> {
    let mut holidays = BTreeMap::new();
    read_rows(text, |row| {
        let cell = |at| row.get(at).unwrap_or_default();
        if cell(0) != "date" {
            holidays.insert(date(cell(0))?, cell(1).to_owned());
        }
        Ok(())
    })?;
    Ok(holidays)
}

/// Packs the newest [`DAYS_MAX`] days.
pub(crate) fn pack(series: &Series) -> Vec<ImportedDay> {
    let newest = series.iter().skip(series.len().saturating_sub(DAYS_MAX));
    let pack = |(&day, history): (&Day, &DayHistory)| {
        let mean_s =
            |slot: usize| history.handle_s[slot] / history.handled[slot].max(f64::MIN_POSITIVE);
        ImportedDay {
            day,
            contacts_hundredths: history
                .contacts
                .map(|count| (count * 100.0).round() as u32)
                .into(),
            handle_s: (0..SLOTS).map(|slot| mean_s(slot).round() as u32).collect(),
        }
    };
    newest.map(pack).collect()
}

pub(crate) fn unpack(days: &[ImportedDay]) -> Series {
    let unpack = |packed: &ImportedDay| {
        let mut day = DayHistory::default();
        let values = packed.contacts_hundredths.iter().zip(&packed.handle_s);
        for (slot, (&hundredths, &handle_s)) in values.take(SLOTS).enumerate() {
            let contacts = f64::from(hundredths) / 100.0;
            day.contacts[slot] = contacts;
            day.handled[slot] = if handle_s > 0 { contacts } else { 0.0 };
            day.handle_s[slot] = contacts * f64::from(handle_s);
        }
        (packed.day, day)
    };
    days.iter().map(unpack).collect()
}
