//! Output of `shoal backup save` and `inspect`.

use std::fs::File;
use std::path::Path;

use proto::backup_file::{BackupCounts, BackupFileError, BackupReader};
use serde::Serialize;

use super::copy::CopiedBlobs;
use crate::output::{Format, bytes, format_time, or_dash, pairs, render};

#[derive(Serialize)]
pub(super) struct Summary {
    cluster_id: String,
    index: u64,
    time_ms: u64,
    release: String,
    /// Absent if the release did not record it.
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<u32>,
    /// Scheduled backup from which this one continues.
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<String>,
    #[serde(flatten)]
    counts: BackupCounts,
    is_without_blobs: bool,
    pub(super) has_encryption_keys: bool,
    /// Present only after `save`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) copied: Option<CopiedBlobs>,
    /// Key that `save` has made. The table leaves it out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recovery_key: Option<String>,
}

impl Summary {
    /// Reads and checks the whole file.
    pub(super) fn read(file: &Path) -> Result<Self, BackupFileError> {
        let (head, counts) = BackupReader::open(file, File::open)?.verify()?;
        Ok(Self {
            cluster_id: head.cluster_id,
            index: head.index,
            time_ms: head.time_ms,
            release: head.release,
            level: (head.level > 0).then_some(head.level),
            parent: head.ancestry.parent,
            counts,
            is_without_blobs: head.is_without_blobs,
            has_encryption_keys: head.encrypted_keys.is_some(),
            copied: None,
            recovery_key: None,
        })
    }

    pub(super) fn render(&self, output: Format) -> String {
        render(output, self, Self::table)
    }

    fn table(&self) -> String {
        let counts = self.counts;
        let secrets = if self.has_encryption_keys {
            "their keys are encrypted with the recovery key"
        } else {
            "the backup lacks their keys"
        };
        let mut rows = vec![
            ("cluster", self.cluster_id.clone()),
            ("index", self.index.to_string()),
            ("time", format_time(self.time_ms)),
            ("release", self.release.clone()),
            ("level", or_dash(self.level)),
            ("repositories", counts.repositories.to_string()),
            ("tags", counts.tags.to_string()),
            ("manifests", counts.manifests.to_string()),
            ("stored secrets", secrets.to_owned()),
            ("blobs needed", format!("{}, {}", counts.blobs, bytes(counts.blob_bytes))),
        ];
        rows.extend(self.parent.clone().map(|parent| ("continues from", parent)));
        if let Some(copied) = self.copied {
            let text = format!("{}, {}; {} already there", copied.blobs, bytes(copied.bytes), copied.kept);
            rows.push(("blobs copied", text));
        } else if self.is_without_blobs {
            rows.push(("blobs copied", "none, because of --no-blobs".to_owned()));
        }
        pairs(rows)
    }
}
