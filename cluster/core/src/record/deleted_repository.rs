//! Records of deleted repositories that can still be restored.

use std::collections::BTreeMap;

use proto::digest::Digest;
use proto::name::Tag;
use proto::wire::record as wire;

use super::{ImageRecord, ManifestRecord, ReferrerRecord, RepositoryRecord, TagRecord, TrashRecord, record};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedRepository {
    /// Its time of creation tells apart the deleted repositories of one name.
    pub repository: RepositoryRecord,
    pub policy: Option<String>,
    pub lifecycle_policy: Option<String>,
    pub catalog_data: Option<String>,
    pub deleted_ms: u64,
    /// The repository may be deleted for good after this time.
    pub until_ms: u64,
}

crate::codec::required!(RepositoryRecord = Repository);
record!(
    DeletedRepository =
        DeletedRepository { repository, policy, lifecycle_policy, catalog_data, deleted_ms, until_ms }
);

/// A manifest of a deleted repository, one of its trash, some of its pins, or its logo.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeletedItem {
    /// The item [holds](super::BlobRecord::links) these.
    pub(crate) blobs: Vec<Digest>,
    pub(crate) digest: Option<Digest>,
    pub(crate) content: Vec<u8>,
    pub(crate) manifest: Option<ManifestRecord>,
    pub(crate) image: Option<ImageRecord>,
    pub(crate) referrer: Option<ReferrerRecord>,
    pub(crate) tags: BTreeMap<Tag, TagRecord>,
    pub(crate) trashed: Option<TrashRecord>,
    pub(crate) pins: BTreeMap<Tag, Digest>,
}

record!(DeletedItem = DeletedItem { blobs, digest, content, manifest, image, referrer, tags, trashed, pins });
