//! Grants on repositories.

use proto::admin::iam::{GrantTarget, Grants, IamEntityKind};
use proto::grant::{Grant, Right};

use super::form::{DELETION, Field, Form, Input, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action};
use super::{Listing, TopicTexts};

const PERMISSION: Field = field("permission", "Permission").preset("pull").input(Input::Select(&[
    ("pull", "Pull: read images and their findings"),
    ("push", "Push: also push images and create repositories"),
    ("delete", "Delete: also delete images and tags"),
    ("admin", "Admin: also manage members, robots, webhooks and retention"),
]));
pub(super) const REPOSITORIES: Field =
    field("repositories", "Repositories").required().example("team/*").hint("One name, or a pattern with *.");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "members",
    title: "Members",
    introduction: "Users, groups and roles with a permission on repositories.",
    is_of_registry: false,
    forms: &[
        Form {
            name: "add",
            title: "Add member",
            command: "shoal grant",
            fields: &[
                field("who", "Who")
                    .required()
                    .example("alice")
                    .hint("A user, group/NAME, role/NAME, all:users or all:anonymous."),
                PERMISSION,
                REPOSITORIES,
            ],
            button: "Add member",
            done: "The member is added.",
            ..OFFERED
        },
        Form {
            name: "remove",
            title: "Remove {who} from {repositories}?",
            text: "Other grants and policies stay, also those of groups.",
            command: "shoal revoke",
            fields: &[hidden("who"), hidden("permission"), hidden("repositories")],
            button: "Remove",
            done: "The member is removed.",
            ..DELETION
        },
    ],
};

fn permission_badge(right: Right) -> Cell {
    Cell::badge(if right == Right::Admin { "accent" } else { "" }, right)
}

pub fn listing(all: &Grants) -> Listing {
    let row = |(to, grant): (GrantTarget, &Grant)| {
        let (who, permission) = (to.to_string(), grant.right.to_string());
        let values = [
            ("who", who.as_str()),
            ("permission", &permission),
            ("repositories", grant.repositories.as_str()),
        ];
        let member = match &to {
            GrantTarget::Entity(to) => {
                Cell::marked(&to.name, &[(to.kind != IamEntityKind::User, "", &to.kind.to_string())])
            }
            GrantTarget::Account(_) => Cell::marked(&who, &[(true, "", "account")]),
            GrantTarget::AllUsers | GrantTarget::Anonymous => Cell::text(&who),
        };
        Row {
            cells: vec![member, permission_badge(grant.right), Cell::code(grant.repositories.as_str())],
            actions: vec![action("Remove", "remove", &values)],
        }
    };
    let (columns, rows) =
        (&["Member", "Permission", "Repositories"], all.all().into_iter().map(row).collect());
    let table = Table { title: "", columns, rows, empty: "Nobody has a grant yet." };
    let notes = all.more.then(|| "Only the first 10,000 grants are listed.".to_owned());
    Listing { notes: notes.into_iter().collect(), ..Listing::new("shoal grants", vec![table]) }
}
