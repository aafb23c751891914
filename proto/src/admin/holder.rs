//! JSON documents about the nodes that store a blob, and the nodes from which it was fetched.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::node_role::NodeKind;

/// Network distance between the responding node and another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeLocality {
    /// The responding node itself.
    Here,
    /// Another node in the same zone.
    #[serde(rename = "site")]
    Zone,
    /// Another zone in the same region.
    Region,
    /// Another region.
    WideArea,
}

/// Copies of a blob on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobHolders {
    pub digest: String,
    pub size_bytes: u64,
    /// All nodes, the nearest to the responding node first.
    pub nodes: Vec<BlobHolder>,
    /// Whether the cluster's bucket has the blob.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_bucket: bool,
}

/// State of a blob's copy on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobHolder {
    pub id: String,
    pub kind: NodeKind,
    pub region: String,
    pub zone: String,
    #[serde(rename = "link")]
    pub locality: NodeLocality,
    /// Whether the copy counts towards the required number of copies. Other copies are only cached.
    pub is_counted: bool,
    /// Bytes of the blob on the node's disk; absent: the node does not respond.
    pub held_bytes: Option<u64>,
}

/// Nodes from which the responding node fetched an image, or would fetch it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullSources {
    /// Id of the responding node.
    pub node: String,
    /// Digest of the image.
    pub digest: String,
    /// Layers and configuration of the image. For an index: those of all its images.
    pub blobs: Vec<BlobSources>,
}

/// Sources of one blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobSources {
    pub digest: String,
    pub size_bytes: u64,
    /// Bytes of the blob on the responding node's disk.
    pub held_bytes: u64,
    /// Nodes that sent these bytes. Empty if the blob was pushed to this node, or if it was fetched long ago or before
    /// the last restart.
    pub came_from: Vec<SourceNode>,
    /// Nodes from which the rest would be fetched, the nearest first.
    pub comes_from: Vec<SourceNode>,
    /// Whether the cluster's bucket has the blob.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_bucket: bool,
    /// Bytes that the responding node has read from the bucket, under the conditions of `came_from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_bytes: Option<u64>,
}

/// Node that sends a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceNode {
    pub id: String,
    #[serde(rename = "link")]
    pub locality: NodeLocality,
    /// Bytes that the node has sent. 0 in [`BlobSources::comes_from`].
    pub bytes: u64,
    /// Present: the node has sent a delta, or would be asked for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delta: Option<SourceDelta>,
}

/// Delta from which a blob is rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceDelta {
    /// Digest of the blob to which the delta is applied.
    pub base: String,
    /// Bytes of the blob that the delta gave. 0 in [`BlobSources::comes_from`].
    pub rebuilt_bytes: u64,
}
