//! Tokens that read one layer without any other credential, as ECR's `GetDownloadUrlForLayer` returns them.

use cluster_core::key::RepositoryId;
use macros::boxed;
use proto::digest::Digest;
use proto::identity::RegistryId;

use crate::Authenticator;
use crate::claims::{Claims, Requester};
use crate::client_info::ClientInfo;
use crate::error::AuthError;
use crate::identity::{AuthMethod, Identity};
use crate::token::{TokenError, Tokens};

/// Audience of tokens that read one layer (`GetDownloadUrlForLayer`).
const DOWNLOAD_AUDIENCE: &str = "shoal-download";
/// Lifetime of an address from `GetDownloadUrlForLayer`, in seconds.
const DOWNLOAD_SECONDS: u64 = 3600;

/// A download token that is still valid.
pub struct Download {
    pub repository: RepositoryId,
    pub digest: Digest,
    /// The caller that asked for the token, and its connection then. It must still be allowed to read the blob.
    pub requester: (Identity, ClientInfo),
}

impl Tokens {
    /// Issues a token with which anyone can read one blob of one repository for [`DOWNLOAD_SECONDS`]. It ends with the
    /// login of `identity`.
    pub fn issue_download(
        &self,
        identity: &Identity,
        client: ClientInfo,
        repository: &RepositoryId,
        digest: &Digest,
    ) -> Result<String, TokenError> {
        let claims = self.claims_for(
            identity,
            DOWNLOAD_AUDIENCE,
            DOWNLOAD_SECONDS,
            identity.basis.index.unwrap_or(0),
        )?;
        let requester =
            Some(Requester { caller: claims.sub.clone(), address: client.address, tls: client.tls });
        self.sign(&Claims {
            sub: format!("{}/{}@{digest}", repository.registry, repository.name),
            requester,
            ..claims
        })
    }
}

impl Authenticator {
    /// Verifies a token of [`Tokens::issue_download`], which `client` has sent.
    #[boxed]
    pub async fn verify_download(&self, token: &str, client: ClientInfo) -> Result<Download, AuthError> {
        self.authority.check().await?;
        let claims = self.tokens.verify_claims(&self.metadata.read_local()?, token, DOWNLOAD_AUDIENCE)?;
        let (repository, digest) = parse_subject(&claims.sub).ok_or(AuthError::ForeignToken)?;
        let reader = self.state_of(&claims).await?;
        let &Requester { address, tls, .. } = claims.requester.as_ref().ok_or(AuthError::ForeignToken)?;
        let identity = self.tokens.login(&reader, &claims, AuthMethod::Token)?;
        Ok(Download { repository, digest, requester: (identity, ClientInfo { address, tls, ..client }) })
    }
}

/// Parses `<account>/<region>/<name>@<digest>`.
fn parse_subject(subject: &str) -> Option<(RepositoryId, Digest)> {
    let (repository, digest) = subject.split_once('@')?;
    let (account, rest) = repository.split_once('/')?;
    let (region, name) = rest.split_once('/')?;
    let registry = RegistryId { account: account.parse().ok()?, region: region.parse().ok()? };
    Some((RepositoryId { registry, name: name.parse().ok()? }, digest.parse().ok()?))
}
