//! Reasons why an operation fails. Each API has one table that turns them into its responses.

use std::fmt::Display;

use auth::AuthError;
use auth::actor::{AccessError, MissingPermission};
use cluster::documents::{Conflict, DocumentError, DocumentRefusal};
use cluster::{ProposeError, ReadError, StorageError};
use cluster_core::command::{Limit, PrincipalRefusal, RepositoryRefusal, ResourceKind};
use cluster_core::record::RegistryDocument;
use cluster_core::state::StateError;
use member::keyring::KeyringError;
use member::secrets::SecretsError;
use node_core::images::ImageError;
use proto::lifecycle::LifecyclePolicyError;
use proto::name::RepositoryName;
use proto::settings::DocumentId;
use runtime::telemetry::log::error_chain;
use store::RegistryError;
use store::credential::CredentialError;
use upstream::advice;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The message of each says what was wrong and what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("user or password is wrong or missing")]
    LoginNeeded,
    /// The login is right, but not accepted here.
    #[error("{0}")]
    LoginRefused(String),
    #[error(transparent)]
    Denied(Box<MissingPermission>),
    #[error("too many wrong passwords: wait")]
    Throttled,
    #[error("{0}")]
    NotFound(&'static str),
    /// Like `NotFound`, with a message that names what was probably meant.
    #[error("{0}")]
    NotFoundWithHint(String),
    #[error("there is no such repository: `shoal repo list` shows all")]
    NoRepository,
    #[error("there is no such image, or it cannot be pulled")]
    NoImage,
    #[error("the image was not scanned: scan it with `shoal scan run`")]
    NotScanned,
    #[error("the repository {name} {}", repository_obstacle(*.refusal))]
    Repository { name: RepositoryName, refusal: RepositoryRefusal },
    #[error("{}", document_message(*.refusal, .noun))]
    Document { kind: RegistryDocument, noun: &'static str, id: DocumentId, refusal: DocumentRefusal },
    #[error("the lifecycle policy is not valid: {0}")]
    LifecyclePolicy(#[from] LifecyclePolicyError),
    /// The message names the quota and how to raise it.
    #[error("{0}")]
    OverQuota(String),
    /// A member of a document in ECR's format is wrong.
    #[error("{member}: {reason}")]
    InvalidMember { member: &'static str, reason: String },
    /// The input is wrong, whatever the state is.
    #[error("{0}")]
    Invalid(String),
    /// The state does not allow the operation now.
    #[error("{0}")]
    Conflict(String),
    /// The same operation may succeed later.
    #[error("{0}")]
    Unavailable(&'static str),
}

fn document_message(refusal: DocumentRefusal, noun: &str) -> String {
    use DocumentRefusal::{Changed, Exists, LimitReached, NotFound, NotSupportedYet, TooLong, Unreadable};
    match refusal {
        Exists => format!("this {noun} exists already: remove it first, or choose another name"),
        NotFound => format!("there is no such {noun}"),
        TooLong => format!("the {noun} is too long: remove what it no longer needs"),
        LimitReached => format!("the quota allows no further {noun}: see `shoal quota list`"),
        Changed => format!("another request has changed the {noun} meanwhile: try again"),
        Unreadable => format!("a newer release has written this {noun}: remove it first"),
        NotSupportedYet => {
            format!("some nodes cannot store a {noun}: update those that `shoal status` names")
        }
    }
}

impl Conflict for Error {
    fn is_conflict(&self) -> bool {
        matches!(self, Self::Document { refusal: DocumentRefusal::Changed, .. })
    }
}

fn repository_obstacle(refusal: RepositoryRefusal) -> &'static str {
    match refusal {
        RepositoryRefusal::Exists => "exists already",
        RepositoryRefusal::NotEmpty => {
            "has images: delete them first, or use force=true to delete everything"
        }
        RepositoryRefusal::Protected => {
            "or an image in it is protected from deletion: end the protection with `shoal image unprotect`"
        }
        RepositoryRefusal::TooManyTags => "has too many resource tags: remove some first",
        RepositoryRefusal::DocumentNotFound => "has no such policy",
        _ => "cannot be changed now: try again",
    }
}

/// Error for a response of the state machine that does not fit the proposed command.
pub(crate) const UNEXPECTED_RESPONSE: Error = Error::Unavailable("unexpected response of the state machine");

impl Error {
    pub fn invalid(error: impl Display) -> Self {
        Self::Invalid(error.to_string())
    }

    pub fn conflict(obstacle: impl Display) -> Self {
        Self::Conflict(obstacle.to_string())
    }

    pub(crate) fn invalid_member(member: &'static str, reason: impl Display) -> Self {
        Self::InvalidMember { member, reason: reason.to_string() }
    }

    pub(crate) fn at_edge() -> Self {
        Self::conflict("this node is an edge: send the request to a full node")
    }
}

impl From<ImageError> for Error {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Access(error) => error.into(),
            ImageError::NotFound | ImageError::MayNotFetch => Self::NoImage,
            ImageError::CutOff(_) => Self::Unavailable("this edge cannot reach the cluster"),
            ImageError::TooMany(refusal) => Self::invalid(refusal),
            ImageError::Upstream { source, has_login } => Self::Conflict(advice(&source, has_login)),
            ImageError::Gate(decision) => Self::conflict(decision),
            ImageError::Recalled(recalled) => Self::conflict(recalled),
            ImageError::Registry(error) => error.into(),
        }
    }
}

impl From<AuthError> for Error {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Unavailable(_) | AuthError::ProviderDown(_) => {
                Self::Unavailable("logins cannot be checked now")
            }
            AuthError::NoAuthority(reason) => Self::Unavailable(reason.message()),
            AuthError::InvalidAtEdge
            | AuthError::Disabled
            | AuthError::PasswordExpired
            | AuthError::NoLongerValid
            | AuthError::OtherUser(_)
            | AuthError::NoToken
            | AuthError::ShortLived(_)
            | AuthError::ProviderToken(_) => Self::LoginRefused(error.to_string()),
            AuthError::Throttled => Self::Throttled,
            _ => Self::LoginNeeded,
        }
    }
}

impl From<AccessError> for Error {
    fn from(error: AccessError) -> Self {
        match error {
            AccessError::LoginNeeded => Self::LoginNeeded,
            AccessError::Denied(missing) => Self::Denied(missing),
            AccessError::Read(error) => error.into(),
            AccessError::UnknownAction(error) => Self::invalid(error),
        }
    }
}

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::NotCreated | RegistryError::Recalled(_) => Self::conflict(error),
            RegistryError::OverQuota(_) => Self::OverQuota(error.to_string()),
            RegistryError::Read(error) => error.into(),
            RegistryError::Fetch(error) => {
                tracing::warn!(reason = %error_chain(&error), "cannot fetch a blob");
                Self::Unavailable(
                    "neither a node nor a bucket sends a blob that this needs: `shoal status` shows why",
                )
            }
            RegistryError::TooFewCopies { .. } => {
                Self::Unavailable("too few nodes can store a copy of a layer: `shoal status` shows why")
            }
            error => {
                tracing::warn!(reason = %error_chain(&error), "request failed");
                Self::Unavailable("the change may not have been committed: is a majority of the voters up?")
            }
        }
    }
}

impl From<PrincipalRefusal> for Error {
    fn from(refusal: PrincipalRefusal) -> Self {
        match refusal {
            PrincipalRefusal::NotFound(kind) => Self::NotFound(not_found_message(kind)),
            PrincipalRefusal::Exists(kind) => {
                let kind = kind_name(kind);
                Self::Conflict(format!(
                    "this {kind} exists already: choose another name, or change that {kind}"
                ))
            }
            PrincipalRefusal::InUse(ResourceKind::User) => {
                Self::conflict("the group still has users: remove them first with `shoal user leave`")
            }
            PrincipalRefusal::InUse(kind) => Self::Conflict(format!(
                "there is still this: {}. Remove it first, or use --force to delete everything",
                kind_name(kind)
            )),
            PrincipalRefusal::LimitExceeded(limit) => Self::Conflict(limit_message(limit)),
            PrincipalRefusal::Changed => {
                Self::conflict("another request has changed it meanwhile: try again")
            }
        }
    }
}

fn kind_name(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Account => "account",
        ResourceKind::User => "user",
        ResourceKind::Group => "group",
        ResourceKind::Role => "role",
        ResourceKind::Policy => "policy",
        ResourceKind::AccessKey => "access key",
        ResourceKind::RobotToken => "robot token",
        ResourceKind::Password => "password",
    }
}

fn not_found_message(kind: ResourceKind) -> &'static str {
    match kind {
        ResourceKind::Account => "there is no such account",
        ResourceKind::User => "there is no such user",
        ResourceKind::Group => "there is no such group",
        ResourceKind::Role => "there is no such role",
        ResourceKind::Policy => "there is no such policy",
        ResourceKind::AccessKey => "there is no such access key",
        ResourceKind::RobotToken => "there is no such robot token",
        ResourceKind::Password => "there is no password",
    }
}

fn limit_message(limit: Limit) -> String {
    let what = match limit {
        Limit::Text => "bytes of one text",
        Limit::Users => "users of an account",
        Limit::Groups => "groups of an account",
        Limit::Roles => "roles of an account",
        Limit::GroupsOfUser => "groups of a user",
        Limit::Policies => "policies of one principal",
        Limit::PolicyBytes => "bytes of the policies of one principal",
        Limit::TrustPolicyBytes => "bytes of a trust policy",
        Limit::SessionSeconds => "seconds of a session (at least 900)",
        Limit::AccessKeys => "access keys of one principal (delete one first)",
        Limit::RobotTokens => "robot tokens of an account",
        Limit::RobotTokensOfOwner => "robot tokens of one user or team",
        Limit::TokenPolicyBytes => "bytes of a robot token's policy",
        Limit::RevokedTokens => "revoked authorization tokens",
    };
    format!("{what}: at most {}", limit.max_value())
}

impl From<CredentialError> for Error {
    fn from(error: CredentialError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "secret not encrypted");
        Self::Unavailable("the secret cannot be encrypted now: is a majority of the voters up?")
    }
}

/// For documents that are no settings, and so have no name for users.
impl From<DocumentError> for Error {
    fn from(error: DocumentError) -> Self {
        match error {
            DocumentError::Refused(refusal) => Self::conflict(refusal),
            DocumentError::Read(error) => error.into(),
            DocumentError::Propose(error) => error.into(),
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "request failed");
        Self::Unavailable("the metadata cannot be read just now: is a majority of the voters up?")
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "request failed");
        Self::Unavailable("the change may not have been committed: is a majority of the voters up?")
    }
}

impl From<SecretsError> for Error {
    fn from(error: SecretsError) -> Self {
        tracing::warn!(reason = %error_chain(&error), "request failed");
        match error {
            SecretsError::Edge => Self::at_edge(),
            SecretsError::Keyring(KeyringError::TooManyKeys) => Self::conflict(
                "the nodes have 64 encryption keys: upgrade all nodes and edges, and rotate again. The oldest key that no \
                     secret needs then makes room",
            ),
            _ => Self::Unavailable("secrets cannot be encrypted just now: is a majority of the voters up?"),
        }
    }
}

impl From<StateError<StorageError>> for Error {
    fn from(error: StateError<StorageError>) -> Self {
        ReadError::from(error).into()
    }
}
