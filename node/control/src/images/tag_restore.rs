//! Moves tags back to earlier images. This is possible as long as the cluster keeps the event of the move.

use cluster::StateReader;
use cluster_core::command::image::Provenance;
use cluster_core::command::{Author, Condition};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, Source};
use cluster_core::state::{self, StateResult};
use node_core::images;
use proto::digest::Digest;
use proto::name::Tag;
use store::{
    ManifestPut, ManifestRefusal, PutSource, RefusableResult, RegistryResult as Result, Store, StoredManifest,
};
use upstream::Upstreams;

use super::trashed::{RestoreError, restore, tags_in_trash};

/// Returns the image to which a tag pointed before its last change, such as its deletion.
pub(crate) async fn previous_image(
    store: &Store,
    repository: &RepositoryId,
    tag: &Tag,
) -> Result<Option<Digest>> {
    let reader = store.metadata().read().await?;
    Ok(tokio::task::block_in_place(|| find_previous_image(&reader, repository, tag))?)
}

/// Moves a tag back to the image `to`, and returns that image. Without `to`, this is the image to which the tag
/// pointed before its last change, so that a second call reverts the first. An image that has expired comes back
/// from the trash, with its other tags if `may_set` allows them all.
///
/// Nothing changes if the tag's current image does not meet `condition`.
pub(crate) async fn restore_tag(
    upstreams: &Upstreams,
    repository: &RepositoryId,
    tag: &Tag,
    to: Option<Digest>,
    condition: Option<Condition>,
    may_set: impl FnOnce(&[Tag]) -> bool,
    by: &Author,
) -> RefusableResult<Digest, RestoreError> {
    let (before, now) = {
        let reader = upstreams.store().metadata().read().await?;
        let before = match to {
            Some(to) => Some(to),
            None => tokio::task::block_in_place(|| find_previous_image(&reader, repository, tag))?,
        };
        (before, state::tag::tag(&reader, repository, tag)?.map(|record| record.digest))
    };
    if condition.is_some_and(|condition| !condition.is_met(now)) {
        return Ok(Err(RestoreError::Refused(ManifestRefusal::ConditionFailed(now))));
    }
    let Some(digest) = before else { return Ok(Err(RestoreError::NotFound)) };
    if state::manifest::manifest(&upstreams.store().metadata().read().await?, repository, &digest)?.is_none()
    {
        let owner = super::trashed::whole_image_in_trash(upstreams.store(), repository, digest).await?;
        let (image, only_tag) = if may_set(&tags_in_trash(upstreams.store(), repository, &owner).await?) {
            (owner, None)
        } else {
            (digest, Some(tag))
        };
        if let Err(refusal) = restore(upstreams.store(), repository, &image, only_tag, by).await? {
            return Ok(Err(refusal));
        }
    }
    let stored = StoredManifest::read(&upstreams.store().metadata().read().await?, repository, &digest)?;
    let Some(stored) = stored else { return Ok(Err(RestoreError::NotFound)) };
    let manifest = stored.parse()?;
    // A newer push must not be undone. The restored image may already have its tag back.
    let condition = match now {
        Some(now) => Condition::IfMatch(vec![now, digest]),
        None => Condition::IfNoneMatchAny,
    };
    let is_back = state::tag::tag(&upstreams.store().metadata().read().await?, repository, tag)?;
    if is_back.is_some_and(|record| record.digest == digest) {
        return Ok(Ok(digest));
    }
    let (content, tags, by) = (stored.content, vec![tag.clone()], by.clone());
    let put = ManifestPut { digest, content, manifest, tags, condition: Some(condition), by };
    let former = if now.is_none() {
        former_source(&upstreams.store().metadata().read_local()?, repository, tag, digest)?
    } else {
        None
    };
    let provenance = Provenance::from(former.unwrap_or(Source::Push));
    let source = match &provenance.source {
        cache @ Source::Cache(_) => PutSource::Upstream(cache),
        _ => PutSource::Copy(&provenance),
    };
    Ok(images::put(upstreams, repository, put, source).await?.map(|()| digest).map_err(RestoreError::Refused))
}

/// Returns the image to which the tag pointed before its last change.
fn find_previous_image(
    reader: &StateReader,
    repository: &RepositoryId,
    tag: &Tag,
) -> StateResult<Option<Digest>, StateReader> {
    let mut before = None;
    loop {
        let page = state::history::changes(reader, repository, Some(tag), before, 1)?;
        if let Some(Change::TagMoved { from, .. }) = page.changes.first().map(|(_, event)| &event.change) {
            return Ok(*from);
        }
        before = page.next;
        if before.is_none() {
            return Ok(None);
        }
    }
}

/// Returns the source that a tag had when it was deleted from `image`. It gets that back, and so goes on following it.
fn former_source(
    reader: &StateReader,
    repository: &RepositoryId,
    tag: &Tag,
    image: Digest,
) -> StateResult<Option<Source>, StateReader> {
    let last_move = state::history::changes(reader, repository, Some(tag), None, 1)?.changes.pop();
    let is_of_image =
        |event: &EventRecord| matches!(event.change, Change::TagMoved { from, .. } if from == Some(image));
    Ok(last_move.map(|(_, event)| event).filter(is_of_image).and_then(|event| event.source))
}
