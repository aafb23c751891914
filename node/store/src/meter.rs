//! Counts the traffic of this node by repository, in memory, and reports it to the cluster regularly.
//!
//! A crash loses the traffic since the last report. A report whose response is lost is not repeated either, so that
//! nothing is counted twice.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cluster::{Metadata, ProposeError, Unavailable};
use cluster_core::command::image::{ImageCommand, MAX_USAGE_ENTRIES};
use cluster_core::key::RepositoryId;
use cluster_core::record::Traffic;
use macros::boxed;
use parking_lot::Mutex;

use crate::error::Result;

/// Maximum number of repositories between two reports. The traffic of further ones is not counted.
const MAX_REPOSITORIES: usize = 100_000;

/// Traffic since the last report. The key `None` stands for traffic to other nodes. Clones share the counts.
#[derive(Clone, Default)]
pub struct TrafficMeter(Arc<Mutex<HashMap<Option<RepositoryId>, Traffic>>>);

/// Bytes of blobs since the start of this node, from two sources that the exchange does not count.
#[derive(Default)]
pub struct SourceBytes {
    /// Served to clients from this node's disk.
    pub disk: AtomicU64,
    pub upstream: AtomicU64,
}

impl TrafficMeter {
    /// Adds traffic of an existing repository or, if `repository` is `None`, traffic to other nodes.
    pub fn record(&self, repository: Option<&RepositoryId>, traffic: Traffic) {
        let (mut counts, key) = (self.0.lock(), repository.cloned());
        if traffic != Traffic::default() && (counts.len() < MAX_REPOSITORIES || counts.contains_key(&key)) {
            *counts.entry(key).or_default() += traffic;
        }
    }

    /// Reports the counts to the cluster. After an error, the next report repeats the counts that the cluster certainly
    /// did not store.
    #[boxed]
    pub async fn report(&self, metadata: &Metadata) -> Result<()> {
        let counts = std::mem::take(&mut *self.0.lock());
        let all: Vec<_> = counts.into_iter().collect();
        for (batch_index, batch) in all.chunks(MAX_USAGE_ENTRIES).enumerate() {
            let command = ImageCommand::RecordTraffic(batch.to_vec());
            if let Err(error) = metadata.propose(command.into()).await {
                let may_be_stored = matches!(error, ProposeError::Unavailable(Unavailable::TimedOut));
                let left = all.iter().skip((batch_index + usize::from(may_be_stored)) * MAX_USAGE_ENTRIES);
                left.for_each(|(repository, traffic)| self.record(repository.as_ref(), *traffic));
                return Err(error.into());
            }
        }
        Ok(())
    }
}
