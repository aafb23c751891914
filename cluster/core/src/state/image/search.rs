//! Finds images by a tag or a digest in all repositories of a registry. No index leads from these to a repository, so a
//! search reads keys in their order until its caller stops it.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};

use proto::digest::Digest;
use proto::identity::RegistryId;
use proto::name::{Reference, RepositoryName};

use super::super::page::try_scan;
use super::super::records::{StateResult, inconsistent, read};
use crate::key::{self, RepositoryId};
use crate::record::ManifestRecord;
use crate::view::{View, key_after};

/// Keys read between two calls of `should_stop`, which may read a clock.
const KEYS_PER_CHECK: u32 = 256;
/// A shorter text must be the whole tag, since it is a part of too many.
const MIN_PART_OF_TAG: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReferencePattern {
    /// Part of a tag, in any case.
    Tag(String),
    /// All digests with the same beginning: that of a manifest, or of its configuration or a layer.
    Digests(RangeInclusive<Digest>),
}

#[derive(Clone, Copy, Debug)]
pub struct ImageSearch<'a> {
    /// Text anywhere in the name of the repository.
    pub repository: &'a str,
    pub pattern: &'a ReferencePattern,
    /// The search begins after this result.
    pub after: Option<&'a (RepositoryName, Reference)>,
}

/// Calls `visit` with each match, by repository. Returns `Break` if `visit` or `should_stop` ended the search early.
pub fn search<V: View>(
    view: &V,
    registry: &RegistryId,
    search: ImageSearch<'_>,
    should_stop: &dyn Fn() -> bool,
    visit: &mut dyn FnMut(RepositoryId, Reference) -> ControlFlow<()>,
) -> StateResult<ControlFlow<()>, V> {
    let prefix = match search.pattern {
        ReferencePattern::Tag(_) => key::tags_of_registry(registry),
        ReferencePattern::Digests(_) => key::manifests_of_registry(registry),
    };
    let from = search.after.map_or(prefix.clone(), |(name, reference)| {
        let id = RepositoryId { registry: registry.clone(), name: name.clone() };
        key_after(&match reference {
            Reference::Tag(tag) => key::tag(&id, tag),
            Reference::Digest(digest) => key::manifest(&id, digest),
        })
    });
    let mut matcher = Matcher { search, digests: Vec::new()..=Vec::new(), with_blob: BTreeSet::new() };
    if let ReferencePattern::Digests(digests) = search.pattern {
        matcher.digests = digests.start().to_bytes()..=digests.end().to_bytes();
        let from = key::linking_repositories(registry, digests.start());
        let to = key::prefix_end(&key::linking_repositories(registry, digests.end()));
        let flow = scan_keys(view, (&from, &to), should_stop, |key| {
            matcher.with_blob.extend(key.get(from.len()..).map(<[u8]>::to_vec));
            Ok(ControlFlow::Continue(()))
        })?;
        if flow.is_break() {
            return Ok(flow);
        }
    }
    scan_keys(view, (&from.max(prefix.clone()), &key::prefix_end(&prefix)), should_stop, |key| {
        let Some((is_named, reference)) = matcher.candidate(&key[prefix.len()..]) else {
            return Ok(ControlFlow::Continue(()));
        };
        let invalid = || inconsistent(key.to_vec(), "the key is invalid");
        let reference = match search.pattern {
            ReferencePattern::Tag(_) => {
                std::str::from_utf8(reference).ok().and_then(|tag| tag.parse().ok()).map(Reference::Tag)
            }
            ReferencePattern::Digests(digests) => {
                let has_blob =
                    |record: ManifestRecord| record.blobs.iter().any(|blob| digests.contains(blob));
                if !is_named && !read(view, key)?.is_some_and(has_blob) {
                    return Ok(ControlFlow::Continue(()));
                }
                Digest::from_bytes(reference).map(Reference::Digest)
            }
        };
        Ok(visit(key::parse_repository_of(key).ok_or_else(invalid)?, reference.ok_or_else(invalid)?))
    })
}

/// Judges keys without parsing them. Not generic, so that it is compiled in this optimized crate.
struct Matcher<'a> {
    search: ImageSearch<'a>,
    /// The pattern's digests, as keys have them.
    digests: RangeInclusive<Vec<u8>>,
    /// Names of the repositories that link a blob with one of these digests.
    with_blob: BTreeSet<Vec<u8>>,
}

impl Matcher<'_> {
    /// Takes a key without its registry. If it can match, returns whether its own tag or digest does, and that part.
    fn candidate<'k>(&self, key: &'k [u8]) -> Option<(bool, &'k [u8])> {
        let end = key.iter().position(|byte| *byte == 0)?;
        let (name, reference) = (&key[..end], &key[end + 1..]);
        let is_named = match self.search.pattern {
            ReferencePattern::Tag(text) if text.len() < MIN_PART_OF_TAG => {
                reference.eq_ignore_ascii_case(text.as_bytes())
            }
            ReferencePattern::Tag(text) => contains(reference, text),
            ReferencePattern::Digests(_) => {
                self.digests.start().as_slice() <= reference && reference <= self.digests.end().as_slice()
            }
        };
        let can_match = (is_named || self.with_blob.contains(name)) && contains(name, self.search.repository);
        can_match.then_some((is_named, reference))
    }
}

fn contains(text: &[u8], part: &str) -> bool {
    part.is_empty() || text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// Returns `Break` if the scan ended before the last key.
fn scan_keys<V: View>(
    view: &V,
    (from, to): (&[u8], &[u8]),
    should_stop: &dyn Fn() -> bool,
    mut visit: impl FnMut(&[u8]) -> StateResult<ControlFlow<()>, V>,
) -> StateResult<ControlFlow<()>, V> {
    let (mut flow, mut count) = (ControlFlow::Continue(()), 0_u32);
    if from >= to {
        return Ok(flow);
    }
    try_scan(
        |visit| view.scan_keys(from, to, &mut |key| visit(key, &[])),
        |key, _| {
            count = count.wrapping_add(1);
            let is_over = count.is_multiple_of(KEYS_PER_CHECK) && should_stop();
            flow = if is_over { ControlFlow::Break(()) } else { visit(key)? };
            Ok(flow)
        },
    )?;
    Ok(flow)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::{MemoryView, ViewMut};

    fn id(name: &str) -> RepositoryId {
        format!("000000000000/local/{name}").parse().unwrap()
    }

    /// Returns the tags that match, and whether the search has read all keys.
    fn tags(
        view: &MemoryView,
        text: &str,
        after: Option<(&str, &str)>,
        is_late: bool,
    ) -> (Vec<String>, bool) {
        let after = after.map(|(name, tag)| (name.parse().unwrap(), tag.parse().unwrap()));
        let pattern = ReferencePattern::Tag(text.to_owned());
        let wanted = ImageSearch { repository: "", pattern: &pattern, after: after.as_ref() };
        let mut found = Vec::new();
        let flow = search(view, &id("a").registry, wanted, &|| is_late, &mut |id, tag| {
            found.push(format!("{}:{tag}", id.name));
            ControlFlow::Continue(())
        });
        (found, flow.unwrap().is_continue())
    }

    #[test]
    fn a_search_says_whether_it_was_stopped_and_goes_on_after_a_result() {
        let mut view = MemoryView::default();
        let others = (0..KEYS_PER_CHECK).map(|number| ("b", format!("v1.{number}")));
        for (name, tag) in others.chain([("a", "V1".into()), ("c", "v1".into()), ("c", "sha-3f1c9ab".into())])
        {
            view.put(key::tag(&id(name), &tag.parse().unwrap()), Vec::new());
        }
        assert_eq!(tags(&view, "v1", None, false), (vec!["a:V1".into(), "c:v1".into()], true));
        assert_eq!(tags(&view, "v1", None, true), (vec!["a:V1".into()], false));
        assert_eq!(tags(&view, "v1", Some(("a", "V1")), false), (vec!["c:v1".into()], true));
        assert_eq!(tags(&view, "3F1C", None, false), (vec!["c:sha-3f1c9ab".into()], true));
    }
}
