//! HTTP APIs other than OCI's: Amazon ECR's API, the admin API and the web console.

pub(crate) mod acme;
pub(crate) mod admin;
pub(crate) mod console;
pub(crate) mod ecr;
mod status_code;
