//! Messages of [`Protocol::Report`]: one byte for the topic, then JSON, compressed with DEFLATE.
//!
//! They carry the documents of the admin API, and like these may only gain fields.

use std::io::{Read, Write};
use std::time::Duration;

use cluster_core::record::{NodeKind, NodeRecord};
use cluster_core::state;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use peer::{CallError, Protocol};
use proto::identity::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use store::Store;

/// Maximum bytes of a report on the wire.
pub(crate) const MAX_REPORT_SIZE: usize = 2048;
/// Maximum bytes of JSON: from an edge, and from a full node.
const MAX_EDGE_JSON_SIZE: u64 = 256 << 10;
const MAX_JSON_SIZE: u64 = 64 << 20;

/// The numbers are part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    Report = 1,
    AuditEntries = 2,
    Rows = 3,
    AuditCopy = 4,
    AuditSearch = 5,
}

/// A request that its sender may make.
pub(crate) struct Incoming {
    pub(crate) topic: Topic,
    pub(crate) node: NodeId,
    pub(crate) record: NodeRecord,
    json: Vec<u8>,
}

impl Incoming {
    pub(crate) fn read(store: &Store, node: NodeId, message: &[u8]) -> Option<Self> {
        let record = state::node::node(&store.metadata().read_local().ok()?, node).ok()??;
        let (topic, json) = admit(record.kind, message)?;
        Some(Self { topic, node, record, json })
    }

    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.json).ok()
    }
}

/// Edges only tell. They can read nothing.
fn admit(sender: NodeKind, message: &[u8]) -> Option<(Topic, Vec<u8>)> {
    let (topics, max_size): (&[Topic], _) = match sender {
        NodeKind::Edge => (&[Topic::Report, Topic::AuditEntries], MAX_EDGE_JSON_SIZE),
        NodeKind::Full => (&[Topic::Rows, Topic::AuditCopy, Topic::AuditSearch], MAX_JSON_SIZE),
    };
    let (number, body) = message.split_first()?;
    let topic = *topics.iter().find(|topic| **topic as u8 == *number)?;
    if topic == Topic::Report && body.len() > MAX_REPORT_SIZE {
        return None;
    }
    Some((topic, inflate(body, max_size)?))
}

fn inflate(body: &[u8], max_size: u64) -> Option<Vec<u8>> {
    let mut json = Vec::new();
    let size = DeflateDecoder::new(body).take(max_size + 1).read_to_end(&mut json).ok()?;
    (size as u64 <= max_size).then_some(json)
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    // These values and a vector cannot fail. If they did, the receiver would refuse the message.
    _ = encoder.write_all(&serde_json::to_vec(value).unwrap_or_default());
    encoder.finish().unwrap_or_default()
}

/// Calls a full node. Cancel safe.
pub(crate) async fn call<T: DeserializeOwned>(
    store: &Store,
    to: NodeId,
    topic: Topic,
    request: &(impl Serialize + Sync),
    timeout: Duration,
) -> Result<T, CallError> {
    let address = store.copies().address_book.address(to).ok_or(CallError::NotMember)?;
    let message = [vec![topic as u8], encode(request)].concat();
    let reply = store.copies().peers.call(&address, Protocol::Report, message, timeout).await?;
    inflate(&reply, MAX_JSON_SIZE)
        .and_then(|json| serde_json::from_slice(&json).ok())
        .ok_or(CallError::Refused)
}

/// Returns the full nodes, this one included.
pub(crate) fn full_nodes(store: &Store) -> Vec<(NodeId, NodeRecord)> {
    let Ok(reader) = store.metadata().read_local() else { return Vec::new() };
    let members = store.metadata().members();
    let members = members.borrow();
    let full = members.members.keys().filter(|node| !members.edges.contains(node));
    full.filter_map(|node| Some((*node, state::node::node(&reader, *node).ok()??))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_reads_nothing_and_sends_nothing_large() {
        let is_admitted = |sender, topic: Topic, body: Vec<u8>| {
            admit(sender, &[vec![topic as u8], body].concat()).is_some()
        };
        for topic in [Topic::Rows, Topic::AuditCopy, Topic::AuditSearch] {
            assert!(
                is_admitted(NodeKind::Full, topic, encode(&0))
                    && !is_admitted(NodeKind::Edge, topic, encode(&0))
            );
        }
        assert!(is_admitted(NodeKind::Edge, Topic::Report, encode(&0)));
        for body in [encode(&Vec::from_iter(0..3000)), encode(&"0".repeat(1 << 20)), vec![0xff; 9]] {
            assert!(!is_admitted(NodeKind::Edge, Topic::Report, body));
        }
    }
}
