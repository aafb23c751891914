//! Signing configurations, which say with which signing profiles the images of a registry are signed after a push
//! (managed signing).

use serde::Deserialize;

use crate::name::RepositoryName;
use crate::settings::{Filter, matches_wildcards};

/// Signing configuration of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SigningRules {
    signing_configuration: Configuration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
struct Configuration {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    signing_profile_arn: String,
    #[serde(default)]
    repository_filters: Vec<Filter>,
}

impl SigningRules {
    /// Parses the document that `PutSigningConfiguration` stored.
    ///
    /// # Errors
    /// The text is not a signing configuration that this release supports.
    pub fn read(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// Returns the ARNs of the signing profiles for a repository, without duplicates. A rule without filters applies to
    /// all repositories.
    ///
    /// `cache` is the prefix of the cache that has fetched the image, if one has. Anybody who may pull can make it fetch any
    /// public image, so only the filters count that begin with this prefix.
    pub fn profiles(&self, name: &RepositoryName, cache: Option<&str>) -> Vec<&str> {
        let names_cache = |filter: &str, prefix: &str| {
            filter.strip_prefix(prefix.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
        };
        let matches = |Filter { filter }: &Filter| {
            matches_wildcards(filter, name.as_str()) && cache.is_none_or(|prefix| names_cache(filter, prefix))
        };
        let applies = |rule: &&Rule| {
            (rule.repository_filters.is_empty() && cache.is_none())
                || rule.repository_filters.iter().any(matches)
        };
        let rules = self.signing_configuration.rules.iter().filter(applies);
        let mut profiles: Vec<_> = rules.map(|rule| rule.signing_profile_arn.as_str()).collect();
        profiles.sort_unstable();
        profiles.dedup();
        profiles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_is_signed_by_the_profiles_whose_filters_mean_its_whole_name() {
        let text = r#"{"signingConfiguration":{"rules":[{"signingProfileArn":"all"},
            {"signingProfileArn":"prod","repositoryFilters":[{"filter":"prod/*","filterType":"WILDCARD_MATCH"}]},
            {"signingProfileArn":"prod","repositoryFilters":[{"filter":"prod/app","filterType":"WILDCARD_MATCH"}]}]}}"#;
        let rules = SigningRules::read(text).unwrap();
        assert_eq!(rules.profiles(&"prod/app".parse().unwrap(), None), ["all", "prod"]);
        assert_eq!(rules.profiles(&"my/prod/app".parse().unwrap(), None), ["all"]);
        assert!(SigningRules::read("{}").is_err());
    }

    #[test]
    fn a_fetched_image_is_signed_only_by_the_filters_that_name_its_cache() {
        let filters = ["*", "*/app", "h*", "hub*", "hub/*", "hub/team/*", "hub/team/app", "quay/*"];
        let rule = |filter| serde_json::json!({"signingProfileArn": filter, "repositoryFilters": [{"filter": filter}]});
        let rules =
            [&filters.map(rule)[..], &[serde_json::json!({"signingProfileArn": "no filter"})]].concat();
        let text = serde_json::json!({"signingConfiguration": {"rules": rules}}).to_string();
        let (rules, name) = (SigningRules::read(&text).unwrap(), "hub/team/app".parse().unwrap());
        assert_eq!(rules.profiles(&name, None).len(), 8);
        assert_eq!(rules.profiles(&name, Some("hub")), ["hub/*", "hub/team/*", "hub/team/app"]);
        assert_eq!(rules.profiles(&name, Some("hub/team/")), ["hub/team/*", "hub/team/app"]);
        assert!(rules.profiles(&name, Some(crate::settings::ROOT)).is_empty());
    }
}
