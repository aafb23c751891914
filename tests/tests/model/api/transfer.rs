//! Pushes and pulls of whole images, for the APIs that transfer manifests and blobs. Pulls compare every byte.

use std::ops::Range;

use tests::content::sha256;

use crate::model::content::{Content, Manifest};
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Extent, Image, Operation};

/// What [`Extent::Range`] reads of a layer.
const RANGE: Range<usize> = 1000..3000;

/// One repository, as one API shows it.
pub(crate) trait Transfer {
    fn digest(&self, reference: &str) -> Result<String, Refusal>;
    fn manifest(&self, reference: &str) -> Result<Vec<u8>, Refusal>;
    fn blob(&self, digest: &str, range: Option<Range<usize>>) -> Result<Vec<u8>, Refusal>;
    fn put_blob(&self, bytes: &[u8]) -> Result<(), Refusal>;
    fn put_manifest(&self, manifest: &Manifest, tag: Option<&str>) -> Result<(), Refusal>;

    /// Runs an operation that needs nothing but transfers.
    fn transfer(&self, content: &Content, operation: Operation) -> Outcome {
        match operation {
            Operation::Pull(_, tag, extent) => {
                return self.pull(content, tag.name(), extent).map(Answer::Image);
            }
            Operation::Push(_, tag, image) => self.push(content.image(image), Some(tag.name()))?,
            Operation::Sign(_, image) => {
                self.push(content.signature(image), None)?;
                let signed = content.image(image);
                self.push(&signed.tagged_signature(), Some(&signed.signature_tag()))?;
            }
            Operation::Retag(_, from, to) => {
                let image = identify(content, &sha256(&self.manifest(from.name())?))?;
                self.put_manifest(content.image(image), Some(to.name()))?;
            }
            _ => unreachable!("this API does not offer {operation:?}"),
        }
        Ok(Answer::Done)
    }

    fn push(&self, manifest: &Manifest, tag: Option<&str>) -> Result<(), Refusal> {
        manifest.platforms.iter().try_for_each(|platform| self.push(platform, None))?;
        manifest.blobs.iter().try_for_each(|blob| self.put_blob(blob))?;
        self.put_manifest(manifest, tag)
    }

    fn pull(&self, content: &Content, reference: &str, extent: Extent) -> Result<Image, Refusal> {
        if extent == Extent::Head {
            return identify(content, &self.digest(reference)?);
        }
        let image = identify(content, &sha256(&self.manifest(reference)?))?;
        self.pull_parts(content.image(image), extent).map(|()| image)
    }

    fn pull_by_digest(&self, manifest: &Manifest, extent: Extent) -> Result<(), Refusal> {
        same_bytes(&self.manifest(&manifest.digest)?, &manifest.bytes)?;
        self.pull_parts(manifest, extent)
    }

    fn pull_parts(&self, manifest: &Manifest, extent: Extent) -> Result<(), Refusal> {
        let mut platforms = manifest.platforms.iter().take(platform_count(extent));
        platforms.try_for_each(|platform| self.pull_by_digest(platform, extent))?;
        match manifest.blobs.last() {
            Some(layer) if extent == Extent::Range => {
                same_bytes(&self.blob(&sha256(layer), Some(RANGE))?, &layer[RANGE])
            }
            _ => {
                manifest.blobs.iter().try_for_each(|blob| same_bytes(&self.blob(&sha256(blob), None)?, blob))
            }
        }
    }
}

/// Returns how many platforms of an index a pull reads at most.
pub(crate) fn platform_count(extent: Extent) -> usize {
    if extent == Extent::Whole { usize::MAX } else { 1 }
}

pub(super) fn identify(content: &Content, digest: &str) -> Result<Image, Refusal> {
    content.image_with_digest(digest).ok_or_else(|| Refusal::Other(format!("nobody pushed {digest:?}")))
}

fn same_bytes(got: &[u8], pushed: &[u8]) -> Result<(), Refusal> {
    let describe = || format!("got {} bytes that differ from the {} pushed ones", got.len(), pushed.len());
    if got == pushed { Ok(()) } else { Err(Refusal::Other(describe())) }
}
