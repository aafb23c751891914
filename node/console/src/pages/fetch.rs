//! Blobs that nodes are fetching from each other, for `fetches.html`.

use std::collections::BTreeMap;

use proto::admin::{NodeHealth, RunningFetch};

use super::disk::percent;
use crate::chart::Bar;
use crate::text::{short_digest, shorten, size};

/// Names of nodes by their ids.
pub(super) type NodeNames<'a> = BTreeMap<&'a str, String>;

pub(super) struct FetchRow {
    /// Node that receives the blob.
    pub(super) node: String,
    pub(super) digest: String,
    pub(super) repository: Option<String>,
    pub(super) bar: Bar,
    pub(super) progress: String,
    /// Nodes that send it.
    pub(super) sources: String,
}

impl FetchRow {
    pub(super) fn new(node: &str, fetch: &RunningFetch, names: &NodeNames<'_>) -> Self {
        let RunningFetch { digest, repository, size_bytes, received_bytes, from } = fetch;
        let progress = format!("{} % of {}", percent(*received_bytes, *size_bytes), size(*size_bytes));
        let received = (format!("{} received", size(*received_bytes)), *received_bytes);
        let sources: Vec<String> = from.iter().map(|source| name_of(source, names)).collect();
        Self {
            node: name_of(node, names),
            digest: short_digest(digest),
            repository: repository.as_deref().map(shorten),
            bar: Bar::new(format!("Received part of the blob: {progress}"), *size_bytes, [received]),
            progress,
            sources: if sources.is_empty() { "none yet".to_owned() } else { shorten(&sources.join(", ")) },
        }
    }
}

/// Returns the name of a node, or its id if it has no name.
pub(super) fn name_of(node: &str, names: &NodeNames<'_>) -> String {
    names.get(node).cloned().unwrap_or_else(|| shorten(node))
}

/// Returns the name of a node, or its id if it has no name.
pub(super) fn node_name(node: &NodeHealth) -> String {
    node.name.as_ref().map_or_else(|| shorten(&node.id), ToString::to_string)
}
