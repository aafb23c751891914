//! `/api/v1/audit`: the audit log of the node that responds.

use std::io::ErrorKind;

use axum::Json;
use cluster_core::access::Action;
use proto::admin::audit::AuditPage;
use serde::Deserialize;

use super::problem::AdminError;
use super::request::{AdminRequest, JsonResponse};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PageQuery {
    /// Entries before this time are left out.
    #[serde(default)]
    since_ms: u64,
    /// Value of `next` in the previous page.
    next: Option<String>,
}

/// `GET /api/v1/audit`.
pub(super) async fn list(admin: AdminRequest) -> JsonResponse<AuditPage> {
    admin.authorize_cluster(Action::ReadAudit).await?;
    let query: PageQuery = admin.query()?;
    let audit = admin.audit.clone();
    let read = tokio::task::spawn_blocking(move || audit.read(query.since_ms, query.next.as_deref()));
    match read.await {
        Ok(Ok(page)) => Ok(Json(page)),
        Ok(Err(error)) if error.kind() == ErrorKind::InvalidInput => {
            Err(AdminError::invalid("next: use the value of `next` in an earlier page"))
        }
        _ => Err(AdminError::Unavailable("the audit log cannot be read")),
    }
}
