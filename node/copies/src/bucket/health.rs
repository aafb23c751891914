//! Recent failures of the bucket at this node, and its counters.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use proto::bucket::layout::Owner;
use tokio::time::Instant;

use super::error::ObjectError;

/// Time for which a failed read or write is reported. Longer than the pause before the next upload.
const FAILURE_TIME: Duration = Duration::from_secs(45);
/// Replaces it for an archived object, which shows only when a client wants it.
const ARCHIVED_TIME: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub struct BucketMetrics {
    pub read_bytes: AtomicU64,
    pub written_bytes: AtomicU64,
    /// Leaves and piece lists that did not match their hashes.
    pub wrong_reads: AtomicU64,
    /// Objects that have lost their mark.
    pub lost_objects: AtomicU64,
}

#[derive(Default)]
pub(super) struct Health {
    /// Last reading of `OWNER`.
    pub(super) owner: Option<OwnerCheck>,
    read: Option<(Instant, ObjectError)>,
    write: Option<(Instant, ObjectError)>,
    /// Size of the blob of `write` if the bucket had no room for it, else 0.
    refused_bytes: u64,
}

pub(super) struct OwnerCheck {
    pub(super) at: Instant,
    pub(super) has_responded: bool,
    pub(super) result: Result<(), ObjectError>,
}

impl Health {
    pub(super) fn set_owner(&mut self, check: OwnerCheck) {
        // The outage explains the other failures.
        if check.result.is_ok() && self.owner.as_ref().is_some_and(|last| last.result.is_err()) {
            (self.read, self.write) = (None, None);
        }
        self.owner = Some(check);
    }

    pub(super) fn set_read_failure(&mut self, error: ObjectError) {
        let time = if matches!(error, ObjectError::Archived(_)) { ARCHIVED_TIME } else { FAILURE_TIME };
        self.read = Some((Instant::now() + time, error));
    }

    /// A full bucket still takes small blobs, so these do not end its failure.
    pub(super) fn set_upload_result(&mut self, size: u64, error: Option<ObjectError>) {
        if error.is_some() || size >= self.refused_bytes {
            self.refused_bytes = if matches!(error, Some(ObjectError::Full(_))) { size } else { 0 };
            self.write = error.map(|error| (Instant::now() + FAILURE_TIME, error));
        }
    }

    pub(super) fn failure(&self) -> Option<&ObjectError> {
        let of_owner = self.owner.as_ref().and_then(|check| check.result.as_ref().err());
        let recent = self.write.iter().chain(&self.read).find(|(until, _)| Instant::now() < *until);
        of_owner.or(recent.map(|(_, error)| error))
    }
}

/// Fails unless the cluster can rely on the bucket. `own_id` is `None` for a cluster that only reads it.
pub(super) fn judge_owner(owner: Option<Owner>, own_id: Option<&str>) -> Result<(), ObjectError> {
    let reason = match (owner, own_id) {
        (None, _) => "the object OWNER is missing: was the bucket emptied, or does a lifecycle rule delete objects? Bring \
            them back, or go on with what is left: `shoal bucket take-over`".to_owned(),
        (Some(Owner { cluster_id, is_home }), Some(own_id)) if cluster_id != own_id || !is_home => format!(
            "the cluster {cluster_id} has taken the bucket over, so this one writes nothing there: if that was a mistake, \
             stop that cluster and run `shoal bucket take-over` here. Otherwise stop this one, or run `shoal bucket remove`"
        ),
        _ => return Ok(()),
    };
    Err(ObjectError::Unavailable(reason.into()))
}

#[cfg(test)]
mod tests {
    use outgoing::BucketError;

    use super::*;

    #[test]
    fn a_small_upload_ends_any_failure_but_that_of_a_full_bucket() {
        for (error, stays) in [(BucketError::Full(String::new()), true), (BucketError::WrongClock, false)] {
            let mut health = Health::default();
            health.set_upload_result(100, Some(error.into()));
            health.set_upload_result(99, None);
            assert_eq!(health.failure().is_some(), stays);
            health.set_upload_result(100, None);
            assert!(health.failure().is_none());
        }
    }
}
