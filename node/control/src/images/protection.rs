//! Protects images and repositories from deletion. That needs the action that deletes.

use crate::names::named_tag;
use auth::actor::Actor;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::state;
use macros::boxed;
use node_core::images::{self};
use proto::admin::image::{Protection, ProtectionRequest};
use proto::digest::Digest;
use proto::name::Reference;
use store::arrival::{make_whole, missing_parts};

use crate::error::UNEXPECTED_RESPONSE;
use crate::names::parse_image_name;
use crate::{Control, Error, Result};
use proto::ecr::OperationName as Ecr;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Longest time for which an image can be protected, in days. Without `--days`, the protection has no end.
const MAX_DAYS: u32 = 36_500;

#[boxed]
pub async fn protect(control: &Control, actor: &Actor, request: ProtectionRequest) -> Result<Protection> {
    let (name, reference) = parse_image_name(&request.target)?;
    let repository = control.repository(request.registry.as_deref(), name)?;
    let action = if reference.is_some() { Ecr::BatchDeleteImage } else { Ecr::DeleteRepository };
    let protector = actor.changing_protection();
    protector.require(action, &repository)?;
    let tag = reference.as_ref().and_then(|reference| named_tag(reference).first().cloned());
    let digest = match reference {
        // Archived images can be protected, too.
        Some(Reference::Tag(tag)) => {
            let reader = control.metadata.read().await?;
            if let Some(pending) = state::pending_tag::pending_tag(&reader, &repository, &tag)?
                && request.days != Some(0)
            {
                return Err(Error::Conflict(format!(
                    "the tag's new image has not arrived yet, so name an image by its digest: \
                     `shoal image protect {name}@{}{}` protects the new one",
                    pending.digest,
                    control.registry_option(&repository.registry)
                )));
            }
            let found = state::tag::tag(&reader, &repository, &tag)?;
            Some(found.ok_or(Error::NoImage)?.digest)
        }
        Some(Reference::Digest(digest)) => Some(digest),
        None => None,
    };
    if let Some(digest) = &digest {
        let tags = state::tag::tags_of_manifest(&control.metadata.read().await?, &repository, digest)?;
        protector.require_each_tag(action, &repository, &tags)?;
    }
    let until_ms = end_ms(control, &repository, digest, request.days).await?;
    let target = digest.map_or_else(|| name.to_owned(), |digest| format!("{name}@{digest}"));
    let (upstreams, protected) = (&control.upstreams, digest.filter(|_| until_ms.is_some()));
    control.refuse_on_edge()?;
    let _leases = images::complete_cached(upstreams, actor, &repository, protected.as_slice()).await?;
    let command =
        ImageCommand::Protect { repository: repository.clone(), digest, until_ms, tag: tag.clone() };
    control.change_image(actor, command).await?.map_err(|refusal| match refusal {
        cluster_core::command::ImageRefusal::TagDoesNotMatchDigest => {
            Error::conflict("the tag has just moved: try again")
        }
        _ => UNEXPECTED_RESPONSE,
    })?;
    let reader = control.metadata.read().await?;
    let is_covered =
        tag.as_ref().map_or(Ok(false), |tag| state::image::is_protected_tag(&reader, &repository, tag))?;
    drop(reader);
    let mut missing_platforms = Vec::new();
    if let Some(digest) = protected {
        // Platforms that cannot be restored are reported as missing.
        _ = make_whole(upstreams.store(), &repository, digest, &actor.author()).await?;
        missing_platforms.extend(
            missing_parts(upstreams.store(), &repository, &digest).await?.iter().map(ToString::to_string),
        );
    }
    Ok(Protection {
        target,
        until_ms: until_ms.filter(|until_ms| *until_ms < u64::MAX),
        tag: tag.filter(|_| is_covered).map(|tag| tag.to_string()),
        missing_platforms,
    })
}

/// Returns when the protection will end. `None`: now.
async fn end_ms(
    control: &Control,
    repository: &RepositoryId,
    digest: Option<Digest>,
    days: Option<u32>,
) -> Result<Option<u64>> {
    let until_ms = match days {
        None => Some(u64::MAX),
        Some(0) => None,
        Some(days) if days > MAX_DAYS => {
            return Err(Error::Invalid(format!(
                "at most {MAX_DAYS} days are allowed; without days, the protection has no end"
            )));
        }
        Some(days) => Some(state::log_time(&control.metadata.read_local()?)? + u64::from(days) * DAY_MS),
    };
    // A job that protects what it deploys for some days must not end the protection of a release.
    let reader = control.metadata.read().await?;
    let present_ms =
        match &digest {
            Some(digest) => state::image::image(&reader, repository, digest)?
                .and_then(|image| image.state.protected_until_ms),
            None => state::repository::repository(&reader, repository)?
                .and_then(|record| record.protected_until_ms),
        };
    Ok(until_ms.and(until_ms.max(present_ms)))
}
