//! What holds between the nodes of a cluster, and between it and its clients: one file each.
//! Promise: a rule is judged on recorded facts alone (who led, what was applied, what was acknowledged, what was read),
//! so that whoever records them can use it; it names itself and says what was seen.
//! Not here: recording the facts (`judge`), the rules inside one cell (`domain::cell::invariants`).
//!
//! | file | rule |
//! | --- | --- |
//! | `election_safety` | one leader in a term |
//! | `log_matching` | the same chain at the same index, on every node |
//! | `leader_completeness` | a leader's log reaches as far as what was applied in earlier terms |
//! | `committed_immutable` | what one node has applied at an index, every node applies there, for ever |
//! | `committed_on_quorum` | what a leader calls committed is synced on the disks of most voters |
//! | `no_gap` | entries are applied one after the other |
//! | `node_keeps` | a node that comes back has what it had |
//! | `gives_up` | a node gives up only for its disk |
//! | `replica_goes_on` | a replica applies all that is committed |
//! | `same_states` | every state is what the entries make |
//! | `cell_time` | no wall clock moves cell time |
//! | `files_bounded` | files are bounded |
//! | `archives_hold` | what leaves the state is in most archives |
//! | `acknowledged_present` | an acknowledged message is never absent |
//! | `answered_once` | a request id is answered once |
//! | `same_transcripts` | transcripts are the same for everybody |
//! | `refusal_final` | a refusal is final |
//! | `reads_advance` | reads never run back |
//! | `said_once` | what was said once stands once |
//! | `stayed_served` | who stays is served |
//! | `stored_stands` | what a site has stored gets through |
//! | `customer_known` | a conversation keeps what is known of its customer |
//! | `stream_whole` | a stream has neither gap nor repeat |
//! | `floor_as_stored` | the floor is shown as it is stored |
//! | `late_acts_fenced` | late acts of an earlier owner are fenced |
//! | `one_home` | nobody is in two cells |
//! | `claims_told` | a claim is kept until the other cell has settled it |
//! | `guests_covered` | units of another cell's agent are taken in that cell |
//! | `ids_unique` | a node id goes with its disk |
//! | `term_of_proposal` | a proposal enters the log in its own term |
//! | `nothing_breaks` | nothing breaks |
//! | `leavers_known` | who has left is known to be gone |

pub mod acknowledged_present;
pub mod answered_once;
pub mod archives_hold;
pub mod cell_time;
pub mod claims_told;
pub mod committed_immutable;
pub mod committed_on_quorum;
pub mod customer_known;
pub mod election_safety;
pub mod facts;
pub mod files_bounded;
pub mod floor_as_stored;
pub mod gives_up;
pub mod guests_covered;
pub mod ids_unique;
pub mod late_acts_fenced;
pub mod leader_completeness;
pub mod leavers_known;
pub mod log_matching;
#[cfg(test)]
mod made;
pub mod no_gap;
pub mod node_keeps;
pub mod nothing_breaks;
pub mod one_home;
pub mod reads_advance;
pub mod refusal_final;
pub mod replica_goes_on;
pub mod said_once;
pub mod same_states;
pub mod same_transcripts;
pub mod stayed_served;
pub mod stored_stands;
pub mod stream_whole;
pub mod term_of_proposal;

/// The name of a rule, and what was seen that breaks it.
pub type Breach = (&'static str, String);

/// Whether a rule holds.
pub type Found = Result<(), Breach>;
