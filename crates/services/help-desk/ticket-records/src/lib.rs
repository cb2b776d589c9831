//! The stored records of tickets, the rules of each record, and the queries over a snapshot of them.
//!
//! The `tickets` service combines these into edits, and has the RPCs and the timers.
//!
//! - Records: [`stored`] has the messages, and [`entities`] their keys, timers and retention.
//! - Configuration: [`model::Policy`] is everything outside a ticket that the rules depend on, such
//!   as the [`settings`]. [`check`] validates values against it.
//! - Parts of a ticket: [`state`], [`clock`], [`mail`], and what it has at its [`start`].
//!   `restore` has the jobs that it repeats after a restore.
//! - Moving: [`imported`] and [`exported`] convert between tickets and the threads of other help desks.
//! - Views: [`criteria`] selects tickets, [`scan`] reads a page of them, and [`counts`] counts them.
//!   [`backlog`] has the wallboard's figures.
//! - Automation: [`rules`] and their [`conditions`].
//! - Staff: `absence`, `presence`, [`drafts`], [`agent_payouts`], and the [`digest`] of their notifications,
//!   with its [`digest_texts`].
//! - Customers: `blocks`, [`customer_message`] and [`reply_address`].

mod absence;
pub mod agent_payouts;
pub mod backlog;
mod blocks;
pub mod check;
pub mod clock;
pub mod conditions;
pub mod counts;
pub mod criteria;
pub mod customer_message;
pub mod digest;
pub mod digest_texts;
pub mod drafts;
pub mod entities;
pub mod exported;
pub mod imported;
pub mod mail;
pub mod model;
mod presence;
pub mod reply_address;
mod restore;
pub mod rules;
pub mod scan;
pub mod settings;
pub mod signature;
pub mod start;
pub mod state;

use ticket_model::v1;

// The nesting matches the package, because stored messages refer to public ones.
#[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
mod store {
    /// The stored messages.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.tickets.store.v1.rs"));
    }
}
pub use self::store::v1 as stored;
