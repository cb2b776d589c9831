//! Tests of a cluster whose links, disks, clocks or sites fail.

mod broken_links;
mod clocks;
mod control_lost;
pub(crate) mod divergence;
mod hung_disk;
pub(crate) mod isolated_site;
mod rollback;
mod sends_in_flight;
pub(crate) mod sites;
mod slow_link;
mod spool_order;
mod stale_node;
