//! Lists the repositories that a caller may see, if it may not list all of a registry.

use std::time::Instant;

use cluster_core::access::{Action, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::state::{self, Page, StateResult};
use cluster_core::view::View;
use proto::identity::RegistryId;
use proto::name::RepositoryName;

use super::authorizer::{AccessResult, Authorizer};
use super::client_info::ClientInfo;
use super::identity::Identity;

/// Number of names that are checked between two looks at the clock.
const BATCH_SIZE: usize = 200;

impl Authorizer {
    /// Returns the next names after `after` for which the caller has `ecr:DescribeRepositories`. Blocks.
    ///
    /// The last name of a page is the position of the next one, so that no hidden name reaches the client. A page is
    /// therefore filled however many hidden names lie between, and is short only at the end or after `deadline`.
    /// `None`: no name was found until then.
    pub fn visible_repositories<V: View>(
        &self,
        view: &V,
        (identity, client): (&Identity, ClientInfo),
        registry: &RegistryId,
        after: Option<&str>,
        limit: usize,
        deadline: Instant,
    ) -> StateResult<Option<Page<RepositoryName>>, V> {
        // A token's scope for the list names no repositories.
        let identity = Identity { grants: None, ..identity.clone() };
        let (mut items, mut after) = (Vec::new(), after.map(str::to_owned));
        loop {
            let batch = state::repository::repositories(view, registry, after.as_deref(), BATCH_SIZE)?;
            after = batch.items.last().map(ToString::to_string);
            for name in batch.items {
                let repository = RepositoryId { registry: registry.clone(), name: name.clone() };
                let permission =
                    Permission::for_action(Action::ListCatalog, Resource::Repository(repository));
                if self.check(view, &identity, client, &permission)? != AccessResult::Allowed {
                    continue;
                }
                if items.len() == limit {
                    return Ok(Some(Page { items, more: true }));
                }
                items.push(name);
            }
            if !batch.more {
                return Ok(Some(Page { items, more: false }));
            }
            if Instant::now() >= deadline {
                return Ok((!items.is_empty()).then_some(Page { items, more: true }));
            }
        }
    }
}
