//! Translates the settings of a Harbor project.

use outgoing::source::harbor::{Member, Project, Retention, Rule};
use proto::admin::iam::GrantRequest;
use proto::finding::Severity;
use proto::grant::Right;
use proto::import::Import;
use proto::settings::{Mutability, TagMutability};

use super::retention::{harbor_rules_for, harbor_tags, of_harbor};
use super::setting::{Setting, Translation};

pub(super) struct ProjectSettings {
    pub(super) project: Project,
    pub(super) members: Vec<Member>,
    pub(super) retention: Option<Retention>,
    pub(super) immutability: Vec<Rule>,
    /// For a proxy cache: the URL of its registry, and whether Harbor logs in there.
    pub(super) proxied: Option<(String, bool)>,
}

/// Translates a project. `repositories` are the selected names of the whole source.
pub(super) fn translate(
    settings: &ProjectSettings,
    repositories: &[String],
    import: &Import,
    translation: &mut Translation,
) {
    let ProjectSettings { project, members, retention, immutability, proxied } = settings;
    let (prefix, pattern) =
        (format!("{}/", project.name), import.with_prefix(&format!("{}/*", project.name)));
    for name in repositories {
        let Some(within) = name.strip_prefix(&prefix) else { continue };
        let local = import.with_prefix(name);
        match mutability(immutability, within) {
            Ok(Some(mutability)) => translation.add(&local, Setting::Mutability(mutability)),
            Ok(None) => {}
            Err(reason) => translation.skip(&local, format!("tags stay mutable, because {reason}")),
        }
        if let Some(retention) = retention {
            translation.add_retention(&local, of_harbor(retention, immutability, within));
        }
    }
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
        translation.add(&pattern, Setting::Gate(severity(project.setting("severity").unwrap_or_default())));
    }
    if is_on("enable_content_trust") || is_on("enable_content_trust_cosign") {
        translation.skip(
            &pattern,
            "Harbor requires a signature of any key, and a gate needs yours: use `shoal gate set` with --key",
        );
    }
    if is_on("public") {
        translation.skip(
            &pattern,
            "the project is public, but here only members may pull: see anonymous pulls in docs/access.md",
        );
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
        patterns => {
            let filters = patterns.iter().map(|pattern| pattern.parse()).collect::<Result<_, _>>();
            filters.and_then(|filters| Mutability::new(TagMutability::Mutable, filters))
        }
    };
    mutability.map(Some).map_err(|error| error.to_string())
}

fn grant(member: &Member, pattern: &str) -> Option<GrantRequest> {
    let right = match member.role_id {
        1 => Right::Admin,
        // Developers and maintainers. Maintainers may also delete, but `admin` would let them add members.
        2 | 4 => Right::Push,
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
