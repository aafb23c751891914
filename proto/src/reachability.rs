//! What the network lets through between two nodes.

/// Result of probing another node over one transport.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransportState {
    #[default]
    Works,
    /// Short messages get a response, but those that fill a packet get none.
    DropsLargePackets,
    Silent,
}

/// State of both transports to another node. The default is a network that works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reachability {
    pub udp: TransportState,
    pub tcp: TransportState,
}

impl Reachability {
    /// Whether anything responds, which shows that the other node runs.
    pub fn responds(self) -> bool {
        self.udp != TransportState::Silent || self.tcp != TransportState::Silent
    }

    pub fn has_fault(self) -> bool {
        self.udp != TransportState::Works || self.tcp != TransportState::Works
    }

    /// Whether the nodes can exchange both calls and blobs.
    pub fn is_usable(self) -> bool {
        self.udp == TransportState::Works || self.tcp == TransportState::Works
    }
}
