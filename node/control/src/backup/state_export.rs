//! Encodes the state at one log index as a backup file, piece by piece.

use cluster::{StateReader, StorageError};
use cluster_core::record::{BlobRecord, format_cluster_id};
use cluster_core::state::{self, StateError, StateResult};
use cluster_core::view::{key_after, read_chunk};
use proto::backup::{BackupHeader, Encoder, ReferencedBlob};
use proto::digest::Digest;
use proto::encrypted_backup::Encryptor;
use store::RegistryError;

use crate::job_run::error::JobError;

/// Approximate bytes of state in one chunk.
const CHUNK_SIZE: usize = 256 << 10;
/// Blobs in one chunk.
const BLOBS_PER_CHUNK: usize = 512;
/// Key after all others.
const END_OF_KEYS: &[u8] = &[0xff];
/// First byte of keys that belong to this node's storage and not to the replicated state.
const LOCAL_KEY_PREFIX: u8 = 0;

/// Backup file that is being encoded.
pub(crate) struct StateExport {
    reader: StateReader,
    encoder: Encoder,
    encryptor: Option<Encryptor>,
    step: Step,
}

#[derive(PartialEq, Eq)]
enum Step {
    /// Blobs after this one.
    Blobs(Option<Digest>),
    /// Keys and values from this key on.
    Pairs(Vec<u8>),
    Done,
}

impl StateExport {
    /// Returns the header for the state in `reader`, without the members that depend on the target.
    pub(crate) fn header(reader: &StateReader) -> Result<BackupHeader, StateError<StorageError>> {
        let position = cluster::position(reader).map_err(StateError::View)?;
        let cluster_id = state::cluster::cluster(reader)?.map_or([0; 16], |cluster| cluster.cluster_id);
        Ok(BackupHeader {
            cluster_id: format_cluster_id(cluster_id),
            index: position.index,
            term: position.term,
            time_ms: state::log_time(reader)?,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            level: state::node::level(reader)?,
            ..BackupHeader::default()
        })
    }

    pub(crate) fn new(reader: StateReader, header: &BackupHeader) -> Self {
        Self { reader, encoder: Encoder::new(header), encryptor: None, step: Step::Blobs(None) }
    }

    /// Encrypts the whole file. Call it before the first chunk.
    pub(super) fn encrypted(self, encryptor: Encryptor) -> Self {
        Self { encryptor: Some(encryptor), ..self }
    }

    /// Returns the next chunk, which may be empty, or `None` after the last one. Blocks.
    pub(super) fn next_chunk(&mut self) -> StateResult<Option<Vec<u8>>, StateReader> {
        self.step = match std::mem::replace(&mut self.step, Step::Done) {
            Step::Blobs(after) => {
                let page = state::blob::blobs(&self.reader, after.as_ref(), BLOBS_PER_CHUNK)?;
                for (digest, record) in &page.items {
                    self.encoder.blob(&needed_blob(digest, record));
                }
                match page.items.last() {
                    Some((last, _)) if page.more => Step::Blobs(Some(*last)),
                    _ => Step::Pairs(Vec::new()),
                }
            }
            Step::Pairs(from) => {
                let pairs =
                    read_chunk(&self.reader, &from, END_OF_KEYS, CHUNK_SIZE).map_err(StateError::View)?;
                let replicated = pairs.iter().filter(|(key, _)| key.first() != Some(&LOCAL_KEY_PREFIX));
                replicated.for_each(|(key, value)| self.encoder.pair(key, value));
                match pairs.last() {
                    Some((last, _)) => Step::Pairs(key_after(last)),
                    None => {
                        self.encoder.end();
                        Step::Done
                    }
                }
            }
            Step::Done => return Ok(self.encryptor.take().map(Encryptor::finish)),
        };
        let chunk = self.encoder.take();
        Ok(Some(match &mut self.encryptor {
            Some(encryptor) => encryptor.push(&chunk),
            None => chunk,
        }))
    }

    /// Returns the next bytes: at least `size`, or the rest. Empty after the end.
    pub(super) async fn next_part(mut self, size: usize) -> Result<(Self, Vec<u8>), JobError> {
        let read = move || {
            let mut part = Vec::new();
            while part.len() < size {
                let Some(chunk) = self.next_chunk()? else { break };
                part.extend(chunk);
            }
            Ok::<_, JobError>((self, part))
        };
        tokio::task::spawn_blocking(read).await.map_err(|_| RegistryError::Unexpected)?
    }
}

fn needed_blob(digest: &Digest, record: &BlobRecord) -> ReferencedBlob {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    ReferencedBlob {
        digest: digest.to_string(),
        size: record.size,
        generation: record.generation.to_string(),
        pieces_root: hex(&record.pieces_root),
        copies: record.copies.nodes().map(|node| node.to_string()).collect(),
    }
}
