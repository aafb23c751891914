//! Stages, adopts, removes and lists the files of copies. All functions block; the store calls them on blocking
//! threads. Never decides which copy may be deleted.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use proto::blob::BlobCopy;
use proto::digest::Digest;
use proto::upload::UploadId;

use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::{metadata_if_exists, open_regular, read_list, remove_if_exists, unix_millis};
use crate::path::{self, Shard};
use crate::pieces::{self, PieceList};
use crate::verification_cache::{FileState, VERIFY_BLOCK_SIZE, VerifiedCopy};

/// A file found in a shard, whether a record names it or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// Digest according to the file name; the content is not checked.
    pub digest: Digest,
    pub generation: UploadId,
    /// Length in bytes; 0 if only the piece list exists.
    pub size: u64,
    /// Detects that another file has taken the same name; 0 if only the piece list exists.
    pub inode: u64,
    /// Last known write or read, in milliseconds since 1970.
    pub last_use_ms: u64,
}

impl Disk {
    /// Moves synced files to their final names and makes the names durable.
    pub(crate) fn stage(&self, data: &Path, list: Option<&Path>, copy: &BlobCopy) -> Result<(), BlobError> {
        self.prepare_shard(Shard::of(&copy.digest))?;
        self.move_files(data, list, &copy.digest, copy.generation)
    }

    /// Like [`Disk::stage`], but replaces an existing file of the same generation, damaged or not.
    pub(crate) fn replace(&self, data: &Path, list: Option<&Path>, copy: &BlobCopy) -> Result<(), BlobError> {
        let _names_lock = self.damage.lock_names();
        self.remove_directory_at(&self.layout.copy(&copy.digest, copy.generation))?;
        // Before the move, for the same reason as in `rename`.
        self.clear_damage(&copy.digest, copy.generation)?;
        self.stage(data, list, copy)?;
        self.verification_cache.forget(&(copy.digest, copy.generation));
        Ok(())
    }

    /// Caches the checksums of a copy that has just got its final name, so that its first reader need not hash it. If
    /// this fails, the reader does.
    pub(crate) fn remember_checksums(&self, copy: &BlobCopy, file: &fs::File, checksums: &[u64]) {
        // Small blobs gain little, and many of them would push the large ones out of the cache.
        if copy.size <= VERIFY_BLOCK_SIZE {
            return;
        }
        let list = read_list(&self.layout.pieces(&copy.digest, copy.generation), copy.size).ok();
        let list = list.and_then(|list| PieceList::prove(copy.size, copy.pieces_root, &list));
        if let (Some(list), Ok(state)) = (list, FileState::of(file)) {
            let verified = Arc::new(VerifiedCopy::of_new_copy(list, state, checksums));
            self.verification_cache.insert((copy.digest, copy.generation), &verified);
        }
    }

    /// Renames a staged copy to the `generation` of the blob's record. Replaces an existing file of that generation.
    pub(crate) fn adopt(&self, staged: &BlobCopy, generation: UploadId) -> Result<BlobCopy, BlobError> {
        let digest = staged.digest;
        let state = |generation| FileState::of(&open_regular(&self.layout.copy(&digest, generation))?);
        let before = state(staged.generation);
        self.rename(staged, generation)?;
        self.verification_cache.forget(&(digest, generation));
        let verified = self.verification_cache.take(&(digest, staged.generation));
        if let (Some(verified), Ok(before), Ok(after)) = (verified, before, state(generation)) {
            verified.record_rename(before, after);
            self.verification_cache.insert((digest, generation), &verified);
        }
        Ok(BlobCopy { generation, ..*staged })
    }

    fn rename(&self, staged: &BlobCopy, generation: UploadId) -> Result<(), BlobError> {
        let digest = &staged.digest;
        let _names_lock = self.damage.lock_names();
        let data = self.layout.copy(digest, staged.generation);
        if !data.try_exists().map_err(BlobError::io("check for", &data))? {
            return Err(BlobError::Missing);
        }
        self.remove_directory_at(&self.layout.copy(digest, generation))?;
        // Before the move: a crash in between then leaves a missing copy, which the next reader reports. The other
        // order could leave a good copy marked as damaged.
        self.clear_damage(digest, generation)?;
        let list = self.layout.pieces(digest, staged.generation);
        let list = pieces::has_list(staged.size).then_some(list.as_path());
        self.move_files(&data, list, digest, generation)
    }

    /// Moves the piece list first, because content without a list must be read completely before it can be served.
    fn move_files(
        &self,
        data: &Path,
        list: Option<&Path>,
        digest: &Digest,
        to: UploadId,
    ) -> Result<(), BlobError> {
        // Opened before the renames, so that only the fsync can fail after them.
        let shard = self.volume.open_dir(&self.layout.shard(Shard::of(digest)))?;
        if let Some(list) = list {
            match fs::rename(list, self.layout.pieces(digest, to)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                moved => moved.map_err(BlobError::io("rename", list))?,
            }
        }
        fs::rename(data, self.layout.copy(digest, to)).map_err(BlobError::io("rename", data))?;
        self.volume.sync_opened(&shard)
    }

    /// Removes a directory at `path`, since renaming a file cannot replace it.
    fn remove_directory_at(&self, path: &Path) -> Result<(), BlobError> {
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_dir() => fs::remove_dir_all(path).map_err(BlobError::io("remove", path)),
            _ => Ok(()),
        }
    }

    /// Creates the folder of a shard and makes it durable. Also syncs an existing folder once per process, because an
    /// earlier process may have crashed before it did.
    fn prepare_shard(&self, shard: Shard) -> Result<(), BlobError> {
        let is_durable = &self.durable_shards[shard.index()];
        if is_durable.load(Ordering::Acquire) {
            return Ok(());
        }
        let path = self.layout.shard(shard);
        fs::create_dir_all(&path).map_err(BlobError::io("make", &path))?;
        self.volume.sync_dir(path.parent().unwrap_or(&path))?;
        is_durable.store(true, Ordering::Release);
        Ok(())
    }

    /// Removes content, piece list, quarantined file and damage mark. Returns whether the content existed.
    pub(crate) fn remove(&self, digest: &Digest, generation: UploadId) -> Result<bool, BlobError> {
        let _names_lock = self.damage.lock_names();
        let data = self.layout.copy(digest, generation);
        self.remove_directory_at(&data)?;
        let removed = remove_if_exists(&data)?;
        remove_if_exists(&self.layout.pieces(digest, generation))?;
        self.verification_cache.forget(&(*digest, generation));
        self.clear_damage(digest, generation)?;
        Ok(removed)
    }

    /// Like [`Disk::remove`], but only if the name still belongs to the listed file.
    pub(crate) fn evict(&self, file: &StoredFile) -> Result<bool, BlobError> {
        let _names_lock = self.damage.lock_names();
        let data = self.layout.copy(&file.digest, file.generation);
        if metadata_if_exists(&data)?.is_none_or(|found| found.ino() != file.inode) {
            return Ok(false);
        }
        let removed = remove_if_exists(&data)?;
        remove_if_exists(&self.layout.pieces(&file.digest, file.generation))?;
        self.verification_cache.forget(&(file.digest, file.generation));
        self.volume.metrics.evicted_copies.add(1);
        self.volume.metrics.evicted_bytes.add(file.size);
        Ok(removed)
    }

    /// Returns those of `copies` whose file exists.
    pub(crate) fn existing(
        &self,
        copies: Vec<(Digest, UploadId)>,
    ) -> Result<Vec<(Digest, UploadId)>, BlobError> {
        let mut existing = Vec::new();
        for (digest, generation) in copies {
            let path = self.layout.copy(&digest, generation);
            if path.try_exists().map_err(BlobError::io("check for", &path))? {
                existing.push((digest, generation));
            }
        }
        Ok(existing)
    }

    /// Returns the files of those `copies` that exist.
    pub(crate) fn files_of(&self, copies: Vec<(Digest, UploadId)>) -> Result<Vec<StoredFile>, BlobError> {
        copies.into_iter().filter_map(|key| self.stored_file(key).transpose()).collect()
    }

    fn stored_file(
        &self,
        key @ (digest, generation): (Digest, UploadId),
    ) -> Result<Option<StoredFile>, BlobError> {
        let Some(found) = metadata_if_exists(&self.layout.copy(&digest, generation))? else {
            return Ok(None);
        };
        let last_use_ms =
            self.verification_cache.last_use_ms(&key).max(found.modified().map_or(0, unix_millis));
        Ok(Some(StoredFile { digest, generation, size: found.len(), inode: found.ino(), last_use_ms }))
    }

    /// Lists all copies in a shard, sorted.
    pub(crate) fn list(&self, shard: Shard) -> Result<Vec<StoredFile>, BlobError> {
        let path = self.layout.shard(shard);
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(BlobError::io("list", &path))?,
        };
        let mut files = BTreeMap::new();
        for entry in entries {
            let name = entry.map_err(BlobError::io("list", &path))?.file_name();
            let Some(key) = path::parse_copy(shard, &name) else {
                tracing::warn!(path = %path.join(&name).display(), "unknown file in the blob directory: ignored");
                continue;
            };
            let (digest, generation) = key;
            let last_use_ms = self.verification_cache.last_use_ms(&key);
            let only_list = StoredFile { digest, generation, size: 0, inode: 0, last_use_ms };
            let file = files.entry(key).or_insert(only_list);
            let is_list = name.as_encoded_bytes().ends_with(b".pieces");
            if !is_list && let Some(found) = self.stored_file(key)? {
                *file = found;
            }
        }
        Ok(files.into_values().collect())
    }
}
