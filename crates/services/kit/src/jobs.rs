//! Background work: the workers that follow a feed, the timers of records, and their retries.

mod backoff;
pub(crate) mod breaker;
#[cfg(test)]
mod breaker_test;
pub(crate) mod cursor;
mod deletion_log;
pub(crate) mod failures;
mod idle;
pub(crate) mod job;
mod retention;
#[cfg(test)]
mod retention_test;
pub(crate) mod retry;
#[cfg(test)]
mod retry_test;
pub(crate) mod runner;
#[cfg(test)]
mod runner_test;
pub(crate) mod sends;
pub(crate) mod spans;
