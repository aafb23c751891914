//! Keeps uploads across restarts: stores a small description beside the data and reads it when the store opens.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::identity::NodeId;
use proto::upload::UploadId;
use serde::{Deserialize, Serialize};

use super::session::{Session, UploadOwner, remove_files};
use super::table::Uploads;
use crate::disk::Disk;
use crate::error::BlobError;
use crate::file::forget_cached_pages;
use crate::path;

/// Version of the description's format.
const VERSION: u32 = 1;

/// Maximum size of a description that is read, in bytes. Real ones are much smaller.
const MAX_DESCRIPTION: u64 = 64 * 1024;

#[derive(Serialize, Deserialize)]
struct Description {
    version: u32,
    algorithm: String,
    /// In descriptions of the first release, the owner has no creation times.
    #[serde(flatten)]
    owner: UploadOwner,
}

/// Writes the description of a new upload. Not synced, because an unfinished upload may be lost.
pub(super) fn write_description(uploads: &Uploads, session: &Session) -> Result<(), BlobError> {
    uploads.disk.volume.ensure_healthy()?;
    let path = &session.paths.session;
    let description = Description {
        version: VERSION,
        algorithm: session.algorithm.name().to_owned(),
        owner: session.owner.clone(),
    };
    let text = serde_json::to_vec(&description).map_err(io::Error::from);
    let text = text.map_err(BlobError::io("describe", path))?;
    uploads.claim_space(session.id, text.len() as u64)?;
    fs::write(path, text).map_err(BlobError::io("write", path))
}

impl Uploads {
    /// Loads the uploads of an earlier process. Removes files that a crash left without their description.
    pub(crate) fn restore(disk: &Arc<Disk>, node: NodeId, per_principal: usize) -> io::Result<Self> {
        let layout = &disk.layout;
        let mut sessions = Vec::new();
        let mut others = Vec::new();
        for entry in fs::read_dir(layout.uploads())? {
            let name = entry?.file_name();
            // The earlier process may have ended because a write failed. Uploads and incoming copies must continue from
            // the bytes on disk, not from cached pages that never reached it.
            forget_cached_pages(&layout.uploads().join(&name));
            match path::parse_session(&name) {
                Some(id) => sessions.extend(restore_session(disk, id)),
                None => others.push(name),
            }
        }
        let uploads = Self::new(disk, node, per_principal, sessions);
        for name in others {
            match path::parse_upload_part(&name) {
                Some(id) if uploads.get(id).is_some() => {}
                Some(id) => remove_files(&layout.session(id)),
                None if path::parse_incoming(&name).is_some() => {}
                // The sender cannot continue a speculative copy after a restart.
                None if path::parse_speculative(&name).is_some() => {
                    _ = fs::remove_file(layout.uploads().join(&name));
                }
                None => tracing::warn!(name = %name.display(), "unknown file among the uploads: ignored"),
            }
        }
        Ok(uploads)
    }
}

/// Loads one upload. If it cannot be resumed, removes its files and returns `None`.
fn restore_session(disk: &Disk, id: UploadId) -> Option<Session> {
    let paths = disk.layout.session(id);
    let restored = read_description(&paths.session).and_then(|(owner, algorithm)| {
        let (offset, modified) = data_state(&paths.data, &paths.session)?;
        let idle = SystemTime::now().duration_since(modified).unwrap_or(Duration::ZERO);
        Ok(Session::new(disk, id, owner, algorithm).restored(offset, idle))
    });
    restored
        .inspect_err(|error| {
            tracing::warn!(upload = %id, %error, "cannot resume an upload: removed its files");
            remove_files(&paths);
        })
        .ok()
}

fn read_description(path: &Path) -> io::Result<(UploadOwner, proto::digest::Algorithm)> {
    let found = fs::symlink_metadata(path)?;
    if !found.is_file() || found.len() > MAX_DESCRIPTION {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let Description { version, algorithm, owner } = serde_json::from_slice(&fs::read(path)?)?;
    if version != VERSION {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok((owner, algorithm.parse().map_err(io::Error::other)?))
}

/// Returns the number of received bytes and the time of the last write. An upload without a data file has no bytes yet.
fn data_state(data: &Path, session: &Path) -> io::Result<(u64, SystemTime)> {
    match fs::symlink_metadata(data) {
        Ok(found) if found.is_file() => Ok((found.len(), found.modified()?)),
        Ok(_) => Err(io::ErrorKind::InvalidData.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Ok((0, fs::symlink_metadata(session)?.modified()?))
        }
        Err(error) => Err(error),
    }
}
