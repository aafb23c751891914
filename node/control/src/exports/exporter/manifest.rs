//! Stores manifests in the other registry. Fallback tags there move only if no signature is lost.

use bytes::Bytes;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use cluster_core::state::image::order::Outgoing;
use outgoing::{RegistryClient, RemoteError};
use proto::digest::Digest;
use proto::image_manifests::is_own_tag;
use proto::manifest::OCI_INDEX;
use proto::name::{Reference, RepositoryName, Tag};
use store::{RegistryResult, Store, StoredManifest};

/// Stores a manifest under its tags, or under its digest if it has none but fallback tags. Returns a fallback tag that
/// was not changed, because its manifest cannot be merged with this one. `replaced` has the lists that are not merged.
pub(super) async fn store_manifest(
    remote: &RegistryClient,
    repository: &RepositoryName,
    manifest: &Outgoing,
    StoredManifest { record, content, pushes }: StoredManifest,
    replaced: &[(Tag, Digest)],
) -> Result<Option<Tag>, RemoteError> {
    let (media_type, content) = (record.media_type.as_str(), Bytes::from(content));
    let (fallback_tags, tags): (Vec<_>, Vec<_>) =
        manifest.tags.iter().partition(|(tag, _)| !is_own_tag(tag, &manifest.digest));
    let mut names: Vec<_> =
        tags.into_iter().map(|(tag, route)| (Reference::Tag(tag.clone()), route)).collect();
    // A list of referrers is stored only under its tag, by which clients find it. Some registries refuse a list that
    // names deleted manifests. Under a tag these entries can be left out, but under a digest the content cannot change.
    if names.is_empty() && (fallback_tags.is_empty() || media_type != OCI_INDEX) {
        names.push((Reference::Digest(manifest.digest), &manifest.route));
    }
    for (name, route) in names {
        remote
            .with_route(route)
            .put_manifest(repository, &name, media_type, content.clone(), Some(pushes))
            .await?;
    }
    let mut conflicting = None;
    for (tag, route) in fallback_tags {
        let replaces = replaced.iter().find(|(name, _)| name == tag).map(|(_, list)| *list);
        if !remote
            .with_route(route)
            .put_attached_manifest(repository, tag, media_type, content.clone(), replaces)
            .await?
        {
            conflicting = Some(tag.clone());
        }
    }
    Ok(conflicting)
}

/// Whether a manifest has a tag, or once had one.
pub(super) fn was_tagged(store: &Store, repository: &RepositoryId, digest: &Digest) -> RegistryResult<bool> {
    let reader = store.metadata().read_local()?;
    let image = state::image::image(&reader, repository, digest)?;
    Ok(image.is_some_and(|image| image.state.untagged_ms.is_some())
        || !state::tag::tags_of_manifest(&reader, repository, digest)?.is_empty())
}
