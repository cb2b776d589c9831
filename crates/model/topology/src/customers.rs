//! Decides which cell a customer's data goes to, and remembers where it went before.

pub mod accounts;
pub mod buckets;
pub mod home;
#[cfg(test)]
mod home_test;
pub mod lineage;
#[cfg(test)]
mod lineage_test;
