//! Computes the difference between two blobs, and rebuilds the exact bytes of the *target* from it and the *base*.
//!
//! A small change in a gzip file changes nearly all bytes after it, because they are Huffman codes at other bit
//! positions. So blobs are compared as *tokens*: the deflate stream with only its Huffman coding undone. Data that is
//! not gzip is compared as it is.
//!
//! A delta consists of [`Segment`]s. Each rebuilds a few MiB of the target from the parts of the base that resemble
//! them, so memory does not grow with the blobs, and a transfer can continue at any segment.
//!
//! The crate opens no file. It treats blobs and deltas as hostile, but cannot know whether a result is right: the
//! caller checks it against a hash. Deltas are stored in bundles, so `segment`, `span`, `layout` and `tokens` define a
//! format that must not change.

mod bits;
mod error;
mod huffman;
mod layout;
mod plan;
mod segment;
mod sketch;
mod span;
mod stream;
mod symbols;
mod tokens;

pub use error::DeltaError;
pub use plan::{MAX_BLOB_SIZE, Plan, is_worthwhile};
pub use segment::{MAX_SEGMENT_SIZE, Segment, max_segments};
pub use stream::{Rebuilt, apply, diff};
pub use tokens::round_trip;

#[cfg(test)]
mod delta_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tokens_test;
