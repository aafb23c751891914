//! `shoal repo show`.

use proto::admin::repositories::RepositoryInfo;
use proto::admin::rules::{AppliedRule, AppliedRules, ImmutablePattern, ImmutablePatterns, RuleKind};
use proto::grant::GrantPattern;
use proto::immutable_tags::describe_tags;
use proto::settings::TagMutability;
use serde::Serialize;

use crate::client::ClientError;
use crate::commands::image::protection_end;
use crate::commands::registry_args::RepositoryArgs;
use crate::output::{bytes, columns, format_time, or_dash, pairs, render, warn};

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    repository: RepositoryInfo,
    #[serde(flatten)]
    applied: AppliedRules,
}

pub(super) fn run(RepositoryArgs { repository: name, args }: &RepositoryArgs) -> Result<String, ClientError> {
    if name.contains('*') {
        let path = args.path("repositories/immutable-tags", &[("pattern", parse_pattern(name)?.as_str())]);
        return args.options.get(&path, patterns_table);
    }
    let client = args.client()?;
    let mut all = args.repositories(&client, Some(name))?.into_iter();
    let repository = all.find(|repository| repository.name == *name).ok_or_else(|| {
        ClientError::refused(format!("there is no repository {name}: `shoal repo list` shows all"))
    })?;
    // The list also has repositories that the caller may see, but not describe.
    let applied = client.get(&args.path("repositories/rules", &[("name", name)])).unwrap_or_else(|error| {
        warn(&format!("the rules of {name} cannot be shown: {error}"));
        AppliedRules { rules: Vec::new(), hidden: RuleKind::ALL.to_vec() }
    });
    Ok(render(args.options.output, &Shown { repository, applied }, describe))
}

pub(super) fn parse_pattern(text: &str) -> Result<GrantPattern, ClientError> {
    text.parse::<GrantPattern>().map_err(|error| ClientError::refused(error.to_string()))
}

pub(super) fn patterns_table(all: &ImmutablePatterns) -> String {
    if all.patterns.is_empty() {
        return "no such pattern has immutable tags: `shoal repo update 'team/*' --immutable-tags` sets one\n".to_owned();
    }
    let row = |ImmutablePattern { pattern, tags, regions }: &ImmutablePattern| {
        vec![pattern.clone(), regions.to_string(), describe_tags(tags)]
    };
    columns(&["PATTERN", "REGIONS", "IMMUTABLE"], all.patterns.iter().map(row))
}

fn describe(Shown { repository, applied }: &Shown) -> String {
    let immutable = Vec::from_iter(applied.rules.iter().filter(|rule| rule.kind == RuleKind::Immutable));
    let tags = match repository.tag_mutability {
        TagMutability::Mutable if immutable.is_empty() => "can move",
        TagMutability::Immutable if immutable.iter().all(|rule| rule.exceptions.is_empty()) => "cannot move",
        _ => "by the rules below",
    };
    let scans = if repository.scans_on_push { "after each push" } else { "on request" };
    let regions = if repository.in_two_regions { "copies in two" } else { "copies in one" };
    let protected = repository.protected_until_ms.map(|until| ("Protected", protection_end(until)));
    let facts = pairs(
        [
            ("Name", repository.name.clone()),
            ("Registry", repository.registry.clone()),
            ("Images", super::images(repository)),
            ("Size", bytes(repository.size_bytes)),
            ("Created", format_time(repository.created_ms)),
            ("Last push", or_dash(repository.last_push_ms.map(format_time))),
            ("Tags", tags.to_owned()),
            ("Scans", scans.to_owned()),
            ("Regions", regions.to_owned()),
        ]
        .into_iter()
        .chain(protected),
    );
    facts + &rules_table(applied)
}

/// Has one row for each rule and each exception.
fn rules_table(AppliedRules { rules, hidden }: &AppliedRules) -> String {
    let rows = rules.iter().flat_map(|AppliedRule { kind, pattern, regions, text, exceptions }| {
        let texts = [text.clone()]
            .into_iter()
            .chain(exceptions.iter().map(|exception| format!("except {exception}")));
        texts.map(|text| vec![kind.to_string(), pattern.clone(), regions.to_string(), text])
    });
    let mut text = String::new();
    if !rules.is_empty() {
        text = format!("\n{}", columns(&["RULE", "SET FOR", "REGIONS", "WHAT"], rows));
    }
    if !hidden.is_empty() {
        let kinds: Vec<String> = hidden.iter().map(ToString::to_string).collect();
        text += &format!("\nYou cannot see all rules of these kinds: {}\n", kinds.join(", "));
    }
    text
}
