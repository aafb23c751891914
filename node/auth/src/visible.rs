//! Lists the repositories that a caller may see, if it may not list all of a registry.

use std::time::{Duration, Instant};

use cluster_core::access::{Action, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::state::repository::NameSearch;
use cluster_core::state::{self, Page, StateResult};
use cluster_core::view::View;
use proto::identity::RegistryId;
use proto::name::RepositoryName;

use crate::authorizer::{AccessResult, Authorizer};
use crate::client_info::ClientInfo;
use crate::identity::Identity;

/// Number of names that are checked between two looks at the clock.
const BATCH_SIZE: usize = 200;
/// Time after which the search for one page ends.
const MAX_SEARCH_TIME: Duration = Duration::from_secs(5);

impl Authorizer {
    /// Returns the next names that `search` finds and for which the caller has `ecr:DescribeRepositories`. Blocks.
    ///
    /// The last name of a page is the position of the next one, so that no hidden name reaches the client. A page is
    /// therefore filled however many hidden names lie between, and is short only at the end or after [`MAX_SEARCH_TIME`].
    /// `None`: no name was found until then.
    pub fn visible_repositories<V: View>(
        &self,
        view: &V,
        identity: &Identity,
        client: ClientInfo,
        registry: &RegistryId,
        search: NameSearch<'_>,
    ) -> StateResult<Option<Page<RepositoryName>>, V> {
        self.visible_until(view, identity, client, registry, search, Instant::now() + MAX_SEARCH_TIME)
    }

    pub(super) fn visible_until<V: View>(
        &self,
        view: &V,
        identity: &Identity,
        client: ClientInfo,
        registry: &RegistryId,
        search: NameSearch<'_>,
        deadline: Instant,
    ) -> StateResult<Option<Page<RepositoryName>>, V> {
        // A token's scope for the list names no repositories.
        let identity = Identity { grants: None, ..identity.clone() };
        let (mut items, mut after) = (Vec::new(), search.after.map(str::to_owned));
        loop {
            let batch = NameSearch { after: after.as_deref(), limit: BATCH_SIZE, ..search };
            let (names, next) = state::repository::search(view, registry, batch, || false)?;
            after = next;
            for name in names {
                let repository = RepositoryId { registry: registry.clone(), name: name.clone() };
                let permission =
                    Permission::for_action(Action::ListCatalog, Resource::Repository(repository));
                if self.check(view, &identity, client, &permission)? != AccessResult::Allowed {
                    continue;
                }
                if items.len() == search.limit {
                    return Ok(Some(Page { items, more: true }));
                }
                items.push(name);
            }
            if after.is_none() {
                return Ok(Some(Page { items, more: false }));
            }
            if Instant::now() >= deadline {
                return Ok((!items.is_empty()).then_some(Page { items, more: true }));
            }
        }
    }
}
