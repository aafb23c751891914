//! Reasons why credentials are rejected.

use cluster::{ReadError, StorageError};
use cluster_core::state::StateError;
use member::authority::NoAuthority;

use crate::provider_keys::SignatureError;
use crate::web_identity::WebIdentityError;

/// Reasons why credentials were rejected. Clients show these texts to their users.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    /// Unknown users and wrong passwords have the same message, so that nobody learns which users exist.
    #[error("unknown user or wrong password")]
    Invalid,
    /// Replaces `Invalid` for all user names at an edge that lacks some password hashes.
    #[error(
        "unknown user or wrong password, or this edge does not know the password: it knows only those of users with a permission for its repositories, and those of administrators only if its join token had --admin-passwords"
    )]
    InvalidAtEdge,
    /// The user name is the id of an access key, and no user has that name and password.
    #[error("an access key is no password: log in as AWS with what `aws ecr get-login-password` prints")]
    AccessKey,
    #[error("the token was not issued by this cluster for this registry")]
    ForeignToken,
    /// The token expired or was revoked, or its owner was deleted or got another password.
    #[error("the login has expired or was revoked: log in again")]
    NoLongerValid,
    /// The cluster's time was set back since the token was issued, or the issuing node's clock is ahead.
    #[error("the token is dated in the future: log in again, and check the clocks with `shoal time show`")]
    FromFuture,
    /// The password is right.
    #[error("this user is disabled: an administrator enables it with `shoal user enable`")]
    Disabled,
    /// The password is right.
    #[error(
        "this password has expired, because its user has not signed in through the provider for 90 days: sign in there, for example with `shoal login`"
    )]
    PasswordExpired,
    #[error(transparent)]
    NoAuthority(#[from] NoAuthority),
    #[error("the token belongs to {0}: log in with that user name")]
    OtherUser(String),
    #[error("the code is wrong, or older than a minute: run `shoal login` again")]
    InvalidCode,
    #[error("a role needs an OIDC token or a sign-in token as its password")]
    NoToken,
    /// An error at the login is better than one at the push after a long build.
    #[error(
        "the token is valid for only {0} s, which may not last until the push: exchange it at /token with \
         grant_type=urn:ietf:params:oauth:grant-type:token-exchange, as `shoal grant` shows"
    )]
    ShortLived(u64),
    #[error(transparent)]
    ProviderToken(Box<WebIdentityError>),
    /// A provider token cannot be judged, since its key is new and the provider is down.
    #[error("{0}")]
    ProviderDown(String),
    /// Too many wrong passwords for this user from this address.
    #[error("too many wrong passwords: try again in a few seconds")]
    Throttled,
    /// The state cannot be read.
    #[error("credentials cannot be checked now")]
    Unavailable(#[from] ReadError),
}

impl From<StateError<StorageError>> for AuthError {
    fn from(error: StateError<StorageError>) -> Self {
        Self::Unavailable(error.into())
    }
}

impl From<WebIdentityError> for AuthError {
    fn from(error: WebIdentityError) -> Self {
        match error {
            WebIdentityError::Signature(SignatureError::Unavailable(error)) => Self::Unavailable(error),
            WebIdentityError::Signature(SignatureError::Unreachable(_)) => {
                Self::ProviderDown(error.to_string())
            }
            error => Self::ProviderToken(Box::new(error)),
        }
    }
}
