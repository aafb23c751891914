//! Makes a node a member of its cluster: its keys, joining, the addresses of the others, and whether it may still decide.

pub mod address_book;
pub mod address_gossip;
pub mod authority;
pub mod cluster_key;
pub mod discovery;
pub mod join;
pub mod keyring;
pub mod node_key;
pub mod secrets;
pub mod transport;
