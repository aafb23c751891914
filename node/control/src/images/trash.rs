//! Lists deleted images, and restores them. The repository's policies decide who may do this.

use auth::actor::Actor;
use cluster_core::command::Condition;
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use macros::boxed;
use node_core::images;
use proto::admin::lifecycle::{RestoreRequest, Restored, Trash, TrashedImage};
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::name::Tag;
use runtime::telemetry::log::error_chain;
use schemars::JsonSchema;
use serde::Deserialize;
use store::ManifestRefusal;
use store::arrival::missing_parts;
use upstream::upstream_of_image;

use super::trashed::RestoreError;
use super::{tag_restore, trashed};
use crate::names::tag_names;
use crate::{Control, Error, Result};

/// Images in one page of the trash.
const PAGE_SIZE: usize = 1000;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrashQuery {
    pub registry: Option<String>,
    pub repository: String,
    pub after: Option<String>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: TrashQuery) -> Result<Trash> {
    let repository = control.repository(query.registry.as_deref(), &query.repository)?;
    actor.require(Ecr::DescribeImages, &repository)?;
    let after: Option<Digest> = query.after.map(|text| text.parse()).transpose().map_err(Error::invalid)?;
    let reader = control.metadata.read().await?;
    let page = state::image::trash(&reader, &repository, after.as_ref(), PAGE_SIZE)?;
    let mut images = Vec::new();
    for (digest, record) in page.items {
        images.push(TrashedImage {
            digest: digest.to_string(),
            tags: tag_names(&record.tags),
            deleted_ms: record.deleted_ms,
            until_ms: record.until_ms,
            is_part: state::image::is_trashed_detail(&reader, &repository, &digest)?,
        });
    }
    Ok(Trash { images, more: page.more })
}

/// Restores an image, or the previous image of a tag.
#[boxed]
pub async fn restore(control: &Control, actor: &Actor, request: RestoreRequest) -> Result<Restored> {
    restore_image(control, actor, request, None).await
}

/// Restores an image from the trash, or moves a tag back. If the tag does not meet the condition, nothing changes.
pub(crate) async fn restore_image(
    control: &Control,
    actor: &Actor,
    request: RestoreRequest,
    condition: Option<Condition>,
) -> Result<Restored> {
    let repository = control.repository(request.registry.as_deref(), &request.repository)?;
    let author = &actor.author();
    let digest: Option<Digest> =
        request.digest.map(|text| text.parse()).transpose().map_err(Error::invalid)?;
    let restored = match (digest, &request.tag) {
        (Some(digest), None) => {
            let digest = trashed::whole_image_in_trash(&control.store, &repository, digest).await?;
            let tags = trashed::tags_in_trash(&control.store, &repository, &digest).await?;
            actor.require_on_image(Ecr::PutImage, &repository, &tags)?;
            control.refuse_on_edge()?;
            let tags = trashed::restore(&control.store, &repository, &digest, None, author).await;
            tags.map(|tags| tags.map(|tags| (digest, tag_names(&tags))))
        }
        (to, Some(tag)) => {
            let tag: Tag = tag.parse().map_err(Error::invalid)?;
            actor.require_each_tag(Ecr::PutImage, &repository, std::slice::from_ref(&tag))?;
            control.refuse_on_edge()?;
            let may_set = |tags: &[Tag]| actor.require_each_tag(Ecr::PutImage, &repository, tags).is_ok();
            let digest = tag_restore::restore_tag(
                &control.upstreams,
                &repository,
                &tag,
                to,
                condition,
                may_set,
                author,
            )
            .await;
            digest.map(|digest| digest.map(|digest| (digest, vec![tag.to_string()])))
        }
        (None, None) => return Err(Error::invalid("expected a digest or a tag")),
    };
    match restored {
        Ok(Ok((digest, tags))) => {
            let missing = missing_platforms(control, actor, &repository, digest).await?;
            let missing_platforms = missing.iter().map(ToString::to_string).collect();
            Ok(Restored { digest: digest.to_string(), tags, missing_platforms })
        }
        Ok(Err(RestoreError::NotFound)) => Err(Error::NotFound(match request.tag {
            Some(_) => {
                "the tag never pointed to another image before, or that image is deleted for good. `shoal image trash` lists \
 the digests that can be restored, and `shoal repo undo` restores a deleted repository"
            }
            None => "no such image in the trash",
        })),
        Ok(Err(RestoreError::TooMany(refusal))) => Err(Error::invalid(refusal)),
        Ok(Err(RestoreError::Refused(ManifestRefusal::ConditionFailed(Some(now))))) => {
            Err(Error::Conflict(format!("the tag names {now} now: nothing was changed")))
        }
        Ok(Err(RestoreError::Refused(refusal))) => {
            Err(Error::Conflict(format!("the image cannot be restored: {refusal}")))
        }
        Err(error) => {
            tracing::warn!(reason = %error_chain(&error), "cannot restore an image");
            Err(Error::Unavailable("the image may not have been restored: is a majority of the voters up?"))
        }
    }
}

/// Returns the platforms of a restored image that the repository lacks. They may have been deleted meanwhile.
async fn missing_platforms(
    control: &Control,
    actor: &Actor,
    repository: &RepositoryId,
    digest: Digest,
) -> Result<Vec<Digest>> {
    let upstreams = &control.upstreams;
    let tags = state::image::tag_sources(&control.metadata.read().await?, repository, &digest)?;
    // For its own tags, upstream is asked when a client pulls a platform.
    let follows_upstream = tags.iter().all(|(_, source)| *source != Source::Push);
    if follows_upstream && upstream_of_image(upstreams.store(), repository, &digest)?.is_some() {
        return Ok(Vec::new());
    }
    // The tag has moved already, so a failure is reported as missing platforms.
    drop(images::complete_cached(upstreams, actor, repository, &[digest]).await);
    Ok(missing_parts(upstreams.store(), repository, &digest).await?)
}
