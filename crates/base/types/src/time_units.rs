//! Units of time in milliseconds, the unit of timestamps and durations throughout the workspace.

/// One minute, in milliseconds.
pub const MINUTE_MS: u64 = 60_000;
/// One hour, in milliseconds.
pub const HOUR_MS: u64 = 60 * MINUTE_MS;
/// 24 hours, in milliseconds. A calendar day in a time zone can be shorter or longer.
pub const DAY_MS: u64 = 24 * HOUR_MS;
