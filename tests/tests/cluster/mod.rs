//! Tests clusters of several nodes, including nodes that are killed. The tests that break nothing share
//! one cluster.

mod access_keys;
mod addresses;
mod anywhere;
mod backup;
mod backup_schedule;
mod cache;
mod collection;
mod damage;
mod delta_faults;
mod deltas;
mod divergence;
mod edge;
mod failure;
mod forming;
mod identity;
mod links;
mod membership;
mod open_files;
mod operators;
mod outbox;
mod partial_restore;
mod parts;
mod prefetch;
mod principals;
mod problems;
mod readiness;
mod regions;
mod replacing;
mod root_password;
mod stolen_edge;
mod strangers;
mod under_load;
mod uploads;
