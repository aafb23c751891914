//! The nodes that have a blob, and those from which this node fetches an
//! image.

use std::collections::BTreeMap;

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::plan::cache::keep_reason;
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::Copies;
use cluster_core::state;
use cluster_core::state::image::{Extent, whole};
use macros::boxed;
use peer::exchange::{Origin, PeerLocality};
use proto::admin::holder::{
    BlobHolder, BlobHolders, BlobSources, NodeLocality, PullSources, SourceDelta, SourceNode,
};
use proto::admin::scan::ScanRequest;
use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::ecr::OperationName as Ecr;
use proto::identity::NodeId;
use schemars::JsonSchema;
use serde::Deserialize;
use store::prefetch::add_copies;

use crate::names::{AuthorizedImage, find_image, kind_document};
use crate::{Control, Error, Result};

/// Maximum number of possible sources in the response.
const MAX_SOURCES: usize = 3;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HolderQuery {
    pub digest: String,
}

/// Asks all nodes for their copies.
#[boxed]
pub async fn blob_holders(control: &Control, actor: &Actor, query: HolderQuery) -> Result<BlobHolders> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let digest: Digest = query.digest.parse().map_err(Error::invalid)?;
    let (blob, nodes, placement) = {
        let reader = control.metadata.read_local()?;
        let blob = state::blob::blob(&reader, &digest)?;
        (
            blob.ok_or(Error::NotFound("there is no such blob"))?,
            state::node::nodes(&reader)?,
            PlacementNodes::read(&reader)?,
        )
    };
    let ids: Vec<NodeId> = nodes.iter().map(|(node, _)| *node).collect();
    let held_bytes = control.node.holdings.held_bytes(&ids, &[blob.to_copy(digest)]).await;
    let holder = |(node, record): &(NodeId, cluster_core::record::NodeRecord)| BlobHolder {
        id: node.to_string(),
        kind: kind_document(record.kind),
        region: record.region.to_string(),
        zone: record.zone.to_string(),
        locality: locality(control, *node),
        is_counted: blob.copies.is_on(*node)
            && keep_reason(*node, &placement, &digest, blob.generation, Some(&blob)).is_some(),
        held_bytes: held_bytes.get(node).and_then(|held_bytes| held_bytes.first()).copied(),
    };
    let mut nodes: Vec<BlobHolder> = nodes.iter().map(holder).collect();
    nodes.sort_by(|a, b| (a.locality, &a.id).cmp(&(b.locality, &b.id)));
    Ok(BlobHolders {
        digest: digest.to_string(),
        size_bytes: blob.size,
        nodes,
        is_in_bucket: blob.copies.is_in_bucket(),
    })
}

/// Sources of an image's blobs for this node.
#[boxed]
pub async fn image_sources(control: &Control, actor: &Actor, query: ScanRequest) -> Result<PullSources> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::BatchGetImage, query.registry.as_deref(), &query.image).await?;
    let this_node = control.this_node();
    let (copies, holders) = {
        let (reader, mut found) = (control.metadata.read_local()?, BTreeMap::new());
        let whole = whole(&reader, &repository, &digest, Extent::Copy)?.map_err(Error::invalid)?;
        add_copies(&reader, whole.blobs, &mut found)?;
        let mut holders = Vec::with_capacity(found.len());
        for blob in found.keys() {
            holders.push(state::blob::blob(&reader, blob)?.map(|record| record.copies).unwrap_or_default());
        }
        (found.into_values().collect::<Vec<_>>(), holders)
    };
    if copies.is_empty() {
        return Err(Error::NoImage);
    }
    let held_bytes =
        control.node.holdings.held_bytes(&[this_node], &copies).await.remove(&this_node).unwrap_or_default();
    let mut blobs = Vec::with_capacity(copies.len());
    for ((copy, holders), held_bytes) in copies.iter().zip(holders).zip(held_bytes) {
        let origins = control.store.copies().fetches.origins(&copy.digest);
        blobs.push(BlobSources {
            digest: copy.digest.to_string(),
            size_bytes: copy.size,
            held_bytes,
            is_in_bucket: holders.is_in_bucket(),
            bucket_bytes: Some(
                control.store.copies().bucket().uses.download(&copy.digest).bytes.min(held_bytes),
            )
            .filter(|bytes| *bytes > 0),
            came_from: if held_bytes > 0 { origins.iter().map(source).collect() } else { Vec::new() },
            comes_from: if held_bytes < copy.size {
                possible_sources(control, copy, &holders).await
            } else {
                Vec::new()
            },
        });
    }
    Ok(PullSources { node: this_node.to_string(), digest: digest.to_string(), blobs })
}

/// Returns the holders that a fetch would ask: first the sender of a delta, then the nearest.
async fn possible_sources(control: &Control, copy: &BlobCopy, copies: &Copies) -> Vec<SourceNode> {
    let choice = control.node.holdings.holders.choose_delta(copy).await;
    let delta = choice.and_then(|choice| Some((choice.senders.first()?.node, choice.bases.first()?.digest)));
    let base_at = |node: NodeId| delta.filter(|(sender, _)| *sender == node).map(|(_, base)| base);
    let mut holders: Vec<NodeId> = copies.senders_to(control.this_node()).collect();
    holders.sort_by_key(|node| (base_at(*node).is_none(), locality(control, *node)));
    let source = |node: NodeId| SourceNode {
        id: node.to_string(),
        locality: locality(control, node),
        bytes: 0,
        delta: base_at(node).map(|base| SourceDelta { base: base.to_string(), rebuilt_bytes: 0 }),
    };
    holders.into_iter().take(MAX_SOURCES).map(source).collect()
}

fn source(origin: &Origin) -> SourceNode {
    SourceNode {
        id: origin.holder.to_string(),
        locality: locality_document(origin.locality),
        bytes: origin.bytes,
        delta: origin
            .delta
            .map(|(base, rebuilt_bytes)| SourceDelta { base: base.to_string(), rebuilt_bytes }),
    }
}

fn locality(control: &Control, node: NodeId) -> NodeLocality {
    let holders = &control.node.holdings.holders;
    if node == holders.address_book.this_node() {
        NodeLocality::Here
    } else {
        locality_document(holders.locality(node))
    }
}

pub(super) fn locality_document(locality: PeerLocality) -> NodeLocality {
    match locality {
        PeerLocality::Zone => NodeLocality::Zone,
        PeerLocality::Region => NodeLocality::Region,
        PeerLocality::OtherRegion => NodeLocality::WideArea,
    }
}
