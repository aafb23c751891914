//! Access tokens with which third-party scanners pull images.

use cluster_core::access::Caller;
use cluster_core::key::RepositoryId;

use crate::claims::Claims;
use crate::scope::Grant;
use crate::token::{SERVICE, TokenError, Tokens};

/// Lifetime of a scanner's token, in seconds. The scanner may have other images to scan first.
const LIFETIME_SECONDS: u64 = 3600;

impl Tokens {
    /// Issues an access token for pulls from one repository. It can also pull images that a gate refuses. `index` is a
    /// log index: a revocation after it also revokes this token (see [`Tokens::issue`]).
    pub fn issue_scan(&self, repository: &RepositoryId, index: u64) -> Result<String, TokenError> {
        let caller = Caller::Root(repository.registry.account.clone());
        let scope = format!("repository:{}:pull", repository.name);
        let access = Grant::intersect([scope.as_str()].into_iter(), |_, _| true);
        let registry = Some(repository.registry.to_string());
        self.sign(&Claims {
            access,
            registry,
            scans: true,
            index,
            ..self.new_claims(&caller, SERVICE, LIFETIME_SECONDS)?
        })
    }
}
