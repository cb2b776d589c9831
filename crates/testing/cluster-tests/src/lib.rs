//! Tests that start whole nodes in one process, usually as the three-site `server::dev` cluster.
//!
//! All tests share one binary, so that the node is linked only once. Each module covers one
//! subject, and `conversations` also has the helpers that start a cluster and connect clients.
//! Every simulated second costs CPU time, so tests skip long waits with `time::fast_forward`.
//!
//! Run one module with `cargo test -p cluster-tests drain::`.

#![cfg(test)]

mod abandon_cell;
mod access_matrix;
mod address_change;
mod admin_rpcs;
mod archive_limits;
mod archive_lost;
mod archive_purge;
mod archive_repair;
mod archiving;
mod assist_stories;
mod attached_files;
mod audit_log;
mod backups;
mod balancing;
mod blocked_traffic;
mod blocking;
mod bots_stories;
mod broken_links;
mod callback_requests;
mod channel_failover;
mod clocks;
mod constants;
mod control_lost;
mod conversations;
mod credentials;
mod customer_profiles;
mod desk_tools;
mod dev_cluster;
mod disk_records;
mod divergence;
mod drain;
mod drill;
mod eras;
mod erasure_canary;
mod erasure_cutoff;
mod error_reasons;
mod executors;
mod flood;
mod free_text;
mod gate;
mod health;
mod hostile_clients;
mod hung_disk;
mod inbox_stories;
mod incident_response;
mod intake_hook;
mod isolated_site;
mod journal;
mod knowledge_stories;
mod large_conversation;
mod late_retries;
mod late_site;
mod local_reads;
mod log_privacy;
mod lost_files;
mod malformed_requests;
mod membership;
mod message_trail;
mod metrics;
mod migration_stories;
mod moved_accounts;
mod multi_cell;
mod node_keys;
mod paging;
mod private_hosts;
mod privilege_escalation;
mod quality_stories;
mod record_store;
mod recover;
mod redaction;
mod regions;
mod replace_node;
mod reporting_stories;
mod residency_canary;
mod rollback;
mod routing_text;
mod scripted_day_test;
mod search_stories;
mod sends_in_flight;
mod sites;
mod skip_entry;
mod slow_link;
mod spool_order;
mod stale_node;
mod startup;
mod stubs;
mod surveys_stories;
mod synthetic;
mod ticket_changes;
mod tickets_stories;
mod time;
mod trace_export;
mod upgrade;
mod verification;
mod visitors;
mod wallboard_trend;
mod webhook_delivery;
mod workforce_stories;
