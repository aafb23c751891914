//! Explains quotas that stop a push: how much is used and allowed, and which command allows more.

use cluster::{ReadError, StateReader, StorageError};
use cluster_core::key::RepositoryId;
use cluster_core::state::{self, StateError};
use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::RepositoryName;
use proto::settings::Quota;

use crate::Store;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the quota {quota} does not allow this (used: {}, allowed: {}); an administrator can raise it with: {command}",
    quota.format_exactly(*used),
    quota.format_exactly(*allowed)
)]
pub struct ExceededQuota {
    quota: Quota,
    used: u64,
    allowed: u64,
    command: String,
}

impl ExceededQuota {
    /// Whether the quota limits the total size of layers.
    pub fn limits_bytes(&self) -> bool {
        matches!(self.quota, Quota::Bytes | Quota::RepositoryBytes)
    }

    /// Reads the limit of the repository, or of the whole registry.
    pub(super) fn new(
        reader: &StateReader,
        registry: &RegistryId,
        repository: Option<&RepositoryName>,
        quota: Quota,
        used: u64,
    ) -> Result<Self, StateError<StorageError>> {
        let repository = repository.filter(|_| quota.is_of_repository());
        let allowed = match repository {
            Some(name) => {
                let id = RepositoryId { registry: registry.clone(), name: name.clone() };
                state::quota::repository_limit(reader, &id, quota)?
            }
            None => state::quota::limit(reader, registry, quota)?,
        };
        let command = raising_command(reader, registry, quota, repository.map(ToString::to_string))?;
        Ok(Self { quota, used, allowed, command })
    }
}

/// Returns the option that an advised command needs for a registry other than the default one.
fn registry_option(reader: &StateReader, registry: &RegistryId) -> Result<String, StateError<StorageError>> {
    let is_default = state::cluster::cluster(reader)?.is_some_and(|cluster| cluster.registry == *registry);
    Ok(if is_default { String::new() } else { format!(" --registry {registry}") })
}

/// `repositories` is a word for a shell.
fn raising_command(
    reader: &StateReader,
    registry: &RegistryId,
    quota: Quota,
    repositories: Option<String>,
) -> Result<String, StateError<StorageError>> {
    let registry = registry_option(reader, registry)?;
    let mut command = format!("shoal quota set {quota} LIMIT{registry}");
    if let Some(repositories) = repositories {
        command.push_str(&format!(" --repository {repositories}"));
    }
    Ok(command)
}

/// Returns the quota that stopped a push to `repository`. `image` is the image of the push, if it was sent already.
pub fn exceeded_quota(
    store: &Store,
    repository: &RepositoryId,
    quota: Quota,
    image: Option<&Digest>,
) -> Result<ExceededQuota, ReadError> {
    let reader = store.metadata.read_local()?;
    let used = match (quota, image) {
        (Quota::Repositories, _) => state::repository::repository_count(&reader, &repository.registry)?,
        (Quota::Images, _) => state::image::image_count(&reader, repository)?,
        (Quota::Tags, Some(image)) => state::tag::tags_of_manifest(&reader, repository, image)?.len() as u64,
        (Quota::RepositoryBytes, _) => state::usage::repository_bytes(&reader, repository)?,
        (Quota::Bytes, _) => state::usage::used_bytes(&reader, &repository.registry, "*")?,
        // The other quotas do not limit a total, so there is no usage to report.
        _ => 0,
    };
    let name = Some(&repository.name);
    let mut exceeded = ExceededQuota::new(&reader, &repository.registry, name, quota, used)?;
    if quota == Quota::Bytes
        && let Some(prefix) = state::usage::fullest_prefix(&reader, repository)?
    {
        (exceeded.used, exceeded.allowed) = (prefix.used, prefix.limit);
        let pattern = Some(format!("'{}'", prefix.pattern));
        exceeded.command = raising_command(&reader, &repository.registry, quota, pattern)?;
    }
    Ok(exceeded)
}
