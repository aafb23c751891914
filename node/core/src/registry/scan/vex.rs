//! VEX (Vulnerability Exploitability eXchange): users can state that a finding does not affect an image. They attach
//! OpenVEX or CycloneDX documents to the image, which needs the right to push.

use advisories::VexStatement;
use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::ReferrerRecord;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;

use crate::registry::Registry;
use crate::registry::error::{RegistryError, Result};
use crate::telemetry::log::error_chain;

/// Number of referrers that are read at once. Each can have 4 MiB of annotations.
const BATCH_SIZE: usize = 4;
/// Maximum number of an image's referrers that are read, and maximum size of their annotations in bytes. The rest is
/// ignored. Only users who may push to the repository can exceed these limits, and no other repository is affected.
const MAX_ROWS: usize = 100_000;
const MAX_BYTES: usize = 16 << 20;
/// Configuration of most OCI artifacts.
const EMPTY_CONFIG: &[u8] = b"{}";

/// Whether an artifact of this type can contain VEX statements. CycloneDX has the same type for bills of materials.
fn is_statement(artifact_type: &str) -> bool {
    artifact_type.starts_with("application/")
        && (artifact_type.contains("openvex")
            || (artifact_type.contains("cyclonedx") && artifact_type.contains("json")))
}

/// Returns the artifacts that refer to an image and have a wanted type.
pub fn attached_artifacts(
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<Digest>> {
    let has_wanted_type = |row: ReferrerRecord| row.artifact_type.is_some_and(|kind| is_wanted(&kind));
    referrers(reader, repository, image, |digest, row| has_wanted_type(row).then_some(digest))
}

/// Returns the VEX documents that are attached to an image, each with the number of its blobs that are in the
/// repository. The findings can change with the documents and with these numbers: the blobs of a document that is
/// cached from upstream can arrive after its manifest.
pub fn vex_documents(
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
) -> Result<Vec<(Digest, usize)>> {
    let mut documents = Vec::new();
    for digest in attached_artifacts(reader, repository, image, is_statement)? {
        let manifest = state::manifest::manifest(reader, repository, &digest)?;
        documents.push((digest, manifest.map_or(0, |manifest| manifest.blobs.len())));
    }
    Ok(documents)
}

/// Collects what `pick` returns for each artifact attached to an image.
pub fn referrers<T>(
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
    pick: impl Fn(Digest, ReferrerRecord) -> Option<T>,
) -> Result<Vec<T>> {
    let (mut found, mut rows, mut bytes, mut after) = (Vec::new(), 0, 0, None);
    loop {
        let page = state::referrer::referrers(reader, repository, image, None, after.as_ref(), BATCH_SIZE)?;
        after = page.items.last().map(|(digest, _)| *digest);
        for (digest, row) in page.items {
            rows += 1;
            bytes += row.annotations.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            found.extend(pick(digest, row));
        }
        if !page.more || rows >= MAX_ROWS || bytes >= MAX_BYTES {
            return Ok(found);
        }
    }
}

/// Content of the VEX documents of an image.
pub(super) struct Statements {
    pub(super) found: Vec<VexStatement>,
    /// See [`proto::finding::Coverage::unreadable_statements`].
    pub(super) unreadable: Vec<String>,
    /// Whether the repository has all blobs of the documents.
    pub(super) is_complete: bool,
}

impl Registry {
    /// Reads the statements of these documents.
    pub(super) async fn statements(
        &self,
        repository: &RepositoryId,
        documents: &[(Digest, usize)],
    ) -> Result<Statements> {
        let (mut found, mut unreadable, mut is_complete) = (Vec::new(), Vec::new(), true);
        for (document, _) in documents {
            let Some(stored) = self.stored_manifest(repository, document)? else { continue };
            for blob in &stored.record.blobs {
                let Some(bytes) = self.read_whole(repository, blob).await? else {
                    is_complete = false;
                    continue;
                };
                if bytes == EMPTY_CONFIG {
                    continue;
                }
                match VexStatement::read_all(&bytes) {
                    Ok(statements) => {
                        let repository = repository.name.as_str();
                        found.extend(
                            statements.into_iter().map(|statement| statement.with_repository(repository)),
                        );
                    }
                    Err(error) => {
                        tracing::warn!(%repository, digest = %document, reason = %error_chain(&error), "invalid VEX content");
                        unreadable.push(format!("{document}: {error}"));
                    }
                }
            }
        }
        Ok(Statements { found, unreadable, is_complete })
    }

    /// Requests a new scan after a VEX document was pushed or deleted, so that the image's counts are updated.
    #[boxed]
    pub async fn rescan_after_vex_change(
        &self,
        repository: &RepositoryId,
        artifact_type: Option<&str>,
        image: Option<Digest>,
    ) {
        let Some(digest) = image.filter(|_| artifact_type.is_some_and(is_statement)) else { return };
        let request = async {
            if state::image::scan(&self.metadata.read_local()?, repository, &digest)?.is_some() {
                let command = ImageCommand::RequestScan { repository: repository.clone(), digest };
                self.metadata.propose(command.into()).await?;
            }
            Ok::<_, RegistryError>(())
        };
        if let Err(error) = request.await {
            tracing::warn!(%repository, %digest, reason = %error_chain(&error), "cannot request a new scan");
        }
    }
}
