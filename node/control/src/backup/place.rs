//! The backups that a directory or a bucket has: which of them belong to this cluster's line, and which have expired.

use std::fs::File;
use std::path::Path;

use outgoing::Bucket;
use proto::backup::{Ancestry, BackupHeader, Frame};
use proto::backup_file::BackupReader;
use proto::encrypted_backup::RecoveryKey;
use tokio::task::block_in_place;

use super::ancestry::{Lines, by_need};
use super::bucket::{StoredBackup, list_backups};
use super::directory::{backup_file, failed};
use super::names::is_scheduled_name;
use super::retention::backup_names;
use crate::job_run::error::JobError;

/// Location in which the cluster itself deletes old backups.
#[derive(Clone, Copy)]
pub(crate) enum Place<'a> {
    Directory(&'a Path),
    Bucket(&'a Bucket, &'a RecoveryKey),
}

/// The backups of a place at one time.
pub(crate) struct Listing<'a> {
    place: Place<'a>,
    /// The oldest first. Only those in a bucket have their size.
    backups: Vec<StoredBackup>,
}

impl<'a> Place<'a> {
    pub(crate) async fn list(self) -> Result<Listing<'a>, JobError> {
        let mut backups = match self {
            Self::Bucket(bucket, _) => list_backups(bucket).await?,
            Self::Directory(path) => {
                let names = block_in_place(|| backup_names(path)).map_err(failed(path))?;
                names.into_iter().map(|name| StoredBackup { name, size: 0 }).collect()
            }
        };
        backups.retain(|backup| is_scheduled_name(&backup.name));
        backups.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Listing { place: self, backups })
    }

    async fn header(self, backup: &StoredBackup) -> Result<Option<BackupHeader>, JobError> {
        Ok(match self {
            Self::Bucket(bucket, key) => backup.file_header(bucket, key).await?,
            Self::Directory(path) => {
                match block_in_place(|| {
                    BackupReader::open(&backup_file(path, &backup.name), File::open)?.next_frame()
                }) {
                    Ok(Some(Frame::Head(header))) => Some(header),
                    _ => None,
                }
            }
        })
    }

    async fn is_good(self, backup: &StoredBackup) -> Result<bool, JobError> {
        Ok(match self {
            Self::Bucket(bucket, key) => backup.is_good(bucket, key).await?,
            Self::Directory(path) => {
                block_in_place(|| BackupReader::open(&backup_file(path, &backup.name), File::open)?.verify())
                    .is_ok()
            }
        })
    }
}

impl Listing<'_> {
    pub(crate) fn names(&self) -> Vec<&str> {
        self.backups.iter().map(|backup| backup.name.as_str()).collect()
    }

    /// See [`Lines::follow`]. `ancestry` must have been read after the listing, which otherwise has unknown backups of this
    /// very cluster.
    pub(crate) async fn follow(
        &self,
        ancestry: &Ancestry,
        cluster_id: &str,
        now_ms: u64,
    ) -> Result<Ancestry, JobError> {
        let names = self.names();
        let lines = Lines { ancestry, names: &names, cluster_id, now_ms };
        let header = match self.backups.iter().find(|backup| Some(backup.name.as_str()) == lines.unknown()) {
            Some(unknown) => self.place.header(unknown).await?,
            None => None,
        };
        Ok(lines.follow(header))
    }

    /// Returns `expired` without the most needed of `candidates` that can be read. For deletions that no new backup precedes.
    pub(crate) async fn spare_last_good(
        &self,
        ancestry: &Ancestry,
        candidates: &[&str],
        mut expired: Vec<&str>,
    ) -> Result<Vec<String>, JobError> {
        let find = |name| self.backups.iter().find(|backup| backup.name == name);
        for backup in by_need(ancestry, candidates).into_iter().filter_map(find) {
            if expired.is_empty() || self.place.is_good(backup).await? {
                expired.retain(|name| *name != backup.name);
                return Ok(expired.into_iter().map(str::to_owned).collect());
            }
        }
        Ok(Vec::new())
    }
}
