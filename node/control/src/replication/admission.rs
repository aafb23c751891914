//! Decides whether the owner of a registry accepts the images and the deletions of another account.

use auth::authorizer::Authorizer;
use cluster::StateReader;
use cluster_core::access::{Caller, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::plan::problems::DeniedDeletions;
use cluster_core::record::Job;
use cluster_core::state;
use proto::identity::RegistryId;
use proto::replication::ReplicatedChanges;
use store::replication_rules::rules;
use store::{RegistryError, RegistryResult as Result};

/// Repositories of a rule whose permissions the status checks.
const SAMPLE_SIZE: usize = 100;

#[derive(Clone, Copy)]
pub(super) struct Admission<'a> {
    pub(super) authorizer: &'a Authorizer,
    pub(super) reader: &'a StateReader,
    pub(super) from: &'a RegistryId,
    pub(super) to: &'a RepositoryId,
}

impl Admission<'_> {
    /// Also covers the creation of the repository, if it does not exist.
    pub(super) fn admits_images(self) -> Result<bool> {
        Ok(self.allows("ecr:ReplicateImage")?
            && (state::repository::repository(self.reader, self.to)?.is_some()
                || self.allows("ecr:CreateRepository")?))
    }

    pub(super) fn admits_deletions(self) -> Result<bool> {
        self.allows("ecr:ReplicateImageDelete")
    }

    /// Registries of the same account trust each other. Otherwise the policy of the destination registry decides.
    fn allows(self, action: &str) -> Result<bool> {
        let Self { authorizer, reader, from, to } = self;
        if from.account == to.registry.account {
            return Ok(true);
        }
        let action = action.parse().map_err(|_| RegistryError::Unexpected)?;
        let permission = Permission::for_operation(action, Resource::Repository(to.clone()));
        let caller = Caller::Root(from.account.clone());
        let decision = authorizer.explain(reader, caller, &permission, authorizer.time_conditions())?;
        Ok(decision.is_some_and(|(is_allowed, _)| is_allowed))
    }
}

/// Returns the replications that are set to pass deletions on, and whose destination takes only their images.
pub(crate) fn denied_deletions(
    authorizer: &Authorizer,
    reader: &StateReader,
) -> Result<Vec<DeniedDeletions>> {
    let mut denied = Vec::new();
    for job in state::job::jobs_with_prefix(reader, "replication/", None, usize::MAX)?.items {
        let Job::Replication(from, to) = &job else { continue };
        if from.account == to.account {
            continue;
        }
        let mut names = Vec::new();
        for (_, prefix) in rules(reader, from)?
            .getting(ReplicatedChanges::Deletions)
            .into_iter()
            .filter(|(other, _)| *other == to)
        {
            let after = Some(prefix).filter(|prefix| !prefix.is_empty());
            let page = state::repository::repositories(reader, from, after, SAMPLE_SIZE)?;
            names.extend(
                page.items.into_iter().filter(|name| name.as_str().starts_with(prefix)).chain(prefix.parse()),
            );
        }
        for name in names {
            let to = RepositoryId { registry: to.clone(), name };
            let admission = Admission { authorizer, reader, from, to: &to };
            if !admission.admits_deletions()? && admission.admits_images()? {
                denied.push(DeniedDeletions { from: from.clone(), to });
                break;
            }
        }
    }
    Ok(denied)
}
