//! Tests of reports, schedules and reviews in a running cluster.

pub(crate) mod quality_stories;
mod reporting_stories;
mod scripted_day_test;
mod wallboard_trend;
mod workforce_stories;
