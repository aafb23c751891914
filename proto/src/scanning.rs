//! Scanning configurations, which say when the images of a registry's repositories are scanned.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::name::RepositoryName;
use crate::settings::{Filter, matches_wildcards};

/// Maximum number of filters of a rule in ECR's API.
const MAX_FILTERS: usize = 100;
/// Maximum length of a filter in ECR's API, in bytes.
const MAX_FILTER: usize = 255;

/// Extent of the scans of a registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ScanType {
    /// Scans packages of the operating system.
    #[default]
    Basic,
    /// Also scans packages of programming languages, and scans again when there are new advisories.
    Enhanced,
}

/// Frequency with which images of a repository are scanned, the lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Frequency {
    /// Images are scanned only on request.
    #[serde(rename = "MANUAL")]
    Manual,
    /// Images are scanned after each push.
    #[serde(rename = "SCAN_ON_PUSH")]
    OnPush,
    /// Images are scanned after each push, and when there are new advisories.
    #[serde(rename = "CONTINUOUS_SCAN")]
    Continuous,
}

impl Frequency {
    /// Returns the name in ECR's API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Manual => "MANUAL",
            Self::OnPush => "SCAN_ON_PUSH",
            Self::Continuous => "CONTINUOUS_SCAN",
        }
    }
}

/// Scanning configuration of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScanRules {
    pub scan_type: ScanType,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    scan_frequency: Frequency,
    #[serde(default)]
    repository_filters: Vec<Filter>,
}

/// Matches the whole name if the filter contains `*`, and any part of the name otherwise.
fn matches(Filter { filter }: &Filter, name: &RepositoryName) -> bool {
    if filter.contains('*') {
        matches_wildcards(filter, name.as_str())
    } else {
        name.as_str().contains(filter.as_str())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the stored scanning configuration is not valid")]
pub struct ScanRulesError(#[from] serde_json::Error);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScanFilterError {
    #[error(
        "a pattern looks like a repository name in lower case, such as team/*; * matches any run of characters"
    )]
    Invalid,
    #[error(
        "a registry has at most {MAX_FILTERS} patterns for scans after a push: use one that matches more"
    )]
    TooMany,
}

/// Returns whether ECR's API accepts a filter: words of letters, digits and `*`, with single separators between them.
fn is_filter(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'*';
    let mut words = text.split(['.', '_', '-', '/']);
    text.len() <= MAX_FILTER && words.all(|word| !word.is_empty() && word.bytes().all(is_allowed))
}

impl Rule {
    fn scans_on_push(&self) -> bool {
        self.scan_frequency >= Frequency::OnPush
    }
}

impl ScanRules {
    /// Parses the document that `PutRegistryScanningConfiguration` stored.
    ///
    /// # Errors
    /// The text is not a scanning configuration.
    pub fn read(text: &str) -> Result<Self, ScanRulesError> {
        Ok(serde_json::from_str(text)?)
    }

    /// Formats the configuration as `PutRegistryScanningConfiguration` stores it.
    pub fn to_text(&self) -> String {
        let format_rule = |rule: &Rule| {
            let filters = rule.repository_filters.iter();
            let filters = filters.map(|filter| json!({"filter": filter.filter, "filterType": "WILDCARD"}));
            let filters: Vec<Value> = filters.collect();
            json!({"scanFrequency": rule.scan_frequency.as_str(), "repositoryFilters": filters})
        };
        let rules: Vec<Value> = self.rules.iter().map(format_rule).collect();
        json!({"scanType": self.scan_type, "rules": rules}).to_string()
    }

    /// Returns the filters of the repositories whose images are scanned after each push.
    pub fn push_filters(&self) -> Vec<&str> {
        let rules = self.rules.iter().filter(|rule| rule.scans_on_push());
        rules.flat_map(|rule| &rule.repository_filters).map(|filter| filter.filter.as_str()).collect()
    }

    /// Lets images of the repositories that match `filter` be scanned after each push.
    ///
    /// # Errors
    /// ECR's API would refuse the filter, or there are too many.
    pub fn add_push_filter(&mut self, filter: &str) -> Result<(), ScanFilterError> {
        if !is_filter(filter) {
            return Err(ScanFilterError::Invalid);
        }
        if self.push_filters().contains(&filter) {
            return Ok(());
        }
        if self.push_filters().len() >= MAX_FILTERS {
            return Err(ScanFilterError::TooMany);
        }
        let filter = Filter { filter: filter.to_owned() };
        match self.rules.iter().position(|rule| rule.scan_frequency == Frequency::OnPush) {
            Some(position) => self.rules[position].repository_filters.push(filter),
            None => {
                self.rules.push(Rule { scan_frequency: Frequency::OnPush, repository_filters: vec![filter] });
            }
        }
        Ok(())
    }

    /// Removes a filter that [`Self::push_filters`] returns. Returns whether there was one.
    pub fn remove_push_filter(&mut self, filter: &str) -> bool {
        let is_known = self.push_filters().contains(&filter);
        for rule in self.rules.iter_mut().filter(|rule| rule.scans_on_push()) {
            rule.repository_filters.retain(|known| known.filter != filter);
        }
        self.rules.retain(|rule| !rule.repository_filters.is_empty());
        is_known
    }

    /// Returns how often images of a repository are scanned, and the filters that match it. `scans_on_push` is the
    /// setting of the repository itself, which applies if no rule matches and the scan type is basic.
    pub fn frequency(&self, name: &RepositoryName, scans_on_push: bool) -> (Frequency, Vec<&str>) {
        let matching = |rule: &&Rule| rule.repository_filters.iter().any(|filter| matches(filter, name));
        let rule = self.rules.iter().filter(matching).max_by_key(|rule| rule.scan_frequency);
        match rule {
            Some(rule) => {
                let filters = rule.repository_filters.iter().filter(|filter| matches(filter, name));
                (rule.scan_frequency, filters.map(|filter| filter.filter.as_str()).collect())
            }
            None if scans_on_push && self.scan_type == ScanType::Basic => (Frequency::OnPush, Vec::new()),
            None => (Frequency::Manual, Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(scan_type: &str, rules: &[(&str, &str)]) -> ScanRules {
        let rules: Vec<String> = rules
            .iter()
            .map(|(frequency, filter)| {
                format!(
                    r#"{{"scanFrequency":"{frequency}","repositoryFilters":[{{"filter":"{filter}","filterType":"WILDCARD"}}]}}"#
                )
            })
            .collect();
        let text = format!(r#"{{"scanType":"{scan_type}","rules":[{}]}}"#, rules.join(","));
        ScanRules::read(&text).expect("a configuration")
    }

    #[test]
    fn a_filter_without_a_star_is_a_part_of_a_name() {
        let names = ["team", "my-team", "team-a", "my-team-a", "teama"];
        for (filter, matching) in [
            ("team", &names[..]),
            ("*team", &["team", "my-team"]),
            ("team*", &["team", "team-a", "teama"]),
            ("*team*", &names),
            ("team*a", &["team-a", "teama"]),
        ] {
            let rules = rules("BASIC", &[("SCAN_ON_PUSH", filter)]);
            let scans =
                |name: &&str| rules.frequency(&name.parse().expect("a name"), false).0 == Frequency::OnPush;
            let found: Vec<&str> = names.into_iter().filter(scans).collect();
            assert_eq!(found, matching, "{filter}");
        }
    }

    #[test]
    fn filters_are_added_once_and_removed_without_a_trace() {
        let mut changed = rules("ENHANCED", &[("CONTINUOUS_SCAN", "prod/*")]);
        let before = changed.clone();
        for filter in ["team/*", "*", "team/*", "prod/*"] {
            assert_eq!(changed.add_push_filter(filter), Ok(()), "{filter}");
        }
        assert_eq!(changed.push_filters(), ["prod/*", "team/*", "*"]);
        assert_eq!(ScanRules::read(&changed.to_text()).expect("a configuration"), changed);
        assert!(changed.remove_push_filter("team/*") && changed.remove_push_filter("*"));
        assert!(!changed.remove_push_filter("team/*"));
        assert_eq!(changed, before);
        for filter in ["", "/", "Team/*", "team//*", "team/", "-*", "a b*", &"a".repeat(256)] {
            assert_eq!(changed.add_push_filter(filter), Err(ScanFilterError::Invalid), "{filter}");
        }
        let added = (0..100).map(|number| changed.add_push_filter(&format!("{number}/*")));
        assert_eq!(added.filter(Result::is_ok).count(), 99);
        assert_eq!(changed.add_push_filter("more/*"), Err(ScanFilterError::TooMany));
    }

    #[test]
    fn the_most_frequent_rule_counts_and_without_one_the_repository() {
        let name = "team/app".parse().expect("a name");
        let both = rules("ENHANCED", &[("CONTINUOUS_SCAN", "app"), ("SCAN_ON_PUSH", "team*")]);
        assert_eq!(both.frequency(&name, false), (Frequency::Continuous, vec!["app"]));
        assert_eq!(rules("ENHANCED", &[]).frequency(&name, true).0, Frequency::Manual);
        assert_eq!(ScanRules::default().frequency(&name, true).0, Frequency::OnPush);
        assert_eq!(ScanRules::default().frequency(&name, false).0, Frequency::Manual);
    }
}
