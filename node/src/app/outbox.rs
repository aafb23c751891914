//! Opens the outbox of an edge and builds the job that delivers it.

use anyhow::{Context, Result};
use blobs::BlobStore;
use cluster::{Metadata, ReadError};
use cluster_core::record::NodeKind;
use cluster_core::state;
use member::authority::edge::Edge;
use node_core::edge::outbox::OutboxDelivery;
use node_core::forwarder::RequestForwarder;
use proto::identity::NodeId;
use runtime::data_dir::DataDir;
use store::outbox::Outbox;

use super::parts::NodeParts;
use crate::config::Config;

/// Opens the outbox of an edge. Returns `None` on a full node, and without `--outbox`, unless an outbox exists that may
/// still hold pushes.
pub(super) fn open(
    config: &Config,
    data: &DataDir,
    metadata: &Metadata,
    blobs: &BlobStore,
    node: NodeId,
) -> Result<Option<Outbox>> {
    let record = state::node::node(&metadata.read_local()?, node).map_err(ReadError::from)?;
    let is_edge = record.is_some_and(|record| record.kind == NodeKind::Edge);
    let dir = data.outbox();
    if !is_edge || config.edge.outbox.size == 0 && !dir.exists() {
        return Ok(None);
    }
    let opened = Outbox::open(&dir, config.edge.outbox.size, metadata.clone(), blobs.clone());
    opened.map(Some).with_context(|| format!("{} cannot be used", dir.display()))
}

pub(super) fn delivery(
    config: &Config,
    parts: &NodeParts,
    edge: Option<&Edge>,
    forwarder: &RequestForwarder,
) -> Option<OutboxDelivery> {
    Some(OutboxDelivery {
        edge: edge?.clone(),
        outbox: parts.outbox.clone()?,
        metadata: parts.metadata.clone(),
        blobs: parts.blobs.clone(),
        forwarder: forwarder.clone(),
        login: config.edge.outbox.login.clone(),
        session: None,
    })
}
