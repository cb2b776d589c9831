//! Texts for people: translations, greetings and spreadsheets.

pub(crate) mod first_name;
pub mod locales;
#[cfg(test)]
mod locales_test;
pub mod speakers;
pub mod spreadsheet;
#[cfg(test)]
mod spreadsheet_test;
