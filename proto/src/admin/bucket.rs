//! JSON documents of the bucket that is the home of the cluster's blobs. All times are milliseconds since 1970.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{AbandonedBackup, Ancestry};
use crate::secret::EncryptedSecret;
use crate::size;

/// A bucket, and how nodes log in to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketLocation {
    /// Bucket and prefix, such as `s3://images/shoal`.
    pub url: String,
    /// URL of the server. Absent: that of the cloud.
    pub endpoint: Option<String>,
    /// Region of a bucket in S3. Absent: `AWS_REGION` of the node, or else us-east-1.
    pub bucket_region: Option<String>,
    /// Whether requests to S3 name the bucket in the host, and not in the path.
    #[serde(default)]
    pub virtual_hosted: bool,
    /// Name of the credential.
    pub credential: Option<String>,
    /// Whether nodes log in with the role that the cloud gives to their machine or pod.
    #[serde(default)]
    pub machine_role: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketSettings {
    #[serde(flatten)]
    pub location: BucketLocation,
    /// Copies that disks keep of each blob in the bucket: 0 to 3.
    #[serde(default)]
    pub disk_copies: u32,
    /// Bytes per second at which each node uploads the blobs that are older than the bucket. Absent: no limit.
    pub rate: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct SetBucket {
    #[serde(flatten)]
    pub settings: BucketSettings,
    /// Key that encrypts the backups in the bucket. Absent: the present one, or a new one.
    pub recovery_key: Option<String>,
    /// Whether to replace the present key. The bucket must have no backups.
    #[serde(default)]
    pub new_recovery_key: bool,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct SetBucketResponse {
    #[serde(flatten)]
    pub status: BucketStatus,
    /// New key that encrypts the backups in the bucket. No later response has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Advice about the settings of the bucket.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RemoveBucket {
    /// Whether to copy nothing back. Blobs that no disk has are then lost.
    pub accept_data_loss: bool,
}

/// Settings as they are stored, with the results of the bucket's jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBucket {
    /// Cluster that has set the bucket. A restored cluster has another id, and only reads.
    pub cluster_id: String,
    pub settings: BucketSettings,
    /// Whether the server has refused a wrong checksum, so that uploads need not be read back.
    pub checks_uploads: bool,
    #[serde(with = "crate::secret::as_text")]
    pub encrypted_recovery_key: EncryptedSecret,
    pub backup: Option<BucketBackup>,
    pub sweep: Option<BucketSweep>,
    #[serde(default)]
    pub ancestry: Ancestry,
    /// The largest unused objects with the times since which they are so, while the bucket has no room for `SWEEP`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unused_objects: BTreeMap<String, u64>,
}

/// The newest backup of the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketBackup {
    pub name: String,
    /// Time of the saved state.
    pub time_ms: u64,
    /// Last time at which the state was found to be the same.
    pub current_ms: u64,
    /// Time that it took to write the metadata.
    pub duration_ms: u64,
    /// Hash by which a change of the state is noticed.
    pub fingerprint: String,
}

/// Result of the last sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketSweep {
    pub time_ms: u64,
    /// Blobs that only backups need.
    pub for_backups: BlobCount,
    /// Blobs that nothing needs, and that a later sweep deletes.
    pub unused: BlobCount,
    pub deleted: BlobCount,
    /// Size of the backups of the metadata.
    pub backup_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobCount {
    pub blobs: u64,
    pub bytes: u64,
}

impl BlobCount {
    pub fn add_blob(&mut self, bytes: u64) {
        (self.blobs, self.bytes) = (self.blobs + 1, self.bytes.saturating_add(bytes));
    }
}

impl std::fmt::Display for BlobCount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.blobs {
            0 => write!(f, "no blobs"),
            1 => write!(f, "1 blob, {}", size::format(self.bytes)),
            blobs => write!(f, "{blobs} blobs, {}", size::format(self.bytes)),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BucketMode {
    Active,
    /// The cluster was restored, and has not taken the bucket over.
    ReadOnly,
    /// The nodes copy the blobs back to their disks.
    Removing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketSummary {
    pub url: String,
    pub mode: BucketMode,
    pub disk_copies: u32,
    /// Blobs that the bucket has. During its removal: those that the disks still lack.
    pub stored: BlobCount,
    /// Blobs that it does not have yet.
    pub waiting: BlobCount,
    /// Whether `waiting` may still lack blobs.
    pub is_counting: bool,
    pub backup: Option<BucketBackup>,
    pub sweep: Option<BucketSweep>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned: Vec<AbandonedBackup>,
}

impl BucketSummary {
    /// Returns the size of all objects. The part that no image needs is as of the last sweep.
    pub fn total_bytes(&self) -> u64 {
        let BucketSweep { for_backups, unused, backup_bytes, .. } = self.sweep.unwrap_or_default();
        [for_backups.bytes, unused.bytes, backup_bytes]
            .into_iter()
            .fold(self.stored.bytes, u64::saturating_add)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketStatus {
    /// Absent: the cluster has no bucket.
    pub bucket: Option<BucketSummary>,
    /// Why nodes or jobs cannot use it.
    pub failures: Vec<String>,
    /// Blobs that neither a disk nor the bucket has.
    pub blobs_damaged: u64,
}

/// Request to compare the next objects with their records.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CheckBucket {
    /// Whether to read all bytes, and not only the piece list and the end of each blob.
    pub read: bool,
    /// `next` of the last response.
    pub from: Option<CheckPosition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckPosition {
    /// Digest of the last blob that is done.
    pub after: Option<String>,
    /// Digest of a blob that is partly done, and the leaf at which it continues.
    pub within: Option<(String, u64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketCheck {
    pub good: BlobCount,
    /// Blobs that the bucket is not expected to have.
    pub skipped: BlobCount,
    pub faults: Vec<ObjectFault>,
    /// Absent: the check is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<CheckPosition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectFault {
    pub digest: String,
    pub reason: String,
}
