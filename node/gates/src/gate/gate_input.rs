//! Collects what a gate needs to know about an image: its scan results and the keys that signed it.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_core::key::RepositoryId;
use cluster_core::record::ScanState;
use cluster_core::state;
use macros::boxed;
use proto::digest::Digest;
use proto::gate::{Gate, SignatureCondition, TrustedKey};
use proto::manifest::Manifest;
use runtime::telemetry::log::error_chain;
use store::error::{RegistryError, Result};
use store::pull::read_whole;
use store::stored_manifest::stored_manifest;
use tokio::time::Instant;

use super::cosign::{Artifact, Layer};
use super::decision::{GateInput, ScanResult};
use super::signers::Signers;
use super::subject::{Image, ScanProgress, Subject, own_signatures};
use crate::Gates;
use crate::scan::advisory_store::advisories;
use crate::scan::can_run;
use crate::scan::layer::read_start;
use crate::scan::runnable::{Runs, is_document};

/// Maximum time for the scan results of all images together.
const SCAN_RESULT_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time for the signatures of an image and of all indexes that contain it.
const SIGNATURES_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of signatures that are read for each image or index.
const MAX_SIGNATURES: usize = 200;
/// Largest signature that is read, in bytes.
const MAX_SIGNATURE_SIZE: u64 = 1 << 20;

/// Scans and signatures of an image.
#[derive(Default)]
pub(super) struct CollectedInput {
    pub(super) input: GateInput,
    /// Images that need a scan: none was ever requested, or the findings cannot be read.
    pub(super) unscanned: Vec<Digest>,
    /// Whether the result can be cached. False after a temporary failure.
    pub(super) is_cacheable: bool,
}

/// Collects the input of `gate`. `None`: the manifest is attached and contains only documents, as signatures do, so gates
/// do not apply to it.
pub(super) async fn collect(
    gates: &Gates,
    repository: &RepositoryId,
    Subject { contents, related }: &Subject,
    gate: &Gate,
) -> Result<Option<CollectedInput>> {
    let mut reader = ImageReader::new(gates, repository);
    let mut input = GateInput { digests: related.digests.clone(), ..GateInput::default() };
    let mut is_exempt = gate.signatures.is_some() && related.is_attached;
    let mut unscanned = Vec::new();
    for image in &contents.images {
        // The rest decides nothing, and an edge that is cut off may lack its layers.
        if gate.scan.is_none() && !is_exempt {
            break;
        }
        let stored = stored_manifest(gates.store(), repository, &image.digest)?;
        let manifest = stored.ok_or(RegistryError::Unexpected)?.parse()?;
        is_exempt = is_exempt && reader.has_only_documents(&manifest).await?;
        if is_exempt || gate.scan.is_none() || !reader.may_run(&manifest).await? {
            continue;
        }
        let mut needs_scan = image.scan_progress == ScanProgress::Never;
        let scan = match reader.scan_result(image).await {
            Ok(scan) => scan,
            Err(error) => {
                reader.is_cacheable = false;
                // After an upgrade, all layers may have to be read again, which takes longer than a pull waits.
                needs_scan = true;
                tracing::warn!(%repository, digest = %image.digest, reason = %error_chain(&error), "cannot read the findings of an image");
                let reason = "the findings of the image cannot be read at the moment";
                ScanResult::Unavailable(reason.to_owned())
            }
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
            return unavailable("the image is not scanned yet: a pull starts the scan, try again soon");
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

    /// True also while a blob that tells is missing.
    async fn may_run(&mut self, manifest: &Manifest) -> Result<bool> {
        let runs = can_run(self.gates, self.repository, manifest).await?;
        self.is_cacheable &= runs.is_some();
        Ok(runs != Some(false))
    }

    /// Whether all blobs are text.
    async fn has_only_documents(&mut self, manifest: &Manifest) -> Result<bool> {
        let layers = manifest.blobs.get(1..).unwrap_or_default();
        if Runs::of(manifest) == Runs::Always {
            return Ok(false);
        }
        for layer in layers {
            let start = read_start(self.gates.store(), self.repository, &layer.digest).await?;
            self.is_cacheable &= start.is_some();
            if start.is_none_or(|start| !is_document(&start)) {
                return Ok(false);
            }
        }
        // The configuration could be the layer of a refused image. A cache may not have fetched it.
        let Some(configuration) = manifest.blobs.first() else { return Ok(true) };
        let start = read_start(self.gates.store(), self.repository, &configuration.digest).await?;
        Ok(start.is_none_or(|start| is_document(&start)))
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
