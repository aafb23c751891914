//! Recurring work.
//!
//! Work for the whole cluster is a job in the state. The leader assigns it to a node (`schedule`), which runs it
//! (`work`: `lifecycle`, `collection`, `replication`, `backfill`, `export`, `webhook`, `signing`, `backup`, `scan`,
//! `matching`, `external_scan`). The other jobs are background tasks that each node starts for itself (`app/node.rs`),
//! and that `node_core::tasks` runs.

pub(crate) mod backfill;
pub(crate) mod backup;
pub(crate) mod bandwidth;
pub(crate) mod clock;
pub(crate) mod cluster_clock;
mod collection;
pub(crate) mod dropped_files;
pub(crate) mod edge_sync;
mod error;
pub(crate) mod eviction;
mod export;
mod external_scan;
pub(crate) mod janitor;
mod lifecycle;
mod matching;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod node_name;
pub(crate) mod node_report;
pub(crate) mod outbox;
pub(crate) mod password_cleanup;
pub(crate) mod prefetch;
pub(crate) mod problems;
mod progress;
pub(crate) mod pulls;
pub(crate) mod readiness;
pub(crate) mod registration;
pub(crate) mod repair;
pub(crate) mod replication;
mod scan;
pub(crate) mod schedule;
pub(crate) mod scrub;
mod signing;
mod state_counts;
pub(crate) mod upstream_images;
pub(crate) mod warnings;
mod webhook;
pub(crate) mod webhook_urls;
pub(crate) mod work;
