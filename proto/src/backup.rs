//! Reads and writes backup files piece by piece, so that a backup is never in memory as a whole. The admin API streams
//! the same format.
//!
//! ```text
//! "shoal-backup 2\n"; up to the format level 26, "shoal-backup 1\n"
//! frames: kind (1 byte), length of the rest (4 bytes, little endian), the rest:
//!   1 head   JSON of [`BackupHeader`]; exactly one, the first
//!   2 blob   JSON of [`ReferencedBlob`]; all of them, before the first pair
//!   3 pair   length of the key (4 bytes, little endian), key, value: one pair of the replicated state
//!   4 end    SHA-256 of all bytes before this frame; nothing follows
//! ```
//!
//! A file that is incomplete, altered or of another version is an error. Its content must not be used before the end
//! was checked, so a reader that applies a backup reads it twice.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::{Algorithm, Digest, Hasher};
use crate::encrypted_backup::{EncryptedKeys, is_encrypted};
use crate::name::Tag;

const MAGIC: &[u8] = b"shoal-backup 2\n";
/// The only beginning that releases up to [`LAST_UNCHECKED_LEVEL`] accept. It has the length of [`MAGIC`].
const UNCHECKED_MAGIC: &[u8] = b"shoal-backup 1\n";
/// Last format level whose release ignores [`BackupHeader::level`].
const LAST_UNCHECKED_LEVEL: u32 = 26;
const HEAD: u8 = 1;
const BLOB: u8 = 2;
const PAIR: u8 = 3;
const END: u8 = 4;
/// Length of a frame's header, bytes: kind and length.
const FRAME_HEADER_SIZE: usize = 5;
/// Maximum length of a frame without its header, bytes: a pair with the longest key and value of the state.
const MAX_FRAME: usize = (64 << 20) + (8 << 10);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// Cluster id in hexadecimal.
    pub cluster_id: String,
    /// Index of the last log entry that the backup contains.
    pub index: u64,
    pub term: u64,
    /// Log time of the saved state, milliseconds since 1970.
    pub time_ms: u64,
    /// Version of Shoal that wrote the backup.
    pub release: String,
    /// Format level of the saved cluster. 0: the release did not record it.
    #[serde(default)]
    pub level: u32,
    /// Whether the operator has asked for the metadata alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_without_blobs: bool,
    /// Absent if the cluster had no recovery key, and in a file that is encrypted whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_keys: Option<EncryptedKeys>,
    /// Whether the backup was written to the home of its blobs, so that a restore can leave them there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_home_bucket: bool,
    /// Empty in a backup by hand, and in one that goes to another registry.
    #[serde(default)]
    pub ancestry: Ancestry,
}

/// How a cluster's state is related to the backups in one place. A restore, or a machine that is set back to a snapshot,
/// starts a new line of backups, and abandons the later part of the old one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ancestry {
    /// Backup that the cluster has begun last. The state in that backup names it too.
    pub latest: Option<String>,
    /// Backup from which `latest` continues.
    pub parent: Option<String>,
    pub abandoned: Vec<AbandonedBackup>,
}

impl Ancestry {
    /// Returns the abandoned backups that are still kept.
    pub fn kept(&self, now_ms: u64) -> Vec<AbandonedBackup> {
        self.abandoned.iter().filter(|backup| now_ms < backup.until_ms).cloned().collect()
    }
}

/// The last backup of an abandoned line. It may have changes that the cluster lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AbandonedBackup {
    pub name: String,
    /// Time until which it does not expire, milliseconds since 1970.
    pub until_ms: u64,
}

/// Blob that the saved state refers to. The backup does not contain its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReferencedBlob {
    pub digest: String,
    /// Size in bytes.
    pub size: u64,
    /// Id of the upload from which its copies were made.
    pub generation: String,
    /// Root of the hash tree over its pieces, in hexadecimal.
    pub pieces_root: String,
    /// Ids of the nodes that had a copy, in hexadecimal.
    pub copies: Vec<String>,
}

/// Manifest in a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedManifest {
    pub digest: Digest,
    /// Media type of its first push.
    pub media_type: String,
    /// Exactly as pushed.
    pub content: Vec<u8>,
    /// Layers and configuration that it needs.
    pub blobs: Vec<Digest>,
    pub tags: Vec<Tag>,
    pub pushes: crate::copied::Copied,
    pub protected_until_ms: Option<u64>,
    /// The tags that its protection names.
    pub protected_tags: Vec<Tag>,
}

/// Part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The first frame.
    Head(BackupHeader),
    Blob(ReferencedBlob),
    /// Key and value of the replicated state.
    Pair(Vec<u8>, Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file has another format, or another version of it.
    #[error("not a backup, or one that was written by a newer release")]
    UnsupportedFormat,
    /// See [`crate::encrypted_backup`].
    #[error("the backup is encrypted")]
    Encrypted,
    #[error("the backup is cut off: the file ends before its last part")]
    Truncated,
    /// The content does not match the checksum or the format.
    #[error("the backup is damaged")]
    Damaged,
}

/// Writes a backup. The caller collects the bytes with [`Encoder::take`].
pub struct Encoder {
    hasher: Hasher,
    output: Vec<u8>,
}

impl Encoder {
    /// Starts a backup with its metadata.
    pub fn new(header: &BackupHeader) -> Self {
        let magic = if header.level > LAST_UNCHECKED_LEVEL { MAGIC } else { UNCHECKED_MAGIC };
        let mut encoder = Self { hasher: Hasher::new(Algorithm::Sha256), output: magic.to_vec() };
        encoder.hasher.update(magic);
        encoder.frame(HEAD, &[&json(header)]);
        encoder
    }

    /// Adds a blob. Must not be called after [`Encoder::pair`].
    pub fn blob(&mut self, blob: &ReferencedBlob) {
        self.frame(BLOB, &[&json(blob)]);
    }

    /// Adds a key and its value.
    pub fn pair(&mut self, key: &[u8], value: &[u8]) {
        self.frame(PAIR, &[&encode_length(key.len()), key, value]);
    }

    /// Adds the end frame with the checksum.
    pub fn end(&mut self) {
        let checksum = self.hasher.clone().finish();
        self.frame(END, &[checksum.hash()]);
    }

    /// Returns the bytes written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    fn frame(&mut self, kind: u8, parts: &[&[u8]]) {
        let start = self.output.len();
        self.output.push(kind);
        self.output.extend(encode_length(parts.iter().map(|part| part.len()).sum()));
        parts.iter().for_each(|part| self.output.extend_from_slice(part));
        self.hasher.update(&self.output[start..]);
    }
}

/// Encodes a length. Frames are shorter than 4 GiB, because the lengths of their parts are limited.
fn encode_length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes()
}

fn json(document: &impl Serialize) -> Vec<u8> {
    // This cannot fail, because all keys are texts. If it did, the reader would refuse the empty document.
    serde_json::to_vec(document).unwrap_or_default()
}

/// Reads a backup from chunks of bytes. It buffers the last chunk and at most one frame.
pub struct Decoder {
    bytes: Vec<u8>,
    position: usize,
    hasher: Hasher,
    state: DecoderState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DecoderState {
    Magic,
    Head,
    Blobs,
    Pairs,
    Finished,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            position: 0,
            hasher: Hasher::new(Algorithm::Sha256),
            state: DecoderState::Magic,
        }
    }
}

impl Decoder {
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.position);
        self.position = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next frame, or `None` if more bytes must be pushed first.
    ///
    /// # Errors
    /// See [`BackupError`]. The decoder cannot continue after an error.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, BackupError> {
        if self.state == DecoderState::Magic {
            let start = self.peek(MAGIC.len()).unwrap_or(&self.bytes[self.position..]);
            if ![MAGIC, UNCHECKED_MAGIC].iter().any(|magic| magic.starts_with(start)) {
                return Err(if is_encrypted(start) {
                    BackupError::Encrypted
                } else {
                    BackupError::UnsupportedFormat
                });
            }
            if start.len() < MAGIC.len() {
                return Ok(None);
            }
            self.consume(MAGIC.len());
            self.state = DecoderState::Head;
        }
        if self.state == DecoderState::Finished {
            return if self.position == self.bytes.len() { Ok(None) } else { Err(BackupError::Damaged) };
        }
        let Some(&[kind, a, b, c, d]) = self.peek(FRAME_HEADER_SIZE) else { return Ok(None) };
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if length > MAX_FRAME {
            return Err(BackupError::Damaged);
        }
        let Some(bytes) = self.peek(FRAME_HEADER_SIZE + length) else { return Ok(None) };
        let (next_state, frame) = self.parse(kind, &bytes[FRAME_HEADER_SIZE..])?;
        self.consume(FRAME_HEADER_SIZE + length);
        self.state = next_state;
        Ok(frame)
    }

    fn parse(&self, kind: u8, content: &[u8]) -> Result<(DecoderState, Option<Frame>), BackupError> {
        let damaged = |_| BackupError::Damaged;
        match (kind, self.state) {
            (HEAD, DecoderState::Head) => {
                let header = serde_json::from_slice(content).map_err(damaged)?;
                Ok((DecoderState::Blobs, Some(Frame::Head(header))))
            }
            (BLOB, DecoderState::Blobs) => {
                let blob = serde_json::from_slice(content).map_err(damaged)?;
                Ok((DecoderState::Blobs, Some(Frame::Blob(blob))))
            }
            (PAIR, DecoderState::Blobs | DecoderState::Pairs) => {
                let (length, content) = content.split_first_chunk::<4>().ok_or(BackupError::Damaged)?;
                let (key, value) = content
                    .split_at_checked(u32::from_le_bytes(*length) as usize)
                    .ok_or(BackupError::Damaged)?;
                Ok((DecoderState::Pairs, Some(Frame::Pair(key.to_vec(), value.to_vec()))))
            }
            (END, DecoderState::Blobs | DecoderState::Pairs)
                if content == self.hasher.clone().finish().hash() =>
            {
                Ok((DecoderState::Finished, None))
            }
            _ => Err(BackupError::Damaged),
        }
    }

    fn peek(&self, count: usize) -> Option<&[u8]> {
        self.bytes.get(self.position..self.position + count)
    }

    fn consume(&mut self, count: usize) {
        self.hasher.update(&self.bytes[self.position..self.position + count]);
        self.position += count;
    }

    /// Checks that the backup is complete, after the last bytes were pushed. Frames returned before are valid only if
    /// this succeeds.
    pub fn finish(self) -> Result<(), BackupError> {
        match self.state {
            DecoderState::Finished if self.position == self.bytes.len() => Ok(()),
            DecoderState::Finished => Err(BackupError::Damaged),
            _ => Err(BackupError::Truncated),
        }
    }
}

/// Returns the directory that has the blobs of a backup file, unless the operator names another one. All backups in a
/// folder share it.
pub fn blobs_beside(file: &Path) -> PathBuf {
    file.with_file_name("blobs")
}

/// Returns the path of a blob in a directory of blobs: `<algorithm>/<first two digits>/<hex>`.
pub fn blob_path(digest: &Digest) -> String {
    let hex = digest.hex();
    format!("{}/{}/{hex}", digest.algorithm().name(), &hex[..2])
}

/// Whether a backup has a name like those that a cluster makes by itself. These all have the same length, so that their
/// order is that of their times. Backups with other names never expire.
pub fn is_scheduled_name(name: &str) -> bool {
    name.replace(|character: char| character.is_ascii_digit(), "0") == "0000-00-00T00-00-00Z"
}

#[cfg(test)]
#[path = "backup_test.rs"]
mod tests;
