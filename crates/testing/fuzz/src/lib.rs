//! Fuzz targets: one function for each decoder of bytes that come from outside the process.
//!
//! Each target calls the production decoder, panics if an invariant of the decoded value is
//! violated, and is deterministic. [`TARGETS`] pairs each target with seed inputs from the real
//! encoders. The `mutate` and `pack` modules let ordinary tests run mutations and the saved corpus.
//!
//! The coverage-guided engine is in `engine`, a separate workspace, and is started with `run.sh`.

mod api_calls;
mod classification;
#[cfg(test)]
mod corpus_test;
mod fixtures;
mod history;
mod mail_servers;
mod mails;
mod messengers;
pub mod mutate;
pub mod pack;
mod phone_calls;
mod replicas;
mod sandbox;
#[cfg(test)]
mod script_test;
mod server_responses;
mod sign_ins;
mod state_machines;
mod storage;
mod texts;

pub use api_calls::{api_request, forward_frame};
pub use classification::first_message;
pub use history::sim_history;
pub use mail_servers::mail_server;
pub use mails::{inbound_mail, mail_html};
pub use messengers::{chat_formatting, messenger_webhook};
pub use phone_calls::{sdp_offer, sip_datagram, sip_response};
pub use replicas::raft_frame;
pub use server_responses::server_answer;
pub use sign_ins::{customer_jwt, oidc_provider};
pub use state_machines::{
    archived_conversation, cell_entry, cell_snapshot, control_entry, control_snapshot,
};
pub use storage::archived::{archive_files, archive_index, archive_search};
pub use storage::snapshots::snapshot_file;
pub use storage::spooled::kept_message;
pub use storage::wals::{wal_journal, wal_open, wal_scan};
pub use texts::{config, connection_head, identity, routing_config, tokens};

/// Maximum size of a generated input. Longer inputs are not needed to reach any code path.
pub const INPUT_BYTES_MAX: usize = 16 * 1024;

/// A fuzz target.
pub struct Target {
    /// The name of the target, which is also the name of its function.
    pub name: &'static str,
    /// Decodes an input and asserts the invariants.
    pub run: fn(&[u8]),
    /// Returns seed inputs produced by the real encoders.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident from $seeds:path,)*) => {
        /// All fuzz targets.
        pub const TARGETS: &[Target] = &[$(Target {
            name: stringify!($name),
            run: $name,
            seeds: $seeds,
        }),*];
    };
}

targets! {
    api_request from fixtures::calls,
    server_answer from server_responses::seeds,
    forward_frame from fixtures::forward_frames,
    raft_frame from fixtures::raft_frames,
    cell_entry from fixtures::cell_entries,
    control_entry from fixtures::control_entries,
    cell_snapshot from fixtures::cell_snapshots,
    control_snapshot from fixtures::control_snapshots,
    archived_conversation from fixtures::archived_conversations,
    wal_scan from storage::wals::seeds,
    wal_open from storage::wals::seeds,
    wal_journal from storage::wals::seeds,
    snapshot_file from storage::snapshots::seeds,
    kept_message from storage::spooled::seeds,
    archive_files from storage::archived::file_seeds,
    archive_index from storage::archived::index_seeds,
    archive_search from storage::archived::search_seeds,
    first_message from classification::seeds,
    inbound_mail from mails::mail_seeds,
    mail_html from mails::html_seeds,
    mail_server from mail_servers::seeds,
    chat_formatting from messengers::formatting_seeds,
    messenger_webhook from messengers::webhook_seeds,
    sip_datagram from phone_calls::datagram_seeds,
    sip_response from phone_calls::response_seeds,
    sdp_offer from phone_calls::offer_seeds,
    customer_jwt from sign_ins::jwt_seeds,
    oidc_provider from sign_ins::provider_seeds,
    routing_config from texts::routing_config_seeds,
    config from texts::config_seeds,
    identity from texts::identity_seeds,
    tokens from texts::token_seeds,
    connection_head from texts::preamble_seeds,
    sim_history from history::seeds,
}

/// Returns the target with the given name.
#[must_use]
pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
