//! JSON documents of backups. All times are milliseconds since 1970.

use std::path::PathBuf;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bucket::BucketLocation;
use crate::backup::{AbandonedBackup, Ancestry};
use crate::bucket::{BucketKind, BucketUrl, BucketUrlError};
use crate::name::RepositoryName;
use crate::secret::EncryptedSecret;
use crate::size;

/// Shortest time between two scheduled backups, in seconds.
pub const MIN_INTERVAL_SECONDS: u64 = 60;

/// Schedule and target of the cluster's backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupSchedule {
    /// Text form of a [`BackupTarget`].
    pub target: String,
    /// Time from the start of a backup to the start of the next one.
    pub interval_seconds: u64,
    /// Number of backups that are kept in a directory or a bucket. Older ones are deleted, with the blobs that only they
    /// need.
    pub keep: u32,
    /// Id of the node that makes the backups. Absent: any full node.
    pub node: Option<String>,
    /// Name of the credential for another registry or a bucket.
    pub credential: Option<String>,
    /// URL of the bucket's server. Absent: that of the cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Region of a bucket in S3. Absent: `AWS_REGION` of the node, or else us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_region: Option<String>,
    /// Whether nodes log in to the bucket with the role that the cloud gives to their machine or pod.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub machine_role: bool,
    /// Whether requests to S3 name the bucket in the host, and not in the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub virtual_hosted: bool,
}

impl BackupSchedule {
    /// Only meaningful if the target is a bucket.
    pub fn bucket(&self) -> BucketLocation {
        let Self { target: url, endpoint, bucket_region, virtual_hosted, credential, machine_role, .. } =
            self.clone();
        BucketLocation { url, endpoint, bucket_region, virtual_hosted, credential, machine_role }
    }

    /// Returns whether both schedules write to the same place.
    pub fn has_same_target(&self, other: &Self) -> bool {
        (&self.target, &self.endpoint) == (&other.target, &other.endpoint)
    }
}

/// Request to set the schedule.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct BackupScheduleRequest {
    #[serde(flatten)]
    pub schedule: BackupSchedule,
    /// Whether to continue the backups of another cluster in the bucket. That cluster then stops writing there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
    /// Recovery key of the backups. Absent: the present one, or a new one if the cluster has none or the bucket is new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Whether to replace the recovery key. A bucket must have no backups then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_recovery_key: bool,
}

/// Request for a recovery key for downloaded backups.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RecoveryKeyRequest {
    /// Whether to replace the present key.
    pub new_recovery_key: bool,
}

/// Response to a [`RecoveryKeyRequest`].
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryKeyResponse {
    /// New key. No later response has it. Absent: the cluster has one already, or cannot store one before all nodes are
    /// upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Says if the key is one that was made for other backups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Query of the download of a backup.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DownloadQuery {
    /// Whether the caller leaves out the blobs. The backup records that, so that a restore does not expect them.
    pub no_blobs: bool,
}

/// Response to a [`BackupScheduleRequest`].
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct BackupScheduleResponse {
    #[serde(flatten)]
    pub status: BackupStatus,
    /// New recovery key of the backups. No later response has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Advice about the recovery key and the settings of a bucket.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Response to the request that lets a restored cluster contact other servers again.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Resumed {
    /// Jobs that have waited since the restore, and now run.
    pub jobs: Vec<String>,
    /// Why backups still wait.
    pub backup_failure: Option<String>,
    /// See [`BackupScheduleResponse::recovery_key`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
}

/// Place of scheduled backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupTarget {
    /// Directory on the node that makes the backup.
    Directory(PathBuf),
    /// Repository in another registry, whose URL has no path.
    Registry {
        url: String,
        repository: RepositoryName,
    },
    Bucket(BucketUrl),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupTargetError {
    #[error(
        "the target is a directory on the nodes, such as /mnt/backup, a bucket, such as s3://acme-backups/shoal, or a \
         repository in another registry, such as https://registry.example/backups/shoal"
    )]
    Unknown,
    #[error(transparent)]
    Bucket(#[from] BucketUrlError),
}

impl FromStr for BackupTarget {
    type Err = BackupTargetError;

    fn from_str(text: &str) -> Result<Self, BackupTargetError> {
        if text.starts_with('/') {
            return Ok(Self::Directory(text.into()));
        }
        if BucketKind::of_url(text).is_some() {
            return Ok(Self::Bucket(text.parse()?));
        }
        let (scheme, rest) = text.split_once("://").ok_or(BackupTargetError::Unknown)?;
        let (host, repository) = rest.split_once('/').ok_or(BackupTargetError::Unknown)?;
        if !matches!(scheme, "http" | "https") || host.is_empty() || host.contains('@') {
            return Err(BackupTargetError::Unknown);
        }
        let repository = repository.parse().map_err(|_| BackupTargetError::Unknown)?;
        Ok(Self::Registry { url: format!("{scheme}://{host}"), repository })
    }
}

/// The newest complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastBackup {
    /// Name of its file or tag.
    pub name: String,
    /// Time of the saved state.
    pub time_ms: u64,
    /// Blobs that the backup needs.
    pub blobs: u64,
    pub blob_bytes: u64,
    /// Bytes of the blobs that the target lacked before.
    pub copied_bytes: u64,
    /// Blobs that no node could read.
    pub missing_blobs: u64,
    /// Why old backups or their blobs were not deleted afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prune_failure: Option<String>,
}

/// Schedule as it is stored, with the result of the last backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBackupSchedule {
    /// Id of the cluster for which the schedule was made. A restored cluster has another one, and must not write to the
    /// backups of the old cluster.
    pub cluster_id: String,
    pub schedule: BackupSchedule,
    pub last: Option<LastBackup>,
    #[serde(default, skip_serializing_if = "Option::is_none", with = "crate::secret::as_optional_text")]
    pub encrypted_recovery_key: Option<EncryptedSecret>,
    #[serde(default)]
    pub ancestry: Ancestry,
}

impl StoredBackupSchedule {
    /// Returns when the next backup starts. 0: at once.
    pub fn next_ms(&self) -> u64 {
        let interval_ms = self.schedule.interval_seconds.saturating_mul(1000);
        self.last.as_ref().map_or(0, |last| last.time_ms.saturating_add(interval_ms))
    }
}

/// Schedule and state of the cluster's backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupStatus {
    /// Absent: there are no scheduled backups.
    pub schedule: Option<BackupSchedule>,
    pub last: Option<LastBackup>,
    pub is_running: bool,
    /// Start of the next backup. Absent while one is made, and if none will start.
    pub next_ms: Option<u64>,
    /// Why the last attempt failed, or why none will start.
    pub failure: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned: Vec<AbandonedBackup>,
}

impl LastBackup {
    /// Describes a complete backup in one line.
    pub fn describe(&self) -> String {
        let LastBackup { name, blobs, blob_bytes, copied_bytes, missing_blobs, prune_failure, .. } = self;
        let (all, new) = (size::format(*blob_bytes), size::format(*copied_bytes));
        let missing = match missing_blobs {
            0 => String::new(),
            missing => format!("; {missing} blobs could not be read: see `shoal blob damaged`"),
        };
        let pruning =
            prune_failure.iter().map(|reason| format!("; old backups or blobs were not deleted: {reason}"));
        format!(
            "{name}: {blobs} blobs, {all}, of which {new} were new{missing}{}",
            pruning.collect::<String>()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_directory_a_bucket_or_a_repository() {
        assert_eq!("s3://a/b".parse(), Ok(BackupTarget::Bucket("s3://a/b".parse().expect("a URL"))));
        assert_eq!("s3://a:1".parse::<BackupTarget>(), Err(BucketUrlError.into()));
        assert_eq!("/mnt/a b".parse(), Ok(BackupTarget::Directory("/mnt/a b".into())));
        let repository = "backups/shoal".parse().expect("a name");
        let registry = BackupTarget::Registry { url: "https://r.example:5000".to_owned(), repository };
        assert_eq!("https://r.example:5000/backups/shoal".parse(), Ok(registry));
        for wrong in [
            "",
            "backup",
            "./backup",
            "ftp://r.example/a",
            "https://r.example",
            "https://r.example/",
            "https:///a",
            "https://user@r.example/a",
            "https://r.example/A",
        ] {
            assert_eq!(wrong.parse::<BackupTarget>(), Err(BackupTargetError::Unknown), "{wrong}");
        }
    }

    #[test]
    fn the_next_backup_starts_one_interval_after_the_last_one() {
        let schedule = BackupSchedule {
            target: "/a".to_owned(),
            interval_seconds: 60,
            keep: 1,
            ..BackupSchedule::default()
        };
        let last = LastBackup {
            name: "a".to_owned(),
            time_ms: 5,
            blobs: 0,
            blob_bytes: 0,
            copied_bytes: 0,
            missing_blobs: 0,
            prune_failure: None,
        };
        let mut stored = StoredBackupSchedule {
            cluster_id: "a".to_owned(),
            schedule,
            last: None,
            encrypted_recovery_key: None,
            ancestry: Ancestry::default(),
        };
        assert_eq!(stored.next_ms(), 0);
        stored.last = Some(last);
        assert_eq!(stored.next_ms(), 60_005);
    }
}
