//! Records of documents: texts, such as policies, that belong to a repository or a registry.

use proto::settings::Quota;
use proto::wire::record as wire;

use super::record;
use crate::codec::wire_field;
use crate::format_level;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentRecord {
    /// Validated before it was proposed. Apply does not parse it.
    pub text: String,
    pub created_ms: u64,
    pub changed_ms: u64,
    /// Index of the log entry that last changed the document. Caches compare it to detect changes.
    pub changed_index: u64,
    /// Whether a lifecycle policy, its pattern or template, or an import was set at
    /// [`crate::format_level::IMAGE_ROLES`] or later. False for other kinds. Only apply reads it, which must
    /// write the same bytes as earlier releases.
    pub uses_roles: bool,
}

/// Kind of document that a registry can have: one of each kind, unless the kind says otherwise. Keys and messages have
/// the number of the variant, so the order never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RegistryDocument {
    /// Access policy of the registry.
    Policy = 1,
    /// Rules that replicate images to other registries.
    Replication,
    /// Rules that decide which images are scanned, and when.
    Scanning,
    /// Rules that decide which images are signed, and with which profile.
    Signing,
    /// Setting of the account, one for each name.
    AccountSetting,
    /// Settings of repositories that are created automatically, one for each prefix or `ROOT`.
    CreationTemplate,
    /// Upstream registry whose images are fetched and cached, one for each prefix or `ROOT`.
    PullThroughCacheRule,
    /// Principal whose pulls are not recorded, one for each ARN.
    PullTimeExclusion,
    /// Description of a public registry.
    CatalogData,
    /// Limit that an operator has set, one for each quota.
    Quota,
    /// Replication of images that existed before the replication rules, one for each backfill id.
    Backfill,
    /// User name and password for another registry, one for each name.
    Credential,
    /// Registry outside the cluster to which images are copied, one for each name.
    Export,
    /// Receiver of the registry's events, one for each name.
    Webhook,
    /// Event that could not be delivered to an export or a webhook, one for each receiver and event number.
    DeadLetter,
    /// Rule that decides which images may be pulled, one for each repository pattern.
    Gate,
    /// Key with which a signing profile signs images, one for each profile ARN.
    SigningKey,
    /// Third-party program that scans images, one for each name.
    Scanner,
    /// Rule by which nodes fetch and keep images in advance, one for each image pattern. Only in the cluster's default
    /// registry.
    Prefetch,
    /// Schedule and target of the cluster's backups. Only in the cluster's default registry, since
    /// [`crate::format_level::SCHEDULED_BACKUPS`].
    Backup,
    /// Lifecycle policy that new repositories get, one for each pattern of names. Since
    /// [`crate::format_level::LIFECYCLE_PATTERNS`].
    LifecyclePattern,
    /// Tag or manifest that an export has put into its target, one for each. Since
    /// [`crate::format_level::EXPORT_RECORDS`].
    Exported,
    /// Sources and state of the automatic updates of advisories. Only in the cluster's default registry, since
    /// [`crate::format_level::ADVISORY_UPDATES`].
    Vulndb,
    /// The cluster's own certificate authority, or an account or order at an ACME server. Only in the cluster's default
    /// registry, since [`crate::format_level::CERTIFICATES`].
    Certificate,
    /// OpenID Connect provider of the account, one for each name. Only in the account's registry of the default region,
    /// since [`crate::format_level::SIGN_ON`].
    Provider,
    /// Registry outside the cluster whose images are copied here, one for each name. Since
    /// [`crate::format_level::IMPORTS`], like the next kind.
    Import,
    /// Record of an import's work: see [`crate::state::import`].
    Imported,
    /// Address of the bucket that is the home of blobs. Only in the cluster's default registry, since
    /// [`crate::format_level::HOME_BUCKET`].
    Bucket,
    /// Manifest or layer that no client gets, one for each digest. Only in the cluster's default registry, since
    /// [`crate::format_level::RECALLS`], like the next two kinds.
    Recall,
    /// A [`proto::cool_down::TagWatch`], one for each repository and reference.
    TagWatch,
    /// A [`proto::cool_down::DeletionCount`], one for each cache.
    DeletionCount,
    /// Number of an encryption key that has made room for a new one, one for each. Only in the cluster's default registry,
    /// since [`crate::format_level::RETIRED_KEYS`].
    RetiredKey,
    /// Rule that makes tags immutable, one for each repository pattern. Since
    /// [`crate::format_level::PATTERN_PROTECTIONS`].
    ImmutableTags,
    /// Recovery key of the backups that operators download. Only in the cluster's default registry, since
    /// [`crate::format_level::NEXT`].
    RecoveryKey,
}

impl RegistryDocument {
    pub const ALL: [Self; 34] = [
        Self::Policy,
        Self::Replication,
        Self::Scanning,
        Self::Signing,
        Self::AccountSetting,
        Self::CreationTemplate,
        Self::PullThroughCacheRule,
        Self::PullTimeExclusion,
        Self::CatalogData,
        Self::Quota,
        Self::Backfill,
        Self::Credential,
        Self::Export,
        Self::Webhook,
        Self::DeadLetter,
        Self::Gate,
        Self::SigningKey,
        Self::Scanner,
        Self::Prefetch,
        Self::Backup,
        Self::LifecyclePattern,
        Self::Exported,
        Self::Vulndb,
        Self::Certificate,
        Self::Provider,
        Self::Import,
        Self::Imported,
        Self::Bucket,
        Self::Recall,
        Self::TagWatch,
        Self::DeletionCount,
        Self::RetiredKey,
        Self::ImmutableTags,
        Self::RecoveryKey,
    ];

    /// Returns the number of the kind in keys and messages.
    pub(crate) fn number(self) -> u8 {
        self as u8
    }

    /// Returns the first format level with this kind.
    pub(crate) fn first_level(self) -> u32 {
        match self {
            Self::Backup => format_level::SCHEDULED_BACKUPS,
            Self::LifecyclePattern => format_level::LIFECYCLE_PATTERNS,
            Self::Exported => format_level::EXPORT_RECORDS,
            Self::Vulndb => format_level::ADVISORY_UPDATES,
            Self::Certificate => format_level::CERTIFICATES,
            Self::Provider => format_level::SIGN_ON,
            Self::Import | Self::Imported => format_level::IMPORTS,
            Self::Bucket => format_level::HOME_BUCKET,
            Self::Recall | Self::TagWatch | Self::DeletionCount => format_level::RECALLS,
            Self::RetiredKey => format_level::RETIRED_KEYS,
            Self::ImmutableTags => format_level::PATTERN_PROTECTIONS,
            Self::RecoveryKey => format_level::NEXT,
            _ => format_level::OLDEST,
        }
    }

    /// Whether documents of this kind have [`DocumentRecord::uses_roles`].
    pub(crate) fn can_use_roles(self) -> bool {
        matches!(self, Self::LifecyclePattern | Self::CreationTemplate | Self::Import)
    }

    /// Returns the quota for the number of documents of this kind in a registry, if the kind has one.
    pub(crate) fn quota(self) -> Option<Quota> {
        match self {
            Self::CreationTemplate => Some(Quota::CreationTemplates),
            Self::PullThroughCacheRule => Some(Quota::PullThroughCacheRules),
            Self::PullTimeExclusion => Some(Quota::PullTimeExclusions),
            _ => None,
        }
    }
}

wire_field!(RegistryDocument as u32: |kind| kind.number().into(), |number| {
    RegistryDocument::ALL.into_iter().find(|kind| u32::from(kind.number()) == number)
});

record!(DocumentRecord = Document { text, created_ms, changed_ms, changed_index, uses_roles });
