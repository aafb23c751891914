//! The audit log of the node that responds.

use std::io::ErrorKind;

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use proto::admin::audit::AuditPage;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{Control, Error, Result};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// Entries before this time are left out.
    #[serde(default)]
    pub since_ms: u64,
    /// Value of `next` in the previous page.
    pub next: Option<String>,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: PageQuery) -> Result<AuditPage> {
    actor.require_on_cluster(Action::ReadAudit)?;
    let audit = control.node.audit.clone();
    let read = tokio::task::spawn_blocking(move || audit.read(query.since_ms, query.next.as_deref()));
    match read.await {
        Ok(Ok(page)) => Ok(page),
        Ok(Err(error)) if error.kind() == ErrorKind::InvalidInput => {
            Err(Error::invalid("next: use the value of `next` in an earlier page"))
        }
        _ => Err(Error::Unavailable("the audit log cannot be read")),
    }
}
