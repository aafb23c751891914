//! Settings, metrics and the last lines of the log of a node, without secrets. Works without a quorum.

use auth::actor::Actor;
use cluster_core::access::Action;
use proto::admin::support::SupportReport;
use proto::identity::NodeId;
use runtime::telemetry::log::recent_lines;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::names::find_node;
use crate::{Control, Result};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SupportQuery {
    /// Id of the node. Absent: the one that receives the request.
    pub node: Option<String>,
}

pub enum Report {
    Here(SupportReport),
    /// Only this other node has the report.
    AtNode(NodeId),
}

pub fn report(control: &Control, actor: &Actor, query: SupportQuery) -> Result<Report> {
    actor.for_download().require_on_cluster(Action::ManageCluster)?;
    let node = match query.node {
        Some(text) => find_node(&control.metadata.read_local()?, &text)?,
        None => control.this_node(),
    };
    if node != control.this_node() {
        return Ok(Report::AtNode(node));
    }
    Ok(Report::Here(SupportReport {
        node: node.to_string(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        settings: control.node.settings.clone(),
        metrics: control.node.metrics.encode(),
        log: recent_lines(),
    }))
}
