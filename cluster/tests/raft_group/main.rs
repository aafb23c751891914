//! Tests groups of one or more nodes through the public API of this crate, with real files.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must fail")]

mod damage;
mod documents;
mod group;
mod levels;
mod metadata;
mod parts;
mod support;
