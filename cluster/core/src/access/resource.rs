//! Resources on which callers act, and their names in policies.

use proto::arn::Arn;
use proto::identity::{AccountId, RegistryId};
use proto::policy::action::ActionName;

use super::policy;
use crate::key::RepositoryId;
use crate::record::{Entity, EntityKind, Owner};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    Registry(RegistryId),
    /// Repository, existing or not.
    Repository(RepositoryId),
    Account(AccountId),
    /// The root user of an account, with its password and keys.
    Root(AccountId),
    /// User, group or role, existing or not, with its credentials and policies.
    Entity(Entity),
}

impl From<Owner> for Resource {
    fn from(owner: Owner) -> Self {
        match owner {
            Owner::Root(account) => Self::Root(account),
            Owner::User(account, name) => Self::Entity(Entity { account, kind: EntityKind::User, name }),
        }
    }
}

impl From<&RegistryId> for Resource {
    fn from(registry: &RegistryId) -> Self {
        Self::Registry(registry.clone())
    }
}

impl From<&RepositoryId> for Resource {
    fn from(repository: &RepositoryId) -> Self {
        Self::Repository(repository.clone())
    }
}

impl Resource {
    /// Returns the registry that the resource is or belongs to. `None` for accounts and principals.
    pub fn registry(&self) -> Option<&RegistryId> {
        match self {
            Self::Registry(registry) => Some(registry),
            Self::Repository(repository) => Some(&repository.registry),
            Self::Account(_) | Self::Root(_) | Self::Entity(_) => None,
        }
    }

    pub fn account(&self) -> &AccountId {
        match self {
            Self::Registry(registry) => &registry.account,
            Self::Repository(repository) => &repository.registry.account,
            Self::Account(account) | Self::Root(account) => account,
            Self::Entity(entity) => &entity.account,
        }
    }

    /// Returns the resource as policies name it. The ARN of a repository contains the service of `action`, such as
    /// `ecr`. Policies name a whole registry or account only by `*`.
    pub fn to_policy_resource(&self, action: &ActionName) -> policy::Resource {
        match self {
            Self::Registry(RegistryId { account, .. }) | Self::Account(account) => {
                policy::Resource::account(account.clone())
            }
            Self::Repository(RepositoryId { registry, name }) => {
                policy::Resource::repository(action, registry, name)
            }
            Self::Root(account) => {
                policy::Resource::with_arn(account.clone(), Arn::principal(account, "root"))
            }
            Self::Entity(entity) => policy::Resource::with_arn(entity.account.clone(), entity.arn()),
        }
    }
}
