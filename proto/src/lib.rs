//! Types that all crates of Shoal share: ids, documents and wire formats.
//!
//! Input is parsed into these types where it enters the process, or refused with an error. This crate never does IO,
//! does not know HTTP and does not depend on an async runtime.

pub mod admin;
pub mod advisory_source;
pub mod arn;
pub mod backup;
pub mod backup_artifact;
pub mod blob;
pub mod bundle;
pub mod cluster_key;
pub mod credential;
pub mod daily_window;
pub mod day;
pub mod deltas;
pub mod digest;
pub mod disk_usage;
pub mod ecr;
pub mod finding;
pub mod gate;
pub mod grant;
pub mod host;
pub mod identity;
pub mod image_manifests;
pub mod import;
pub mod integration;
pub mod join;
mod json_object;
pub mod lifecycle;
pub mod manifest;
pub mod name;
pub mod oidc;
pub mod package;
pub mod platform;
pub mod policy;
pub mod prefetch;
pub mod public_key;
pub mod range;
pub mod reachability;
pub mod referrer;
pub mod referrer_list;
pub mod replication;
pub mod repository_pattern;
pub mod scanning;
pub mod settings;
pub mod signing;
pub mod sigv4;
pub mod size;
mod strict_json;
mod text;
pub mod text_file;
pub mod tls_name;
pub mod upload;
pub mod upstream;
pub mod vendor;
pub mod wire;
