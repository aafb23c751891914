//! Quotas of the registry, of prefixes and of single repositories.

use proto::admin::quota::{QuotaInfo, Quotas, RepositoryQuota};
use proto::settings::Quota;

use super::form::{Field, Form, OF_ROW, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action};
use super::{Listing, TopicTexts};
use crate::text::{number, size};

const LIMIT: Field =
    field("limit", "Limit").required().example("50GiB").hint("A number, or a size such as 50GiB.");
const REPOSITORY: Field = hidden("repositories").argument("--repository {}");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "quotas",
    title: "Quotas",
    introduction: "A push that would exceed a quota is refused.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "limit",
            title: "Limit a team's storage",
            text: "All repositories with the prefix count together.",
            command: "shoal quota set bytes",
            fields: &[
                LIMIT,
                field("repositories", "Prefix").required().example("team/*").argument("--repository {}"),
            ],
            done: "The quota is set.",
            ..OFFERED
        },
        Form {
            name: "set",
            title: "Set the quota {quota}",
            command: "shoal quota set",
            fields: &[
                hidden("quota"),
                LIMIT,
                field("repositories", "Only for")
                    .argument("--repository {}")
                    .example("team/app")
                    .hint("A repository or a prefix such as team/*. Empty: the whole registry."),
            ],
            done: "The quota is set.",
            ..OF_ROW
        },
        Form {
            name: "reset",
            title: "Reset the quota {quota}?",
            text: "The default applies again.",
            command: "shoal quota reset",
            fields: &[hidden("quota"), REPOSITORY],
            button: "Reset",
            done: "The quota is reset.",
            ..OF_ROW
        },
    ],
};

fn amount(quota: &str, value: u64) -> String {
    match value {
        Quota::UNLIMITED => "no limit".to_owned(),
        bytes if quota.parse().is_ok_and(Quota::is_size) => size(bytes),
        value => number(value),
    }
}

pub fn listing(quotas: &Quotas) -> Listing {
    let of_repositories = |quota: &RepositoryQuota| {
        let values = [("quota", quota.name.as_str()), ("repositories", &quota.repositories)];
        let used = quota.used.map(|used| {
            let percent = u128::from(used) * 100 / u128::from(quota.limit.max(1));
            let class = match percent {
                ..80 => "good",
                80..100 => "warning",
                _ => "bad",
            };
            Cell::marked(&size(used), &[(true, class, &format!("{percent}%"))])
        });
        Row {
            cells: vec![
                Cell::code(&quota.repositories),
                Cell::text(&quota.name),
                Cell::text(amount(&quota.name, quota.limit)),
                used.unwrap_or_else(|| Cell::text("")),
            ],
            actions: vec![action("Change", "set", &values), action("Reset", "reset", &values)],
        }
    };
    let of_registry = |quota: &QuotaInfo| {
        let (values, is_set) = ([("quota", quota.name.as_str())], quota.limit != quota.default);
        Row {
            cells: vec![
                Cell::text(&quota.name),
                Cell::marked(&amount(&quota.name, quota.limit), &[(is_set, "accent", "changed")]),
            ],
            actions: [action("Change", "set", &values)]
                .into_iter()
                .chain(is_set.then(|| action("Reset", "reset", &values)))
                .collect(),
        }
    };
    let (whole, parts) =
        (quotas.quotas.iter().map(of_registry), quotas.of_repositories.iter().map(of_repositories));
    let tables = vec![
        Table { title: "Whole registry", columns: &["Quota", "Limit"], rows: whole.collect(), empty: "" },
        Table {
            title: "Teams and repositories",
            columns: &["Repositories", "Quota", "Limit", "Used"],
            rows: parts.collect(),
            empty: "",
        },
    ];
    Listing::new("shoal quota list", tables)
}
