//! Logs, the audit log, metrics and request ids. None of them ever contains a secret.

pub mod audit;
pub mod log;
pub mod metrics;
pub mod open_files;
pub mod request_id;
