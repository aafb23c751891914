//! Translates the settings of a Harbor project.

use std::collections::BTreeSet;

use outgoing::source::harbor::{CveAllowlist, Member, Project, Retention, Rule, Selector};
use proto::admin::iam::{GrantRequest, GrantTarget};
use proto::day::Day;
use proto::finding::Severity;
use proto::gate::{MAX_EXCEPTIONS, MAX_TEXT};
use proto::grant::Right;
use proto::import::Import;
use proto::settings::{Mutability, TagFilter, TagMutability};

use super::retention::{harbor_rules_for, harbor_tags, of_harbor};
use super::setting::{AllowedFindings, Setting, Translation, misses_later};

const DAY_MS: u64 = 24 * 3600 * 1000;
/// End of the year 9999. An exception of a gate needs a last day.
const NEVER_MS: u64 = 253_402_300_800_000;
/// Settings of a project that [`translate`] deals with.
const KNOWN_SETTINGS: [&str; 8] = [
    "auto_scan",
    "enable_content_trust",
    "enable_content_trust_cosign",
    "prevent_vul",
    "public",
    "retention_id",
    "reuse_sys_cve_allowlist",
    "severity",
];

/// Parts that the source does not show are empty.
pub(super) struct ProjectSettings {
    pub(super) project: Project,
    pub(super) members: Vec<Member>,
    pub(super) retention: Option<Retention>,
    pub(super) immutability: Vec<Rule>,
    pub(super) allowlist: CveAllowlist,
    /// For a proxy cache: the URL of its registry, and whether Harbor logs in there.
    pub(super) proxied: Option<(String, bool)>,
}

/// Translates a project. `repositories` are the selected names of the whole source.
pub(super) fn translate(
    settings: &ProjectSettings,
    repositories: &[String],
    import: &Import,
    now_ms: u64,
    translation: &mut Translation,
) {
    let ProjectSettings { project, members, allowlist, proxied, .. } = settings;
    let pattern = import.with_prefix(&format!("{}/*", project.name));
    translate_rules(settings, repositories, import, translation);
    if let Some((url, has_login)) = proxied {
        let cache = import.with_prefix(&project.name);
        if *has_login {
            translation.skip(
                cache,
                format!("its login for {url} cannot be read: use `shoal cache add` with --upstream-user"),
            );
        } else {
            translation.add(cache, Setting::Cache(url.clone()));
        }
    }
    let is_on = |name| project.setting(name) == Some("true");
    if is_on("prevent_vul") {
        let allowed = allowed_findings(allowlist, now_ms, |reason| translation.skip(&pattern, reason));
        translation
            .add(&pattern, Setting::Gate(severity(project.setting("severity").unwrap_or_default()), allowed));
    } else if allowlist.items.iter().flatten().next().is_some() {
        translation
            .skip(&pattern, "its CVE allowlist needs a gate, and Harbor refuses no vulnerable images there");
    }
    if is_on("auto_scan") {
        translation.add(&pattern, Setting::ScanOnPush);
    }
    for name in project.metadata.iter().flat_map(|settings| settings.keys()) {
        let is_off = matches!(project.setting(name), Some("" | "false" | "-1" | "0"));
        if !is_off && !KNOWN_SETTINGS.contains(&name.as_str()) {
            translation.skip(&pattern, format!("the setting {name:?} has no translation"));
        }
    }
    let needs_signatures = is_on("enable_content_trust") || is_on("enable_content_trust_cosign");
    if needs_signatures {
        translation.skip(
            &pattern,
            "Harbor requires a signature of any key, and a gate needs yours: use `shoal gate set` with --key",
        );
    }
    match pattern.parse().ok().filter(|_| is_on("public")) {
        None => {}
        Some(_) if needs_signatures => translation.skip(
            &pattern,
            "the project is public only for signed images: set that gate, then use `shoal grant all:anonymous pull`",
        ),
        Some(repositories) => {
            let grant = GrantRequest { to: GrantTarget::Anonymous, right: Right::Pull, repositories, owner: None };
            translation.add(&pattern, Setting::Grant(grant));
        }
    }
    for member in members {
        match grant(member, &pattern) {
            Some(grant) => translation.add(&pattern, Setting::Grant(grant)),
            None => translation.skip(
                &pattern,
                format!("the member {:?} has a name or role that does not exist here", member.entity_name),
            ),
        }
    }
}

/// Translates immutable tags and retention. Rules for the whole project become patterns. The others are set for each of
/// today's repositories.
fn translate_rules(
    settings: &ProjectSettings,
    repositories: &[String],
    import: &Import,
    translation: &mut Translation,
) {
    let ProjectSettings { project, retention, immutability, .. } = settings;
    let prefix = format!("{}/", project.name);
    let pattern = import.with_prefix(&format!("{prefix}*"));
    let enabled = immutability.iter().filter(|rule| !rule.disabled).cloned();
    let (wide, narrow): (Vec<Rule>, Vec<Rule>) = enabled.partition(is_project_wide);
    let mut filters = BTreeSet::new();
    for rule in &wide {
        match harbor_tags(rule).and_then(|(tags, _)| tag_filters(&tags)) {
            Ok(tags) => filters.extend(tags),
            Err(reason) => {
                translation.skip(&pattern, format!("the tags of one rule stay mutable, because {reason}"))
            }
        }
    }
    if !filters.is_empty() {
        let is_for_all = filters.iter().any(|filter| filter.as_str() == "*");
        translation
            .add(&pattern, Setting::ImmutablePattern(filters.into_iter().filter(|_| !is_for_all).collect()));
    }
    if !narrow.is_empty() {
        translation.skip(&pattern, misses_later("a rule for immutable tags", "shoal repo update"));
    }
    for name in repositories {
        let Some(within) = name.strip_prefix(&prefix) else { continue };
        let local = import.with_prefix(name);
        match mutability(&narrow, within) {
            Ok(Some(mutability)) => translation.add(&local, Setting::Mutability(mutability)),
            Ok(None) => {}
            Err(reason) => translation.skip(&local, format!("tags stay mutable, because {reason}")),
        }
        if let Some(retention) = retention {
            translation.add_retention(&local, of_harbor(retention, immutability, within));
        }
    }
    let Some(retention) = retention else { return };
    let rules = Vec::from_iter(retention.rules.iter().flatten().filter(|rule| !rule.disabled));
    if narrow.is_empty() && rules.iter().all(|rule| is_project_wide(rule)) {
        // Every name gives the same policy.
        translation.add_retention(&pattern, of_harbor(retention, immutability, "any"));
    } else if !rules.is_empty() {
        translation.skip(&pattern, misses_later("retention", "shoal lifecycle set"));
    }
}

fn is_project_wide(rule: &Rule) -> bool {
    rule.scope_selectors.values().flatten().all(|Selector { kind, decoration, pattern, .. }| {
        matches!(
            (kind.as_str(), decoration.as_str(), pattern.as_str()),
            ("doublestar", "repoMatches", "" | "**" | "{**}")
        )
    })
}

fn tag_filters(patterns: &[String]) -> Result<Vec<TagFilter>, String> {
    patterns.iter().map(|pattern| pattern.parse::<TagFilter>().map_err(|error| error.to_string())).collect()
}

/// Translates a CVE allowlist. Calls `skip` with each reason for which entries are left out.
fn allowed_findings(
    list: &CveAllowlist,
    now_ms: u64,
    mut skip: impl FnMut(String),
) -> Option<AllowedFindings> {
    let listed: BTreeSet<&str> = list.items.iter().flatten().map(|item| item.cve_id.as_str()).collect();
    let end_ms =
        list.expires_at.map_or(NEVER_MS, |seconds| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    // An exception lasts for whole days, and must not outlast the list.
    let until = Day::of_ms(end_ms.min(NEVER_MS).saturating_sub(DAY_MS));
    if !listed.is_empty() && until < Day::of_ms(now_ms) {
        skip("its CVE allowlist has expired, or does so today".to_owned());
        return None;
    }
    let is_id =
        |id: &&str| (1..=MAX_TEXT).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic());
    let ids: Vec<String> =
        listed.iter().copied().filter(is_id).take(MAX_EXCEPTIONS).map(str::to_owned).collect();
    if ids.len() < listed.len() {
        let count = listed.len() - ids.len();
        skip(format!(
            "{count} of the entries in its CVE allowlist: a gate takes up to {MAX_EXCEPTIONS} valid ids"
        ));
    }
    (!ids.is_empty()).then_some(AllowedFindings { ids, until })
}

/// Harbor refuses this severity and higher ones. An unknown name refuses all.
fn severity(name: &str) -> Severity {
    match name {
        "critical" => Severity::Critical,
        "high" => Severity::High,
        "medium" => Severity::Medium,
        "low" => Severity::Low,
        _ => Severity::Informational,
    }
}

fn mutability(rules: &[Rule], repository: &str) -> Result<Option<Mutability>, String> {
    let mut patterns = Vec::new();
    for rule in harbor_rules_for(rules, repository)? {
        patterns.append(&mut harbor_tags(rule)?.0);
    }
    let mutability = match &patterns[..] {
        [] => return Ok(None),
        patterns if patterns.iter().any(|pattern| pattern == "*") => {
            Mutability::new(TagMutability::Immutable, Vec::new())
        }
        patterns => Mutability::new(TagMutability::Mutable, tag_filters(patterns)?),
    };
    mutability.map(Some).map_err(|error| error.to_string())
}

fn grant(member: &Member, pattern: &str) -> Option<GrantRequest> {
    let right = match member.role_id {
        1 => Right::Admin,
        // Maintainers.
        4 => Right::Delete,
        // Developers.
        2 => Right::Push,
        // Guests and limited guests.
        3 | 5 => Right::Pull,
        _ => return None,
    };
    let kind = match member.entity_type.as_str() {
        "u" => "user",
        "g" => "group",
        _ => return None,
    };
    let to = format!("{kind}/{}", member.entity_name).parse().ok()?;
    Some(GrantRequest { to, right, repositories: pattern.parse().ok()?, owner: None })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_rules_for_the_whole_project_become_patterns() {
        let rule = |template: &str, repositories: &str, tags: &str| {
            json!({
                "template": template, "params": {template: 2},
                "tag_selectors": [{"kind": "doublestar", "decoration": "matches", "pattern": tags}],
                "scope_selectors": {"repository": [{"kind": "doublestar", "decoration": "repoMatches", "pattern": repositories}]},
            })
        };
        for (scope, expected, missed) in [
            ("**", vec!["mutability team/*", "lifecycle team/app", "lifecycle team/*"], 0),
            ("a*", vec!["mutability team/app", "lifecycle team/app"], 2),
        ] {
            let retention = json!({"algorithm": "or", "rules": [rule("latestPushedK", "**", "**")], "trigger": {"settings": {"cron": "0"}}});
            let settings = ProjectSettings {
                project: serde_json::from_value(json!({"project_id": 1, "name": "team"})).expect("a project"),
                members: Vec::new(),
                retention: serde_json::from_value(retention).expect("a retention"),
                immutability: serde_json::from_value(json!([rule("immutable_template", scope, "v*")]))
                    .expect("rules"),
                allowlist: CveAllowlist::default(),
                proxied: None,
            };
            let import = serde_json::from_value(json!({"url": "https://harbor.example"})).expect("an import");
            let mut translation = Translation::default();
            translate(&settings, &["team/app".to_owned()], &import, 0, &mut translation);
            let settings =
                translation.settings.iter().map(|(item, setting)| format!("{} {item}", setting.kind().1));
            assert_eq!(Vec::from_iter(settings), expected);
            assert_eq!(
                translation.skipped.iter().filter(|remark| remark.reason.contains("later ones")).count(),
                missed
            );
        }
    }

    #[test]
    fn exceptions_end_no_later_than_the_allowlist() {
        let translate = |expires_at: Option<i64>, second: &str| {
            let list = json!({"expires_at": expires_at, "items": [{"cve_id": "CVE-1"}, {"cve_id": second}]});
            let (list, mut skipped) = (serde_json::from_value(list).expect("a list"), 0);
            let allowed = allowed_findings(&list, 2 * DAY_MS, |_| skipped += 1);
            (
                allowed
                    .map(|allowed| format!("{} {}", allowed.ids.join(" "), allowed.until))
                    .unwrap_or_default(),
                skipped,
            )
        };
        assert_eq!(translate(None, "CVE-2"), ("CVE-1 CVE-2 9999-12-31".to_owned(), 0));
        assert_eq!(translate(Some(5 * 86_400 + 60), "a\nb"), ("CVE-1 1970-01-05".to_owned(), 1));
        assert_eq!(translate(Some(86_400), "CVE-2"), (String::new(), 1));
    }
}
