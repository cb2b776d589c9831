//! The contact center's business logic, as pure state machines.
//!
//! `ids` defines the shared identifiers. `routing_config` defines the routing configuration, whose
//! conditions use the language in `expression`. Two replicated state machines build on these types:
//! the topology (`control`) tracks sites, nodes, cells and configuration versions, and the ACD
//! (`cell`) queues conversations and assigns them to agents.
//!
//! The code is deterministic, so the same log produces the same state and replies on every replica.
//! It uses no async code, clocks, randomness, I/O, hash map iteration or floating point.
//! Serialization is in the `codec` crate, consensus in `raft`, and client streams in `actors`.

pub mod expression;
pub mod ids;
pub mod routing_config;

pub mod cell;
pub mod control;
