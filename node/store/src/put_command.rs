//! Builds and proposes the command that stores a manifest, and reads the response.

use cluster_core::command::image::{ImageCommand, ImageRefusal, ImportImage, PushRules, PutImage};
use cluster_core::command::{Author, Command, Response};
use cluster_core::key::RepositoryId;
use cluster_core::record::ManifestOrigin;
use cluster_core::state;
use proto::digest::Digest;
use proto::import::LastPull;

use crate::Store;
use crate::creation::{creation_error, propose_push};
use crate::error::{RefusableResult, RegistryError, Result};
use crate::manifest_put::{ManifestPut, ManifestRefusal, PutSource};
use crate::propose::propose;
use crate::quota::exceeded_quota;

pub(crate) async fn propose_manifest(
    store: &Store,
    repository: &RepositoryId,
    command: Command,
    source: PutSource<'_>,
    by: &Author,
) -> Result<Response> {
    match source {
        PutSource::Oci { .. }
        | PutSource::Cluster
        | PutSource::Copy(_)
        | PutSource::List(_)
        | PutSource::Trash => match propose_push(store, repository, command, by).await? {
            Response::RepositoryRefused(refusal) => Err(creation_error(store, repository, refusal)),
            response => Ok(response),
        },
        PutSource::Ecr | PutSource::Upstream(_) | PutSource::Import { .. } => {
            Ok(propose(store, command.with_author(by)).await?)
        }
    }
}

pub(crate) async fn put_command(
    store: &Store,
    repository: &RepositoryId,
    put: ManifestPut,
    source: PutSource<'_>,
) -> Result<Command> {
    let rules = match source {
        PutSource::Import { name, times } => {
            let platform = crate::configuration::platform(store, repository, &put.manifest).await;
            let origin = ManifestOrigin { pushed_by: put.by.name.clone(), platform };
            let last_pull_ms = match times.last_pull {
                LastPull::Never => None,
                LastPull::At(time_ms) => Some(time_ms),
                // With `None`, rules about unpulled images would delete those that are in use.
                LastPull::Unknown => Some(u64::MAX),
            };
            let (manifest, import) = (put.into_fields(repository, Some(origin)), name.clone());
            return Ok(ImageCommand::Import(ImportImage {
                manifest,
                import,
                pushed_ms: times.pushed_ms,
                last_pull_ms,
            })
            .into());
        }
        PutSource::Ecr => PushRules::Ecr,
        PutSource::Upstream(_) => PushRules::Upstream,
        PutSource::Trash => PushRules::Trash,
        PutSource::Oci { .. } | PutSource::Cluster | PutSource::Copy(_) | PutSource::List(_) => {
            PushRules::Oci
        }
    };
    // An image that is stored already keeps its origin.
    let is_new = state::manifest::manifest(&store.metadata.read_local()?, repository, &put.digest)?.is_none();
    let mut origin = None;
    if is_new || rules == PushRules::Upstream {
        // The configuration of a cached image is not here yet, so its platform is unknown.
        let platform = if rules == PushRules::Upstream {
            None
        } else {
            crate::configuration::platform(store, repository, &put.manifest).await
        };
        origin = Some(ManifestOrigin { pushed_by: put.by.name.clone(), platform });
    }
    let provenance = Some(source.provenance(&put.by));
    Ok(ImageCommand::Put(PutImage { manifest: put.into_fields(repository, origin), rules, provenance })
        .into())
}

/// Converts the response to the push of the image `digest`.
pub fn put_result(
    store: &Store,
    repository: &RepositoryId,
    digest: &Digest,
    response: Response,
) -> RefusableResult<(), ManifestRefusal> {
    Ok(Err(match response {
        Response::ManifestStored { .. } | Response::ImageChanged => return Ok(Ok(())),
        Response::MissingBlobs(digests) => ManifestRefusal::MissingBlobs(digests),
        Response::SizeMismatch(sizes) => ManifestRefusal::SizeMismatch(sizes),
        Response::ConditionFailed { current } => ManifestRefusal::ConditionFailed(current),
        Response::TagImmutable { tag } => ManifestRefusal::TagImmutable(tag),
        Response::ImageRefused(ImageRefusal::TagKept { tag, reason }) => {
            ManifestRefusal::TagKept { tag, reason }
        }
        // `NotFound`: the import that has fetched the manifest was removed meanwhile.
        Response::ImageRefused(ImageRefusal::NoRepository | ImageRefusal::NotFound) => {
            ManifestRefusal::NoRepository
        }
        Response::ImageRefused(ImageRefusal::AlreadyExists) => ManifestRefusal::AlreadyThere,
        Response::ImageRefused(ImageRefusal::MissingChildren(children)) => {
            ManifestRefusal::MissingChildren(children)
        }
        Response::ImageRefused(ImageRefusal::OverQuota(quota)) => {
            ManifestRefusal::OverQuota(exceeded_quota(store, repository, quota, Some(digest))?)
        }
        _ => return Err(RegistryError::Unexpected),
    }))
}
