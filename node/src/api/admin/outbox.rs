//! `/api/v1/outbox`: lists the pushes that this edge accepted without contact to the cluster, and retries or drops
//! them.

use axum::Json;
use axum::extract::Path;
use cluster_core::access::Action;
use proto::admin::outbox::{Outbox, OutboxPush, RetryRequest};
use proto::name::Reference;

use super::admin_state::AdminState;
use super::problem::{AdminError, AdminResult};
use super::request::{AdminRequest, JsonBody, JsonResponse};
use node_core::registry::outbox::{self, OutboxError};
use node_core::telemetry::log::error_chain;

const NO_PUSH: AdminError = AdminError::NotFound("there is no such push in the outbox");

/// `GET /api/v1/outbox`: lists all pushes, the oldest first.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<Outbox> {
    admin.authorize_cluster(Action::ReadAudit).await?;
    let outbox = require_outbox(&admin)?;
    Ok(Json(Outbox {
        limit_bytes: outbox.limit(),
        bytes: outbox.stats().bytes,
        problem: outbox.problem(),
        pushes: outbox.pushes().iter().map(push_document).collect(),
    }))
}

/// `POST /api/v1/outbox/{id}`: delivers a refused push again.
pub(super) async fn retry(
    admin: AdminRequest,
    Path(id): Path<u64>,
    request: JsonBody<RetryRequest>,
) -> JsonResponse<OutboxPush> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let Json(RetryRequest { force }) = request?;
    let push = require_outbox(&admin)?.set_refused(id, None, force).await?.ok_or(NO_PUSH)?;
    tracing::info!(%push, is_forced = force, "refused push of the outbox will be delivered again");
    Ok(Json(push_document(&push)))
}

/// `DELETE /api/v1/outbox/{id}`: drops a push, even if it was not delivered.
pub(super) async fn remove(admin: AdminRequest, Path(id): Path<u64>) -> JsonResponse<OutboxPush> {
    admin.authorize_cluster(Action::ManageCluster).await?;
    let push = require_outbox(&admin)?.remove(id).await?.ok_or(NO_PUSH)?;
    tracing::info!(%push, "push of the outbox dropped");
    Ok(Json(push_document(&push)))
}

fn require_outbox(admin: &AdminState) -> AdminResult<&outbox::Outbox> {
    let none = || {
        AdminError::conflict("this node has no outbox: send the request to an edge that runs with --outbox")
    };
    admin.registry.outbox.as_ref().ok_or_else(none)
}

fn push_document(push: &outbox::QueuedPush) -> OutboxPush {
    OutboxPush {
        id: push.number,
        repository: push.repository.to_string(),
        tag: match &push.reference {
            Reference::Tag(tag) => Some(tag.to_string()),
            Reference::Digest(_) => None,
        },
        digest: push.digest.to_string(),
        base: push.base.map(|base| base.to_string()),
        pushed_by: push.by.clone(),
        pushed_ms: push.pushed_ms,
        refused: push.refused.as_ref().map(|refused| refused.reason.clone()),
    }
}

impl From<OutboxError> for AdminError {
    fn from(error: OutboxError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "cannot change the outbox");
        Self::Unavailable("the outbox cannot be changed now: see the log of the node")
    }
}
