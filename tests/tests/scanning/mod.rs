//! Tests scans of images with real packages. A scan must find all known packages and vulnerabilities, and nothing else.
//!
//! Most tests call the scanner directly; some push images to nodes. `known/README.md` explains where the expected
//! results come from.

mod archives;
mod formats;
mod go_tar;
mod hostile;
mod image;
mod known;
mod layers;
mod node;
mod others;
mod programs;
mod python;
mod registry;
mod systems;
mod tar_generator;
mod updates;
mod workers;
