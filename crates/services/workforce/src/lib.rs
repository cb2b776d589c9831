//! Plans and reviews the work of agents.
//!
//! [`forecasting`] predicts the demand, and [`schedules`] turns it into shifts. [`quality`] scores
//! conversations, and [`coaching`] has the scorecards and the training. [`team_chat`] carries
//! messages between colleagues.

pub mod coaching;
pub mod forecasting;
pub mod quality;
pub mod schedules;
pub mod team_chat;
