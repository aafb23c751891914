//! Public keys of the cluster's members. Only these are served and dialled.

use std::collections::HashSet;
use std::sync::Arc;

use proto::identity::PeerKey;

/// Snapshot of the members' keys; cheap to clone. Can contain this node's own key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    all: Arc<HashSet<PeerKey>>,
    edges: Arc<HashSet<PeerKey>>,
}

impl Members {
    pub fn contains(&self, key: &PeerKey) -> bool {
        self.all.contains(key)
    }

    /// Marks these members as edges.
    pub fn with_edges(self, edges: impl IntoIterator<Item = PeerKey>) -> Self {
        Self { edges: Arc::new(edges.into_iter().collect()), ..self }
    }

    pub(crate) fn is_edge(&self, key: &PeerKey) -> bool {
        self.edges.contains(key)
    }

    pub(crate) fn has_edges(&self) -> bool {
        !self.edges.is_empty()
    }
}

impl FromIterator<PeerKey> for Members {
    fn from_iter<I: IntoIterator<Item = PeerKey>>(keys: I) -> Self {
        Self { all: Arc::new(keys.into_iter().collect()), edges: Arc::default() }
    }
}
