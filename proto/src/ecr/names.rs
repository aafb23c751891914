//! Names of the services, and of their operations.

use std::fmt;

/// Defines an enum whose names in the API are the variants' names with a suffix. The variants are ordered as listed.
macro_rules! names {
    ($(#[$doc:meta])* $enum:ident, suffix $suffix:literal: $($(#[$meaning:meta])* $name:ident)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $enum {
            $(#[doc = concat!("`", stringify!($name), $suffix, "`")] $(#[$meaning])* $name,)*
        }

        impl $enum {
            /// All variants.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the name in the API.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => concat!(stringify!($name), $suffix),)*
                }
            }

            /// Parses the name in the API.
            pub fn from_wire(text: &str) -> Option<Self> {
                match text {
                    $(concat!(stringify!($name), $suffix) => Some(Self::$name),)*
                    _ => None,
                }
            }
        }

        impl std::fmt::Display for $enum {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}
pub(super) use names;

/// API that an operation belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// API of private registries.
    Ecr,
    /// API of public registries.
    EcrPublic,
}

impl Service {
    pub const ALL: [Self; 2] = [Self::Ecr, Self::EcrPublic];

    /// Returns the name in signatures, actions and ARNs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ecr => "ecr",
            Self::EcrPublic => "ecr-public",
        }
    }

    /// Returns the part of `X-Amz-Target` before the dot.
    pub fn target_prefix(self) -> &'static str {
        match self {
            Self::Ecr => "AmazonEC2ContainerRegistry_V20150921",
            Self::EcrPublic => "SpencerFrontendService",
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

names! {
    /// Name of an operation. The services share the names of equivalent operations. The comments say what the action
    /// of that name allows, for `docs/reference/permissions.md`.
    OperationName, suffix "":
    /// Get a password for docker with `aws ecr get-login-password`. Its resource is `*`, and only the caller's own
    /// policies can allow it.
    GetAuthorizationToken
    /// Create a repository. A first push needs no Allow for it, but a Deny stops that too.
    CreateRepository
    /// Delete a repository, or protect it from deletion.
    DeleteRepository
    /// See a repository in lists and in the catalog, and read its settings.
    DescribeRepositories
    /// Make tags immutable or mutable, and run `shoal repo two-regions`. Deleting a tag that a pattern makes
    /// immutable needs it too.
    PutImageTagMutability
    /// Set the policy of a repository.
    SetRepositoryPolicy
    /// Read the policy of a repository.
    GetRepositoryPolicy
    /// Delete the policy of a repository.
    DeleteRepositoryPolicy
    /// Check whether a repository has a layer.
    BatchCheckLayerAvailability
    /// Start the upload of a layer, or mount one from another repository.
    InitiateLayerUpload
    /// Send the bytes of a layer, or cancel its upload.
    UploadLayerPart
    /// Finish the upload of a layer.
    CompleteLayerUpload
    /// Download a layer. With `ecr:BatchGetImage`, also list the packages of an image.
    GetDownloadUrlForLayer
    /// Store a manifest, set or move a tag, and run `shoal image undo`.
    PutImage
    /// Read a manifest, and list its signatures and other attachments.
    BatchGetImage
    /// Delete images, tags and layers. Setting or ending the protection of an image needs it too.
    BatchDeleteImage
    /// List the tags and digests of a repository.
    ListImages
    /// List images with their details. Also read the events, the history and the trash of a repository.
    DescribeImages
    /// List the tags of a public repository.
    DescribeImageTags
    /// Set the lifecycle policy of a repository.
    PutLifecyclePolicy
    /// Read the lifecycle policy of a repository.
    GetLifecyclePolicy
    /// Delete the lifecycle policy of a repository.
    DeleteLifecyclePolicy
    /// Start the preview of a lifecycle policy through ECR's API.
    StartLifecyclePolicyPreview
    /// See what a lifecycle policy would delete. `shoal lifecycle set` and `shoal lifecycle run` need it too.
    GetLifecyclePolicyPreview
    /// Scan an image.
    StartImageScan
    /// Read and search the findings of scans, and run `shoal gate check`.
    DescribeImageScanFindings
    /// Set whether one repository is scanned after each push.
    PutImageScanningConfiguration
    /// Read when a repository is scanned.
    BatchGetRepositoryScanningConfiguration
    /// Read the gates and the scanning rules of a registry.
    GetRegistryScanningConfiguration
    /// Change the gates and the scanning rules of a registry.
    PutRegistryScanningConfiguration
    /// Read the replication rules of a registry.
    DescribeRegistry
    /// Change the replication rules of a registry, and manage its exports, webhooks and third-party scanners. Imports
    /// need it together with `ecr:CreatePullThroughCacheRule`.
    PutReplicationConfiguration
    /// See to which registries an image was replicated.
    DescribeImageReplicationStatus
    /// Start a backfill, which replicates the images that are older than a replication rule.
    StartReplicationBackfill
    /// Stop a backfill.
    StopReplicationBackfill
    /// Read the results of a backfill.
    DescribeReplicationBackfillResults
    /// List the backfills.
    ListReplicationBackfills
    /// Add a cache, skip a cool-down, and store logins for other registries.
    CreatePullThroughCacheRule
    /// Remove a cache.
    DeletePullThroughCacheRule
    /// List the caches and the stored logins, without their passwords.
    DescribePullThroughCacheRules
    /// Change a cache.
    UpdatePullThroughCacheRule
    /// Test whether the upstream registry of a cache responds.
    ValidatePullThroughCacheRule
    /// Set the policy of a registry. Also restore a deleted repository.
    PutRegistryPolicy
    /// Read the policy of a registry.
    GetRegistryPolicy
    /// Delete the policy of a registry.
    DeleteRegistryPolicy
    /// Add a template with the settings of new repositories, or a lifecycle policy for a pattern.
    CreateRepositoryCreationTemplate
    /// Delete a template, or the lifecycle policy of a pattern.
    DeleteRepositoryCreationTemplate
    /// List the templates, and the lifecycle policies of patterns.
    DescribeRepositoryCreationTemplates
    /// Change a template.
    UpdateRepositoryCreationTemplate
    /// Set which images the cluster signs after a push.
    PutSigningConfiguration
    /// Read the signing rules and their public keys.
    GetSigningConfiguration
    /// Delete the signing rules.
    DeleteSigningConfiguration
    /// See whether the cluster has signed an image.
    DescribeImageSigningStatus
    /// Archive an image, or restore an archived one.
    UpdateImageStorageClass
    /// Name a principal whose pulls do not change the time of an image's last pull.
    RegisterPullTimeUpdateExclusion
    /// Let the pulls of such a principal count again.
    DeregisterPullTimeUpdateExclusion
    /// List the principals whose pulls do not count.
    ListPullTimeUpdateExclusions
    /// List the attachments of an image. It is no action: it needs `ecr:BatchGetImage`.
    ListImageReferrers
    /// Read an account setting, such as `BLOB_MOUNTING`.
    GetAccountSetting
    /// Change an account setting.
    PutAccountSetting
    /// See the account's public registry.
    DescribeRegistries
    /// Read the display name of a public registry.
    GetRegistryCatalogData
    /// Set the display name of a public registry.
    PutRegistryCatalogData
    /// Read the description and the logo of a public repository.
    GetRepositoryCatalogData
    /// Set the description and the logo of a public repository.
    PutRepositoryCatalogData
    /// Set resource tags on a repository. These are labels, not the tags of images.
    TagResource
    /// Remove resource tags from a repository.
    UntagResource
    /// List the resource tags of a repository.
    ListTagsForResource
}
