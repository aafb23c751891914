//! Errors of policies, in IAM's words where these are known.

use crate::arn::ArnError;
use crate::policy::MAX_POLICY;
use crate::policy::action::ActionError;
use crate::policy::condition::ConditionError;
use crate::policy::pattern::PatternError;

/// Reason why a policy is refused. Clients of ECR's API see only
/// [`PolicyKind::refusal`](crate::policy::PolicyKind::refusal).
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    #[error("a policy may have at most {MAX_POLICY} characters")]
    TooLong,
    /// The document is not strict JSON, or nested more than [`MAX_DEPTH`](crate::policy::MAX_DEPTH) levels. The source
    /// is the parser's message.
    #[error("Syntax errors in policy.")]
    Json(#[from] serde_json::Error),
    #[error("unknown member {0:?} in the policy")]
    Member(String),
    #[error("Version must be 2012-10-17 or 2008-10-17")]
    Version,
    #[error("Missing required field Statement")]
    NoStatement,
    /// Two statements in the policy of an identity have the same id.
    #[error("Statement IDs (SID) in a single policy must be unique.")]
    SameSid,
    #[error("statement {number}")]
    Statement {
        /// Index of the statement, from 0.
        number: usize,
        #[source]
        reason: StatementError,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    #[error("{0} has the wrong type")]
    Type(&'static str),
    #[error("unknown member {0:?} in a statement")]
    Member(String),
    /// A required element is missing, in its plain and its negated form.
    #[error("Missing required field {0}")]
    Missing(&'static str),
    /// The statement has both the plain and the negated form of an element.
    #[error("{0} and its negated form exclude each other")]
    Both(&'static str),
    #[error("{0} is empty")]
    Empty(&'static str),
    /// The policy of an identity must not name principals.
    #[error("Policy document should not specify a principal.")]
    Principals,
    /// The trust policy of a role must not name resources.
    #[error("Has prohibited field Resource")]
    Resources,
    #[error("Effect must be Allow or Deny")]
    Effect,
    /// IAM accepts only letters and digits in a statement id.
    #[error("Statement IDs (SID) must be alpha-numeric.")]
    Sid,
    #[error("a Federated principal is written arn:aws:iam::ACCOUNT:oidc-provider/NAME")]
    Provider,
    /// Everybody can get a token with any audience from a shared issuer such as GitHub.
    #[error(
        "a statement that trusts {0} must demand a value of a claim other than aud, such as \
         \"StringEquals\": {{\"{0}:sub\": …}}"
    )]
    NoClaim(String),
    #[error("ForAllValues is also true for a token without the claim: use ForAnyValue, or no prefix")]
    ForAllClaims,
    #[error(transparent)]
    Principal(#[from] ArnError),
    #[error(transparent)]
    Action(#[from] ActionError),
    #[error(transparent)]
    Resource(#[from] PatternError),
    #[error(transparent)]
    Condition(#[from] ConditionError),
}
