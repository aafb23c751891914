//! Looks up the policies that apply to a registry.

use proto::grant::policy_for_all_regions;
use proto::identity::{AccountId, RegistryId};
use proto::policy::{Policy, PolicyKind};
use proto::settings::DocumentId;

use super::document::document;
use super::records::StateResult;
use crate::record::{DocumentRecord, RegistryDocument};
use crate::view::View;

/// The policy of a registry, and the grants for all regions in that of its home.
pub struct RegistryPolicies<'a> {
    account: &'a AccountId,
    own: Option<DocumentRecord>,
    of_home: Option<DocumentRecord>,
}

impl<'a> RegistryPolicies<'a> {
    /// `home` is [`RegistryId::home`].
    pub fn read<V: View>(
        view: &V,
        registry: &'a RegistryId,
        home: Option<&RegistryId>,
    ) -> StateResult<Self, V> {
        let read = |registry| document(view, registry, RegistryDocument::Policy, &DocumentId::singleton());
        Ok(Self {
            account: &registry.account,
            own: read(registry)?,
            of_home: home.map(read).transpose()?.flatten(),
        })
    }

    /// Returns the log indexes of the last changes of both. 0: there is no such policy.
    pub fn versions(&self) -> [u64; 2] {
        [&self.own, &self.of_home].map(|record| record.as_ref().map_or(0, |record| record.changed_index))
    }

    /// Returns the length of both texts in bytes.
    pub fn text_size(&self) -> usize {
        self.own.iter().chain(&self.of_home).map(|record| record.text.len()).sum()
    }

    /// Returns their statements as one policy, the own ones first.
    pub fn parse(&self) -> Policy {
        let inherited =
            self.of_home.as_ref().and_then(|home| policy_for_all_regions(&home.text, self.account));
        let texts = self.own.iter().map(|own| &own.text).chain(&inherited);
        let parse = |text: &String| Policy::parse_stored(text.as_bytes(), PolicyKind::Registry).statements;
        Policy { statements: texts.flat_map(parse).collect() }
    }
}
