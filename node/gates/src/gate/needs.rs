//! Lists what a gate reads about an image, so that caches fetch it and edges keep it for a time without a link.

use std::collections::BTreeSet;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::state::manifest::manifest_with_late_layers;
use proto::digest::Digest;
use proto::gate::Gate;
use store::Store;
use store::error::Result;
use store::stored_manifest::StoredManifest;

use super::gate_of;
use super::subject::Subject;
use crate::scan::advisory_store::advisories_digest;
use crate::scan::layer::stored_inventory;
use crate::scan::runnable::Runs;

/// Largest artifact whose own layers are listed, in bytes. BuildKit allows attestations of 40 MiB.
const MAX_ARTIFACT_SIZE: u64 = 64 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Manifests with signatures. They are always listed, for a gate that is set later.
    pub signatures: BTreeSet<Digest>,
    /// All VEX documents, once one of them has arrived. A later one may take back what that one says.
    pub statements: BTreeSet<Digest>,
    /// The image or its entries, if they are small and no plain container images. Their layers show what they are.
    pub artifacts: BTreeSet<Digest>,
    /// Blobs with the advisories and the package lists of the layers, under a gate on findings.
    pub scan_data: BTreeSet<Digest>,
}

impl Needs {
    /// Returns the manifests of the repository whose layers a gate reads.
    pub fn manifests(&self) -> impl Iterator<Item = Digest> {
        self.signatures.iter().chain(&self.statements).chain(&self.artifacts).copied()
    }

    /// Returns all blobs, as far as the cluster has them.
    pub fn blobs(&self, reader: &StateReader, repository: &RepositoryId) -> Result<Vec<Digest>> {
        let mut blobs = Vec::from_iter(self.scan_data.iter().copied());
        for manifest in self.manifests() {
            blobs.extend(
                manifest_with_late_layers(reader, repository, &manifest)?
                    .into_iter()
                    .flat_map(|one| one.blobs),
            );
        }
        Ok(blobs)
    }
}

/// Returns nothing if the repository lacks the image. Reads this node's state.
pub fn needs(store: &Store, repository: &RepositoryId, image: &Digest) -> Result<Needs> {
    let reader = store.metadata().read_local()?;
    let Some(Subject { contents, related }) = Subject::read(&reader, repository, image)? else {
        return Ok(Needs::default());
    };
    let has_statement = related.vex_documents.iter().any(|(_, blobs)| *blobs > 0);
    let mut needs = Needs {
        signatures: related.signatures.into_iter().flatten().collect(),
        statements: related
            .vex_documents
            .iter()
            .filter(|_| has_statement)
            .map(|(digest, _)| *digest)
            .collect(),
        ..Needs::default()
    };
    let gate = gate_of(store, repository)?;
    let goes_by_findings =
        gate.is_some_and(|(_, gate)| Gate::read(&gate.text).is_ok_and(|gate| gate.scan.is_some()));
    if goes_by_findings {
        needs.scan_data.extend(advisories_digest(store)?);
    }
    for part in &contents.images {
        let Some(stored) = StoredManifest::read(&reader, repository, &part.digest)? else { continue };
        let Ok(manifest) = stored.parse() else { continue };
        let size = manifest.blobs.iter().fold(0_u64, |sum, blob| sum.saturating_add(blob.size));
        let is_read = part.digest == *image || goes_by_findings;
        if is_read && Runs::of(&manifest) != Runs::Always && size <= MAX_ARTIFACT_SIZE {
            needs.artifacts.insert(part.digest);
        }
        for layer in manifest.blobs.iter().filter(|_| goes_by_findings) {
            needs.scan_data.extend(stored_inventory(store, &layer.digest)?);
        }
    }
    Ok(needs)
}
