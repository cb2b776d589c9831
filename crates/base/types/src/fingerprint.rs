//! A stable 64-bit hash (XXH3), used to compare request payloads and to partition customers into
//! the buckets that are assigned to cells.

use xxhash_rust::xxh3::Xxh3;

/// A hash over a sequence of fields. Strings are length-prefixed, so `("ab", "c")` and `("a",
/// "bc")` hash differently.
#[derive(Default)]
pub struct Fingerprint(Xxh3);

impl Fingerprint {
    /// Adds a string to the hash.
    #[must_use]
    pub fn text(mut self, text: &str) -> Self {
        self.0.update(&(text.len() as u64).to_le_bytes());
        self.0.update(text.as_bytes());
        self
    }

    /// Adds a number to the hash.
    #[must_use]
    pub fn number(mut self, number: u64) -> Self {
        self.0.update(&number.to_le_bytes());
        self
    }

    /// Returns the hash value.
    pub fn finish(self) -> u64 {
        self.0.digest()
    }
}
