//! The record store: a deterministic key-value store that every Raft group embeds.
//!
//! Features keep their data here instead of extending the ACD. The store never parses a value. It
//! offers the transaction model of etcd, secondary indexes, timers and an event feed.
//!
//! - [`Txn`] is the only way to write. It is all or nothing.
//! - [`Query`] describes every read.
//! - [`Era`] keeps numbers from being issued again after a restore.
//! - [`Records`] is the state. It is built from persistent trees, so a clone is a snapshot that takes
//!   constant time.
//! - A cell's store keeps only its recent writes in memory, above a [`Table`] on disk.
//!
//! ```
//! use records::{Key, Precondition, Record, Records, Time, Txn};
//!
//! let mut store = Records::default();
//! let key = Key::new("user", "ann");
//! let txn = Txn {
//!     preconditions: vec![Precondition::Absent(key.clone())],
//!     puts: vec![Record::new(key.clone(), b"...".to_vec())],
//!     quota_bytes: 1 << 20,
//!     ..Txn::default()
//! };
//! assert!(store.apply(&txn, Time::default()).is_ok());
//! assert!(store.apply(&txn, Time::default()).is_err());
//! ```

mod era;
mod feed;
mod layout;
pub mod limits;
mod prefetch;
mod query;
mod record;
mod rows;
mod snapshot;
mod store;
#[cfg(test)]
mod store_test;
mod table;
#[cfg(test)]
mod table_test;
mod txn;

pub use era::{Era, RESTORED_EVENT};
pub use feed::{Event, FeedEvent, MESSAGE_EVENTS_KIND, TOPIC_FACT};
pub use layout::RESIDENT_KINDS;
pub use prefetch::Prefetched;
pub use query::{Order, Query, QueryResult, Scan};
pub use record::{Key, REVISION_INDEX, Record};
pub use rows::Sealed;
pub use snapshot::{ChangedRow, Counters, Part, Parts, Totals};
pub use store::{Records, Time, Usage};
pub use table::{ReadError, Row, Table, abandon_read, try_read};
pub use txn::{Precondition, Txn, TxnCommitted, TxnError, TxnResult};
