//! Finds out what an import would copy, and what the quotas would refuse. Stores nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cluster_core::state;
use futures::StreamExt as _;
use outgoing::{Fault, source::SourceImage};
use proto::admin::imports::{ImportPreview, Remark, RepositoryPreview};
use proto::digest::Digest;
use proto::image_manifests::{Entries, entries};
use proto::settings::Quota;

use super::error::{ImportError, ImportResult};
use super::source::{Listing, MAX_CONCURRENT_IMAGES, MAX_MANIFESTS, Source, SourceRepository, with_pauses};
use crate::repository_pages::RepositoryPage;

const UNMEASURED_NOTE: &str =
    "the sizes of new images are left out: the source may count each manifest as a pull";

/// Manifests from which sizes are taken.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manifests {
    Download,
    OnlyKnown,
}

/// Previews the repositories after `after`, as many as fit into a page.
pub(super) async fn preview(source: &Source<'_>, after: Option<String>) -> ImportResult<ImportPreview> {
    let started = Instant::now();
    let (names, closed) = source.repositories().await?;
    let mut refused = if after.is_none() { closed } else { Vec::new() };
    let mut page = RepositoryPage::new(names, after, started);
    let manifests = if source.may_limit_pulls().await { Manifests::OnlyKnown } else { Manifests::Download };
    let mut repositories = Vec::new();
    while let Some(name) = page.next_name() {
        match source.list(&name).await {
            Ok((repository, listing)) => {
                repositories.push(measure(&repository, listing, manifests, &mut refused).await?)
            }
            Err(error) => refused.push(source.failure(source.settings.with_prefix(&name), error)?.remark),
        }
    }
    refused.sort();
    let (reader, registry) = (source.upstreams.store().metadata().read_local()?, &source.registry_id);
    let free = |quota, used: u64| {
        let limit = state::quota::limit(&reader, registry, quota)?;
        ImportResult::Ok((limit != Quota::UNLIMITED).then(|| limit.saturating_sub(used)))
    };
    let mut notes = source.notes();
    notes.extend((manifests == Manifests::OnlyKnown).then(|| UNMEASURED_NOTE.to_owned()));
    Ok(ImportPreview {
        source: source.client.kind(),
        repositories,
        refused,
        free_repositories: free(
            Quota::Repositories,
            state::repository::repository_count(&reader, registry)?,
        )?,
        free_bytes: free(Quota::Bytes, state::usage::used_bytes(&reader, registry, "*")?)?,
        notes,
        next: page.cursor(),
    })
}

async fn measure(
    repository: &SourceRepository<'_>,
    Listing { images, failures, .. }: Listing,
    manifests: Manifests,
    refused: &mut Vec<Remark>,
) -> ImportResult<RepositoryPreview> {
    let (SourceRepository { source, id, .. }, count) = (repository, images.len() as u64);
    refused.extend(failures.into_iter().map(|failure| failure.remark).chain(repository.closed_lists()));
    let limit = |quota| {
        ImportResult::Ok(state::quota::repository_limit(
            &source.upstreams.store().metadata().read_local()?,
            id,
            quota,
        )?)
    };
    let (mut sizes, mut unmeasured, layer_limit) = (BTreeMap::new(), 0, limit(Quota::LayerBytes)?);
    let read = |image: SourceImage| async move { (sizes_of(repository, &image, manifests).await, image) };
    let mut images = futures::stream::iter(images).map(read).buffer_unordered(MAX_CONCURRENT_IMAGES);
    while let Some((read, image)) = images.next().await {
        match read {
            Ok(_) if image.is_schema_1 => {
                refused.push(Remark::new(repository.item(&image), outgoing::RemoteError::Schema1))
            }
            Ok(None) => unmeasured += 1,
            Ok(Some(blobs)) if image.size.is_none() && blobs.values().any(|size| *size > layer_limit) => {
                refused.push(over_quota(repository.item(&image), Quota::LayerBytes));
            }
            Ok(Some(mut blobs)) => sizes.append(&mut blobs),
            Err(error) => refused.push(source.failure(repository.item(&image), error)?.remark),
        }
    }
    let bytes = sizes.into_values().fold(0, u64::saturating_add);
    let reader = source.upstreams.store().metadata().read_local()?;
    let is_new = state::repository::repository(&reader, id)?.is_none();
    let added = bytes.saturating_sub(state::usage::repository_bytes(&reader, id)?);
    let exceeded = state::usage::exceeded_quota(&reader, id, &added.into())?
        .or((count > limit(Quota::Images)?).then_some(Quota::Images));
    refused.extend(exceeded.map(|quota| over_quota(id.name.to_string(), quota)));
    Ok(RepositoryPreview { name: id.name.to_string(), is_new, images: count, bytes, unmeasured })
}

fn over_quota(item: String, quota: Quota) -> Remark {
    Remark::new(item, format!("it exceeds the quota {}: see `shoal quota list`", quota.as_str()))
}

/// Returns the sizes of an image's blobs. If the source states the size of the whole image, returns only that: reading
/// the manifest would change the time of its last pull. `None`: a manifest may not be downloaded.
async fn sizes_of(
    repository: &SourceRepository<'_>,
    image: &SourceImage,
    manifests: Manifests,
) -> ImportResult<Option<BTreeMap<Digest, u64>>> {
    if let Some(size) = image.size {
        return Ok(Some(BTreeMap::from([(image.digest, size)])));
    }
    let (mut sizes, mut unread, mut seen) = (BTreeMap::new(), vec![image.digest], BTreeSet::new());
    while let Some(digest) = unread.pop() {
        if manifests == Manifests::OnlyKnown && repository.known_manifest(digest)?.is_none() {
            return Ok(None);
        }
        let manifest = match with_pauses(|| repository.manifest(digest)).await {
            Err(error) if error.fault() == Fault::Missing && digest != image.digest => continue,
            read => read?.0,
        };
        let Entries { manifests: children, blobs } = entries(&manifest);
        unread.extend(children.into_iter().map(|child| child.digest).filter(|child| seen.insert(*child)));
        sizes.extend(blobs.into_iter().filter(|blob| !blob.foreign).map(|blob| (blob.digest, blob.size)));
        if seen.len() > MAX_MANIFESTS {
            return Err(ImportError::TooLarge);
        }
    }
    Ok(Some(sizes))
}
