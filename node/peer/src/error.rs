//! Errors of this crate, grouped by what the caller can do.

use std::io;
use std::net::SocketAddr;

use libp2p::core::upgrade::NegotiationError;

use crate::frame::{FrameError, Refusal};

/// Why this node cannot start its connections to peers.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the node's key is not an ed25519 secret")]
    Key,
    /// No certificate could be made from the key.
    #[error("the node's key cannot be used for TLS")]
    Tls(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The port is in use, for UDP or TCP, or the address does not belong to this machine.
    #[error("cannot listen for peers on {address} over UDP and TCP; --peer-listen takes another address")]
    Listen {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    /// The system did not return its network interfaces.
    #[error("cannot start the discovery of peers in the network segment")]
    Discovery(#[source] io::Error),
}

/// Why a call failed or a stream could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no connection, so nothing was sent. Try another node, or retry later.
    #[error("the peer cannot be reached")]
    Unreachable,
    /// The connection broke during the call, which may have been handled.
    #[error("the connection to the peer broke")]
    Interrupted,
    /// The timeout passed. The call may have been handled, or still be running.
    #[error("the peer did not respond in time")]
    TimedOut,
    /// The key does not belong to a member that this node knows. Nothing was sent.
    #[error("the peer is not a member of the cluster")]
    NotMember,
    /// The peer does not know this node as a member, or its handler refused the request.
    #[error("the peer refused the request")]
    Refused,
    /// The peer does not know the protocol: it runs another release, or is still starting.
    #[error("the peer does not support this protocol")]
    Unsupported,
    /// The request or the response is longer than the protocol's frame limit.
    #[error("the request or the response exceeds the size limit")]
    TooLarge,
    /// Too many calls are waiting, here or at the peer. The call was not handled.
    #[error("too many calls to the peer are waiting")]
    Overloaded,
    /// This node or the peer is stopping. The call was not handled.
    #[error("the node is stopping")]
    Stopped,
}

impl CallError {
    /// Whether nothing came back from the peer, so that the network may be at fault.
    pub fn is_silence(self) -> bool {
        matches!(self, Self::Unreachable | Self::Interrupted | Self::TimedOut)
    }
}

impl From<FrameError> for CallError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Refused(Refusal::Refused) => Self::Refused,
            FrameError::Refused(Refusal::Overloaded) => Self::Overloaded,
            FrameError::Refused(Refusal::Stopping) => Self::Stopped,
            FrameError::Refused(Refusal::TooLarge) | FrameError::TooLarge { .. } => Self::TooLarge,
            // The protocol is negotiated with the first bytes of the response, so this error appears while reading.
            FrameError::Io(error) if error.get_ref().is_some_and(|inner| inner.is::<NegotiationError>()) => {
                Self::Unsupported
            }
            FrameError::Io(_) => Self::Interrupted,
        }
    }
}
