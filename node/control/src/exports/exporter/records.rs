//! Records of the tags and manifests that an export has put into its target. It deletes nothing else there.
//!
//! A record is written after the push. So a crash or an older release can only leave something that is never deleted.

use cluster::Metadata;
use cluster_core::command::Command;
use cluster_core::document::{self, ExportRecord};
use cluster_core::key::RepositoryId;
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use proto::digest::{Algorithm, Digest};
use proto::integration::Export;
use proto::name::Reference;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::{BATCH_SIZE, RegistryError, RegistryResult as Result, propose_all};

const KIND: RegistryDocument = RegistryDocument::Exported;

pub(crate) struct ExportRecords<'a> {
    metadata: &'a Metadata,
    export: DocumentId,
    /// Start of each record's text, before the digest. Records of an earlier URL or prefix do not count.
    target: String,
}

impl<'a> ExportRecords<'a> {
    pub(crate) fn new(metadata: &'a Metadata, name: &DocumentId, export: &Export) -> Self {
        let target = format!("{}/{}@", export.url.trim_end_matches('/'), export.prefix);
        Self { metadata, export: name.clone(), target }
    }

    /// The id has a hash, because the names can be longer than an id.
    fn id(&self, repository: &RepositoryId, name: &Reference) -> Result<DocumentId> {
        let hash = Digest::of(Algorithm::Sha256, format!("{} {name}", repository.name).as_bytes());
        format!("{}/{}", self.export, hash.hex()).parse().map_err(|_| RegistryError::Unexpected)
    }

    /// Returns the manifest that the export has put there under this name.
    pub(crate) fn get(&self, repository: &RepositoryId, name: &Reference) -> Result<Option<Digest>> {
        let id = self.id(repository, name)?;
        let record =
            state::document::document(&self.metadata.read_local()?, &repository.registry, KIND, &id)?;
        Ok(record.and_then(|record| record.text.strip_prefix(&self.target)?.parse().ok()))
    }

    /// Whether the tag or manifest exists in this cluster.
    pub(super) fn exists_here(&self, repository: &RepositoryId, name: &Reference) -> Result<bool> {
        let reader = self.metadata.read_local()?;
        Ok(match name {
            Reference::Tag(tag) => state::tag::tag(&reader, repository, tag)?.is_some(),
            Reference::Digest(digest) => state::manifest::manifest(&reader, repository, digest)?.is_some(),
        })
    }

    /// Records the names of a manifest. A failure is only logged, so that a cluster with full disks still exports.
    pub(super) async fn add(&self, repository: &RepositoryId, names: &[Reference], digest: &Digest) {
        let put = |name: &Reference| {
            let record = ExportRecord(format!("{}{digest}", self.target));
            Ok(document::put(&repository.registry, &self.id(repository, name)?, &record))
        };
        let store = async {
            for names in names.chunks(BATCH_SIZE) {
                let commands: Vec<Command> = names.iter().map(put).collect::<Result<_>>()?;
                propose_all(self.metadata, commands.into_iter()).await?;
                self.metadata.wait_until_current().await?;
            }
            Ok::<_, RegistryError>(())
        };
        if let Err(error) = store.await {
            let (export, reason) = (&self.export, error_chain(&error));
            tracing::warn!(%export, %repository, %digest, reason, "cannot record an exported image: it will not be deleted there");
        }
    }

    pub(super) async fn remove(&self, repository: &RepositoryId, name: &Reference) -> Result<()> {
        let id = self.id(repository, name)?;
        if state::document::document(&self.metadata.read_local()?, &repository.registry, KIND, &id)?.is_some()
        {
            self.metadata.propose(document::deletion::<ExportRecord>(&repository.registry, &id)).await?;
            self.metadata.wait_until_current().await?;
        }
        Ok(())
    }
}
