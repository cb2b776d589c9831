//! How customers reach the company, and what it tells and asks them.
//!
//! [`widget`] configures the chat on the company's pages. [`callbacks`] takes the requests of
//! customers who will not wait, [`surveys`] asks how it went, and [`incidents`] tells them about an
//! outage.

pub mod callbacks;
pub mod incidents;
pub mod surveys;
pub mod widget;
