//! Records of storage and traffic, for quotas and billing.

use proto::wire::record as wire;

use super::{Record, record};
use crate::codec::{WireError, WireField, wire_field};

/// Size of all images of a registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegistryBytesRecord {
    /// Each layer counts once for every repository that needs it.
    pub bytes: u64,
    /// Each layer counts once.
    pub unique_bytes: u64,
}

/// Size of all images of a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RepositoryBytesRecord {
    /// Each layer counts once.
    pub bytes: u64,
    /// The size comes from a backup that the first release restored, so the repository must be counted again.
    pub is_outdated: bool,
    /// Digest of the last link that was counted, empty at the start. `None`: all links are counted.
    pub counted_until: Option<Vec<u8>>,
}

impl Record for RepositoryBytesRecord {
    type Wire = wire::RepositoryBytes;
}

wire_field!(RepositoryBytesRecord as wire::RepositoryBytes: |record| wire::RepositoryBytes {
    bytes: record.bytes,
    since: if record.is_outdated { u64::MAX } else { 0 },
    rest: record.counted_until.clone(),
}, |message| Some(RepositoryBytesRecord {
    bytes: message.bytes,
    is_outdated: message.since == u64::MAX,
    counted_until: message.rest,
}));

/// Progress of [`crate::command::ImageCommand::CountSizes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SizeCountRecord {
    /// Key of the next manifest whose repository is counted. `None`: all are counted.
    pub next: Option<Vec<u8>>,
}

record!(SizeCountRecord = SizeCount { next });

/// Usage of one repository, or of the network between nodes, on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageRecord {
    /// Size of the layers that the repository's images began to need on that day.
    pub added_bytes: u64,
    /// Size of the layers that the repository's images stopped needing on that day.
    pub removed_bytes: u64,
    pub traffic: Traffic,
}

/// Requests and bytes that nodes served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Number of responses to clients.
    pub requests: u64,
    /// Number of responses with a manifest.
    pub pulls: u64,
    /// Bytes sent to private networks, or between nodes of the same region.
    pub near_bytes: u64,
    /// Bytes sent to other networks, or between nodes of different regions.
    pub far_bytes: u64,
}

impl std::ops::AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        let Self { requests, pulls, near_bytes, far_bytes } = other;
        self.requests = self.requests.saturating_add(requests);
        self.pulls = self.pulls.saturating_add(pulls);
        self.near_bytes = self.near_bytes.saturating_add(near_bytes);
        self.far_bytes = self.far_bytes.saturating_add(far_bytes);
    }
}

record!(RegistryBytesRecord = RegistryBytes { bytes, unique_bytes });

impl Record for UsageRecord {
    type Wire = wire::Usage;
}

impl WireField<wire::Usage> for UsageRecord {
    fn to_wire(&self) -> wire::Usage {
        let Self { added_bytes, removed_bytes, traffic } = *self;
        let Traffic { requests, pulls, near_bytes, far_bytes } = traffic;
        wire::Usage { added_bytes, removed_bytes, requests, pulls, near_bytes, far_bytes }
    }

    fn from_wire(usage: wire::Usage, _: &'static str) -> Result<Self, WireError> {
        let wire::Usage { added_bytes, removed_bytes, requests, pulls, near_bytes, far_bytes } = usage;
        Ok(Self { added_bytes, removed_bytes, traffic: Traffic { requests, pulls, near_bytes, far_bytes } })
    }
}
