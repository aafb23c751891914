//! Robot tokens.

use proto::admin::iam::{ReplacedRobotToken, RobotToken, RobotTokenInfo};
use proto::grant::Grant;

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::members::REPOSITORIES;
use super::table::{Cell, Row, Table, action};
use super::{Listing, Outcome, TopicTexts};
use crate::commands::RegistryAddress;
use crate::text::{DisplayTime, shorten};

const ID: Field = hidden("id");
const NAME: Field = hidden("name").argument("");
const USER: Field = hidden("user").argument("--of {}");
pub(super) const TEAM: Field = field("team", "Team").example("team/*").argument("--team {}");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "robots",
    title: "Robots",
    introduction: "Logins for machines. A team's robot outlasts the lead who made it. Other robots end with their user.",
    is_of_registry: false,
    forms: &[
        Form {
            name: "create",
            title: "New robot",
            text: "GitHub Actions, GitLab CI and Kubernetes need no robot: they can log in with their own tokens.",
            command: "shoal robot create",
            fields: &[
                field("name", "Name").required().example("ci"),
                field("permission", "Permission").preset("pull").argument("--{}").input(Input::Select(&[
                    ("pull", "Pull"),
                    ("push", "Pull and push"),
                    ("delete", "Pull, push and delete"),
                    ("admin", "Everything in these repositories"),
                ])),
                REPOSITORIES,
                field("days", "Expires").preset("90").argument("--ttl {}d").input(Input::Select(&[
                    ("30", "In 30 days"),
                    ("90", "In 90 days"),
                    ("365", "In a year"),
                    ("", "Never"),
                ])),
                TEAM.hint("Empty: your team with these repositories, or else you."),
            ],
            button: "Create robot",
            ..OFFERED
        },
        Form {
            name: "replace",
            title: "New secret for the robot {name}",
            text: "It gets a new user name and password, and keeps its permissions.",
            command: "shoal robot create --replace",
            fields: &[
                ID,
                NAME,
                USER,
                field("hours", "The old login ends").preset("24").argument("--overlap {}h").input(
                    Input::Select(&[
                        ("", "Now"),
                        ("1", "In an hour"),
                        ("24", "In a day"),
                        ("168", "In a week"),
                    ]),
                ),
            ],
            button: "Create new secret",
            ..OF_ROW
        },
        Form {
            name: "transfer",
            title: "Give the robot {name} to a team",
            text: "It keeps its login and its permissions, and no longer ends with its user.",
            command: "shoal robot transfer",
            fields: &[ID, NAME, USER, TEAM.hint("Empty: the smallest team with all its repositories.")],
            button: "Give to team",
            done: "The robot belongs to the team.",
            ..OF_ROW
        },
        Form {
            name: "revoke",
            title: "Revoke the robot {name}?",
            text: "Machines that log in with it can no longer pull or push. This cannot be undone.",
            command: "shoal robot revoke",
            fields: &[ID, NAME, USER],
            button: "Revoke",
            done: "The robot is revoked.",
            ..DELETION
        },
    ],
};

fn permissions(token: &RobotTokenInfo) -> Vec<String> {
    let Some(policy) = &token.policy else { return vec!["all that its user may".to_owned()] };
    let grants: Vec<String> = Grant::all_in(policy, None).iter().map(ToString::to_string).collect();
    if grants.is_empty() { vec!["as its policy allows".to_owned()] } else { grants }
}

pub fn listing(tokens: &[RobotTokenInfo], now_ms: u64) -> Listing {
    let row = |token: &RobotTokenInfo| {
        let user = token.user.as_deref().filter(|_| token.team.is_none());
        let owner = token
            .team
            .as_ref()
            .map_or_else(|| user.unwrap_or("root").to_owned(), |team| format!("team {team}"));
        let values = [("id", token.id.as_str()), ("name", &token.name), ("user", user.unwrap_or_default())];
        let has_only_grants = token.policy.as_deref().and_then(Grant::only_ones_in).is_some();
        let transfer =
            (token.team.is_none() && has_only_grants).then(|| action("Give to team", "transfer", &values));
        let current = (!token.is_personal)
            .then(|| action("New secret", "replace", &values))
            .into_iter()
            .chain(transfer);
        let marks = [
            (token.is_expired && !token.is_replaced, "bad", "expired"),
            (token.is_replaced, "", "replaced"),
            (token.is_personal, "", "personal"),
        ];
        Row {
            cells: vec![
                Cell::marked(&token.name, &marks),
                Cell::lines(permissions(token)),
                Cell::text(owner),
                Cell::time(token.created_ms, now_ms),
                token
                    .expires_ms
                    .map_or_else(|| Cell::text("never"), |expires_ms| Cell::time(expires_ms, now_ms)),
            ],
            actions: current
                .filter(|_| !token.is_replaced)
                .chain([action("Revoke", "revoke", &values)])
                .collect(),
        }
    };
    let (columns, rows) =
        (&["Robot", "Permissions", "Owner", "Created", "Expires"], tokens.iter().map(row).collect());
    Listing::new(
        "shoal robot list --all",
        vec![Table { title: "", columns, rows, empty: "There are no robots yet." }],
    )
}

/// The only page that shows the password of a robot.
pub fn created(name: &str, token: &RobotToken, address: &RegistryAddress, now_ms: u64) -> Outcome {
    let expires = token
        .expires_ms
        .map(|expires_ms| format!(" It expires {}.", DisplayTime::new(expires_ms, now_ms).age));
    let team =
        token.team.as_ref().map(|team| format!(" The robot belongs to the team {team}.")).unwrap_or_default();
    Outcome {
        title: format!("Robot {}", shorten(name)),
        text: format!("Copy the password now. It is not shown again.{team}{}", expires.unwrap_or_default()),
        is_good: true,
        notes: token.warning.iter().cloned().collect(),
        values: vec![("Password", token.password.clone()), ("Log in", address.login(&token.user))],
    }
}

/// Like [`created`], with the end of the old login.
pub fn replaced(new: &ReplacedRobotToken, address: &RegistryAddress, now_ms: u64) -> Outcome {
    let end = new.replaced_until_ms.map_or_else(
        || "has ended".to_owned(),
        |until_ms| format!("ends {}", DisplayTime::new(until_ms, now_ms).age),
    );
    let outcome = created(&new.name, &new.token, address, now_ms);
    Outcome { text: format!("{} The user name is new too. The old login {end}.", outcome.text), ..outcome }
}
