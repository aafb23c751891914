//! Takes manifests out of the trash.

use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Author, Command, Condition};
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::image::trashed_manifest;
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::manifest::Manifest;
use proto::name::Tag;

use crate::error::{RefusableResult, RegistryError};
use crate::manifest_put::{ManifestPut, ManifestRefusal};
use crate::{BATCH_SIZE, Store, propose_all};

/// Attempts to restore a manifest. An attempt fails if a client pushes one of its tags meanwhile.
const MAX_ATTEMPTS: usize = 5;

/// Restores one manifest from the trash, with those of its tags that are free, and returns these. `own_tags` limits
/// the tags of its own. `None`: it is not in the trash.
pub(crate) async fn restore_with<F: Future<Output = RefusableResult<(), ManifestRefusal>>>(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    own_tags: Option<&[Tag]>,
    by: &Author,
    put_back: impl Fn(ManifestPut) -> F,
) -> RefusableResult<Option<Vec<Tag>>, ManifestRefusal> {
    let mut refused = ManifestRefusal::ConditionFailed(None);
    for _ in 0..MAX_ATTEMPTS {
        let reader = store.metadata.read().await?;
        let Some((record, content)) = trashed_manifest(&reader, repository, digest)? else {
            return Ok(Ok(None));
        };
        let is_cached = record.is_cached();
        let mut tags = Vec::new();
        for tag in record.tags {
            // Attached manifests are found by their fallback tags only.
            let is_wanted = own_tags.is_none_or(|own| own.contains(&tag)) || !is_own_tag(&tag, digest);
            if is_wanted
                && state::tag::tag(&reader, repository, &tag)?.is_none()
                && state::image::pin_obstacle(&reader, repository, &tag, digest)?.is_none()
            {
                tags.push(tag);
            }
        }
        let mut links = Vec::new();
        for blob in record.blobs {
            let is_needed =
                state::blob::link(&reader, repository, &blob)?.is_some_and(|link| link.references > 0);
            links.extend(
                (!is_needed).then(|| ImageCommand::LinkBlob { repository: repository.clone(), digest: blob }),
            );
        }
        drop(reader);
        for batch in links.chunks(BATCH_SIZE) {
            propose_all(&store.metadata, batch.iter().cloned().map(Command::from)).await?;
        }
        let manifest = Manifest::parse(Some(&record.media_type), &content);
        let mut manifest = manifest.map_err(|_| RegistryError::Unexpected)?;
        // A cache may not have had all layers. It fetches them when they are pulled.
        manifest.blobs.iter_mut().for_each(|blob| blob.foreign |= is_cached);
        // No existing tag may move. Without tags, it does not matter whether the image exists already.
        let condition = (!tags.is_empty()).then_some(Condition::IfNoneMatchAny);
        let (digest, by) = (*digest, by.clone());
        let put = ManifestPut { digest, content, manifest, tags: tags.clone(), condition, by };
        match put_back(put).await? {
            Ok(()) => return Ok(Ok(Some(tags))),
            Err(refusal @ ManifestRefusal::ConditionFailed(_)) => refused = refusal,
            Err(refusal) => return Ok(Err(refusal)),
        }
    }
    Ok(Err(refused))
}
