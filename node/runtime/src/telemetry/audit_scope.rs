//! The part of the audit log that a lead sees: entries about her repositories, without addresses or names of policies.

use proto::admin::audit::AuditEntry;
use proto::arn::arn_parts;
use proto::grant::GrantPattern;
use proto::identity::AccountId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditScope {
    pub account: AccountId,
    pub teams: Vec<GrantPattern>,
}

impl AuditScope {
    /// Returns the entry as the lead sees it. `None`: it is about others, or that form lacks `text`. A search in the
    /// whole entry would give away what is hidden.
    pub fn show(&self, entry: AuditEntry, text: Option<&str>) -> Option<AuditEntry> {
        let (_, account, pattern) = repositories_of(&entry)?;
        if account != self.account.as_str() || !self.teams.iter().any(|team| team.includes(pattern)) {
            return None;
        }
        let entry =
            AuditEntry { source: String::new(), reason: without_policy_names(&entry.reason), ..entry };
        let has = |text: &str| {
            serde_json::to_string(&entry).is_ok_and(|line| line.to_lowercase().contains(&text.to_lowercase()))
        };
        text.is_none_or(has).then_some(entry)
    }
}

/// Returns the region, the account, and the name or pattern of the repositories that an entry is about.
pub fn repositories_of(entry: &AuditEntry) -> Option<(&str, &str, &str)> {
    [&entry.resource].into_iter().chain(&entry.pattern).find_map(|arn| {
        let [_, _, _, region, account, resource] = arn_parts(arn)?;
        Some((region, account, resource.strip_prefix("repository/")?))
    })
}

/// Replaces the statements in the reason of a decision by `a grant` or `a policy`.
pub fn without_policy_names(reason: &str) -> String {
    const WORD: &str = "statement ";
    for (start, _) in reason.match_indices(WORD) {
        let number = &reason[start + WORD.len()..];
        let rest = number.trim_start_matches(|digit: char| digit.is_ascii_digit());
        if rest.len() < number.len() {
            let kind = if rest.starts_with(" (\"Grant") { "a grant" } else { "a policy" };
            return format!("{}{kind}", &reason[..start]);
        }
    }
    reason.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lead_sees_entries_about_her_repositories_without_what_is_hidden() {
        let teams = vec!["pay/*".parse().expect("a pattern")];
        let scope = AuditScope { account: "000000000001".parse().expect("an account"), teams };
        let arn = |account: u8, name: &str| format!("arn:aws:ecr:*:00000000000{account}:repository/{name}");
        let entry = |resource: String, pattern| AuditEntry {
            resource,
            pattern,
            source: "10.1.2.3".to_owned(),
            reason: "denied: explicit deny in statement 12 (\"Merger\") of identity policy \"hr\"".to_owned(),
            ..AuditEntry::default()
        };
        for (resource, pattern, is_shown) in [
            (arn(1, "pay/api"), None, true),
            ("*".to_owned(), Some(arn(1, "pay/*")), true),
            ("*".to_owned(), Some(arn(1, "pay*")), false),
            ("*".to_owned(), None, false),
            (arn(2, "pay/api"), None, false),
            (arn(1, "shop/api"), Some(arn(1, "pay/*")), false),
        ] {
            let entry = entry(resource, pattern);
            assert_eq!(scope.show(entry.clone(), None).is_some(), is_shown, "{entry:?}");
        }
        let search = |text| scope.show(entry(arn(1, "pay/api"), None), Some(text));
        assert_eq!([search("10.1."), search("merger")], [None, None]);
        let shown = search("PAY/").expect("an entry");
        assert_eq!((&*shown.source, &*shown.reason), ("", "denied: explicit deny in a policy"));
        assert_eq!(without_policy_names("statement 1 (\"GrantPull\") of the registry policy"), "a grant");
        assert_eq!(without_policy_names("a statement denies it"), "a statement denies it");
    }
}
