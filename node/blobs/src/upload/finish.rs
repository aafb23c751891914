//! Finishes an upload: checks the digest, makes the bytes durable and moves them to their final name.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use proto::blob::BlobCopy;
use proto::digest::{Digest, Hasher};

use super::claim::Claim;
use super::session::{Progress, Session, remove_files};
use super::write::{sync_data, write_leaves};
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::{read_from, read_whole, remove_if_exists};
use crate::pieces;

pub(super) fn finish_claimed(mut claim: Claim, digest: Digest) -> Result<BlobCopy, BlobError> {
    let (file, progress) = claim.prepare()?;
    if claim.session.is_cancelled() {
        return Err(BlobError::UploadUnknown);
    }
    let uploads = Arc::clone(&claim.uploads);
    let session = Arc::clone(&claim.session);
    let Progress { len, content, pieces, checksums, last_body } = progress;
    let computed = if content.algorithm() == digest.algorithm() {
        content.finish()
    } else {
        hash_as(&file, digest).map_err(BlobError::io("read", &session.paths.data))?
    };
    if computed != digest {
        if last_body > 0 && keep_last_body(&mut claim, &file, last_body, digest)? {
            return finish_claimed(claim, digest);
        }
        claim.end();
        remove_files(&session.paths);
        return Err(BlobError::DigestMismatch { computed });
    }
    // A failure from here on leaves the piece list in an unknown state. The next attempt then hashes the file again.
    claim.progress = None;
    let mut list = Vec::new();
    let entries = pieces.entries();
    let copy = BlobCopy { digest, size: len, generation: session.id, pieces_root: pieces.finish(&mut list) };
    write_leaves(&session, &list, entries)?;
    stage_copy(&uploads.disk, &session, &file, &copy)?;
    uploads.disk.remember_checksums(&copy, &file, &checksums.finish());
    uploads.finish(&session, copy);
    claim.end();
    uploads.disk.volume.metrics.uploads_finished.add(1);
    Ok(copy)
}

/// After a timeout, some clients send a whole body again without saying where it begins. If the bytes from offset
/// `begin` on, where the newest such body began, match `digest`, removes the bytes before them. Returns whether it did.
fn keep_last_body(claim: &mut Claim, file: &File, begin: u64, digest: Digest) -> Result<bool, BlobError> {
    let paths = &claim.session.paths;
    let mut hasher = Hasher::new(digest.algorithm());
    read_from(file, begin, |part| hasher.update(part)).map_err(BlobError::io("read", &paths.data))?;
    if hasher.finish() != digest {
        return Ok(false);
    }
    claim.progress = None;
    let (mut len, mut written) = (0, Ok(()));
    let moved = read_from(file, begin, |part| {
        if written.is_ok() {
            written = file.write_all_at(part, len);
            len += part.len() as u64;
        }
    });
    let moved = moved.and(written).and_then(|()| file.set_len(len));
    moved.map_err(BlobError::io("rewrite", &paths.data))?;
    remove_if_exists(&paths.leaves)?;
    Ok(true)
}

fn stage_copy(disk: &Disk, session: &Session, file: &File, copy: &BlobCopy) -> Result<(), BlobError> {
    let paths = &session.paths;
    let list = pieces::has_list(copy.size).then_some(paths.leaves.as_path());
    if let Some(path) = list {
        let leaves = File::options().write(true).open(path).map_err(BlobError::io("open", path))?;
        leaves
            .set_len(pieces::leaf_count(copy.size) * pieces::ENTRY_SIZE)
            .map_err(BlobError::io("cut", path))?;
        disk.volume.sync_file(&leaves, path)?;
    }
    sync_data(disk, session, file)?;
    // The description is removed first. If it outlived its data, a restart would offer an upload with the generation of
    // this copy.
    remove_if_exists(&paths.session)?;
    disk.stage(&paths.data, list, copy)
}

fn hash_as(file: &File, digest: Digest) -> std::io::Result<Digest> {
    let mut hasher = Hasher::new(digest.algorithm());
    read_whole(file, |part| hasher.update(part))?;
    Ok(hasher.finish())
}
