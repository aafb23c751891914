//! Who may do what: accounts, users, keys, grants, and the audit log.

mod account_query;
pub mod accounts;
pub mod audit;
pub mod delegation;
pub mod iam;
pub mod providers;
pub mod resource_policies;
pub mod secrets;
pub mod sessions;
pub mod signature;
pub mod sts;
mod temporary_credentials;
