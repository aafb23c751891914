//! The protocols between nodes, with their names and limits. The message formats are defined by the modules that send
//! and serve them.

use std::time::Duration;

/// The two kinds of connections between nodes. They share a port number but not a socket, so that small messages never
/// wait behind blob bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConnectionClass {
    /// QUIC over UDP, for calls.
    Control,
    /// TCP with TLS and yamux, for byte streams.
    Bulk,
}

impl ConnectionClass {
    pub const ALL: [Self; 2] = [Self::Control, Self::Bulk];

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Control => Self::Bulk,
            Self::Bulk => Self::Control,
        }
    }

    /// Name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Bulk => "bulk",
        }
    }
}

/// Peers that may open a protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    Members,
    /// Any key. The protocol's handler decides.
    Anyone,
}

/// A protocol between nodes. On control connections, each use is a call: one request frame and one response frame.
/// On bulk connections, each use opens a stream, whose content the two sides define.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    Raft,
    /// Commands and reads for the leader.
    Metadata,
    /// An edge requests committed log entries. The request can wait for new ones.
    EdgeLog,
    /// A new node requests to become a member.
    Join,
    /// Asks a node to fetch a blob from the sender and keep a copy.
    Copy,
    /// Transfers pieces of blobs.
    Blob,
    /// Forwards HTTP requests to another node: those about its uploads, and some of the admin API.
    ForwardedRequest,
    /// Sends bytes of an unfinished upload to a node that will probably store the blob.
    SpeculativeCopy,
    /// Exchanges the current addresses of nodes.
    AddressGossip,
    /// Exchanges the keys that encrypt stored secrets, between full nodes.
    Secrets,
    /// Asks which parts of some blobs a node has on its disk.
    Holdings,
    /// Exchanges the observed addresses of two nodes behind NAT, so that they can connect.
    HolePunching,
    /// An empty call that makes QUIC resend lost packets while another call waits.
    Ping,
    /// Asks any node to which cluster it belongs.
    Form,
    /// Returns its request, to show whether a transport carries messages of that size.
    Probe,
    /// An edge requests a TLS certificate from the cluster's own authority.
    Certificate,
    /// Carries reports and audit entries of edges to full nodes, and between these.
    Report,
    /// Asks a full node to download a blob from the cluster's bucket, or to test a bucket.
    Bucket,
    /// Asks whether the bytes of a requested copy still arrive.
    CopyProgress,
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Name and limits of a protocol.
struct Properties {
    name: &'static str,
    class: ConnectionClass,
    frame_limit: usize,
    max_concurrent: usize,
}

const fn calls(name: &'static str, frame_limit: usize, max_concurrent: usize) -> Properties {
    Properties { name, class: ConnectionClass::Control, frame_limit, max_concurrent }
}

const fn streams(name: &'static str, max_concurrent: usize) -> Properties {
    Properties { name, class: ConnectionClass::Bulk, frame_limit: 64 * KIB, max_concurrent }
}

impl Protocol {
    /// All protocols, in the order of their declaration.
    pub const ALL: [Self; 19] = [
        Self::Raft,
        Self::Metadata,
        Self::EdgeLog,
        Self::Join,
        Self::Copy,
        Self::Blob,
        Self::ForwardedRequest,
        Self::SpeculativeCopy,
        Self::AddressGossip,
        Self::Secrets,
        Self::Holdings,
        Self::HolePunching,
        Self::Ping,
        Self::Form,
        Self::Probe,
        Self::Certificate,
        Self::Report,
        Self::Bucket,
        Self::CopyProgress,
    ];

    const fn properties(self) -> Properties {
        match self {
            Self::Raft => calls("/shoal/raft/1", 16 * MIB, 64),
            Self::Metadata => calls("/shoal/metadata/1", 16 * MIB, 256),
            // Requests on connections that the edge has given up may still wait for entries.
            Self::EdgeLog => calls("/shoal/follow/1", 16 * MIB, 4),
            Self::Join => calls("/shoal/join/1", 16 * KIB, 4),
            // Contains the piece list of a blob of up to 8 GiB.
            Self::Copy => calls("/shoal/copy/1", MIB + 16 * KIB, 64),
            Self::Blob => streams("/shoal/blob/1", 64),
            Self::ForwardedRequest => streams("/shoal/upload/1", 32),
            Self::SpeculativeCopy => streams("/shoal/ahead/1", 32),
            // Contains the addresses of many nodes.
            Self::AddressGossip => calls("/shoal/hello/1", 256 * KIB, 4),
            Self::Secrets => calls("/shoal/secrets/1", 16 * KIB, 4),
            // Contains the ids of a thousand blobs.
            Self::Holdings => calls("/shoal/holdings/1", 256 * KIB, 4),
            Self::HolePunching => calls("/shoal/meet/1", KIB, 4),
            Self::Ping => calls("/shoal/ping/1", KIB, 8),
            Self::Form => calls("/shoal/form/1", 16 * KIB, 16),
            Self::Probe => calls("/shoal/probe/1", 16 * KIB, 8),
            // Contains a hundred long names.
            Self::Certificate => calls("/shoal/certificate/1", 64 * KIB, 1),
            // Contains the reports of some hundred edges.
            Self::Report => calls("/shoal/report/1", 4 * MIB, 8),
            Self::Bucket => calls("/shoal/bucket/1", 16 * KIB, 64),
            Self::CopyProgress => calls("/shoal/copy-progress/1", KIB, 64),
        }
    }

    /// Name with which streams are negotiated.
    pub fn name(self) -> &'static str {
        self.properties().name
    }

    /// Kind of connection that the protocol uses if both work. It is accepted on either.
    pub fn connection_class(self) -> ConnectionClass {
        self.properties().class
    }

    /// Maximum length of a message in bytes. For a byte stream, only the first frame is limited.
    pub fn frame_limit(self) -> usize {
        self.properties().frame_limit
    }

    /// Whether a stream may carry several calls in turn. This pays only for frequent calls.
    pub(crate) fn reuses_streams(self) -> bool {
        matches!(self, Self::Raft | Self::Metadata | Self::EdgeLog | Self::Copy | Self::CopyProgress)
    }

    pub fn callers(self) -> Callers {
        match self {
            Self::Join | Self::Form => Callers::Anyone,
            _ => Callers::Members,
        }
    }

    /// Maximum number of parallel calls or streams to one peer. The peer accepts twice as many, because it may still
    /// work for callers that gave up.
    pub fn max_concurrent(self) -> usize {
        self.properties().max_concurrent
    }

    /// Time after which the handler of a call is cancelled. A caller that still waits gets an error.
    pub fn handler_timeout(self) -> Duration {
        match self.connection_class() {
            // Includes the fetch and the fsync of a blob of any size.
            ConnectionClass::Control if self == Self::Copy => Duration::from_secs(60 * 60),
            ConnectionClass::Control => Duration::from_secs(60),
            // Limited by [`crate::Limits::stream_idle_timeout`] instead.
            ConnectionClass::Bulk => Duration::MAX,
        }
    }
}

impl AsRef<str> for Protocol {
    fn as_ref(&self) -> &str {
        self.name()
    }
}

/// A set of protocols, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProtocolSet(pub(crate) u32);

const _: () = assert!(Protocol::ALL.len() <= u32::BITS as usize);

impl ProtocolSet {
    pub(crate) fn one(protocol: Protocol) -> Self {
        Self(1 << protocol as u32)
    }
}

impl Iterator for ProtocolSet {
    type Item = Protocol;

    fn next(&mut self) -> Option<Protocol> {
        let next = *Protocol::ALL.get(self.0.trailing_zeros() as usize)?;
        self.0 &= self.0 - 1;
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_gives_back_what_was_put_in() {
        let all = ProtocolSet(Protocol::ALL.into_iter().map(|protocol| ProtocolSet::one(protocol).0).sum());
        assert_eq!(all.collect::<Vec<_>>(), Protocol::ALL);
        assert_eq!(ProtocolSet::default().next(), None);
        for protocol in Protocol::ALL {
            assert_eq!(ProtocolSet::one(protocol).collect::<Vec<_>>(), [protocol]);
            assert_eq!(Protocol::ALL[protocol as usize], protocol);
        }
    }
}
