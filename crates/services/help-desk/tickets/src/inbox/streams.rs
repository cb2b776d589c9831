//! The state of the streams of `InboxService`: what each has yet to send to its client.
//!
//! A [`subscriber`] keeps the changes that its caller may see and has in [`focus`], and adjusts the
//! [`view_counts`] by their [`placements`]. [`topics`] maps the records of other services to the lists
//! that show them, and [`presence`] says who has which ticket open.
//!
//! Invariant: nothing here reads a cell or calls a node. The `tickets` service does, and passes on
//! the results.

pub(crate) mod focus;
pub(crate) mod placements;
pub(crate) mod presence;
pub(crate) mod subscriber;
pub(crate) mod topics;
pub(crate) mod view_counts;
