//! The audit log of the node that responds, and what a lead sees of any audit log.

use std::io::ErrorKind;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::admin::audit::{AuditEntry, AuditPage};
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use runtime::telemetry::audit_scope::{AuditScope, repositories_of};
use schemars::JsonSchema;
use serde::Deserialize;

use super::delegation::ReportScope;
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
    let scope = ReportScope::of(control, actor, Action::ReadAudit)?;
    let audit = control.node.audit.clone();
    let read = tokio::task::spawn_blocking(move || audit.read(query.since_ms, query.next.as_deref()));
    match read.await {
        Ok(Ok(page)) => Ok(AuditPage {
            entries: visible(&scope, actor, page.entries, None),
            teams: scope.teams(),
            ..page
        }),
        Ok(Err(error)) if error.kind() == ErrorKind::InvalidInput => {
            Err(Error::invalid("next: use the value of `next` in an earlier page"))
        }
        _ => Err(Error::Unavailable("the audit log cannot be read")),
    }
}

/// `None`: the reader sees all entries as they are.
pub(crate) fn audit_scope(scope: &ReportScope) -> Option<AuditScope> {
    let ReportScope::Teams(account, teams) = scope else { return None };
    Some(AuditScope { account: account.clone(), teams: teams.clone() })
}

/// Returns the entries as the reader sees them. `text` is what she has searched for.
pub(crate) fn visible(
    scope: &ReportScope,
    actor: &Actor,
    entries: Vec<AuditEntry>,
    text: Option<&str>,
) -> Vec<AuditEntry> {
    let Some(of_lead) = audit_scope(scope) else { return entries };
    let mut may_see = scope.filter(actor, Ecr::DescribeRepositories);
    let shown = entries.into_iter().filter_map(|entry| of_lead.show(entry, text));
    shown.filter(|entry| repository_of(entry).is_none_or(|repository| may_see(&repository))).collect()
}

/// `None`: the entry is about a pattern.
fn repository_of(entry: &AuditEntry) -> Option<RepositoryId> {
    let (region, account, name) = repositories_of(entry)?;
    let registry = RegistryId { account: account.parse().ok()?, region: region.parse().ok()? };
    Some(RepositoryId { registry, name: name.parse().ok()? })
}
