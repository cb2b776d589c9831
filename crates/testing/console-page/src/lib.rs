//! The console and the widget without a browser, for benchmarks and chaos scenarios.
//!
//! A [`Connection`] speaks the Connect protocol with JSON, and retries and fails over as the console's
//! `lib/api/connection.js` does. A [`Page`] sends the console's requests over it, which [`script`] lists.

mod connection;
mod page;
pub mod script;
mod wire;

pub use connection::{Connection, Timing};
pub use page::{Company, ListedTicket, Page};
pub use wire::{Failure, Messages, interruption};
