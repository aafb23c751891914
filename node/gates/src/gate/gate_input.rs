//! Collects what a gate needs to know about an image: its scan results and the keys that signed it.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::ScanState;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::gate::{Gate, SignatureCondition, TrustedKey};
use proto::role::Role;
use runtime::telemetry::log::error_chain;
use store::configuration::configuration_of;
use store::error::{RegistryError, Result};
use store::pull::read_whole;
use store::stored_manifest::stored_manifest;
use tokio::time::Instant;

use super::cosign::{Artifact, Layer};
use super::decision::{GateInput, ScanResult};
use super::document::LayerContent;
use super::signers::Signers;
use super::subject::{Image, ScanProgress, Subject, own_signatures};
use crate::Gates;
use crate::scan::advisory_store::advisories;
use crate::scan::is_image;

/// Maximum time for the scan results of all images together.
const SCAN_RESULT_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time for the signatures of an image and of all indexes that contain it.
const SIGNATURES_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of signatures that are read for each image or index.
const MAX_SIGNATURES: usize = 200;
/// Largest signature that is read, in bytes.
const MAX_SIGNATURE_SIZE: u64 = 1 << 20;
/// Maximum size of the documents in an artifact, in bytes.
pub const MAX_DOCUMENTS_SIZE: u64 = 16 << 20;
/// Further media types that docker accepts for the configuration of an image (`defaultImageTypes` in moby).
const LOOSE_CONFIGURATION_TYPES: [&str; 4] =
    ["application/octet-stream", "application/json", "text/html", ""];

/// Scans and signatures of an image.
#[derive(Default)]
pub(super) struct CollectedInput {
    pub(super) input: GateInput,
    /// Images that need a scan: none was ever requested, or the findings cannot be read.
    pub(super) unscanned: Vec<Digest>,
    /// Whether the result can be cached. False after a temporary failure.
    pub(super) is_cacheable: bool,
}

/// Kinds of manifests that gates distinguish.
enum ManifestKind {
    /// An image with layers of files.
    Image,
    /// Only documents, such as signatures or bills of materials. They cannot be run.
    Documents,
    /// Neither an image nor documents, such as a Helm chart.
    Artifact,
    /// An image with layers of unknown types.
    UnknownLayers,
}

/// Collects the input of `gate`. `None`: the manifest is no image and contains only documents, so gates do not apply to
/// it.
pub(super) async fn collect(
    gates: &Gates,
    repository: &RepositoryId,
    Subject { contents, related }: &Subject,
    gate: &Gate,
) -> Result<Option<CollectedInput>> {
    let mut reader = ImageReader::new(gates, repository);
    let mut input = GateInput { digests: related.digests.clone(), ..GateInput::default() };
    let (mut unscanned, mut is_exempt) = (Vec::new(), related.role != Role::Image || !gate.uses_roles);
    let widest = if related.role == Role::Image { LayerContent::Json } else { LayerContent::Text };
    for image in &contents.images {
        // The kinds of the rest decide nothing, and an edge that is cut off may lack the layers that tell them.
        if gate.scan.is_none() && !is_exempt {
            break;
        }
        let kind = reader.manifest_kind(&image.digest, widest).await?;
        let mut needs_scan = image.scan_progress == ScanProgress::Never;
        is_exempt &= matches!(kind, ManifestKind::Documents);
        let scan = match kind {
            ManifestKind::Documents | ManifestKind::Artifact => continue,
            ManifestKind::UnknownLayers => {
                ScanResult::Unavailable("the image has layers of a type that cannot be scanned".to_owned())
            }
            ManifestKind::Image if gate.scan.is_none() => continue,
            ManifestKind::Image => match reader.scan_result(image).await {
                Ok(scan) => scan,
                Err(error) => {
                    reader.is_cacheable = false;
                    // After an upgrade, all layers may have to be read again, which takes longer than a pull waits.
                    needs_scan = true;
                    tracing::warn!(%repository, digest = %image.digest, reason = %error_chain(&error), "cannot read the findings of an image");
                    let reason = "the findings of the image cannot be read at the moment";
                    ScanResult::Unavailable(reason.to_owned())
                }
            },
        };
        input.scans.push((image.digest, scan));
        unscanned.extend(needs_scan.then_some(image.digest));
    }
    if is_exempt && contents.is_whole && contents.index_of_layers.is_none() {
        return Ok(None);
    }
    if let Some(index) = contents.index_of_layers {
        let reason = "the index lists layers, which can only be scanned as part of an image".to_owned();
        input.scans.push((index, ScanResult::Unavailable(reason)));
    }
    if let Some((index, reason)) = contents.exceeded_limit() {
        input.scans.push((index, ScanResult::Unavailable(reason)));
    }
    if let Some(condition) = &gate.scan
        && input.scans.iter().any(|(_, scan)| matches!(scan, ScanResult::Report(_)))
        && let Some(data) = advisories(gates).await?
    {
        input.missing_data = condition.missing_data(|feed| data.has_feed(feed));
    }
    if let Some(condition) = &gate.signatures {
        let signers = reader.signers(&related.signatures, &related.digests, condition).await?;
        (input.signers, input.rejected_signatures) = (signers.names, signers.rejections);
    }
    Ok(Some(CollectedInput { input, unscanned, is_cacheable: reader.is_cacheable }))
}

/// Returns the names of the keys that signed this very digest.
#[boxed]
pub async fn signed_by(
    gates: &Gates,
    repository: &RepositoryId,
    image: &Digest,
    keys: &[TrustedKey],
) -> Result<BTreeSet<String>> {
    let condition = SignatureCondition { keys: keys.to_vec(), ..SignatureCondition::default() };
    let signatures = [own_signatures(&gates.store().metadata().read_local()?, repository, image)?];
    Ok(ImageReader::new(gates, repository).signers(&signatures, &[*image].into(), &condition).await?.names)
}

/// Whether the manifest contains only documents, as signatures do. False for an index.
#[boxed]
pub async fn is_document(gates: &Gates, repository: &RepositoryId, digest: &Digest) -> Result<bool> {
    let is_index = state::manifest::manifest(&gates.store().metadata().read_local()?, repository, digest)?
        .is_some_and(|record| record.is_index());
    let mut reader = ImageReader::new(gates, repository);
    Ok(!is_index
        && matches!(reader.manifest_kind(digest, LayerContent::Text).await?, ManifestKind::Documents))
}

/// Reads the images of a repository for one decision.
struct ImageReader<'a> {
    gates: &'a Gates,
    repository: &'a RepositoryId,
    /// See [`CollectedInput::is_cacheable`].
    is_cacheable: bool,
    /// Deadline for the scan results.
    scan_deadline: Instant,
}

impl<'a> ImageReader<'a> {
    fn new(gates: &'a Gates, repository: &'a RepositoryId) -> Self {
        Self { gates, repository, is_cacheable: true, scan_deadline: Instant::now() + SCAN_RESULT_TIMEOUT }
    }

    /// Reads a blob. `None`: the repository does not have it yet, so the decision must not be cached.
    async fn read(&mut self, blob: &Digest) -> Result<Option<Vec<u8>>> {
        let content = read_whole(self.gates.store(), self.repository, blob).await?;
        self.is_cacheable &= content.is_some();
        Ok(content)
    }

    async fn scan_result(&self, image: &Image) -> Result<ScanResult> {
        let unavailable = |reason: &str| Ok(ScanResult::Unavailable(reason.to_owned()));
        if matches!(image.scan_progress, ScanProgress::Never | ScanProgress::Pending) {
            return unavailable("the image is not scanned yet: the scan has started, try again soon");
        }
        let scan =
            state::image::scan(&self.gates.store().metadata().read_local()?, self.repository, &image.digest)?;
        let ended = scan.and_then(|scan| scan.ended).ok_or(RegistryError::Unexpected)?;
        // A partial scan has findings too, and its report names the gaps.
        if ended.state != ScanState::Complete && ended.advisories_digest.is_none() {
            let reason = ended.reason;
            return unavailable(&format!(
                "the image could not be scanned ({reason}): `shoal scan run` tries again"
            ));
        }
        let findings = crate::scan::findings(self.gates, self.repository, &image.digest);
        let findings = tokio::time::timeout_at(self.scan_deadline, findings).await;
        match findings.map_err(|_| RegistryError::Unexpected)?? {
            Ok(Some(report)) => Ok(ScanResult::Report(report)),
            Ok(None) => unavailable("there are no advisories to compare the image with"),
            Err(refusal) => unavailable(&format!("the image could not be scanned: {refusal}")),
        }
    }

    /// Layers up to the kind `widest` count as documents.
    async fn manifest_kind(&mut self, digest: &Digest, widest: LayerContent) -> Result<ManifestKind> {
        let stored = stored_manifest(self.gates.store(), self.repository, digest)?;
        let manifest = stored.ok_or(RegistryError::Unexpected)?.parse()?;
        // `oras attach` types every file as a layer of an image, unless it is told otherwise.
        if is_image(&manifest) && (widest < LayerContent::Text || configuration_of(&manifest).is_some()) {
            return Ok(ManifestKind::Image);
        }
        let layers = manifest.blobs.get(1..).unwrap_or_default();
        let bytes = layers.iter().fold(0_u64, |sum, layer| sum.saturating_add(layer.size));
        let mut is_document = bytes <= MAX_DOCUMENTS_SIZE;
        for layer in layers {
            is_document = is_document
                && self
                    .read(&layer.digest)
                    .await?
                    .is_some_and(|content| LayerContent::of(&content) <= widest);
        }
        let is_loosely_typed = manifest
            .blobs
            .first()
            .is_some_and(|config| LOOSE_CONFIGURATION_TYPES.contains(&config.media_type.as_str()));
        Ok(match (is_document, is_loosely_typed || configuration_of(&manifest).is_some()) {
            (true, _) => ManifestKind::Documents,
            _ if is_image(&manifest) => ManifestKind::Image,
            (false, true) => ManifestKind::UnknownLayers,
            (false, false) => ManifestKind::Artifact,
        })
    }

    /// Checks which of `signatures` are about one of `digests`.
    async fn signers<'c>(
        &mut self,
        signatures: &[Vec<Digest>],
        digests: &BTreeSet<Digest>,
        condition: &'c SignatureCondition,
    ) -> Result<Signers<'c>> {
        let (mut signers, deadline) = (Signers::new(condition), Instant::now() + SIGNATURES_TIMEOUT);
        for manifests in signatures {
            for layer in self.signature_layers(manifests)? {
                let is_late = Instant::now() > deadline;
                self.is_cacheable &= !is_late;
                if is_late || signers.is_complete() {
                    return Ok(signers);
                }
                if let Some(content) = self.read(&layer.digest).await? {
                    signers.check(&layer, &content, digests);
                }
            }
        }
        Ok(signers)
    }

    /// Returns the first [`MAX_SIGNATURES`] layers with signatures.
    fn signature_layers(&self, manifests: &[Digest]) -> Result<Vec<Layer>> {
        let mut found = Vec::new();
        for manifest in manifests {
            let stored = stored_manifest(self.gates.store(), self.repository, manifest)?;
            let artifact = stored.and_then(|stored| serde_json::from_slice::<Artifact>(&stored.content).ok());
            let layers = artifact.into_iter().flat_map(|artifact| artifact.layers);
            found.extend(layers.filter(|layer| layer.is_signature() && layer.size <= MAX_SIGNATURE_SIZE));
            if found.len() >= MAX_SIGNATURES {
                found.truncate(MAX_SIGNATURES);
                break;
            }
        }
        Ok(found)
    }
}
