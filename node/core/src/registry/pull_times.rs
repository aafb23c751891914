//! Records when images were last pulled, in memory, and reports it to the cluster regularly.
//!
//! A crash loses the pulls since the last report. A node that serves more than [`MAX_IMAGES`] images between two
//! reports does not record the rest. AWS promises the time of a pull within 24 hours; Shoal reports it within an hour.

use std::collections::HashMap;
use std::sync::Arc;

use cluster::Metadata;
use cluster_core::access::Caller;
use cluster_core::command::image::{ImageCommand, MAX_USAGE_ENTRIES, Pull};
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state::{self, StateResult};
use cluster_core::view::View;
use parking_lot::Mutex;
use proto::digest::Digest;
use proto::identity::RegistryId;

use super::error::Result;
use crate::telemetry::log::now_ms;

/// Maximum number of images whose pulls are recorded between two reports.
const MAX_IMAGES: usize = 10_000;
/// Minimum time between two recorded pulls of an image, in milliseconds.
const MIN_RECORD_INTERVAL_MS: u64 = 60 * 60 * 1000;

/// Pull times since the last report. Clones share them.
#[derive(Clone, Default)]
pub struct PullTimes(Arc<Mutex<HashMap<(RepositoryId, Digest), u64>>>);

impl PullTimes {
    /// Records a pull of the image at the current time.
    pub fn record(&self, repository: &RepositoryId, digest: &Digest) {
        let mut times = self.0.lock();
        let image = (repository.clone(), *digest);
        if times.len() < MAX_IMAGES || times.contains_key(&image) {
            times.insert(image, now_ms());
        }
    }

    /// Reports the recorded pulls to the cluster. If this fails they are forgotten; the next pull of an image is
    /// recorded again.
    pub async fn report(&self, metadata: &Metadata) -> Result<()> {
        let times = std::mem::take(&mut *self.0.lock());
        let mut pulls = Vec::new();
        {
            let reader = metadata.read_local()?;
            for ((repository, digest), at_ms) in times {
                let found = state::image::image(&reader, &repository, &digest)?;
                if found.is_some_and(|found| is_due(found.state.last_pull_ms, at_ms)) {
                    pulls.push(Pull { repository, digest, at_ms });
                }
            }
        }
        for pulls in pulls.chunks(MAX_USAGE_ENTRIES) {
            let command = ImageCommand::RecordPulls(pulls.to_vec());
            metadata.propose(command.into()).await?;
        }
        Ok(())
    }
}

/// Whether pulls of `caller` are not recorded, for example because it is a scanner (`RegisterPullTimeUpdateExclusion`).
///
/// # Errors
/// The state could not be read.
pub(super) fn is_excluded<V: View>(view: &V, registry: &RegistryId, caller: &Caller) -> StateResult<bool, V> {
    let Some(id) = caller.principal().and_then(|arn| arn.to_string().parse().ok()) else { return Ok(false) };
    let found = state::document::document(view, registry, RegistryDocument::PullTimeExclusion, &id)?;
    Ok(found.is_some())
}

fn is_due(recorded_ms: Option<u64>, at_ms: u64) -> bool {
    recorded_ms.is_none_or(|recorded_ms| at_ms >= recorded_ms.saturating_add(MIN_RECORD_INTERVAL_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pull_is_told_once_an_hour() {
        assert!(is_due(None, 0));
        assert!(!is_due(Some(1000), 1000 + MIN_RECORD_INTERVAL_MS - 1));
        assert!(is_due(Some(1000), 1000 + MIN_RECORD_INTERVAL_MS));
    }
}
