//! How long each class of data is kept: one record in the control group.
//!
//! A record that belongs to a class stores the class and the *start* of its period in place of an
//! expiry, so a change of the period applies to existing data. Such a value lies two million years
//! ahead, and code that takes it for a time deletes nothing.
//!
//! Invariant: the local replica may be stale, so it only tells whether to look closer. Nothing is
//! deleted until the control group's leader has confirmed the period.

use std::ops::Range;

use prost::Message as _;
use records::{Key, Query, QueryResult, Records};
use types::time_units::DAY_MS;

/// The position of the class in an expiry. The start of the period is below it.
const CLASS_SHIFT: u32 = 56;
const DEFAULT_PURGE_HOURS: u32 = 24;

/// Data that shares a retention period. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataClass {
    /// Resolved and merged tickets, archived conversations, and the records that describe them. A
    /// ticket and its transcripts have the same text, so they share a period.
    Tickets = 2,
    /// Customer profiles.
    Profiles = 3,
    /// The files of conversations and tickets.
    Files = 4,
    /// The history that reports are computed from.
    Reports = 5,
    /// Audit entries.
    Audit = 6,
    /// Reviews, training, incidents and schedules, which have the period of [`Self::Reports`]. A node
    /// of 0.3.0 does not know this class, and so deletes none of it.
    Operations = 7,
}

impl DataClass {
    /// Every class that has a setting of its own.
    pub const ALL: [Self; 5] =
        [Self::Tickets, Self::Profiles, Self::Files, Self::Reports, Self::Audit];
    /// The values of `expires_at_ms` that are times, and belong to no class.
    pub const FIXED_EXPIRIES: Range<u64> = 1..1 << CLASS_SHIFT;

    /// Returns the `expires_at_ms` of a record whose period starts at `start_wall_ms`. A later start
    /// gives a greater value.
    pub fn expiry(self, start_wall_ms: u64) -> u64 {
        ((self as u64) << CLASS_SHIFT) + start_wall_ms.min((1 << CLASS_SHIFT) - 1)
    }

    /// Returns true if an `expires_at_ms` comes from this class's [`Self::expiry`].
    pub fn owns(self, expiry: u64) -> bool {
        expiry >> CLASS_SHIFT == self as u64
    }
}

/// The retention periods in days, where 0 means forever.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Retention {
    /// The period of [`DataClass::Tickets`].
    #[prost(uint32, tag = "2")]
    pub ticket_days: u32,
    /// The period of [`DataClass::Profiles`].
    #[prost(uint32, tag = "3")]
    pub profile_days: u32,
    /// The period of [`DataClass::Files`].
    #[prost(uint32, tag = "4")]
    pub file_days: u32,
    /// The period of [`DataClass::Reports`].
    #[prost(uint32, tag = "5")]
    pub report_days: u32,
    /// The period of [`DataClass::Audit`].
    #[prost(uint32, tag = "6")]
    pub audit_days: u32,
    /// The time within which an erased customer's bytes leave the disks, in hours. 0 stands for
    /// the default.
    #[prost(uint32, tag = "7")]
    pub purge_hours: u32,
    /// True once an admin has shortened `report_days` while it covered [`DataClass::Operations`].
    /// Until then, no such record is deleted earlier than release 0.3.0 would have deleted it.
    #[prost(bool, tag = "8")]
    pub overrides_former_periods: bool,
    /// The time before which earlier values of `report_days` have deleted the history, in Unix
    /// milliseconds.
    #[prost(uint64, tag = "9")]
    pub reports_deleted_before_wall_ms: u64,
}

impl Retention {
    /// The kind of the record.
    pub const RECORD_KIND: &'static str = "retention_settings";
    /// The ID of the record.
    pub const ID: &'static str = "cluster";

    /// Returns the deadline for purging an erased customer's bytes, in hours.
    pub fn purge_deadline_hours(&self) -> u32 {
        match self.purge_hours {
            0 => DEFAULT_PURGE_HOURS,
            hours => hours,
        }
    }

    /// Returns the query for the record.
    pub fn query() -> Query {
        Query::Get(Key::new(Self::RECORD_KIND, Self::ID))
    }

    /// Reads the result of [`Self::query`]. A corrupt record keeps everything forever.
    pub fn from_result(result: &QueryResult) -> Self {
        match result.records.first() {
            Some(record) => Self::decode(&*record.value).unwrap_or_default(),
            None => Self::default(),
        }
    }

    /// Reads the periods from a replica of the control group, which may be stale.
    pub fn from_replica(control: &Records) -> Self {
        Self::from_result(&control.query(&Self::query()))
    }

    /// Returns a class's period in days, or `None` for forever.
    pub fn days(&self, class: DataClass) -> Option<u32> {
        let days = match class {
            DataClass::Tickets => self.ticket_days,
            DataClass::Profiles => self.profile_days,
            DataClass::Files => self.file_days,
            DataClass::Reports | DataClass::Operations => self.report_days,
            DataClass::Audit => self.audit_days,
        };
        (days != 0).then_some(days)
    }

    /// Returns the time from which the history of reports is whole, in Unix milliseconds.
    pub fn reports_start_ms(&self, now_ms: u64) -> u64 {
        let period_ms = self.days(DataClass::Reports).map(|days| u64::from(days) * DAY_MS);
        let start_ms = period_ms.map_or(0, |period_ms| now_ms.saturating_sub(period_ms));
        start_ms.max(self.reports_deleted_before_wall_ms)
    }

    /// Returns these periods with what they must remember of those that they replace at `now_ms`.
    pub fn replacing(self, before: &Self, now_ms: u64) -> Self {
        let length = |periods: &Self| periods.days(DataClass::Reports).unwrap_or(u32::MAX);
        let is_shorter = length(&self) < length(before);
        Self {
            overrides_former_periods: before.overrides_former_periods || is_shorter,
            reports_deleted_before_wall_ms: before.reports_start_ms(now_ms),
            ..self
        }
    }

    /// Returns the values of `expires_at_ms` whose period has ended at `now_ms`, by class, for a kind
    /// that release 0.3.0 kept for `former_days`.
    pub fn expired(&self, now_ms: u64, former_days: u32) -> Vec<Range<u64>> {
        let ended = |class: DataClass| {
            let mut days = self.days(class)?;
            if class == DataClass::Operations && !self.overrides_former_periods {
                days = days.max(former_days);
            }
            let start_ms = now_ms.checked_sub(u64::from(days) * DAY_MS)?;
            Some(class.expiry(0)..class.expiry(start_ms) + 1)
        };
        DataClass::ALL.into_iter().chain([DataClass::Operations]).filter_map(ended).collect()
    }
}
