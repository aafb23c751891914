//! Sites with a thin link: what edges report and fetch ahead, and the pushes that they keep while they are cut off.

pub mod edge_sync;
pub mod list;
pub mod own_rollouts;
pub mod password_cleanup;
pub mod prefetch;
pub mod prefetch_rules;
pub mod queued_pushes;
pub mod removal;
pub mod reporter;
pub mod reports;
pub mod rollouts;
