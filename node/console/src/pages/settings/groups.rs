//! Groups of users, and their links to the claims of providers.

use proto::admin::iam::Entity;
use proto::admin::providers::ProviderInfo;

use super::form::{DELETION, Field, Form, OF_ROW, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action};
use super::{Listing, TopicTexts};

const NAME: Field = hidden("name");
const MEMBERSHIP: &[Field] =
    &[field("user", "User").required().example("alice"), NAME.argument("--group {}")];

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "groups",
    title: "Groups",
    introduction: "Users get the permissions of their groups. A link fills a group from your identity provider.",
    is_of_registry: false,
    forms: &[
        Form {
            name: "create",
            title: "New group",
            command: "shoal group create",
            fields: &[field("name", "Name").required().example("dev")],
            button: "Create group",
            done: "The group is created.",
            ..OFFERED
        },
        Form {
            name: "join",
            title: "Add a user to {name}",
            command: "shoal user join",
            fields: MEMBERSHIP,
            button: "Add user",
            done: "The user is added.",
            ..OF_ROW
        },
        Form {
            name: "leave",
            title: "Remove a user from {name}",
            command: "shoal user leave",
            fields: MEMBERSHIP,
            button: "Remove user",
            done: "The user is removed.",
            ..DELETION
        },
        Form {
            name: "link",
            title: "Link {name} to a provider",
            text: "Each sign-in then adds or removes the person, as the claim says.",
            command: "shoal group link",
            fields: &[
                NAME,
                field("provider", "Provider").required().example("corp"),
                field("claim", "Claim and value").required().example("groups=platform-ops"),
            ],
            button: "Link",
            done: "The group is linked.",
            ..OF_ROW
        },
        Form {
            name: "unlink",
            title: "End the link of {name} to {claim}?",
            command: "shoal group unlink",
            fields: &[NAME, hidden("provider"), hidden("claim")],
            button: "Unlink",
            done: "The link has ended.",
            ..DELETION
        },
        Form {
            name: "promote",
            title: "Make the users of {name} administrators?",
            text: "An administrator may do everything in this account.",
            command: "shoal group admin",
            fields: &[NAME],
            button: "Make administrators",
            ..OF_ROW
        },
        Form {
            name: "demote",
            title: "Remove {name} from the administrators?",
            command: "shoal group admin --remove",
            fields: &[NAME],
            button: "Remove administrators",
            ..OF_ROW
        },
        Form {
            title: "Delete the group {name}?",
            text: "Its users stay, but lose the group's permissions.",
            command: "shoal group delete --force",
            fields: &[NAME],
            done: "The group is deleted.",
            ..DELETION
        },
    ],
};

pub fn listing(groups: &[Entity], providers: &[ProviderInfo]) -> Listing {
    let row = |group: &Entity| {
        let name = [("name", group.name.as_str())];
        Row {
            cells: vec![
                Cell::marked(&group.name, &[(group.is_administrator, "accent", "administrators")]),
                Cell::text(group.members.join(", ")),
                Cell::lines(group.grants.iter().map(ToString::to_string)),
            ],
            actions: vec![
                action("Add user", "join", &name),
                action("Remove user", "leave", &name),
                action("Link to a provider", "link", &name),
                if group.is_administrator {
                    action("Remove administrators", "demote", &name)
                } else {
                    action("Make administrators", "promote", &name)
                },
                action("Delete", "delete", &name),
            ],
        }
    };
    let links = providers
        .iter()
        .flat_map(|provider| provider.links.iter().map(|link| (provider.name.as_str(), link)));
    let links = links.map(|(provider, link)| {
        let (name, claim) = (link.group.as_str(), format!("{}={}", link.claim, link.value));
        Row {
            cells: vec![Cell::text(name), Cell::text(provider), Cell::code(&claim)],
            actions: vec![action(
                "Unlink",
                "unlink",
                &[("name", name), ("provider", provider), ("claim", &claim)],
            )],
        }
    });
    let rows = groups.iter().map(row).collect();
    let tables = vec![
        Table { title: "Links", columns: &["Group", "Provider", "Claim"], rows: links.collect(), empty: "" },
        Table {
            title: "Groups",
            columns: &["Group", "Users", "Permissions"],
            rows,
            empty: "There are no groups yet.",
        },
    ];
    Listing::new("shoal group list", tables)
}
