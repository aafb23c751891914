//! Streams the state at one log index (format: `proto::backup`), and the blobs that it needs. Blobs are verified as in a
//! pull. Only one chunk is in memory at a time.

use std::io;

use auth::actor::Actor;
use blobs::Reader;
use bytes::Bytes;
use cluster_core::access::Action;
use cluster_core::state;
use futures::stream::{self, BoxStream, StreamExt as _};
use macros::boxed;
use proto::admin::backup::DownloadQuery;
use proto::backup::BackupHeader;
use proto::digest::Digest;
use proto::encrypted_backup::EncryptedKeys;
use runtime::telemetry::log::error_chain;
use store::fetch::{fetched_bytes, open_blob_once};
use store::{OpenBlob, RegistryError};

use super::recovery_key;
use super::state_export::StateExport;
use crate::{Control, Error, Result};

/// Bytes of a blob that are read at once.
const CHUNK_SIZE: usize = 1 << 20;

/// Returns everything that was acknowledged before the call, as of one log entry.
#[boxed]
pub async fn state(
    control: &Control,
    actor: &Actor,
    query: DownloadQuery,
) -> Result<BoxStream<'static, io::Result<Bytes>>> {
    actor.for_download().require_on_cluster(Action::ManageCluster)?;
    // An edge has neither the encryption keys nor the settings with secrets.
    control.refuse_on_edge()?;
    let reader = control.metadata.read().await?;
    let mut header = BackupHeader { is_without_blobs: query.no_blobs, ..StateExport::header(&reader)? };
    if let Some(key) = recovery_key::for_download(control).await? {
        header.encrypted_keys =
            Some(EncryptedKeys::new(recovery_key::encryptor(&control.store, &key).await?));
    }
    let export = StateExport::new(reader, &header);
    tracing::info!(index = header.index, "backup started");
    let chunks = stream::unfold(Some(export), |export| async move {
        let mut export = export?;
        let chunk =
            tokio::task::spawn_blocking(move || export.next_chunk().map(|chunk| (chunk, export))).await;
        let reason = match chunk {
            Ok(Ok((chunk, export))) => return chunk.map(|chunk| (Ok(Bytes::from(chunk)), Some(export))),
            Ok(Err(error)) => error_chain(&error),
            Err(error) => error.to_string(),
        };
        tracing::error!(reason = reason, "backup interrupted");
        Some((Err(io::Error::other("the state cannot be read")), None))
    });
    Ok(chunks.boxed())
}

pub struct BlobContent {
    pub size: u64,
    pub bytes: BoxStream<'static, Result<Bytes, RegistryError>>,
}

/// Returns the content of one blob, from this node or from others.
#[boxed]
pub async fn blob(control: &Control, actor: &Actor, digest: &str) -> Result<BlobContent> {
    actor.for_download().require_on_cluster(Action::ManageCluster)?;
    let digest: Digest = digest.parse().map_err(|_| Error::invalid("this is not a digest"))?;
    let record = state::blob::blob(&control.metadata.read_local()?, &digest)?;
    let record = record.ok_or(Error::NotFound("there is no such blob"))?;
    let (copy, size) = (record.to_copy(digest), record.size);
    let bytes = match open_blob_once(&control.store, &copy, &record).await {
        Ok(OpenBlob::Local(reader)) => verified_bytes(reader).boxed(),
        Ok(OpenBlob::Passing(passing)) => passing.bytes(0..size),
        Ok(OpenBlob::Fetching(fetch)) => fetched_bytes(&control.store, &fetch, &copy, 0..size).boxed(),
        Err(error) => {
            tracing::warn!(%digest, reason = %error_chain(&error), "cannot send a blob for a backup");
            return Err(Error::Unavailable("no complete copy of the blob can be read now"));
        }
    };
    Ok(BlobContent { size, bytes })
}

/// Streams a local blob, and verifies each chunk.
fn verified_bytes(reader: Reader) -> impl futures::Stream<Item = Result<Bytes, RegistryError>> + Send {
    stream::unfold(Some((reader, 0)), |position| async move {
        let (reader, offset) = position?;
        if offset >= reader.size() {
            return None;
        }
        match reader.read(offset, CHUNK_SIZE).await {
            Ok(bytes) if bytes.is_empty() => Some((Err(blobs::BlobError::Damaged.into()), None)),
            Ok(bytes) => {
                let next = offset + bytes.len() as u64;
                Some((Ok(bytes), Some((reader, next))))
            }
            Err(error) => Some((Err(error.into()), None)),
        }
    })
}
