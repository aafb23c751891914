//! Decides whether a tag may move to another image. The setting of its repository and all matching patterns add up:
//! none lifts another.

use proto::image_manifests::{is_own_tag, subject_of_tag};
use proto::immutable_tags::ImmutableTags;
use proto::name::Tag;
use proto::referrer::is_fallback_tag;
use proto::settings::{Mutability, TagMutability};

use super::relations::{is_list, is_typed};
use crate::document::Document as _;
use crate::key::RepositoryId;
use crate::record::{RegistryDocument, TagRecord};
use crate::state::manifest::manifest;
use crate::state::patterns::{self, PatternRule};
use crate::state::records::StateResult;
use crate::state::{repository, tag};
use crate::view::View;

/// The immutable tags of one repository, which need not exist.
pub struct Immutability<'a, V> {
    view: &'a V,
    id: &'a RepositoryId,
    own: Mutability,
    patterns: Vec<ImmutableTags>,
}

/// A rule that cannot be read covers all tags.
pub fn read_rule(rule: &PatternRule) -> ImmutableTags {
    ImmutableTags::from_text(&rule.record.text).unwrap_or_default()
}

impl<'a, V: View> Immutability<'a, V> {
    pub fn read(view: &'a V, id: &'a RepositoryId) -> StateResult<Self, V> {
        let own =
            repository::repository(view, id)?.map(|record| record.settings.mutability).unwrap_or_default();
        let patterns = patterns::matching(view, id, RegistryDocument::ImmutableTags)?;
        Ok(Self { view, id, own, patterns: patterns.iter().map(read_rule).collect() })
    }

    pub fn has(&self, name: &Tag) -> StateResult<bool, V> {
        Ok(self.own.mode_for(name) == TagMutability::Immutable || self.has_by_pattern(name)?)
    }

    /// Patterns leave out the tags that attach signatures and lists of referrers. These move with each new attachment,
    /// and a pattern has no exceptions.
    pub fn has_by_pattern(&self, name: &Tag) -> StateResult<bool, V> {
        if !self.patterns.iter().any(|rule| rule.covers(name)) {
            return Ok(false);
        }
        let (view, id) = (self.view, self.id);
        if !is_fallback_tag(name) {
            return Ok(true);
        }
        let Some(TagRecord { digest, .. }) = tag::tag(view, id, name)? else { return Ok(false) };
        // Mirroring tools give such tags to ordinary images, too.
        let subject =
            subject_of_tag(name, &digest).map(|subject| manifest(view, id, &subject)).transpose()?;
        let is_attachment =
            subject.flatten().is_some() || is_typed(view, id, &digest)? || is_list(view, id, &digest)?;
        Ok(is_own_tag(name, &digest) || !is_attachment)
    }
}

pub fn is_immutable<V: View>(view: &V, id: &RepositoryId, name: &Tag) -> StateResult<bool, V> {
    Immutability::read(view, id)?.has(name)
}

#[cfg(test)]
mod tests {
    use proto::identity::RegistryId;

    use super::*;
    use crate::command::{Command, InitCluster, Response};
    use crate::state::image::tests::{at, id, view};

    #[test]
    fn patterns_add_up_in_their_regions() {
        let (mut view, home) = (view(), id("a").registry);
        let init = InitCluster {
            cluster_id: [1; 16],
            registry: home.clone(),
            root_password_hash: String::new(),
            is_incomplete: false,
        };
        at(&mut view, 1, Command::InitCluster(init));
        for (pattern, tag, all_regions) in [("*", "v*", true), ("pay/*", "rc*", false), ("all/*", "*", false)]
        {
            let rule = ImmutableTags { tags: vec![tag.parse().unwrap()], all_regions };
            let put = crate::document::put(&home, &pattern.parse().unwrap(), &rule);
            assert!(matches!(at(&mut view, 1, put), Response::DocumentStored { .. }));
        }
        let (own, signature) = (home.to_string(), format!("sha256-{}.sig", "a".repeat(64)));
        let region = |name| format!("{}/{name}", home.account);
        for (registry, name, tag, expected) in [
            (own.clone(), "pay/api", "v1", true),
            (own.clone(), "pay/api", "rc1", true),
            (own.clone(), "pay/api", "latest", false),
            (own.clone(), "shop", "rc1", false),
            (own.clone(), "all/app", "latest", true),
            (own, "all/app", signature.as_str(), false),
            (region("other"), "pay/api", "v1", true),
            (region("other"), "pay/api", "rc1", false),
            (region("system"), "pay/api", "v1", false),
            (format!("999999999999/{}", home.region), "pay/api", "v1", false),
        ] {
            let registry: RegistryId = registry.parse().unwrap();
            let id = RepositoryId { registry, name: name.parse().unwrap() };
            assert_eq!(is_immutable(&view, &id, &tag.parse().unwrap()).unwrap(), expected, "{id:?} {tag}");
        }
    }
}
