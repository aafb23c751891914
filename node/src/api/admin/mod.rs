//! Operators' API: health, metrics, and the admin API below `/api/v1/`, whose documents are in `proto::admin`.
//!
//! `routes` binds most paths directly to an operation of the crate `control`. The other modules have the handlers that
//! stream, forward to another node, or speak another program's protocol.

mod advisories;
mod backup;
mod certificate_proof;
mod events;
mod forward;
mod harbor_scanner;
mod health;
mod leadership;
mod metrics_key;
mod openapi;
mod operation;
mod problem;
mod request;
mod router;
mod routes;
mod support;
mod uploads;

pub(crate) use request::AdminState;
pub(crate) use router::{forwarded_routes, router};
