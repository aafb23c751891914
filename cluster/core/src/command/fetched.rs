//! The command that stores what a cache or an import has fetched. `state::fetched` applies it.

use proto::digest::Digest;
use proto::wire::command as wire;
use wire::store_fetched::Content as Kind;

use super::push::{CommitBlob, PutManifest};
use super::removal::RemoveImage;
use crate::codec::{message, oneof};
use crate::key::RepositoryId;
use crate::record::Source;

/// Maximum number of images that one command names for eviction. Further ones are ignored.
pub const MAX_EVICTIONS: usize = 64;

/// Evicts as many images as the quotas require, and stores the content. If they leave no room, nothing is evicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFetched {
    pub content: Fetched,
    pub source: Source,
    /// The longest unused first.
    pub evictions: Vec<RemoveImage>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "the command is boxed as a whole")]
pub enum Fetched {
    Manifest(FetchedManifest),
    Layer(CommitBlob),
    /// A layer that was fetched for another repository. The proposer has asked upstream whether this one has it too.
    SharedLayer {
        repository: RepositoryId,
        digest: Digest,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedManifest {
    /// Its layers may follow later, so all are given as foreign ones. Its tags become pending.
    pub manifest: PutManifest,
    /// As in [`crate::record::PendingTag`], like the next one.
    pub needs: Vec<Digest>,
    pub ignored: Vec<Digest>,
    /// Manifests that have all their layers although their records do not show it, because clients get some from other
    /// servers. Apply parses no manifest.
    pub complete: Vec<Digest>,
}

impl Fetched {
    pub fn repository(&self) -> &RepositoryId {
        match self {
            Self::Manifest(fetched) => &fetched.manifest.repository,
            Self::Layer(CommitBlob { repository, .. }) | Self::SharedLayer { repository, .. } => repository,
        }
    }
}

impl StoreFetched {
    pub(super) fn estimated_len(&self) -> usize {
        let content = match &self.content {
            Fetched::Manifest(FetchedManifest { manifest, needs, ignored, complete }) => {
                manifest.estimated_len() + 80 * (needs.len() + ignored.len() + complete.len())
            }
            Fetched::Layer(commit) => 512 + 24 * commit.copies.len(),
            Fetched::SharedLayer { .. } => 512,
        };
        1024 + content + self.evictions.iter().map(RemoveImage::estimated_len).sum::<usize>()
    }
}

message!(StoreFetched = StoreFetched { content, source, evictions });
message!(FetchedManifest = FetchedManifest { manifest, needs, ignored, complete });

oneof!(Fetched = Kind {
    Manifest(manifest) = Manifest(manifest),
    Layer(commit) = Layer(commit),
    SharedLayer { repository, digest } = SharedLayer(wire::UnlinkBlob { repository, digest }),
});
