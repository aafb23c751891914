//! Warnings about policy statements that are valid, but probably a mistake.

use derive_more::Display;

use crate::policy::condition::{Comparison, Condition, Quantifier};
use crate::policy::key::ConditionKey;
use crate::policy::principal::PrincipalName;
use crate::policy::{Effect, Element, Policy, Statement};

/// Risk in a valid policy (IAM user guide, "Policy validation").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
pub enum Warning {
    /// `Allow` with `NotAction` also allows actions that are added in the future.
    #[display("Allow with NotAction allows all other actions, also future ones")]
    AllowNotAction,
    /// `Allow` with `NotPrincipal` allows everyone else, including anonymous callers.
    #[display("Allow with NotPrincipal allows everyone else, also anonymously")]
    AllowNotPrincipal,
    /// `Deny` with `NotPrincipal` exempts exactly the named principals, but not the users of a named account or the
    /// sessions of a named role.
    #[display("Deny with NotPrincipal denies all but exactly the principals it names")]
    DenyNotPrincipal,
    /// `Allow` with `NotResource` also allows resources that are added in the future.
    #[display("Allow with NotResource allows all other resources, also future ones")]
    AllowNotResource,
    /// `Deny` with `NotResource` also denies actions without a resource, such as logging in.
    #[display("Deny with NotResource also denies actions without a resource")]
    DenyNotResource,
    /// `Allow` for everyone without a condition includes anonymous callers.
    #[display("Principal * without a condition allows everyone, also anonymously")]
    AllowEveryone,
    /// `Allow` with `ForAllValues` also matches requests without any value. A `Null` condition with `false` excludes
    /// these.
    #[display("ForAllValues is met by requests without the key")]
    AllowForAllValues,
    /// A condition on a key with several values lacks `ForAnyValue` or `ForAllValues`.
    #[display("a key with many values needs ForAnyValue or ForAllValues")]
    NoQuantifier,
    /// A condition on `shoal:ImageTag` also keeps out the requests of a pull or push that have no tag.
    #[display(
        "layers and requests by digest have no shoal:ImageTag, so this condition makes pulls or pushes fail: in an \
         Allow use an operator such as StringLikeIfExists, in a Deny add \"Null\": {{\"shoal:ImageTag\": false}}"
    )]
    BlocksRequestsWithoutTag,
}

/// Actions that clients need without a tag. Even a pull by tag reads manifests by digest.
const ACTIONS_WITHOUT_TAG: [&str; 3] =
    ["ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer", "ecr:InitiateLayerUpload"];

impl Policy {
    /// Returns the index of each risky statement, from 0, with the warning.
    pub fn warnings(&self) -> Vec<(usize, Warning)> {
        let numbered = self.statements.iter().enumerate();
        numbered
            .flat_map(|(index, statement)| {
                statement_warnings(statement).into_iter().map(move |warning| (index, warning))
            })
            .collect()
    }
}

fn statement_warnings(statement: &Statement) -> Vec<Warning> {
    // An omitted element matches everything, which is the same as an empty negation.
    fn negated<T>(element: &Element<T>) -> bool {
        matches!(element, Element::AllBut(entries) if !entries.is_empty())
    }
    let allows = statement.effect == Effect::Allow;
    let everyone =
        matches!(&statement.principals, Element::Only(names) if names.contains(&PrincipalName::Everyone));
    let conditions = &statement.conditions;
    let has_all = conditions.iter().any(|condition| condition.operator.quantifier == Quantifier::All);
    let lacks_quantifier = conditions.iter().any(|condition| {
        condition.key.has_many_values()
            && condition.operator.quantifier == Quantifier::Single
            && !matches!(condition.comparison, Comparison::Absent(_))
    });
    [
        (allows && negated(&statement.actions), Warning::AllowNotAction),
        (allows && negated(&statement.principals), Warning::AllowNotPrincipal),
        (!allows && negated(&statement.principals), Warning::DenyNotPrincipal),
        (allows && negated(&statement.resources), Warning::AllowNotResource),
        (!allows && negated(&statement.resources), Warning::DenyNotResource),
        (allows && everyone && conditions.is_empty(), Warning::AllowEveryone),
        (allows && has_all, Warning::AllowForAllValues),
        (lacks_quantifier, Warning::NoQuantifier),
        (blocks_requests_without_tag(statement), Warning::BlocksRequestsWithoutTag),
    ]
    .into_iter()
    .filter_map(|(applies, warning)| applies.then_some(warning))
    .collect()
}

fn blocks_requests_without_tag(statement: &Statement) -> bool {
    let on_tag = || statement.conditions.iter().filter(|condition| condition.key == ConditionKey::ImageTag);
    // An author who tests for `Null` has thought of these requests.
    if on_tag().next().is_none()
        || on_tag().any(|condition| matches!(condition.comparison, Comparison::Absent(_)))
    {
        return false;
    }
    let mut actions = ACTIONS_WITHOUT_TAG.iter().filter_map(|action| action.parse().ok());
    on_tag().all(Condition::is_met_without_value) == (statement.effect == Effect::Deny)
        && actions.any(|action| statement.actions.matches(|pattern| pattern.matches(&action)))
}
