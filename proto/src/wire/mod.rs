//! Types generated from the `.proto` files in `proto/wire/`, which define stored and transmitted bytes.
//!
//! Generated types are used only in functions that encode or decode. `cluster-core` converts commands, responses and
//! records to its own types, and `cluster` those of Raft.

#[allow(clippy::module_inception, clippy::large_enum_variant, reason = "generated")]
pub mod command {
    include!(concat!(env!("OUT_DIR"), "/shoal.command.v1.rs"));
}

pub mod record {
    include!(concat!(env!("OUT_DIR"), "/shoal.record.v1.rs"));
}

/// Values of Raft, and messages between nodes about Raft and the metadata.
#[allow(clippy::large_enum_variant, reason = "generated")]
pub mod raft {
    include!(concat!(env!("OUT_DIR"), "/shoal.raft.v1.rs"));
}

pub mod join {
    include!(concat!(env!("OUT_DIR"), "/shoal.join.v1.rs"));
}

/// Messages between nodes that fit in one frame.
pub mod peer {
    include!(concat!(env!("OUT_DIR"), "/shoal.peer.v1.rs"));
}

/// Transfer of blobs between nodes.
pub mod exchange {
    include!(concat!(env!("OUT_DIR"), "/shoal.exchange.v1.rs"));
}
