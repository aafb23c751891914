//! The suites that only `tests/run` runs, because they take minutes, or need root or the programs of `tests/install`.

mod certificates;
mod clients;
mod cluster;
mod conformance;
mod crashes;
mod deploy;
mod faults;
mod model;
mod network;
mod outside;
mod readme;
mod scanning;
mod simulation;
mod timeouts;
