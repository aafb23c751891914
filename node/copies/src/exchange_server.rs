//! Answers nodes that fetch blobs from this one, as leaves or as deltas.

use std::sync::Arc;

use blobs::{BlobCopy, Reader};
use cluster_core::state;
use futures::FutureExt as _;
use member::node_key::derive_node_id;
use peer::exchange::{CodecError, DeltaOffer, DeltaRequest, PeerLocality};
use peer::{ByteStream, Protocol};
use proto::deltas::DeltaMode;
use proto::digest::Digest;
use proto::identity::NodeId;

use crate::exchange::{Holders, may_have};
use crate::service::CopyService;

struct ExchangeServer {
    holders: Holders,
    copies: CopyService,
}

/// Answers nodes that fetch blobs, from now on.
pub fn serve(holders: Holders, copies: CopyService) {
    let peers = holders.peers.clone();
    let server = Arc::new(ExchangeServer { holders, copies });
    peers.serve_streams(Protocol::Blob, move |key, stream| {
        let server = Arc::clone(&server);
        async move {
            let Some(requester) = derive_node_id(key.as_bytes()) else { return };
            if let Err(error) = server.serve(stream, requester).await {
                tracing::debug!(node.id = %requester, %error, "sending blobs to another node ended early");
            }
        }
    });
}

impl ExchangeServer {
    async fn serve(self: Arc<Self>, mut stream: ByteStream, requester: NodeId) -> Result<(), CodecError> {
        let (server, locality) = (&self.holders.server, self.holders.locality(requester));
        let Some(request) = server.serve(&mut stream, requester, locality).await? else { return Ok(()) };
        let offer = self.offer_delta(request, requester, locality).unwrap_or(DeltaOffer::Unavailable);
        Ok(server.send_delta(stream, offer, locality).await?)
    }

    fn offer_delta(
        self: &Arc<Self>,
        mut request: DeltaRequest,
        requester: NodeId,
        locality: PeerLocality,
    ) -> Option<DeltaOffer> {
        let Holders { deltas, metadata, .. } = &self.holders;
        // A delta shows what its base contains, so the requesting node must be allowed to read that, too.
        let readable =
            |digest: &Digest| self.recorded_copy(*digest).filter(|copy| may_have(metadata, copy, requester));
        let bases: Vec<BlobCopy> = request.bases.iter().filter_map(readable).collect();
        if deltas.mode == DeltaMode::Never
            || bases.is_empty()
            || readable(&request.blob.digest) != Some(request.blob)
        {
            return None;
        }
        request.bases = bases.iter().map(|base| base.digest).collect();
        let (delta, segments) =
            deltas.provide(&request, Arc::clone(self).open(request.blob, bases).boxed())?;
        let earlier = delta.add_requester(requester, request.is_direct).into_iter();
        let nearest = earlier
            .map(|node| (self.holders.distance(requester, node), node))
            .min_by_key(|(distance, _)| *distance);
        Some(match nearest {
            Some((distance, neighbour)) if distance < locality => DeltaOffer::Neighbour(neighbour),
            _ => DeltaOffer::Segments(segments),
        })
    }

    fn recorded_copy(&self, digest: Digest) -> Option<BlobCopy> {
        let record = state::blob::blob(&self.holders.metadata.read_local().ok()?, &digest).ok()??;
        Some(record.to_copy(digest))
    }

    /// Opens the blobs for a delta. In a large cluster, other nodes may have the most likely base: a home of the target
    /// then fetches it from its own region. Either blob may be only in the bucket.
    async fn open(self: Arc<Self>, target: BlobCopy, bases: Vec<BlobCopy>) -> Option<(Reader, Vec<Reader>)> {
        let Self { holders, copies } = &*self;
        let is_full_node = !copies.is_edge(copies.own_receipt().node);
        let target = match is_full_node && holders.bucket.has(&target) {
            true => copies.fetch_and_open(&target, false).await.ok()?,
            false => copies.blobs.open_cached(&target).await.ok()??,
        };
        let (first, mut readers) = (bases.first()?, Vec::new());
        let is_near = |node: &NodeId| holders.locality(*node) != PeerLocality::OtherRegion;
        if is_full_node
            && (holders.recorded_holders(&first.digest).iter().any(is_near) || holders.bucket.has(first))
        {
            // After a failure, the other bases may do.
            readers.extend(copies.fetch_and_open(first, false).await.ok());
        }
        for base in &bases[readers.len()..] {
            readers.extend(copies.blobs.open_cached(base).await.ok().flatten());
        }
        (!readers.is_empty()).then_some((target, readers))
    }
}
