//! Finds intents, codes and values in what a customer writes.

pub(crate) mod codes;
pub(crate) mod fields;
#[cfg(test)]
mod fields_test;
pub(crate) mod intent;
#[cfg(test)]
mod intent_test;
pub(crate) mod phrases;
pub(crate) mod recognize;
