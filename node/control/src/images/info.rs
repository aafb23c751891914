//! Data about one image, for lists and details.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::{EndedScan, ScanState, StorageClass};
use cluster_core::state::image::{Image, pulled_images};
use cluster_core::state::{self, StateResult};
use gates::scan::{PlatformImage, counts_by_severity, named_images};
use proto::admin::images::{ArtifactKind, ImageInfo};
use proto::copied::UNKNOWN_AGE_MS;
use proto::digest::Digest;
use proto::finding::Severity;
use proto::image_manifests::is_own_tag;
use proto::name::Tag;
use proto::platform::Platform;
use proto::role::Role;
use store::configuration::CONFIGURATION_TYPES;
use store::recall::{RecallSet, Recalls};

use crate::names::tag_names;

/// Maximum number of platforms that are shown for an index.
const MAX_PLATFORMS: usize = 100;
/// Maximum number of attached artifacts that are read for each image of a list.
const MAX_ATTACHED: usize = 32;
/// Maximum size of an index whose platforms are read for a list. Indexes of usual builders have some KiB.
const MAX_INDEX_BYTES: u64 = 256 << 10;

/// Reads the images of one repository for one caller.
pub(super) struct ImageReader<'a> {
    pub(super) reader: &'a StateReader,
    pub(super) repository: &'a RepositoryId,
    /// Whether to show who pushed an image. Callers from other accounts do not see this.
    shows_authors: bool,
    recalls: Arc<RecallSet>,
    /// Whether any tag begins like a digest. If none does, that saves two reads for each image.
    may_have_cosign_tags: bool,
}

impl<'a> ImageReader<'a> {
    pub(super) fn new(
        reader: &'a StateReader,
        repository: &'a RepositoryId,
        recalls: &Recalls,
        shows_authors: bool,
    ) -> StateResult<Self, StateReader> {
        // A SHA-512 digest is too long for such a tag.
        let tags = state::tag::tag_records_with_prefix(reader, repository, "sha256-", None, 1)?;
        let may_have_cosign_tags = !tags.items.is_empty();
        Ok(Self { reader, repository, shows_authors, recalls: recalls.at(reader)?, may_have_cosign_tags })
    }

    pub(super) fn info(
        &self,
        digest: &Digest,
        image: &Image,
        tags: &[Tag],
    ) -> StateResult<ImageInfo, StateReader> {
        let (manifest, state) = (&image.manifest, &image.state);
        let origin = manifest.origin.as_ref();
        let mut platforms = Vec::new();
        let mut scans = Vec::new();
        if !manifest.is_index() {
            platforms.extend(origin.and_then(|origin| origin.platform.as_ref()).map(ToString::to_string));
            scans.push(self.scan(digest)?);
        } else {
            for PlatformImage { platform, digest } in self.images_of_index(digest, manifest.size)? {
                if !platform.is_empty() && !platforms.contains(&platform) {
                    platforms.push(platform);
                }
                scans.extend(self.scan_of_child(&digest)?);
            }
            if manifest.size > MAX_INDEX_BYTES {
                for child in pulled_images(self.reader, self.repository, digest, MAX_PLATFORMS)?
                    .unwrap_or_default()
                    .images
                {
                    scans.extend(self.scan_of_child(&child)?);
                }
            }
        }
        let attached =
            state::referrer::referrers(self.reader, self.repository, digest, None, None, MAX_ATTACHED)?.items;
        let has_attached = |kind| {
            attached.iter().any(|(_, record)| {
                ArtifactKind::of(record.artifact_type.as_deref().unwrap_or_default()) == Some(kind)
            })
        };
        let recalled = self.recalls.check_image(self.reader, self.repository, digest)?;
        Ok(ImageInfo {
            digest: digest.to_string(),
            tags: tag_names(tags),
            role: role(self.reader, self.repository, digest, image, tags)?,
            media_type: manifest.media_type.clone(),
            artifact_type: manifest
                .artifact_type
                .clone()
                .filter(|kind| !CONFIGURATION_TYPES.contains(&kind.as_str())),
            platforms,
            size_bytes: state::image::size(self.reader, self.repository, manifest)?,
            pushed_ms: manifest.pushed_ms,
            first_pushed_ms: state.is_undated.then_some(UNKNOWN_AGE_MS).or(manifest.first_pushed_ms),
            pushed_again_ms: state.pushed_again_ms,
            last_pushed_ms: Some(image.pushes().last_push_ms),
            pushed_by: origin.filter(|_| self.shows_authors).map(|origin| origin.pushed_by.clone()),
            last_pulled_ms: state.last_pull_ms,
            findings: worst_findings(&scans),
            partly_scanned: is_partly_scanned(&scans),
            has_signature: has_attached(ArtifactKind::Signature) || self.has_cosign_tag(digest, "sig")?,
            has_sbom: has_attached(ArtifactKind::Sbom) || self.has_cosign_tag(digest, "sbom")?,
            archived: state.class == StorageClass::Archived,
            refused_by_gate: None,
            recalled: recalled.as_deref().cloned(),
            protected_until_ms: state.protected_until_ms,
        })
    }

    /// Whether an artifact is attached by a tag such as `sha256-….sig`, as cosign did before version 3.
    fn has_cosign_tag(&self, digest: &Digest, ending: &str) -> StateResult<bool, StateReader> {
        if !self.may_have_cosign_tags {
            return Ok(false);
        }
        let Ok(tag) = format!("{}-{}.{ending}", digest.algorithm().name(), digest.hex()).parse() else {
            return Ok(false);
        };
        Ok(state::tag::tag(self.reader, self.repository, &tag)?.is_some())
    }

    /// Returns the images of an index with their platforms. A platform that cannot be parsed is replaced by an empty
    /// text.
    pub(super) fn images_of_index(
        &self,
        digest: &Digest,
        size: u64,
    ) -> StateResult<Vec<PlatformImage>, StateReader> {
        if size > MAX_INDEX_BYTES {
            return Ok(Vec::new());
        }
        let content = state::manifest::manifest_content(self.reader, self.repository, digest)?;
        let mut images =
            content.and_then(|content| named_images(&content, MAX_PLATFORMS)).unwrap_or_default();
        for image in &mut images {
            if image.platform.parse::<Platform>().is_err() {
                image.platform.clear();
            }
        }
        Ok(images)
    }

    /// Like [`Self::scan`], for an entry of an index. `None`: scans leave it out, because it is an index too, or is not
    /// stored, like the platforms of a cached image that nobody has pulled.
    fn scan_of_child(&self, digest: &Digest) -> StateResult<Option<Option<EndedScan>>, StateReader> {
        let record = state::manifest::manifest(self.reader, self.repository, digest)?;
        record.filter(|record| !record.is_index()).map(|_| self.scan(digest)).transpose()
    }

    /// Returns the last scan of an image. `None` also if the scan ran without advisory data, so its findings are
    /// unknown.
    fn scan(&self, digest: &Digest) -> StateResult<Option<EndedScan>, StateReader> {
        let scan = state::image::scan(self.reader, self.repository, digest)?;
        Ok(scan.and_then(|scan| scan.ended).filter(|ended| ended.advisories_digest.is_some()))
    }
}

/// Returns the role of a manifest whose tags are known. For most, these are enough.
pub(super) fn role(
    reader: &StateReader,
    repository: &RepositoryId,
    digest: &Digest,
    image: &Image,
    tags: &[Tag],
) -> StateResult<Role, StateReader> {
    if tags.iter().any(|tag| is_own_tag(tag, digest)) {
        return Ok(Role::Image);
    }
    state::image::role_of(reader, repository, digest, &image.manifest)
}

/// Returns the findings of the most vulnerable image. `None`: no image was scanned.
fn worst_findings(scans: &[Option<EndedScan>]) -> Option<BTreeMap<Severity, u32>> {
    let by_severity = |scan: &&EndedScan| scan.counts.iter().rev().copied().collect::<Vec<_>>();
    let worst = scans.iter().flatten().max_by_key(by_severity)?;
    Some(counts_by_severity(&worst.counts).collect())
}

/// Whether something was scanned, but not everything.
fn is_partly_scanned(scans: &[Option<EndedScan>]) -> bool {
    // A complete scan has a reason only if it has gaps.
    let is_whole = |scan: &EndedScan| scan.state == ScanState::Complete && scan.reason.is_empty();
    scans.iter().any(Option::is_some) && !scans.iter().all(|scan| scan.as_ref().is_some_and(is_whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_partly_scanned_if_a_scan_has_gaps_or_a_platform_has_none() {
        let scan = |state, reason: &str| Some(EndedScan::without_findings(state, reason.to_owned()));
        let whole = || scan(ScanState::Complete, "");
        assert!(!is_partly_scanned(&[None]) && !is_partly_scanned(&[whole(), whole()]));
        for other in [None, scan(ScanState::Complete, "1 file was not read"), scan(ScanState::Limited, "")] {
            assert!(is_partly_scanned(&[whole(), other]));
        }
    }
}
