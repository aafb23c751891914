//! Records of repositories: their settings, and the versions of their documents.

use std::collections::BTreeMap;

use proto::admin::repositories::OwnSettings;
use proto::settings::{Encryption, KmsKey, Mutability, ResourceTagKey, ResourceTagValue, TagMutability};
use proto::wire::record as wire;

use super::Record;
use crate::codec::{WireError, WireField, wire_field};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepositoryRecord {
    /// Time of the request or the first push that created the repository.
    pub created_ms: u64,
    pub settings: RepositorySettings,
    /// Index of the log entry that last changed the access policy. `None`: the repository has no access policy. Caches
    /// compare it to detect changes.
    pub policy_index: Option<u64>,
    /// Like `policy_index`, for the lifecycle policy.
    pub lifecycle_index: Option<u64>,
    /// Like `policy_index`, for the catalog data.
    pub catalog_index: Option<u64>,
    /// Like `policy_index`, for the preview of a lifecycle policy.
    pub preview_index: Option<u64>,
    /// The repository is not deleted before this time.
    pub protected_until_ms: Option<u64>,
    /// Whether each blob of the repository should have copies in two regions.
    pub survives_region_loss: bool,
}

impl RepositoryRecord {
    /// Creates the record of a repository with default settings, as a push does.
    pub(crate) fn new(created_ms: u64) -> Self {
        Self { created_ms, ..Self::default() }
    }

    /// Returns what travels with the repository. The arguments are the texts of its documents.
    pub fn own_settings(&self, policy: Option<String>, lifecycle_policy: Option<String>) -> OwnSettings {
        let RepositorySettings { mutability, scans_on_push, tags, .. } = &self.settings;
        OwnSettings {
            tag_mutability: mutability.mode(),
            mutability_exceptions: mutability.exclusions().iter().map(ToString::to_string).collect(),
            scans_on_push: *scans_on_push,
            in_two_regions: self.survives_region_loss,
            resource_tags: tags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
            policy,
            lifecycle_policy,
        }
    }

    /// Index of the log entry that last changed the document, or `None` if the repository has no such document.
    pub(crate) fn document_index_mut(&mut self, kind: RepositoryDocument) -> &mut Option<u64> {
        match kind {
            RepositoryDocument::Policy => &mut self.policy_index,
            RepositoryDocument::LifecyclePolicy => &mut self.lifecycle_index,
            RepositoryDocument::CatalogData => &mut self.catalog_index,
            RepositoryDocument::LifecyclePreview => &mut self.preview_index,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepositorySettings {
    /// Decides which tags can be moved.
    pub mutability: Mutability,
    /// Whether pushed images are scanned if no scanning rule of the registry applies.
    pub scans_on_push: bool,
    /// Cannot be changed after the repository was created.
    pub encryption: Encryption,
    /// Resource tags, at most `MAX_RESOURCE_TAGS` of `proto::settings`.
    pub tags: BTreeMap<ResourceTagKey, ResourceTagValue>,
}

/// Kind of document that a repository can have, one of each. Keys and messages have the number of the variant, so the
/// order never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RepositoryDocument {
    /// Access policy.
    Policy = 1,
    LifecyclePolicy,
    /// Description of a public repository.
    CatalogData,
    /// Lifecycle policy whose effects are previewed.
    LifecyclePreview,
}

impl RepositoryDocument {
    pub const ALL: [Self; 4] =
        [Self::Policy, Self::LifecyclePolicy, Self::CatalogData, Self::LifecyclePreview];

    /// Returns the number of the kind in keys and messages.
    pub(crate) fn number(self) -> u8 {
        self as u8
    }
}

wire_field!(RepositoryDocument as u32: |kind| kind.number().into(), |number| {
    RepositoryDocument::ALL.into_iter().find(|kind| u32::from(kind.number()) == number)
});
wire_field!(Encryption as (u32, Option<String>): |encryption| match encryption {
    Encryption::Aes256 => (0, None),
    Encryption::Kms(key) => (1, key.to_wire()),
    Encryption::KmsDsse(key) => (2, key.to_wire()),
}, |fields| match (fields.0, fields.1.map(|key| key.parse::<KmsKey>()).transpose()) {
    (0, Ok(None)) => Some(Encryption::Aes256),
    (1, Ok(key)) => Some(Encryption::Kms(key)),
    (2, Ok(key)) => Some(Encryption::KmsDsse(key)),
    _ => None,
});

impl WireField<(bool, Vec<String>)> for Mutability {
    fn to_wire(&self) -> (bool, Vec<String>) {
        (self.mode() == TagMutability::Immutable, self.exclusions().iter().map(ToString::to_string).collect())
    }

    fn from_wire(
        (is_immutable, exclusions): (bool, Vec<String>),
        name: &'static str,
    ) -> Result<Self, WireError> {
        let mode = if is_immutable { TagMutability::Immutable } else { TagMutability::Mutable };
        let exclusions = WireField::from_wire(exclusions, name)?;
        Self::new(mode, exclusions).map_err(|_| WireError::InvalidField(name))
    }
}

impl Record for RepositoryRecord {
    type Wire = wire::Repository;

    const VERSION: u8 = 3;

    /// A push creates repositories with default settings. Older releases write these as version 1.
    fn version(&self) -> u8 {
        if self.survives_region_loss {
            Self::VERSION
        } else if *self == Self::new(self.created_ms) {
            1
        } else {
            2
        }
    }
}

impl WireField<wire::Repository> for RepositoryRecord {
    fn to_wire(&self) -> wire::Repository {
        let (is_immutable, mutability_exclusions) = self.settings.mutability.to_wire();
        let (encryption, kms_key) = self.settings.encryption.to_wire();
        wire::Repository {
            created_ms: self.created_ms,
            is_immutable,
            mutability_exclusions,
            scans_on_push: self.settings.scans_on_push,
            encryption,
            kms_key,
            tags: self.settings.tags.to_wire(),
            policy_index: self.policy_index.unwrap_or(0),
            lifecycle_index: self.lifecycle_index.unwrap_or(0),
            catalog_index: self.catalog_index.unwrap_or(0),
            preview_index: self.preview_index.unwrap_or(0),
            protected_until_ms: self.protected_until_ms,
            survives_region_loss: self.survives_region_loss,
        }
    }

    fn from_wire(repository: wire::Repository, _: &'static str) -> Result<Self, WireError> {
        let mutability = (repository.is_immutable, repository.mutability_exclusions);
        let encryption = (repository.encryption, repository.kms_key);
        let index = |index: u64| (index > 0).then_some(index);
        Ok(Self {
            created_ms: repository.created_ms,
            settings: RepositorySettings {
                mutability: WireField::from_wire(mutability, "mutability")?,
                scans_on_push: repository.scans_on_push,
                encryption: WireField::from_wire(encryption, "encryption")?,
                tags: WireField::from_wire(repository.tags, "resource tag")?,
            },
            policy_index: index(repository.policy_index),
            lifecycle_index: index(repository.lifecycle_index),
            catalog_index: index(repository.catalog_index),
            preview_index: index(repository.preview_index),
            protected_until_ms: repository.protected_until_ms,
            survives_region_loss: repository.survives_region_loss,
        })
    }
}
