//! Deletes the tags that the source of an import no longer has. Their images go to the trash.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::command::removal::Removal;
use cluster_core::document::{self, ImportRecord};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Cause, Source};
use cluster_core::state;
use proto::admin::imports::PassCounts;
use proto::digest::Digest;
use proto::import::author_name;
use proto::name::{Reference, Tag};
use store::image_deletion::{ImageDeletion, delete_planned};

use super::error::ImportResult;
use super::source::SourceRepository;
use crate::lifecycle::expired_tags::ExpiredTags;

/// Deletes the imported tags that are not in `listed`, the complete list of the source. Counts them, and those
/// that stay.
pub(super) async fn follow_deletions(
    repository: &SourceRepository<'_>,
    listed: &BTreeSet<Tag>,
    counts: &mut PassCounts,
) -> ImportResult<()> {
    // A source that has lost its storage lists nothing.
    if listed.is_empty() {
        return Ok(());
    }
    let SourceRepository { source, id, upstream, records, .. } = repository;
    let (metadata, author) = (&source.upstreams.store().metadata(), author_name(&upstream.url).into());
    let cause = Cause::Upstream(Source::of_upstream(upstream));
    let imported = records.tags(&metadata.read_local()?)?;
    for tag in imported.into_iter().filter(|tag| !listed.contains(tag)) {
        let stays_deleted = ExpiredTags { reader: &metadata.read_local()?, id, records }
            .is_deleted_by_person(&tag, &author_name(&upstream.url))?;
        if stays_deleted {
            continue;
        }
        let reference = Reference::Tag(tag.clone());
        // Pages of a list can skip an item when another one is deleted meanwhile.
        if repository.has(reference.clone()).await? {
            continue;
        }
        // An image that stays here keeps its signatures, although the source has deleted them with it.
        let subject = stored_subject(&metadata.read().await?, id, &tag)?;
        if let Some(subject) = subject
            && !repository.has(Reference::Digest(subject)).await?
        {
            continue;
        }
        let (known, planned) = {
            let reader = metadata.read().await?;
            let plan = || ImageDeletion::plan(&reader, id, &reference, cause.clone(), Removal::Trash);
            (records.tag(&reader, &tag)?, tokio::task::block_in_place(plan)?)
        };
        if known.here.is_some() {
            let is_deleted = match planned {
                Ok(planned) if known.follows_source() => {
                    delete_planned(source.upstreams.store(), planned, &author).await?.is_ok()
                }
                _ => false,
            };
            // For example the tag of a protected image, or of another import. A later pass tries again.
            if !is_deleted {
                tracing::info!(repository = %id, %tag, import = %source.name, "kept a tag that the source no longer has");
                counts.not_followed += 1;
                continue;
            }
            tracing::info!(repository = %id, %tag, import = %source.name, "deleted a tag that the source no longer has");
            counts.deleted += 1;
        }
        // Without its record, the tag is imported again if it returns.
        metadata.propose(document::deletion::<ImportRecord>(&id.registry, &records.id(&reference))).await?;
    }
    Ok(())
}

/// Returns the manifest here to which a tag attaches another one.
fn stored_subject(reader: &StateReader, id: &RepositoryId, tag: &Tag) -> ImportResult<Option<Digest>> {
    let (Some(subject), Some(tagged)) =
        (state::image::subject_of_tag(reader, id, tag)?, state::tag::tag(reader, id, tag)?)
    else {
        return Ok(None);
    };
    Ok(state::manifest::manifest(reader, id, &subject)?
        .map(|_| subject)
        .filter(|subject| *subject != tagged.digest))
}
