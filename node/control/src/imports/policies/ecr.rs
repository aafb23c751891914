//! Translates the settings of a repository of Amazon ECR. They mean the same here, except for their principals.

use outgoing::source::ecr::Repository;
use proto::settings::Mutability;
use serde_json::Value;

use super::setting::{Setting, Translation};

pub(super) struct RepositorySettings {
    pub(super) repository: Repository,
    pub(super) lifecycle_policy: Option<String>,
    pub(super) policy: Option<String>,
}

/// Translates the settings for the repository `local`. `exists` tells whether a principal of a policy exists here.
pub(super) fn translate(
    settings: RepositorySettings,
    local: &str,
    exists: impl Fn(&str) -> bool,
    translation: &mut Translation,
) {
    let RepositorySettings { repository, lifecycle_policy, policy } = settings;
    let filters =
        repository.exclusions.iter().map(|exclusion| exclusion.filter.parse()).collect::<Result<_, _>>();
    match filters.and_then(|filters| {
        Mutability::from_name(repository.mutability.as_deref().unwrap_or("MUTABLE"), filters)
    }) {
        Ok(mutability) if mutability == Mutability::default() => {}
        Ok(mutability) => translation.add(local, Setting::Mutability(mutability)),
        Err(error) => translation.skip(local, format!("tags stay mutable, because {error}")),
    }
    translation.add_retention(local, Ok(lifecycle_policy));
    let Some(policy) = policy else { return };
    let document: Value = serde_json::from_str(&policy).unwrap_or_default();
    let statements = one_or_many(&document["Statement"]);
    let allows_all = |statement: &&Value| {
        statement["Effect"] == "Allow"
            && (statement.get("NotPrincipal").is_some() || principals(statement).contains(&"*"))
    };
    if statements.iter().any(allows_all) {
        return translation.skip(
            local,
            "no policy, because its principal * would include anonymous clients here, and does not in ECR",
        );
    }
    for principal in statements
        .into_iter()
        .flat_map(principals)
        .filter(|principal| *principal != "*" && !exists(principal))
    {
        translation.skip(
            local,
            format!("its policy names {principal}, which does not exist here: use `shoal grant`"),
        );
    }
    translation.add(local, Setting::Policy(policy));
}

fn one_or_many(value: &Value) -> Vec<&Value> {
    value.as_array().map_or_else(|| vec![value], |list| list.iter().collect())
}

fn principals(statement: &Value) -> Vec<&str> {
    let by_kind = match &statement["Principal"] {
        Value::Object(kinds) => kinds.values().collect(),
        other => vec![other],
    };
    by_kind.into_iter().flat_map(one_or_many).filter_map(Value::as_str).collect()
}
