//! Texts for people: translations and spreadsheets.

pub mod locales;
#[cfg(test)]
mod locales_test;
pub mod spreadsheet;
#[cfg(test)]
mod spreadsheet_test;
