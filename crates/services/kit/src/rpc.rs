//! Serves a service's RPCs, and calls those of this node and of its peers.

pub(crate) mod api;
pub(crate) mod cell_calls;
pub(crate) mod node_lists;
pub(crate) mod peers;
pub(crate) mod redirect;
pub(crate) mod writes;
