//! Lifecycle policies with their preview, and whether tags can move.

use proto::admin::lifecycle::LifecyclePlan;
use proto::admin::lifecycle_policy::{LifecyclePatterns, LifecyclePolicyInfo, Retention};
use proto::admin::rules::ImmutablePattern;
use proto::admin::setting::Changed;
use proto::lifecycle::words::describe_document;
use proto::settings::TagMutability;

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::members::REPOSITORIES;
use super::table::{Cell, Row, Table, action};
use super::{Listing, Preview, TopicTexts};
use crate::pages::PAGE_SIZE;
use crate::text::visible;
use crate::text::{count, number, short_digest, size};

const NUMBER: Input = Input::Line("number");

const ALLOW_ALL: Field = field("all", "Allow the rules to delete all images")
    .input(Input::Checkbox)
    .argument("--allow-delete-all");
const RULE_FIELDS: &[Field] = &[
    REPOSITORIES,
    field("keep", "Number of newest images to keep").input(NUMBER).argument("--keep-last {}"),
    field("untagged", "Days until untagged images are deleted")
        .input(NUMBER)
        .argument("--untagged-after {}d"),
    field("unpulled", "Days without a pull or push until images are deleted")
        .input(NUMBER)
        .argument("--expire-unpulled-after {}d"),
    field("tags", "Only for tags like")
        .input(Input::Words)
        .argument("--tags {}")
        .hint("Such as pr-*. Empty: all tags."),
    ALLOW_ALL,
];

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "retention",
    title: "Retention",
    introduction: "Lifecycle rules delete old images. Deleted images can be restored from the trash for a while.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "set",
            title: "Set rules",
            text: "These rules replace the present ones. With a pattern, later repositories get them too.",
            command: "shoal lifecycle set",
            fields: RULE_FIELDS,
            button: "Save rules",
            done: "The rules are saved. Their first run begins in 10 minutes.",
            has_preview: true,
            ..OFFERED
        },
        Form {
            name: "add",
            title: "Add a rule",
            text: "The present rules stay. A rule for some tags comes before those for all.",
            command: "shoal lifecycle add",
            fields: RULE_FIELDS,
            button: "Add rule",
            done: "The rule is added.",
            has_preview: true,
            ..OFFERED
        },
        Form {
            name: "remove",
            title: "Remove a rule of {repositories}",
            command: "shoal lifecycle remove",
            fields: &[
                hidden("repositories"),
                field("rule", "Number of the rule").required().input(NUMBER).argument("--rule {}"),
                ALLOW_ALL,
            ],
            button: "Remove rule",
            done: "The rule is removed.",
            has_preview: true,
            ..OF_ROW
        },
        Form {
            title: "Delete the rules of {repositories}?",
            text: "No more images are deleted there. A pattern includes its existing repositories.",
            command: "shoal lifecycle remove",
            fields: &[hidden("repositories")],
            done: "The rules are deleted.",
            ..DELETION
        },
        Form {
            name: "protect",
            title: "Make tags immutable",
            text: "A push cannot move these tags, also in later repositories. Retention rules keep their images.",
            command: "shoal repo update --immutable-tags",
            fields: &[
                field("repositories", "Repositories").required().example("team/*").hint("A pattern with *."),
                field("tags", "Only tags like")
                    .input(Input::Words)
                    .argument("--tag {}")
                    .example("v*")
                    .hint("Empty: all."),
            ],
            done: "The tags are immutable.",
            ..OFFERED
        },
        Form {
            name: "unprotect",
            title: "Let the tags of {repositories} move again?",
            text: "Other patterns, and the settings of single repositories, still apply.",
            command: "shoal repo update --mutable-tags",
            fields: &[hidden("repositories")],
            button: "Remove",
            done: "The pattern is removed.",
            ..DELETION
        },
        Form {
            name: "tags",
            title: "Tags of {repository}",
            command: "shoal repo update",
            fields: &[
                hidden("repository"),
                field("tags", "Tags").preset("immutable").argument("--{}-tags").input(Input::Select(&[
                    ("mutable", "Mutable: a push can move a tag to another image"),
                    ("immutable", "Immutable: a push of an existing tag is refused"),
                ])),
            ],
            ..OF_ROW
        },
    ],
};

fn rules(policy: Option<&str>) -> Cell {
    policy.map_or_else(
        || Cell::text("Keeps everything"),
        |policy| Cell::lines(describe_document(policy).lines()),
    )
}

pub fn listing(
    (patterns, immutable): (&LifecyclePatterns, &[ImmutablePattern]),
    repositories: &[(LifecyclePolicyInfo, TagMutability)],
) -> Listing {
    let actions = |name: &str, has_rules: bool| {
        let values = [("repositories", name)];
        let changes = [("Add a rule", "add"), ("Remove a rule", "remove"), ("Delete rules", "delete")];
        let all = [("Set rules", "set")].into_iter().chain(changes.into_iter().filter(|_| has_rules));
        all.map(|(text, form)| action(text, form, &values)).collect::<Vec<_>>().into_iter()
    };
    let of_pattern = |(pattern, policy): (&String, &String)| Row {
        cells: vec![Cell::code(pattern), rules(Some(policy))],
        actions: actions(pattern, true).collect(),
    };
    let of_repository = |(info, tags): &(LifecyclePolicyInfo, TagMutability)| {
        let is_immutable = *tags == TagMutability::Immutable;
        let current = if is_immutable { "immutable" } else { "mutable" };
        let tags = action("Tags", "tags", &[("repository", &info.repository), ("tags", current)]);
        Row {
            cells: vec![
                Cell::marked(&info.repository, &[(is_immutable, "accent", "immutable tags")]),
                rules(info.policy.as_deref()),
            ],
            actions: actions(&info.repository, info.policy.is_some()).chain([tags]).collect(),
        }
    };
    let later = patterns.patterns.iter().map(of_pattern).collect();
    let existing = repositories.iter().map(of_repository).collect();
    let of_immutable = |ImmutablePattern { pattern, tags, .. }: &ImmutablePattern| Row {
        cells: vec![
            Cell::code(pattern),
            if tags.is_empty() {
                Cell::text("all")
            } else {
                Cell::lines(tags.iter().map(ToString::to_string))
            },
        ],
        actions: vec![action("Remove", "unprotect", &[("repositories", pattern)])],
    };
    let immutable = immutable.iter().map(of_immutable).collect();
    let tables = vec![
        Table { title: "Immutable tags", columns: &["Pattern", "Tags"], rows: immutable, empty: "" },
        Table { title: "New repositories", columns: &["Pattern", "Rules"], rows: later, empty: "" },
        Table {
            title: "Repositories",
            columns: &["Repository", "Rules"],
            rows: existing,
            empty: "There are no repositories yet.",
        },
    ];
    Listing::new("shoal lifecycle show '*'", tables)
}

/// Shows which rules a policy replaces, and what it would do now.
pub fn preview(planned: &Changed<Retention>, now_ms: u64) -> Preview {
    let Retention { policy, repositories, .. } = &planned.result;
    let plans: Vec<_> = repositories.iter().map(|one| (&one.repository, &one.plan)).collect();
    let sum = |value: fn(&LifecyclePlan) -> u64| plans.iter().map(|(_, plan)| value(plan)).sum::<u64>();
    let mut summary = vec![match plans[..] {
        [] => "No repository has such a name yet.".to_owned(),
        _ => format!(
            "The first run would delete {} of {} and free {}.",
            number(sum(|plan| plan.whole_images.expire)),
            count(sum(|plan| plan.whole_images.images), "image"),
            size(sum(|plan| plan.freed_bytes))
        ),
    }];
    summary.extend(
        describe_document(policy).lines().filter(|line| !line.is_empty()).map(|line| line.trim().to_owned()),
    );
    let present = repositories.iter().map(|one| (one.repository.as_str(), &one.difference));
    let differences = [("New repositories", &planned.difference)].into_iter().chain(present);
    let changes = differences.flat_map(|(name, difference)| {
        difference.remarks().into_iter().map(move |line| visible(&format!("{name}: {line}")))
    });
    let decisions =
        plans.iter().flat_map(|(name, plan)| plan.decisions.iter().map(move |decision| (name, decision)));
    let rows = decisions.filter(|(_, decision)| decision.belongs_to.is_none()).take(PAGE_SIZE).map(
        |(name, decision)| {
            let image = match &decision.tags[..] {
                [] => format!("{name}@{}", short_digest(&decision.digest)),
                tags => format!("{name}:{}", tags.join(", ")),
            };
            let change = match decision.action.as_str() {
                "expire" => Cell::badge("bad", "deleted"),
                "untag" => Cell::badge("warning", "loses tags"),
                _ => Cell::badge("warning", "archived"),
            };
            let cells = vec![
                Cell::text(image),
                change,
                Cell::time(decision.pushed_ms, now_ms),
                Cell::text(&decision.reason),
            ];
            Row { cells, actions: Vec::new() }
        },
    );
    let rows: Vec<Row> = rows.collect();
    if sum(|plan| plan.expire + plan.archive + plan.untag) > rows.len() as u64 {
        summary.push(format!(
            "The table has the first {PAGE_SIZE}. The command shoal lifecycle preview lists all."
        ));
    }
    Preview {
        summary,
        changes: changes.collect(),
        tables: vec![Table { title: "", columns: &["Image", "Change", "Pushed", "Reason"], rows, empty: "" }],
    }
}
