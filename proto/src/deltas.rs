//! Delta transfers: a layer is sent as its difference from a *base*, a layer that the receiver has. This module decides
//! when that is done and which bases are offered.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::blob::LEAF_SIZE;
use crate::bundle::SizedDigest;
use crate::digest::Digest;
use crate::manifest::Descriptor;
use crate::platform::Platform;

/// Smaller layers are sent whole: on a slow link, they take about as long as the request for a delta.
pub const MIN_LAYER_SIZE: u64 = LEAF_SIZE + 1;
/// Number of bases that are offered for one layer.
pub const MAX_BASES: usize = 3;
/// Number of those that have the layer's position. The others are for layers that have moved.
const MAX_AT_POSITION: usize = 2;
/// Bytes a second from which a link carries a layer sooner than a slow processor computes its delta.
const FAST_LINK: u64 = 8 << 20;

/// When a node uses deltas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeltaMode {
    /// Ask for deltas on slow links and on links with a budget.
    #[default]
    Auto,
    /// Also ask for deltas on fast links.
    Always,
    /// Neither ask for deltas nor send them.
    Never,
}

impl DeltaMode {
    /// Whether a node asks for a delta. `rate`: bytes a second of the link, if known. A wrong guess costs seconds on a
    /// fast link but minutes on a slow one, so an unknown link counts as slow.
    pub fn wants_delta(self, rate: Option<u64>, has_budget: bool) -> bool {
        match self {
            Self::Auto => has_budget || rate.is_none_or(|rate| rate < FAST_LINK),
            Self::Always => true,
            Self::Never => false,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Always => "always",
            Self::Never => "never",
        }
    }
}

impl FromStr for DeltaMode {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        [Self::Auto, Self::Always, Self::Never].into_iter().find(|mode| mode.name() == text).ok_or(())
    }
}

impl fmt::Display for DeltaMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Deltas that a node has received and sent since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeltaSavings {
    pub received: DeltaBytes,
    pub sent: DeltaBytes,
}

/// Bytes of deltas, and the bytes of layers in whose place they were transferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeltaBytes {
    pub delta_bytes: u64,
    pub layer_bytes: u64,
}

impl DeltaBytes {
    pub fn add(&mut self, delta_bytes: u64, layer_bytes: u64) {
        self.delta_bytes = self.delta_bytes.saturating_add(delta_bytes);
        self.layer_bytes = self.layer_bytes.saturating_add(layer_bytes);
    }

    /// Returns a text such as "1.2 MiB in place of 30.0 MiB"; `size` writes a number of bytes. `None`: no deltas.
    pub fn describe(self, size: impl Fn(u64) -> String) -> Option<String> {
        let Self { delta_bytes, layer_bytes } = self;
        (layer_bytes > 0).then(|| format!("{} in place of {}", size(delta_bytes), size(layer_bytes)))
    }
}

/// The blobs of one image for one platform.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageBlobs {
    /// `None`: unknown, or the image is an artifact.
    pub platform: Option<Platform>,
    /// In the order of the manifest.
    pub blobs: Vec<SizedDigest>,
}

impl ImageBlobs {
    pub fn new(platform: Option<Platform>, blobs: &[Descriptor]) -> Self {
        let blobs = blobs.iter().map(|blob| SizedDigest { digest: blob.digest, size: blob.size });
        Self { platform, blobs: blobs.collect() }
    }

    /// Whether an image of `platform` can have bases for this one.
    pub fn is_for(&self, platform: Option<&Platform>) -> bool {
        self.platform.as_ref().zip(platform).is_none_or(|(own, other)| own == other)
    }

    fn position(&self, digest: &Digest) -> Option<usize> {
        self.blobs.iter().position(|blob| blob.digest == *digest)
    }
}

/// Returns the layers of `others` that probably resemble `layer`, the most likely first. `image` has the layer, or is
/// empty if it is not known yet. `others` are images of the same repository, the nearest in time first.
///
/// First come layers at the same position, from the images that share most layers with `image`. Then come similar
/// sizes. Only layers for which `is_held` is true are returned.
pub fn choose_bases(
    layer: SizedDigest,
    image: &ImageBlobs,
    others: &[ImageBlobs],
    is_held: impl Fn(&Digest) -> bool,
) -> Vec<SizedDigest> {
    // A much smaller base cannot save much, and a much larger one takes long to search.
    let is_usable = |base: &SizedDigest| {
        (layer.size / 4..=layer.size.saturating_mul(8)).contains(&base.size)
            && base.digest != layer.digest
            && is_held(&base.digest)
            && image.position(&base.digest).is_none()
    };
    if layer.size < MIN_LAYER_SIZE {
        return Vec::new();
    }
    let mut others: Vec<&ImageBlobs> =
        others.iter().filter(|other| image.is_for(other.platform.as_ref())).collect();
    let own: BTreeSet<Digest> = image.blobs.iter().map(|blob| blob.digest).collect();
    others.sort_by_cached_key(|other| {
        Reverse(other.blobs.iter().filter(|blob| own.contains(&blob.digest)).count())
    });
    let position = image.position(&layer.digest);
    let at_position = others.iter().filter_map(|other| other.blobs.get(position?)).copied().filter(is_usable);
    let mut by_size: Vec<SizedDigest> =
        others.iter().flat_map(|other| &other.blobs).copied().filter(is_usable).collect();
    // In steps of a tenth, so that the order of the images decides between versions of one layer.
    by_size.sort_by_key(|base| base.size.abs_diff(layer.size) / (layer.size / 10));
    let mut bases = Vec::new();
    for (candidates, limit) in [(at_position.collect(), MAX_AT_POSITION), (by_size, MAX_BASES)] {
        for base in candidates {
            if bases.len() < limit && !bases.contains(&base) {
                bases.push(base);
            }
        }
    }
    bases
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Algorithm;

    /// A blob such as `a10`, which has 10 MiB.
    fn blob(name: &str) -> SizedDigest {
        let size = name[1..].parse::<u64>().unwrap() << 20;
        SizedDigest { digest: Digest::of(Algorithm::Sha256, name.as_bytes()), size }
    }

    fn image(platform: &str, names: &str) -> ImageBlobs {
        ImageBlobs { platform: platform.parse().ok(), blobs: names.split_whitespace().map(blob).collect() }
    }

    fn bases(own: &str, others: &[(&str, &str)], missing: &str) -> Vec<SizedDigest> {
        let others: Vec<ImageBlobs> = others.iter().map(|(platform, names)| image(platform, names)).collect();
        let missing = image("", missing);
        choose_bases(blob("n10"), &image("linux/amd64", own), &others, |digest| {
            missing.position(digest).is_none()
        })
    }

    #[test]
    fn the_same_position_comes_first_and_then_similar_sizes() {
        let others = [("linux/amd64", "o9 a14 x10"), ("linux/amd64", "o9 b10"), ("linux/amd64", "o9 c10")];
        assert_eq!(bases("o9 n10", &others, ""), image("", "a14 b10 x10").blobs);
        assert_eq!(bases("o9 n10", &others, "a14 x10"), image("", "b10 c10").blobs, "a version was skipped");
        assert_eq!(bases("", &others, ""), image("", "x10 b10 c10").blobs, "the manifest is not pushed yet");
    }

    #[test]
    fn an_image_that_shares_layers_comes_before_a_newer_variant() {
        let others = [("linux/amd64", "p9 a10"), ("linux/amd64", "o9 b10")];
        assert_eq!(bases("o9 n10", &others, "p9"), image("", "b10 a10").blobs);
    }

    #[test]
    fn other_platforms_own_layers_and_very_different_sizes_are_no_bases() {
        let others = [("linux/arm64", "o9 a10"), ("linux/amd64", "o9 b2 c81 n10"), ("", "d80")];
        assert_eq!(bases("o9 n10", &others, ""), [blob("d80")]);
        let small = SizedDigest { size: MIN_LAYER_SIZE - 1, ..blob("n0") };
        let other =
            ImageBlobs { platform: None, blobs: vec![SizedDigest { size: small.size, ..blob("a0") }] };
        assert_eq!(choose_bases(small, &ImageBlobs::default(), &[other], |_| true), []);
    }

    #[test]
    fn only_a_link_that_is_known_to_be_fast_and_free_gets_whole_layers() {
        let wants =
            |mode: &str, rate, has_budget| mode.parse::<DeltaMode>().unwrap().wants_delta(rate, has_budget);
        assert!(wants("auto", None, false) && wants("auto", Some(FAST_LINK - 1), false));
        assert!(!wants("auto", Some(FAST_LINK), false) && wants("auto", Some(FAST_LINK), true));
        assert!(wants("always", Some(u64::MAX), false) && !wants("never", Some(1), true));
    }
}
