//! Finds everything that belongs to an image in its repository.

use proto::digest::Digest;
use proto::image_manifests::{
    ImageManifest, MAX_MANIFESTS, ManifestLinks, TooManyManifests, manifests_of_image,
};
use proto::name::Tag;
use proto::referrer::{fallback_tag, is_fallback_tag, is_fallback_tag_of, subject_of_fallback_tag};

use super::super::page::{first_digests, page};
use super::super::records::StateResult;
use super::super::tag;
use super::lookup::image;
use crate::key::{self, RepositoryId};
use crate::record::StorageClass;
use crate::view::View;

/// Returns the manifests that belong to an image, in the order of [`manifests_of_image`]: the image itself is last.
/// Empty if it cannot be pulled.
pub fn manifests<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<Result<Vec<ImageManifest>, TooManyManifests>, V> {
    manifests_of_image(*digest, |digest| {
        let Some(found) = image(view, id, digest)?.filter(|found| found.state.class == StorageClass::Active)
        else {
            return Ok(None);
        };
        manifest_links(view, id, digest, found.manifest.children).map(Some)
    })
}

/// Returns the links from a manifest with these `children` to others that belong to the same image.
pub fn manifest_links<V: View>(
    view: &V,
    id: &RepositoryId,
    digest: &Digest,
    children: Vec<Digest>,
) -> StateResult<ManifestLinks, V> {
    let referrers = first_digests(view, &key::referrers(id, digest), MAX_MANIFESTS as u32)?.items;
    Ok(ManifestLinks { children, fallback_tags: fallback_tags(view, id, digest)?, referrers })
}

/// Returns the manifest that a fallback tag names. `None` for other tags.
pub fn subject_of_tag<V: View>(view: &V, id: &RepositoryId, tag: &Tag) -> StateResult<Option<Digest>, V> {
    let subject = subject_of_fallback_tag(tag);
    if subject.is_some() || !is_fallback_tag(tag) {
        return Ok(subject);
    }
    // The tag has only the first half of a SHA-512 hash.
    let half = tag.as_str().split('.').next().unwrap_or_default().replacen('-', ":", 1);
    let Ok(lowest) = format!("{half}{}", "0".repeat(64)).parse::<Digest>() else { return Ok(None) };
    let next = page(view, &key::manifests(id), Some(lowest.to_bytes()), 1, |row| row.digest())?;
    Ok(next.items.into_iter().find(|found| is_fallback_tag_of(tag, found)))
}

/// Returns the fallback tags of `subject`, with the manifests to which they point.
fn fallback_tags<V: View>(
    view: &V,
    id: &RepositoryId,
    subject: &Digest,
) -> StateResult<Vec<(Tag, Digest)>, V> {
    let Some(start) = fallback_tag(subject) else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for name in tag::tags_with_prefix(view, id, start.as_str(), None, MAX_MANIFESTS)?.items {
        if is_fallback_tag_of(&name, subject)
            && let Some(record) = tag::tag(view, id, &name)?
        {
            found.push((name, record.digest));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use proto::digest::Algorithm;

    use super::super::tests::{at, digest, id, manifest, push, view};
    use super::*;
    use crate::command::image::{ImageCommand, PushRules, PutImage};
    use crate::command::{Command, PutManifest};

    #[test]
    fn attached_manifests_belong_to_an_image_but_not_archived_ones() {
        let mut view = view();
        let sig = format!("sha256-{}.sig", digest("arm").hex());
        let other = format!("sha256-{}", digest("amd").hex());
        for (content, children, subject, tag) in [
            ("arm", &[][..], None, "arm"),
            ("index", &["arm", "amd", "layer"], None, "v1"),
            ("sbom", &[], Some("index"), "sbom"),
            ("old", &[], Some("index"), "old"),
            ("sig", &[], None, sig.as_str()),
            ("other", &[], None, other.as_str()),
        ] {
            let mut manifest = manifest("a", content, children, &[tag]);
            manifest.subject = subject.map(digest);
            let put = ImageCommand::Put(PutImage { manifest, rules: PushRules::Oci });
            at(&mut view, 1, Command::Image(Box::new(put)));
        }
        let archive = ImageCommand::SetStorageClass {
            repository: id("a"),
            digest: digest("old"),
            target: StorageClass::Archived,
        };
        at(&mut view, 2, Command::Image(Box::new(archive)));
        let found = |content: &str| {
            let manifests = manifests(&view, &id("a"), &digest(content)).unwrap().unwrap();
            manifests.into_iter().map(|manifest| (manifest.digest, manifest.tags)).collect::<Vec<_>>()
        };
        let expected = [
            (digest("sig"), vec![sig.parse::<Tag>().unwrap()]),
            (digest("arm"), vec![]),
            (digest("sbom"), vec![]),
            (digest("index"), vec![]),
        ];
        assert_eq!(found("index"), expected);
        assert_eq!(found("old"), []);
    }

    #[test]
    fn a_fallback_tag_names_a_manifest_with_any_kind_of_digest() {
        let mut view = view();
        let [image, other] =
            ["image", "other"].map(|content| Digest::of(Algorithm::Sha512, content.as_bytes()));
        for (digest, content) in [(image, "image"), (other, "other")] {
            let manifest = PutManifest { digest, ..manifest("a", content, &[], &[]) };
            push(&mut view, 1, manifest);
        }
        let subject = |tag: &str| subject_of_tag(&view, &id("a"), &tag.parse().unwrap()).unwrap();
        for digest in [image, other, digest("image")] {
            let tag = fallback_tag(&digest).unwrap();
            assert_eq!([subject(tag.as_str()), subject(&format!("{tag}.sig"))], [Some(digest); 2]);
        }
        let absent = fallback_tag(&Digest::of(Algorithm::Sha512, b"absent")).unwrap();
        assert_eq!([subject(absent.as_str()), subject("v1")], [None; 2]);
    }
}
