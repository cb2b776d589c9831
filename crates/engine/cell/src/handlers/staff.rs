//! Serves agents and supervisors.

pub(crate) mod access;
#[cfg(test)]
pub(crate) mod access_test;
pub(crate) mod agent_session;
#[cfg(test)]
mod agent_session_test;
pub(crate) mod direct_transfer;
pub(crate) mod interventions;
#[cfg(test)]
mod interventions_test;
pub(crate) mod lists;
pub(crate) mod page_token;
pub(crate) mod pick;
#[cfg(test)]
mod pick_test;
mod session_view;
pub(crate) mod site_transfer;
pub(crate) mod stats_source;
#[cfg(test)]
mod supervisor_test;
