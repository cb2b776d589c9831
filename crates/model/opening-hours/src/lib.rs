//! Opening hours and agent shifts, defined as weekly local times in a time zone.
//!
//! `Zone` converts between instants and local time. `Hours` holds the weekly periods and date
//! exceptions of one queue or shift pattern. `Roster` assigns shift patterns to agents. The `acd`
//! crate decides what a closed queue or an ending shift means for routing, and `cell::actors`
//! decides when to check.
//!
//! All functions are pure: they depend only on their arguments and the bundled time zone database,
//! and never read a clock or a file. Instants are Unix milliseconds. No input causes a panic, and
//! every search is bounded.
//!
//! # Period boundaries and daylight saving time (DST)
//!
//! Every period is half-open: it includes its start and excludes its end. Each boundary is a local
//! time that maps to exactly one instant:
//! - A local time that a DST change skips maps to the instant of the change.
//! - A local time that occurs twice maps to its first occurrence.
//!
//! A period that ends at 14:00 and one that starts at 14:00 therefore meet without a gap or overlap
//! on every day in every zone. Durations follow local time: an eight-hour night shift lasts seven
//! hours when the clocks go forward and nine when they go back.

mod business_time;
mod hours;
#[cfg(test)]
mod hours_test;
mod parser;
mod roster;
#[cfg(test)]
mod roster_test;
mod words;
mod zone;

pub use business_time::BusinessTime;
pub use hours::{DATES_MAX, Hours, OpeningState, RULES_MAX};
pub use parser::{HoursError, PERIODS_MAX, RANGE_DAYS_MAX};
pub use roster::{Roster, RosterFull, ScheduleWarning, ShiftStatus, WorkingTimeLimits};
pub use zone::{LocalTime, UnknownZone, Zone};
