//! Finds out what the user may do, so that pages can leave out buttons and explain denials.

use ::console::frame::Section;
use axum::response::Response;
use cluster_core::access::{Caller, Permission, Resource};
use cluster_core::key::RepositoryId;
use cluster_core::record::{Entity, EntityKind};
use node_core::auth::authorizer::AccessResult;
use proto::name::RepositoryName;

use super::permission::NeededPermission;
use super::reply;
use super::request::PageRequest;
use super::route::Route;
use crate::api::admin::{AdminError, AdminResult};

impl PageRequest {
    /// Whether the user has the permission for a policy action. Writes no audit entry.
    pub(super) fn may_run(&self, action: &str, resource: Resource) -> AdminResult<bool> {
        let action = action.parse().map_err(AdminError::invalid)?;
        let permission = Permission::for_operation(action, resource);
        let (admin, client) = (&self.state.admin, (&self.connection).into());
        let reader = admin.metadata.read_local()?;
        let result = admin.authorizer.check(&reader, self.session.identity(), client, &permission)?;
        Ok(result == AccessResult::Allowed)
    }

    /// Like [`PageRequest::may_run`], for changes. An edge changes nothing.
    pub(super) fn may_change(&self, action: &str, resource: Resource) -> AdminResult<bool> {
        Ok(!self.is_at_edge() && self.may_run(action, resource)?)
    }

    /// Returns the sections that the user may not open.
    pub(super) fn closed_sections(&self) -> Vec<Section> {
        let sections = [(Section::Events, "shoal:ReadAudit"), (Section::Cluster, "shoal:ReadMetrics")];
        // If the rights cannot be read, the page behind the link says why.
        let is_closed = |action| matches!(self.may_run(action, self.cluster()), Ok(false));
        sections.into_iter().filter(|(_, action)| is_closed(action)).map(|(section, _)| section).collect()
    }

    pub(super) fn is_at_edge(&self) -> bool {
        self.state.admin.registry.edge.is_some()
    }

    /// Returns the resource of actions on the whole cluster.
    pub(super) fn cluster(&self) -> Resource {
        Resource::Registry(self.state.admin.access_settings.default_registry.clone())
    }

    pub(super) fn repository(&self, name: &RepositoryName) -> Resource {
        Resource::Repository(RepositoryId { registry: self.registry.clone(), name: name.clone() })
    }

    /// Returns the resource that policies check when users change their own credentials.
    pub(super) fn own_resource(&self) -> AdminResult<Resource> {
        match &self.session.identity().caller {
            Caller::Root(account) => Ok(Resource::Root(account.clone())),
            Caller::User(account, name) => {
                let (account, name) = (account.clone(), name.clone());
                Ok(Resource::Entity(Entity { account, kind: EntityKind::User, name }))
            }
            // Only users and roots sign in.
            _ => Err(AdminError::Denied),
        }
    }

    /// Returns the response of a page or change, or the page about its error.
    pub(super) fn respond(&self, route: &Route, result: AdminResult<Response>) -> Response {
        match result {
            Ok(response) => response,
            Err(AdminError::Denied) => {
                self.denied(&route.needed_permission(&self.registry, &self.session.identity().caller))
            }
            Err(error) => reply::error(self.frame(Section::Overview), error),
        }
    }

    /// Returns the page that names the missing right.
    pub(super) fn denied(&self, needed: &NeededPermission) -> Response {
        reply::denied(self.frame(Section::Overview), needed, &self.session.identity().caller)
    }
}
