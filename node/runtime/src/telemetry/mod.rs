//! Logs, the audit log, metrics and request ids. None of them ever contains a secret.

pub mod audit;
pub mod audit_files;
pub mod audit_scope;
pub mod audit_search;
pub mod edge_metrics;
pub mod log;
pub mod metrics;
pub mod open_files;
pub mod pull_log;
pub mod request_id;
