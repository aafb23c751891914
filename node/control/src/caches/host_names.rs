//! The names under which clients know this cluster. It needs them for its work as a mirror.

use auth::actor::Actor;
use cluster_core::access::Action;
use macros::boxed;
use proto::admin::caches::HostNameList;
use proto::admin::setting::Changed;
use serde_json::json;
use store::host_names::HostNames;

use crate::documents::{JSON_FIELDS, compare};
use crate::{Control, Error, Result};

#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<HostNameList> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    Ok(HostNameList { names: HostNames::read(&control.metadata.read().await?)?.into_vec() })
}

/// Replaces the list.
#[boxed]
pub async fn set(control: &Control, actor: &Actor, request: HostNameList) -> Result<Changed<HostNameList>> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let names = HostNames::parse(&request.names).map_err(Error::invalid)?;
    let before = HostNames::read(&control.metadata.read().await?)?.into_vec();
    names.store(&control.metadata).await?;
    let names = names.into_vec();
    let mut difference = compare(JSON_FIELDS, &json!({"host": before}), &json!({"host": names}));
    difference.is_new = before.is_empty();
    actor.record_change("host names", &difference);
    Ok(Changed { result: HostNameList { names }, difference })
}
