//! Mounts: links a blob of another repository without uploading it.

use auth::authorizer::AccessResult;
use cluster::ReadError;
use cluster_core::access::Action;
use proto::digest::Digest;
use proto::name::RepositoryName;
use store::RegistryError;
use store::account_setting::AccountSettings;
use store::mount::mount_blob;
use store::pull::repositories_with_blob;

use super::access::mount_challenge;
use super::error::OciResult;
use super::operation::MAX_SOURCES;
use super::query::Query;
use super::request::OciRequest;
use crate::images::ImageError;
use crate::layers;

/// Mounts the blob if the caller may read it in one of the sources. Returns whether it was mounted.
pub(super) async fn mount(
    request: &OciRequest<'_>,
    name: &RepositoryName,
    digest: Digest,
    query: &Query<'_>,
) -> OciResult<bool> {
    let api = request.state;
    let settings = AccountSettings::read(&api.images.store().metadata().read_local()?, &request.registry_id);
    if !settings.map_err(ReadError::from)?.mounts_blobs {
        return Ok(false);
    }
    let named: Vec<&str> = query.all("from").take(MAX_SOURCES).collect();
    let sources: Vec<RepositoryName> = if named.is_empty() {
        repositories_with_blob(api.images.store(), &request.registry_id, &digest, MAX_SOURCES).await?
    } else {
        // Invalid names and repositories that the caller may not read are skipped. The client then gets an upload
        // session.
        named.iter().filter_map(|from| from.parse().ok()).collect()
    };
    let mut allowed = Vec::new();
    for from in sources {
        match request.check(Action::ReadBlob, Some(&from))? {
            AccessResult::Allowed => {
                // A blob that the source's gate refuses must not become readable here.
                let (actor, source) = (request.actor(), request.repository(&from));
                match layers::admit(api.images.gates(), &actor, &source, &digest).await {
                    Err(ImageError::Recalled(recalled)) => {
                        return Err(RegistryError::Recalled(recalled).into());
                    }
                    pulled => allowed.extend(pulled.is_ok().then_some(from)),
                }
            }
            AccessResult::InsufficientScope if !named.is_empty() => {
                return Err(mount_challenge(request, name));
            }
            _ => {}
        }
    }
    Ok(mount_blob(api.images.store(), &request.repository(name), digest, allowed, &request.author()).await?)
}
