//! Tells the starts of a node apart.
//!
//! Each start has an *incarnation*: the number of starts that the data directory has counted, followed by random bits.

/// Number of low bits of an incarnation that are random. The higher bits are the start count.
pub const RANDOM_BITS: u32 = 24;

pub fn start_count(incarnation: u64) -> u64 {
    incarnation >> RANDOM_BITS
}

/// Whether the process with this incarnation runs on an old copy of a data directory: the cluster has `registered` a
/// start that the directory has not counted.
pub fn is_outdated(incarnation: u64, registered: u64) -> bool {
    registered != incarnation && start_count(registered) >= start_count(incarnation)
}
