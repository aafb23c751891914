//! Finds the packages in image layers: reads each layer once as a stream, then merges the layers into the inventory of
//! an image.
//!
//! Layers may be malicious. Everything that is read has a limit on size, count, depth and time ([`Limits`]). Files are
//! never unpacked under their own names, nothing in a layer is executed, and the network is not used. All functions are
//! synchronous and belong on a blocking thread.

mod detector;
mod error;
mod evidence;
mod file_kind;
mod inventory;
mod language;
mod layer;
mod limits;
mod lines;
mod links;
mod merge;
mod path;
mod precedence;
mod sbom;
mod spool;
mod stream;
mod system;
pub mod tar;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod unseen_test;

pub use error::ScanError;
pub use inventory::{INVENTORY_VERSION, LayerInventory};
pub use layer::scan_layer;
pub use limits::Limits;
pub use merge::merge;
pub use sbom::{Format, package_url, sbom};
