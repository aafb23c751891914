//! Stores manifests, also from the trash.

use cluster_core::command::image::ImageRefusal;
use cluster_core::command::{Author, Response};
use cluster_core::key::RepositoryId;
use cluster_core::state::image::Arriving;
use macros::boxed;
use proto::digest::Digest;
use proto::image_manifests::{entry_digests, is_own_tag};
use proto::name::Tag;

use crate::Store;
use crate::arrival::{bring_back, has_dormant};
use crate::attachments::rescan_after_vex_change;
use crate::error::RefusableResult;
use crate::manifest_put::{ManifestPut, ManifestRefusal, PutSource};
use crate::put_command::{propose_manifest, put_command, put_result};
use crate::recall::refuse_recalled_manifest;
use crate::safety::make_layers_safe;
use crate::trash::restore_with;

/// Number of times that a push brings back dormant manifests. Each round reaches one more level of nested indexes.
const MAX_ROUNDS: usize = 32;

/// Stores a manifest and moves tags to it, in one log entry. Other crates call `images::put`.
#[boxed]
pub async fn store_manifest(
    store: &Store,
    repository: &RepositoryId,
    put: ManifestPut,
    source: PutSource<'_>,
) -> RefusableResult<(), ManifestRefusal> {
    // The trash is no way around a recall: the restored image is refused like any other.
    if !matches!(source, PutSource::Trash)
        && let Some(recalled) = refuse_recalled_manifest(store, repository, &put.digest, &put.manifest)?
    {
        return Ok(Err(ManifestRefusal::Recalled(recalled)));
    }
    if matches!(source, PutSource::Oci { .. } | PutSource::Ecr | PutSource::Copy(_) | PutSource::List(_))
        && let Err(refusal) = make_layers_safe(store, repository, &put.manifest).await?
    {
        return Ok(Err(refusal));
    }
    let (by, digest) = (put.by.clone(), put.digest);
    let (subject, kind) = (put.manifest.subject, put.manifest.artifact_type.clone());
    let (is_index, has_own_tag) =
        (put.manifest.kind.is_index(), put.tags.iter().any(|tag| is_own_tag(tag, &digest)));
    let (entries, sender) = (entry_digests(&put.manifest), source.provenance(&by).source);
    let arriving = Arriving { digest, entries: &entries, source: &sender };
    let (command, mut rounds) = (put_command(store, repository, put, source).await?, 0..MAX_ROUNDS);
    let response = loop {
        let response = propose_manifest(store, repository, command.clone(), source, &by).await?;
        if response != Response::ImageRefused(ImageRefusal::NotWhole) || rounds.next().is_none() {
            break response;
        }
        if let Err(refusal) = bring_back(store, repository, arriving, &by).await? {
            return Ok(Err(refusal));
        }
    };
    let result = put_result(store, repository, &digest, response)?;
    // Apply reads only so much of a large index.
    if result.is_ok()
        && is_index
        && has_own_tag
        && !sender.is_cache()
        && has_dormant(store, repository, arriving)?
    {
        bring_back(store, repository, arriving, &by).await?.unwrap_or_else(|reason| {
            tracing::warn!(%repository, %digest, %reason, "cannot bring back all parts of an index");
        });
    }
    // The layers of a cached document are not here yet.
    if result.is_ok() && !matches!(source, PutSource::Upstream(_)) {
        rescan_after_vex_change(store, repository, kind.as_deref(), subject).await;
    }
    Ok(result)
}

/// Restores one manifest from the trash, with those of its tags that are free, and returns these. `own_tags` limits
/// the tags of its own, which also bring back its parts. `None`: it is not in the trash.
#[boxed]
pub async fn restore_manifest(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    own_tags: Option<&[Tag]>,
    by: &Author,
) -> RefusableResult<Option<Vec<Tag>>, ManifestRefusal> {
    let put = |put| store_manifest(store, repository, put, PutSource::Trash);
    restore_with(store, repository, digest, own_tags, by, put).await
}
