//! Reads history and holidays from CSV, and packs imported history into a record.

use std::collections::BTreeMap;

use csv::StringRecord;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use crate::forecasting::intervals;
use crate::forecasting::series::{
    self, Day, DayHistory, SLOT_MINUTES, SLOTS, Series, Slots, total,
};
use crate::forecasting::stored::ImportedDay;

/// With the limits on values, this many days fit in one record of 256 KiB.
const DAYS_MAX: usize = 800;
pub(crate) const CONTACTS_MAX: f64 = 100_000.0;
pub(crate) const HANDLE_S_MAX: f64 = 14_400.0;
/// The most days in one file, which bounds the memory that it takes.
const FILE_DAYS_MAX: usize = 4_000;
/// The length of the day on which the clocks go forward.
const SHORT_DAY: SignedDuration = SignedDuration::from_hours(23);
/// Next to this many conversations, an empty half hour is not chance.
const BUSY_CONTACTS: f64 = 10.0;
/// A half hour with less than this share of both of its neighbors is nearly empty.
const NEARLY_EMPTY_SHARE: f64 = 0.1;
const DAILY_TOTALS: &str = "a total for a whole day does not say when the customers write; export \
    the history by the hour or less, or add some such days to the file";

/// The contents of a file.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    pub series: Series,
    /// The number of rows that a later row with the same time replaced.
    pub duplicate_rows: u32,
    /// The number of rows that were spread over several half hours.
    pub spread_rows: u32,
}

/// The conversations of one interval, and their average handle time, or 0 if it is unknown.
#[derive(Clone, Copy)]
struct Row {
    contacts: f64,
    handle_s: f64,
}

impl Row {
    /// Returns a share of the row, as [`series::record`] takes it.
    fn share(self, share: f64) -> [f64; 3] {
        let contacts = self.contacts * share;
        let handled = if self.handle_s > 0.0 { contacts } else { 0.0 };
        [contacts, handled, handled * self.handle_s]
    }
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
    /// One row per day. Each entry is a column, a slot, and the share of the column in that slot.
    Wide(Vec<(usize, usize, f64)>),
}

/// Returns the layout of a header that has a time of day in each column but the first.
fn wide_layout(times: &[&str]) -> Option<Layout> {
    let minute = |name: &&str| name.parse::<Time>().ok().map(series::minute_of);
    let minutes: Vec<u64> = times.iter().map(minute).collect::<Option<_>>()?;
    let mut columns: Vec<(u64, usize)> = minutes.into_iter().zip(1..).collect();
    columns.sort_unstable();
    let starts: Vec<u64> = columns.iter().map(|(start, _)| *start).collect();
    let mut cells = Vec::new();
    for ((start, column), length) in columns.into_iter().zip(intervals::lengths(&starts, false)) {
        for (offset, share) in intervals::parts(start, length) {
            cells.push((column, ((start + offset) / SLOT_MINUTES) as usize % SLOTS, share));
        }
    }
    Some(Layout::Wide(cells))
}

fn layout(header: &StringRecord) -> Result<Layout, String> {
    let names: Vec<&str> = header.iter().collect();
    let layout = match names.as_slice() {
        ["time" | "date", "contacts"] | ["time" | "date", "contacts", "handle_seconds"] => {
            Some(Layout::Long)
        }
        ["date", "00:00"] => return Err(DAILY_TOTALS.to_owned()),
        ["date", times @ ..] if !times.is_empty() => wide_layout(times),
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

/// Moves the rows that stand for a whole day to `totals`: those that are alone on their day and at
/// midnight, locally or in UTC, or all of them if no two are on one day.
fn take_daily_totals(
    rows: &mut BTreeMap<Timestamp, Row>,
    zone: &TimeZone,
    totals: &mut BTreeMap<Day, Row>,
) {
    let starts: Vec<Timestamp> = rows.keys().copied().collect();
    let is_apart = |pair: &[Timestamp]| pair[1].duration_since(pair[0]) >= SHORT_DAY;
    let is_daily_file = starts.len() > 1 && starts.windows(2).all(is_apart);
    for (at, start) in starts.iter().enumerate() {
        let local = zone.to_datetime(*start);
        let times = [local, TimeZone::UTC.to_datetime(*start)];
        let midnight = times.into_iter().find(|time| time.time() == Time::midnight());
        let previous = at.checked_sub(1).map(|before| zone.to_datetime(starts[before]));
        let neighbors = starts.get(at..at + 2).or(starts.get(at.saturating_sub(1)..at + 1));
        let is_alone = previous.is_none_or(|time| time.date() != local.date())
            && neighbors.is_some_and(|pair| pair.len() == 1 || is_apart(pair));
        if is_daily_file || (is_alone && midnight.is_some()) {
            let (day, _) = series::position(midnight.unwrap_or(local));
            totals.extend(rows.remove(start).map(|row| (day, row)));
        }
    }
}

impl Arrivals {
    /// Returns the half hours, such as `09:30`, that are nearly empty between two busy ones on some
    /// weekday. That is the mark of hourly totals in a file that also has rows for the half hours.
    pub(crate) fn nearly_empty_times(&self) -> Vec<String> {
        let weekdays = self.weekday_totals();
        let is_dip = |slot: &usize| {
            weekdays.iter().any(|contacts| {
                let around = contacts[slot - 1].min(contacts[slot + 1]);
                around >= BUSY_CONTACTS && contacts[*slot] < NEARLY_EMPTY_SHARE * around
            })
        };
        let time = |slot: usize| format!("{:02}:{:02}", slot / 2, slot % 2 * 30);
        (1..SLOTS - 1).filter(is_dip).map(time).collect()
    }

    /// Adds up the conversations of the days that fall on each weekday.
    fn weekday_totals(&self) -> [Slots; 7] {
        let mut weekdays = [[0.0; SLOTS]; 7];
        for (day, history) in &self.series {
            for (slot, contacts) in history.contacts.iter().enumerate() {
                weekdays[day.rem_euclid(7) as usize][slot] += contacts;
            }
        }
        weekdays
    }

    fn check_size(&self) -> Result<(), String> {
        if self.series.len() > FILE_DAYS_MAX {
            return Err(format!("a file may have at most {FILE_DAYS_MAX} days"));
        }
        Ok(())
    }

    /// Adds each row to the half hours that its interval overlaps.
    fn add_intervals(
        &mut self,
        rows: &BTreeMap<Timestamp, Row>,
        zone: &TimeZone,
    ) -> Result<(), String> {
        let minute = |start: &Timestamp| (start.as_second().unsigned_abs() + 30) / 60;
        let starts: Vec<u64> = rows.keys().map(minute).collect();
        let last_date = rows.keys().next_back().map(|start| zone.to_datetime(*start).date());
        for ((&start, row), length) in rows.iter().zip(intervals::lengths(&starts, true)) {
            let local = zone.to_datetime(start);
            // A file in local time has the repeated hour only once, so it is not averaged.
            let later = zone.to_ambiguous_timestamp(local).later();
            let has_both = later.is_ok_and(|later| rows.contains_key(&later));
            let folding = if has_both { zone } else { &TimeZone::UTC };
            let parts = intervals::parts(series::minute_of(local.time()), length);
            self.spread_rows += u32::from(parts.len() > 1);
            for (offset, share) in parts {
                let time = zone.to_datetime(start + SignedDuration::from_mins(offset as i64));
                // The end of the last interval must not replace the whole day after the file.
                if Some(time.date()) <= last_date {
                    series::record(&mut self.series, folding, time, row.share(share));
                }
            }
            self.check_size()?;
        }
        Ok(())
    }

    /// Spreads each daily total as the file's other days of the same weekday are spread, or else as
    /// all of them are. A day that also has intervals keeps those.
    fn add_daily_totals(&mut self, totals: &BTreeMap<Day, Row>) -> Result<(), String> {
        let weekdays = self.weekday_totals();
        let all: Slots = std::array::from_fn(|slot| weekdays.iter().map(|day| day[slot]).sum());
        for (&day, row) in totals {
            let mut patterns = [&weekdays[day.rem_euclid(7) as usize], &all].into_iter();
            let pattern = patterns.find(|pattern| total(pattern.as_slice()) > 0.0);
            let pattern = pattern.ok_or(DAILY_TOTALS)?;
            let sum = total(pattern);
            let values = pattern.map(|contacts| row.share(contacts / sum));
            self.series.entry(day).or_insert_with(|| DayHistory {
                contacts: values.map(|value| value[0]),
                handled: values.map(|value| value[1]),
                handle_s: values.map(|value| value[2]),
            });
            self.spread_rows += 1;
            self.check_size()?;
        }
        Ok(())
    }
}

/// Parses history in either format. Intervals that are shorter than a half hour are added up, and
/// longer ones are spread. A missing row has no conversations.
pub(crate) fn arrivals(text: &str, zone: &TimeZone) -> Result<Arrivals, String> {
    let mut found = Arrivals::default();
    let mut format = None;
    let mut rows = BTreeMap::new();
    let mut totals = BTreeMap::new();
    read_rows(text, |row| {
        let cell = |at| row.get(at).unwrap_or_default();
        let contacts = |at| number(cell(at), "contacts", CONTACTS_MAX);
        let is_duplicate = match &format {
            None => return layout(row).map(|layout| format = Some(layout)),
            Some(Layout::Long) => {
                let handle_s = number(cell(2), "handle_seconds", HANDLE_S_MAX)?;
                let values = Row { contacts: contacts(1)?, handle_s };
                match series::parse_day(cell(0)) {
                    Some(day) => totals.insert(day, values).is_some(),
                    None => rows.insert(instant(cell(0), zone)?, values).is_some(),
                }
            }
            Some(Layout::Wide(cells)) => {
                let mut day = DayHistory::default();
                for &(column, slot, share) in cells {
                    day.contacts[slot] += share * contacts(column)?;
                }
                found.spread_rows += u32::from(cells.iter().any(|part| part.2 < 1.0));
                found.series.insert(date(cell(0))?, day).is_some()
            }
        };
        found.duplicate_rows += u32::from(is_duplicate);
        found.check_size()
    })?;
    take_daily_totals(&mut rows, zone, &mut totals);
    found.add_intervals(&rows, zone)?;
    found.add_daily_totals(&totals)?;
    let mut slots = found.series.values().flat_map(|day| &day.contacts);
    if slots.any(|contacts| *contacts > CONTACTS_MAX) {
        return Err(format!("a half hour has more than {CONTACTS_MAX} contacts"));
    }
    if found.series.is_empty() {
        return Err("the file has no rows of data".to_owned());
    }
    Ok(found)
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
