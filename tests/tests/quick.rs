//! The suites that `cargo test` runs. Most of their tests use one node, and need only `shoal` and `openssl`. Those
//! that need more are ignored, and `tests/run` runs them.

mod architecture;
mod commands;
mod console;
mod ecr;
mod first_release;
mod gate;
mod hostile;
mod image_commands;
mod images;
mod imports;
mod oci;
mod sign_on;
mod three_nodes;
mod vulndb;
