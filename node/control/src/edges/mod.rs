//! Sites with a thin link: what edges fetch ahead, and the pushes that they keep while they are cut off.

pub mod edge_sync;
pub mod password_cleanup;
pub mod prefetch;
pub mod prefetch_rules;
pub mod queued_pushes;
