//! Answers that need no agent.
//!
//! [`knowledge`] has the articles and the help center, and [`bots`] answers customers from them.
//! [`assist`] is the client of language models, which also translates and suggests replies for
//! agents.

pub mod assist;
pub mod bots;
pub mod knowledge;
