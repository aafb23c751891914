//! Basic services of a node: log, metrics, audit log, the cluster's clock, background tasks and the data folder.

pub mod cluster_clock;
pub mod data_dir;
mod retry;
pub mod tasks;
pub mod telemetry;
pub mod wall_clock;

pub use retry::retry;
