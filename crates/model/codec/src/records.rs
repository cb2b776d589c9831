//! Serializes record transactions.

use records::Txn;

use crate::CodecError;

/// Encodes a transaction, for `ForwardCall.attached_txn`.
pub fn encode_txn(_txn: &Txn) -> Vec<u8> {
    todo!()
}

/// Decodes a transaction.
///
/// # Errors
/// Fails if the bytes are not a transaction.
pub fn decode_txn(_bytes: &[u8]) -> Result<Txn, CodecError> {
    todo!()
}
