//! Work of an edge that speaks the OCI API to other nodes.

pub mod outbox;
