//! Users of the account.

use proto::admin::iam::EntityInfo;

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action};
use super::{Listing, Outcome, TopicTexts};
use crate::text::{shorten, visible};

const NAME: Field = hidden("name");
const PASSWORD: Field =
    field("password", "Password").input(Input::Line("password")).argument("--new-password FILE");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "users",
    title: "Users",
    introduction: "People who sign in through a provider appear here after their first sign-in.",
    is_of_registry: false,
    forms: &[
        Form {
            name: "create",
            title: "New user",
            text: "A new user has no permissions. Add it to a group, or as a member of repositories.",
            command: "shoal user create",
            fields: &[
                field("name", "Name").required().example("alice"),
                PASSWORD.hint("Empty: the user cannot log in with a password."),
            ],
            button: "Create user",
            done: "The user is created.",
            ..OFFERED
        },
        Form {
            name: "password",
            title: "New password for {name}",
            text: "This signs the user out everywhere.",
            command: "shoal user password",
            fields: &[NAME, PASSWORD.required()],
            button: "Set password",
            done: "The password is set.",
            ..OF_ROW
        },
        Form {
            name: "promote",
            title: "Make {name} an administrator?",
            text: "An administrator may do everything in this account.",
            command: "shoal user admin",
            fields: &[NAME],
            button: "Make administrator",
            ..OF_ROW
        },
        Form {
            name: "demote",
            title: "Remove {name} from the administrators?",
            text: "The user keeps its grants, and the permissions of its groups.",
            command: "shoal user admin --remove",
            fields: &[NAME],
            button: "Remove administrator",
            ..OF_ROW
        },
        Form {
            name: "disable",
            title: "Disable {name}?",
            text: "The user keeps everything, but none of its passwords, keys and own robots work until it is enabled again.",
            command: "shoal user disable",
            fields: &[NAME],
            button: "Disable",
            done: "The user is disabled.",
            ..DELETION
        },
        Form {
            name: "enable",
            title: "Enable {name}?",
            command: "shoal user enable",
            fields: &[NAME],
            button: "Enable",
            done: "The user is enabled.",
            ..OF_ROW
        },
        Form {
            name: "logout",
            title: "Sign {name} out everywhere?",
            text: "This ends the user's sessions and tokens. Its password stays.",
            command: "shoal user logout",
            fields: &[NAME],
            button: "Sign out",
            done: "The user is signed out.",
            ..OF_ROW
        },
        Form {
            title: "Delete the user {name}?",
            text: "This also deletes its permissions, access keys and own robots. It cannot be undone.",
            command: "shoal user delete --force",
            fields: &[NAME],
            done: "The user is deleted.",
            ..DELETION
        },
    ],
};

pub fn listing(users: &[EntityInfo], now_ms: u64) -> Listing {
    let row = |user: &EntityInfo| {
        let name = [("name", user.name.as_str())];
        let marks =
            [(user.is_administrator, "accent", "administrator"), (user.is_disabled, "bad", "disabled")];
        Row {
            cells: vec![
                Cell::marked(&user.name, &marks),
                Cell::text(user.groups.join(", ")),
                Cell::text(user.person.as_ref().map_or("local", |person| &person.provider)),
                Cell::time(user.created_ms, now_ms),
            ],
            actions: vec![
                if user.is_administrator {
                    action("Remove administrator", "demote", &name)
                } else {
                    action("Make administrator", "promote", &name)
                },
                action("Set password", "password", &name),
                action("Sign out", "logout", &name),
                if user.is_disabled {
                    action("Enable", "enable", &name)
                } else {
                    action("Disable", "disable", &name)
                },
                action("Delete", "delete", &name),
            ],
        }
    };
    let (columns, rows) = (&["User", "Groups", "Sign-in", "Created"], users.iter().map(row).collect());
    Listing::new(
        "shoal user list",
        vec![Table { title: "", columns, rows, empty: "There are no users besides root yet." }],
    )
}

/// `notes` say what happens to the robots that the user made.
pub fn disabled(user: &str, notes: &[String]) -> Outcome {
    Outcome {
        title: format!("{} is disabled", shorten(user)),
        text: "The user made these robots.".to_owned(),
        is_good: true,
        notes: notes.iter().map(|note| visible(note)).collect(),
        values: Vec::new(),
    }
}
