//! How full a file system is, in the figures of `df`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The two figures need not add up to the size of the file system: blocks that are reserved for root are in neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskUsage {
    pub used_bytes: u64,
    pub available_bytes: u64,
}

impl DiskUsage {
    /// Counts everything that is not free as used. `None`: the size is 0, which means unknown.
    pub fn from_free(size_bytes: u64, free_bytes: u64) -> Option<Self> {
        let available_bytes = free_bytes.min(size_bytes);
        (size_bytes > 0).then_some(Self { used_bytes: size_bytes - available_bytes, available_bytes })
    }

    pub fn usable_bytes(self) -> u64 {
        self.used_bytes.saturating_add(self.available_bytes)
    }

    /// Returns `Use%` of `df`, which rounds up.
    pub fn percent(self) -> u64 {
        let percent = (u128::from(self.used_bytes) * 100).div_ceil(u128::from(self.usable_bytes().max(1)));
        u64::try_from(percent).unwrap_or(100)
    }
}
