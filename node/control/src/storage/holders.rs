//! The nodes that have a blob, and those from which this node fetches an
//! image.

use std::collections::BTreeMap;

use cluster_core::access::Action;
use cluster_core::state;
use peer::exchange::{Origin, PeerLocality};
use proto::admin::holder::{BlobHolder, BlobHolders, BlobSources, NodeLocality, PullSources, SourceNode};
use proto::admin::scan::ScanRequest;
use proto::digest::Digest;
use proto::identity::NodeId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::names::{AuthorizedImage, find_image};
use crate::nodes::cluster_view::kind_document;
use crate::{Control, Error, Result};
use node_core::auth::actor::Actor;
use node_core::registry::prefetch::{blobs_of_image, to_blob_copy};
use proto::ecr::OperationName as Ecr;

/// Maximum number of possible sources in the response.
const MAX_SOURCES: usize = 3;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HolderQuery {
    pub digest: String,
}

/// Asks all nodes for their copies.
pub async fn blob_holders(control: &Control, actor: &Actor, query: HolderQuery) -> Result<BlobHolders> {
    actor.require_on_cluster(Action::ReadMetrics)?;
    let digest: Digest = query.digest.parse().map_err(Error::invalid)?;
    let (blob, nodes) = {
        let reader = control.metadata.read_local()?;
        let blob = state::blob::blob(&reader, &digest)?;
        (blob.ok_or(Error::NotFound("there is no such blob"))?, state::node::nodes(&reader)?)
    };
    let ids: Vec<NodeId> = nodes.iter().map(|(node, _)| *node).collect();
    let held_bytes = control.node.holdings.held_bytes(&ids, &[to_blob_copy(digest, &blob)]).await;
    let holder = |(node, record): &(NodeId, cluster_core::record::NodeRecord)| BlobHolder {
        id: node.to_string(),
        kind: kind_document(record.kind),
        region: record.region.to_string(),
        zone: record.zone.to_string(),
        locality: locality(control, *node),
        is_counted: blob.copies.contains(node),
        held_bytes: held_bytes.get(node).and_then(|held_bytes| held_bytes.first()).copied(),
    };
    let mut nodes: Vec<BlobHolder> = nodes.iter().map(holder).collect();
    nodes.sort_by(|a, b| (a.locality, &a.id).cmp(&(b.locality, &b.id)));
    Ok(BlobHolders { digest: digest.to_string(), size_bytes: blob.size, nodes })
}

/// Sources of an image's blobs for this node.
pub async fn image_sources(control: &Control, actor: &Actor, query: ScanRequest) -> Result<PullSources> {
    let AuthorizedImage { repository, digest } =
        find_image(control, actor, Ecr::BatchGetImage, query.registry.as_deref(), &query.image).await?;
    let this_node = control.this_node();
    let (copies, holders) = {
        let (reader, mut found) = (control.metadata.read_local()?, BTreeMap::new());
        blobs_of_image(&reader, &repository, &digest, &mut found)?.map_err(Error::invalid)?;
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
    let blobs = copies.iter().zip(holders).zip(held_bytes).map(|((copy, holders), held_bytes)| {
        let possible_source =
            |node: &NodeId| SourceNode { id: node.to_string(), locality: locality(control, *node), bytes: 0 };
        let mut comes_from: Vec<SourceNode> =
            holders.iter().filter(|node| **node != this_node).map(possible_source).collect();
        comes_from.sort_by_key(|source| source.locality);
        comes_from.truncate(if held_bytes < copy.size { MAX_SOURCES } else { 0 });
        let origins = control.registry.copies.fetches.origins(&copy.digest);
        let came_from = if held_bytes > 0 { origins.iter().map(source).collect() } else { Vec::new() };
        BlobSources {
            digest: copy.digest.to_string(),
            size_bytes: copy.size,
            held_bytes,
            came_from,
            comes_from,
        }
    });
    Ok(PullSources { node: this_node.to_string(), digest: digest.to_string(), blobs: blobs.collect() })
}

fn source(origin: &Origin) -> SourceNode {
    SourceNode {
        id: origin.holder.to_string(),
        locality: locality_document(origin.locality),
        bytes: origin.bytes,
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

fn locality_document(locality: PeerLocality) -> NodeLocality {
    match locality {
        PeerLocality::Zone => NodeLocality::Zone,
        PeerLocality::Region => NodeLocality::Region,
        PeerLocality::OtherRegion => NodeLocality::WideArea,
    }
}
