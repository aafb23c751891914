//! Replications whose deletions the other account does not accept.

use proto::identity::RegistryId;

use super::problem::{Problem, ProblemKind};
use crate::key::RepositoryId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeniedDeletions {
    pub from: RegistryId,
    /// One of the repositories concerned.
    pub to: RepositoryId,
}

pub(super) fn denied_deletions(
    DeniedDeletions { from, to: RepositoryId { registry: to, name } }: &DeniedDeletions,
) -> Problem {
    Problem {
        kind: ProblemKind::DeletionsDenied,
        subject: Some(format!("replication/{from}/{to}")),
        since_ms: None,
        summary: format!(
            "the policy of {to} does not allow ecr:ReplicateImageDelete to {from}, for example in {name}"
        ),
        effect: "Images that are deleted in the source stay in the replica.".to_owned(),
        remedy: format!(
            "Turn deleteReplication off, or let the account {} add that action with put-registry-policy. It sees its policy with:",
            to.account
        ),
        command: format!("aws ecr get-registry-policy --region {}", to.region),
    }
}
