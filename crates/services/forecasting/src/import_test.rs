//! Tests of the CSV formats.

use jiff::tz::TimeZone;
use prost::Message as _;

use crate::import::{self, Arrivals};
use crate::series::{DayHistory, SLOTS, Series, parse_day};
use crate::stored::ImportedHistory;

fn read(text: &str) -> Result<Arrivals, String> {
    import::arrivals(text, &TimeZone::get("Europe/Berlin").unwrap())
}

fn day(text: &str, date: &str) -> DayHistory {
    read(text).unwrap().series[&parse_day(date).unwrap()].clone()
}

#[test]
fn wide_columns_add_up_to_half_hours_and_the_last_duplicate_wins() {
    let text = "\u{feff}date,09:00,09:15,09:30\r\n2027-01-04,9,9,9\r\n2027-01-04, 1.5,2,\r\n";
    assert_eq!(read(text).unwrap().duplicate_rows, 1);
    assert_eq!(day(text, "2027-01-04").contacts[18..20], [3.5, 0.0]);
}

#[test]
fn long_rows_are_local_unless_they_have_an_offset() {
    let text = "time,contacts,handle_seconds\n2027-01-04 09:00,7,1\n2027-01-04T08:00Z,1,100\n\
                2027-01-04T09:15,3,200\n2027-01-04T09:20,5,\n";
    let found = day(text, "2027-01-04");
    assert_eq!(read(text).unwrap().duplicate_rows, 1);
    let slot = (found.contacts[18], found.handled[18], found.handle_s[18]);
    assert_eq!(slot, (9.0, 4.0, 700.0));
}

#[test]
fn the_repeated_hour_is_not_doubled_or_halved() {
    let both = "time,contacts\n2026-10-25T02:00+02:00,10\n2026-10-25T02:00+01:00,20\n";
    assert_eq!(day(both, "2026-10-25").contacts[4], 15.0);
    let once = "time,contacts\n2026-10-25T02:00,10\n";
    assert_eq!(day(once, "2026-10-25").contacts[4], 10.0);
}

#[test]
fn invalid_files_are_explained() {
    for (text, problem) in [
        ("", "no rows"),
        ("when,calls\n", "line 1: expected the header"),
        ("time,contacts\nsoon,1\n", "line 2: expected a time"),
        ("time,contacts\n9999-12-31T23:59,1\n", "expected a time"),
        ("time,contacts\n2027-01-04T09:00,NaN\n", "line 2: contacts"),
        ("time,contacts\n2027-01-04T09:00,-1\n", "line 2: contacts"),
        ("date,09:00\n2027-02-30,1\n", "line 2: expected a date"),
        ("date,09:00\n2027-02-03,1,2\n", "3 fields"),
        ("date,09:00,09:10\n2027-02-03,9e4,9e4\n", "more than"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn the_largest_import_fits_in_a_record() {
    let full = DayHistory {
        contacts: [import::CONTACTS_MAX; SLOTS],
        handled: [import::CONTACTS_MAX; SLOTS],
        handle_s: [import::CONTACTS_MAX * import::HANDLE_S_MAX; SLOTS],
    };
    let series: Series = (20_000..20_801).map(|day| (day, full.clone())).collect();
    let record = ImportedHistory { days: import::pack(&series), ..ImportedHistory::default() };
    assert!(record.encoded_len() < 250 * 1_024);
    let unpacked = import::unpack(&record.days);
    assert_eq!(unpacked.first_key_value(), Some((&20_001, &full)));
}
