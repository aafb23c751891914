//! Referrers: manifests that are attached to another one, their *subject* (OCI distribution-spec, "Listing Referrers").
//!
//! Without the referrers API, clients find them under *fallback tags*, which begin with the digest of the subject. The
//! specification has `sha256-<hex>` for an index of all referrers. cosign adds endings: `sha256-<hex>.sig`.

use crate::digest::{Algorithm, Digest};
use crate::name::Tag;

/// Returns the tag under which clients without support for the referrers API store an index of the referrers of
/// `subject`: at most 32 characters of the algorithm, `-`, and at most 64 characters of the encoded hash (OCI
/// distribution-spec, "Referrers Tag Schema").
pub fn fallback_tag(subject: &Digest) -> Option<Tag> {
    let hex = subject.hex();
    let encoded = hex.get(..64).unwrap_or(&hex);
    format!("{}-{encoded}", subject.algorithm().name()).parse().ok()
}

/// Returns the tags under which cosign 2 stores the signatures, attestations and SBOMs of `subject`.
pub fn cosign_tags(subject: &Digest) -> Vec<Tag> {
    let tag = |ending| format!("{}.{ending}", fallback_tag(subject)?).parse().ok();
    ["sig", "att", "sbom"].into_iter().filter_map(tag).collect()
}

/// Returns whether this is a fallback tag of `subject`, with or without an ending.
pub fn is_fallback_tag_of(tag: &Tag, subject: &Digest) -> bool {
    let ending = fallback_tag(subject).and_then(|start| tag.as_str().strip_prefix(start.as_str()));
    ending.is_some_and(|ending| ending.is_empty() || ending.starts_with('.'))
}

/// Returns whether this is a fallback tag of any manifest.
pub fn is_fallback_tag(tag: &Tag) -> bool {
    let start = tag.as_str().split('.').next().unwrap_or_default();
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    start.split_once('-').is_some_and(|(algorithm, hash)| {
        ["sha256", "sha512"].contains(&algorithm) && hash.len() == 64 && hash.bytes().all(is_digit)
    })
}

/// Returns the subject of a fallback tag. `None` for other tags, and for SHA-512, whose hashes are truncated in the
/// tag.
pub fn subject_of_fallback_tag(tag: &Tag) -> Option<Digest> {
    let text = tag.as_str();
    let start = text.split_once('.').map_or(text, |(start, _)| start);
    let digest: Digest = start.replacen('-', ":", 1).parse().ok()?;
    (digest.algorithm() == Algorithm::Sha256).then_some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fallback_tag_cuts_long_hashes() {
        let wide = Digest::of(Algorithm::Sha512, b"x");
        let tag = fallback_tag(&wide).expect("a valid tag");
        assert_eq!(tag.as_str(), format!("sha512-{}", &wide.hex()[..64]));
        assert!(is_fallback_tag(&tag));
        let narrow = Digest::of(Algorithm::Sha256, b"x");
        let tag = fallback_tag(&narrow).expect("a valid tag");
        assert_eq!(tag.as_str(), format!("sha256-{}", narrow.hex()));
    }

    #[test]
    fn a_fallback_tag_names_its_subject() {
        let subject = Digest::of(Algorithm::Sha256, b"x");
        let start = format!("sha256-{}", subject.hex());
        let names = |text: &str| {
            let tag = text.parse().expect("a valid tag");
            assert_eq!(is_fallback_tag_of(&tag, &subject), subject_of_fallback_tag(&tag) == Some(subject));
            assert_eq!(is_fallback_tag_of(&tag, &subject), is_fallback_tag(&tag), "{text}");
            is_fallback_tag_of(&tag, &subject)
        };
        assert!(names(&start) && names(&format!("{start}.sig")) && names(&format!("{start}.0a1b.meta")));
        assert!(!names("v1") && !names("sha256-abc.sig") && !names(&format!("{start}-v1")));
    }
}
