//! The records that the `customers` service writes and a cell's leader reads from its own replica.

use ring::digest;

/// The kind of the record that ties an identity to its profile. The record is in the identity's
/// cell, under [`identity_id`], and its value can be decoded as [`RoutingFacts`].
pub const IDENTITY: &str = "customer_identity";
/// The kind of a [`Tombstone`]. Every cell that may hold the identity's conversations has one,
/// under [`identity_id`]. One that erases a single conversation is under [`conversation_tombstone_id`].
pub const TOMBSTONE: &str = "customer_tombstone";

/// The fields of an [`IDENTITY`] record that routing uses.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RoutingFacts {
    /// The membership level. May be empty.
    #[prost(string, tag = "1")]
    pub level: String,
    /// The profile's tags.
    #[prost(string, repeated, tag = "2")]
    pub tags: Vec<String>,
}

/// Hides the ended conversations of an erased identity.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Tombstone {
    /// Conversations that were opened at or before this time are erased, in Unix milliseconds.
    #[prost(uint64, tag = "1")]
    pub erased_wall_ms: u64,
}

/// Returns the record ID for a normalized customer ID on an account. The hash has no key, so that
/// a tombstone survives key rotation.
pub fn identity_id(account: &str, customer: &str) -> String {
    let hash = digest::digest(&digest::SHA256, format!("{account}\0{customer}").as_bytes());
    let bytes = hash.as_ref().iter().take(16);
    let number = bytes.fold(0, |number: u128, byte| number << 8 | u128::from(*byte));
    format!("{number:032x}")
}

/// Returns the ID of the tombstone that erases only one conversation of the identity with this
/// [`identity_id`]. It starts like that ID, because the archive finds conversations by this prefix.
///
/// The time tells apart the conversations that have the same log index in two clusters.
pub fn conversation_tombstone_id(identity: &str, index: u64, opened_wall_ms: u64) -> String {
    let own = identity_id(identity, &format!("{index}/{opened_wall_ms}"));
    identity.chars().take(16).chain(own.chars().take(16)).collect()
}
