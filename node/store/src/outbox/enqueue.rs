//! Adds blobs to the outbox, and then the manifests that need them.

use std::collections::BTreeSet;

use blobs::BlobCopy;
use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::{entries, subject_of_artifact, subject_of_tag};
use proto::name::Reference;
use runtime::wall_clock::now_ms;

use super::Outbox;
use super::index::Index;
use super::push::{QueuedBlob, QueuedPush};
use crate::error::OutboxError;
use crate::{ManifestPut, ManifestRefusal};

/// Maximum number of pushes in the outbox of an edge. `--outbox` limits their size.
///
/// Numbers are limited too, because all records are kept in memory.
const MAX_PUSHES: usize = 10_000;
/// Maximum number of blobs in the outbox of an edge.
const MAX_BLOBS: usize = 100_000;
/// Maximum number of blobs that all manifests together name.
const MAX_BLOB_REFERENCES: usize = 500_000;
/// Maximum number of copies, and of platforms, that one push borrows, because the line of its file is limited. Images have
/// far fewer.
const MAX_BORROWED: usize = 1000;

/// Fails if `needed` exceeds `allowed`. `records` names what is counted, for the error message.
fn check_number(records: &'static str, needed: usize, allowed: usize) -> Result<(), OutboxError> {
    if needed > allowed { Err(OutboxError::TooManyRecords { records, needed, allowed }) } else { Ok(()) }
}

/// Fails if there is no room for one more push with `new_blobs` more blobs and `bytes` more, of `limit` bytes in all.
fn check_limits(index: &Index, new_blobs: usize, bytes: u64, limit: u64) -> Result<(), OutboxError> {
    check_number("pushes", index.pushes.len() + 1, MAX_PUSHES)?;
    check_number("blobs", index.blobs().count() + new_blobs, MAX_BLOBS)?;
    let needed = index.bytes().saturating_add(bytes);
    if needed > limit { Err(OutboxError::Full { needed, allowed: limit }) } else { Ok(()) }
}

impl Outbox {
    /// Fails if the outbox has no room for a blob of `bytes`, or for the push that follows it.
    pub fn check_room(&self, bytes: u64) -> Result<(), OutboxError> {
        check_limits(&self.index(), 1, bytes, self.0.limit)
    }

    /// Adds a blob whose bytes are staged, unless an earlier request has added it. Durable when it returns. If it
    /// fails, the staged bytes are removed.
    #[boxed]
    pub async fn add_blob(&self, repository: &RepositoryId, copy: BlobCopy) -> Result<(), OutboxError> {
        let queued = QueuedBlob::new(repository, &copy);
        let added = self.change(move |outbox| {
            if outbox.has_copy(&copy.digest, copy.generation) {
                return Ok(None);
            }
            outbox.check_room(copy.size)?;
            outbox.0.files.put_blob(&queued)?;
            // The client may push a blob again because the first copy is damaged.
            let replaced = outbox.index().add_blob(queued).map(|replaced| replaced.copy());
            if let Some(replaced) = &replaced {
                outbox.0.files.remove_blob(replaced.generation)?;
            }
            Ok(replaced)
        });
        let added = added.await;
        let unneeded = match &added {
            Ok(replaced) => *replaced,
            Err(_) => Some(copy).filter(|copy| !self.has_copy(&copy.digest, copy.generation)),
        };
        if let Some(copy) = unneeded
            && let Err(error) = self.0.blobs.remove(&copy.digest, copy.generation).await
        {
            tracing::warn!(digest = %copy.digest, %error, "cannot free outbox blob: the janitor will remove it");
        }
        added.map(drop)
    }

    /// Adds a manifest. Its blobs must be in the outbox or, as far as this edge knows, in the cluster. Durable when it
    /// returns. `host` is the registry's host name that the client used.
    #[boxed]
    pub async fn add_push(
        &self,
        repository: RepositoryId,
        put: ManifestPut,
        host: String,
    ) -> Result<Result<(), ManifestRefusal>, OutboxError> {
        if put.condition.is_some() || put.tags.len() > 1 {
            return Ok(Err(ManifestRefusal::NeedsCluster));
        }
        self.change(move |outbox| {
            let reader = outbox.0.metadata.read_local()?;
            let reference = put.tags.first().cloned().map_or(Reference::Digest(put.digest), Reference::Tag);
            let base = match &reference {
                Reference::Tag(tag) => {
                    let current = state::tag::tag(&reader, &repository, tag)?.map(|record| record.digest);
                    outbox.index().push_of_tag(&repository, tag, current).map(|push| push.digest).or(current)
                }
                Reference::Digest(_) => None,
            };
            if let Some(refusal) = outbox.find_refusal(&reader, &repository, &put, base)? {
                return Ok(Err(refusal));
            }
            check_limits(&outbox.index(), 0, put.content.len() as u64, outbox.0.limit)?;
            let named = entries(&put.manifest);
            let own = named.blobs.iter().copied().chain(named.untyped()).filter(|blob| !blob.foreign);
            let blobs: BTreeSet<Digest> = own.map(|blob| blob.digest).collect();
            let references: usize = outbox.index().pushes.values().map(|push| push.blobs.len()).sum();
            check_number("references to blobs", references + blobs.len(), MAX_BLOB_REFERENCES)?;
            let mut borrowed = Vec::new();
            for digest in
                blobs.iter().filter(|digest| outbox.blob(&repository, digest).is_none()).take(MAX_BORROWED)
            {
                let linked = state::blob::linked_blob(&reader, &repository, digest)?;
                borrowed
                    .extend(linked.map(|(_, record)| QueuedBlob::new(&repository, &record.to_copy(*digest))));
            }
            let (mut platforms, mut queued_entries) = (Vec::new(), Vec::new());
            for entry in named.manifests.iter().take(MAX_BORROWED) {
                let is_it = |push: &QueuedPush| push.digest == entry.digest && push.repository == repository;
                queued_entries.extend(outbox.index().pushes.values().any(is_it).then_some(entry.digest));
                platforms.extend(
                    state::manifest::manifest(&reader, &repository, &entry.digest)?.map(|_| entry.digest),
                );
            }
            let attached_to = subject_of_artifact(&put.manifest, &put.content)
                .or_else(|| subject_of_tag(put.tags.first()?, &put.digest));
            let number = outbox.index().last_number + 1;
            let push = QueuedPush {
                number,
                host,
                repository,
                reference,
                digest: put.digest,
                media_type: put.manifest.kind.media_type().to_owned(),
                size: put.content.len() as u64,
                base,
                is_forced: false,
                is_sent: false,
                blobs: blobs.into_iter().collect(),
                borrowed,
                platforms,
                queued_entries,
                attached_to,
                is_delivered: false,
                by: put.by.name,
                pushed_ms: now_ms(),
                refused: None,
            };
            // The number is used even if writing fails, so that a file left on disk is not taken for another push.
            outbox.index().last_number = number;
            outbox.0.files.put_push(&push, &put.content)?;
            outbox.index().add_push(push);
            Ok(Ok(()))
        })
        .await
    }

    /// Returns a reason to refuse a push, as far as this edge can tell. The cluster checks again at delivery.
    fn find_refusal(
        &self,
        reader: &StateReader,
        repository: &RepositoryId,
        put: &ManifestPut,
        base: Option<Digest>,
    ) -> Result<Option<ManifestRefusal>, OutboxError> {
        let (mut missing, mut wrong_size) = (BTreeSet::new(), Vec::new());
        for blob in put.manifest.blobs.iter().filter(|blob| !blob.foreign) {
            let size = match self.blob(repository, &blob.digest) {
                Some(copy) => Some(copy.size),
                None => {
                    state::blob::linked_blob(reader, repository, &blob.digest)?.map(|(_, blob)| blob.size)
                }
            };
            match size {
                None => {
                    missing.insert(blob.digest);
                }
                Some(size) if size != blob.size => wrong_size.push((blob.digest, size)),
                Some(_) => {}
            }
        }
        if !missing.is_empty() {
            return Ok(Some(ManifestRefusal::MissingBlobs(missing.into_iter().collect())));
        }
        if !wrong_size.is_empty() {
            return Ok(Some(ManifestRefusal::SizeMismatch(wrong_size)));
        }
        for tag in &put.tags {
            let mut obstacle = state::image::pin_obstacle(reader, repository, tag, &put.digest)?;
            if obstacle.is_none() && proto::image_manifests::is_own_tag(tag, &put.digest) {
                obstacle = state::image::kind_obstacle(
                    reader,
                    repository,
                    tag,
                    put.manifest.artifact_type.as_deref(),
                )?;
            }
            if let Some(obstacle) = obstacle {
                return Ok(Some(ManifestRefusal::TagKept { tag: tag.clone(), reason: obstacle.to_string() }));
            }
        }
        if let Some(tag) = put.tags.first().filter(|_| base.is_some_and(|base| base != put.digest))
            && state::image::immutability::is_immutable(reader, repository, tag)?
        {
            return Ok(Some(ManifestRefusal::TagImmutable(tag.clone())));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;
    use proto::identity::NodeId;
    use proto::upload::UploadId;

    use super::*;

    #[test]
    fn a_refusal_names_the_limit_and_both_numbers() {
        assert!(check_number("pushes", MAX_PUSHES, MAX_PUSHES).is_ok());
        let refused =
            check_number("pushes", MAX_PUSHES + 1, MAX_PUSHES).expect_err("one too many").to_string();
        assert!(refused.contains("10001 pushes, and 10000 are allowed"), "{refused}");
    }

    #[test]
    fn a_manifest_fits_after_the_last_allowed_blob() {
        let repository: RepositoryId = "000000000000/local/app".parse().expect("a repository");
        let generation = UploadId::new(NodeId::new(1).expect("not zero"), 1);
        let mut index = Index::default();
        for number in 0..MAX_BLOBS {
            let digest = Digest::of(Algorithm::Sha256, &number.to_le_bytes());
            let copy = BlobCopy { digest, size: 1, generation, pieces_root: [0; 32] };
            index.add_blob(QueuedBlob::new(&repository, &copy));
        }
        assert!(check_limits(&index, 0, 1, u64::MAX).is_ok());
        assert!(check_limits(&index, 1, 1, u64::MAX).is_err());
    }
}
