//! Stores and deletes images. The API or the job has authorized the change.

use cluster_core::command::image::ImageIdentifier;
use cluster_core::command::removal::{Removal, RemoveImage};
use cluster_core::command::{Author, ImageRefusal};
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use store::arrival::missing_parts;
use store::push::store_manifest;
use store::recall::refuse_recalled_manifest;
use store::removal::remove;
use store::{ManifestPut, ManifestRefusal, PutSource, RefusableResult, Removed, Store};
use upstream::Upstreams;

use super::during_move::check_against_move;
use super::lists::put_list;

/// Stores a manifest and moves tags to it, all or none. This is the receiver of every copy: it merges the dates, joins lists
/// of signatures, and sets a tag only on a whole image. An edge gets the push of an OCI client only if it cannot forward
/// it, and keeps it in its outbox.
#[boxed]
pub async fn put(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    put: ManifestPut,
    source: PutSource<'_>,
) -> RefusableResult<(), ManifestRefusal> {
    match (upstreams.store().outbox(), source) {
        (Some(outbox), PutSource::Oci { host, .. }) => {
            if let Some(recalled) =
                refuse_recalled_manifest(upstreams.store(), repository, &put.digest, &put.manifest)?
            {
                return Ok(Err(ManifestRefusal::Recalled(recalled)));
            }
            Ok(outbox.add_push(repository.clone(), put, host.to_owned()).await?)
        }
        _ => put_in_cluster(upstreams, repository, put, source).await,
    }
}

/// During a move, what clients and copies store must agree with the source.
pub(super) async fn put_in_cluster(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    put: ManifestPut,
    source: PutSource<'_>,
) -> RefusableResult<(), ManifestRefusal> {
    if matches!(
        source,
        PutSource::Oci { .. } | PutSource::Ecr | PutSource::Cluster | PutSource::Copy(_) | PutSource::List(_)
    ) && let Err(refusal) = check_against_move(upstreams, repository, &put).await?
    {
        return Ok(Err(refusal));
    }
    if matches!(source, PutSource::List(_) | PutSource::Oci { list_base: Some(_), .. })
        && let [tag] = &put.tags[..]
        && !is_own_tag(tag, &put.digest)
    {
        let tag = tag.clone();
        return put_list(upstreams.store(), repository, (put, tag), source).await;
    }
    store_manifest(upstreams.store(), repository, put, source).await
}

/// Returns the warning for a client whose stored index lacks parts. An edge cannot tell: it has only queued the push.
#[boxed]
pub async fn sparse_warning(store: &Store, repository: &RepositoryId, index: &Digest) -> Option<String> {
    if store.outbox().is_some() {
        return None;
    }
    let missing = missing_parts(store, repository, index).await.ok()?;
    let (count, first) = (missing.len(), missing.first()?);
    Some(format!(
        "the repository lacks {count} of the entries of this index, such as {first}: pulls of those fail"
    ))
}

pub enum Deletion {
    /// Only the tag. Its image stays.
    Tag(Tag),
    /// One manifest, or one of its tags, by the rules of ECR's `BatchDeleteImage`. Call
    /// [`store::delete::wait_until_applied`] after the last one of a request.
    Manifest(ImageIdentifier),
}

/// Deletes what an OCI or ECR client names.
#[boxed]
pub async fn delete(
    store: &Store,
    repository: &RepositoryId,
    deletion: Deletion,
    by: &Author,
) -> RefusableResult<Removed, ImageRefusal> {
    let (image, removal) = match deletion {
        Deletion::Tag(tag) => (None, Removal::Tags(vec![tag])),
        Deletion::Manifest(ImageIdentifier::Digest(digest)) => (Some(digest), Removal::Delete),
        Deletion::Manifest(ImageIdentifier::Tag(tag)) => (None, Removal::TagOrImage(tag)),
        Deletion::Manifest(ImageIdentifier::DigestAndTag(digest, tag)) => {
            (Some(digest), Removal::TagOrImage(tag))
        }
    };
    remove(store, RemoveImage::of_user(repository.clone(), image, removal), Some(by)).await
}
