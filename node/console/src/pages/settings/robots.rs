//! Robot tokens.

use proto::admin::iam::{RobotToken, RobotTokenInfo};
use proto::grant::Grant;

use super::form::{DELETION, Form, Input, OFFERED, field, hidden};
use super::members::REPOSITORIES;
use super::table::{Cell, Row, Table, action};
use super::{Listing, Outcome, TopicTexts};
use crate::commands::RegistryAddress;
use crate::text::{DisplayTime, shorten};

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "robots",
    title: "Robots",
    introduction: "Logins for machines. A robot can never do more than the user who made it.",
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
                    ("admin", "Pull, push and delete"),
                ])),
                REPOSITORIES,
                field("days", "Expires").preset("90").argument("--ttl {}d").input(Input::Select(&[
                    ("30", "In 30 days"),
                    ("90", "In 90 days"),
                    ("365", "In a year"),
                    ("", "Never"),
                ])),
            ],
            button: "Create robot",
            ..OFFERED
        },
        Form {
            name: "revoke",
            title: "Revoke the robot {name}?",
            text: "Machines that log in with it can no longer pull or push. This cannot be undone.",
            command: "shoal robot revoke",
            fields: &[hidden("id"), hidden("name").argument(""), hidden("user").argument("--of {}")],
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
        let user = token.user.as_deref().unwrap_or("root");
        Row {
            cells: vec![
                Cell::marked(&token.name, &[(token.is_expired, "bad", "expired")]),
                Cell::lines(permissions(token)),
                Cell::text(user),
                Cell::time(token.created_ms, now_ms),
                token
                    .expires_ms
                    .map_or_else(|| Cell::text("never"), |expires_ms| Cell::time(expires_ms, now_ms)),
            ],
            actions: vec![action(
                "Revoke",
                "revoke",
                &[
                    ("id", &token.id),
                    ("name", &token.name),
                    ("user", token.user.as_deref().unwrap_or_default()),
                ],
            )],
        }
    };
    let (columns, rows) =
        (&["Robot", "Permissions", "User", "Created", "Expires"], tokens.iter().map(row).collect());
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
    Outcome {
        title: format!("Robot {}", shorten(name)),
        text: format!("Copy the password now. It is not shown again.{}", expires.unwrap_or_default()),
        is_good: true,
        values: vec![("Password", token.password.clone()), ("Log in", address.login(&token.user))],
    }
}
