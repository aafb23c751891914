//! Webhooks.

use proto::admin::integration::Integration;
use proto::integration::{EventFormat, Webhook};

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::robots::TEAM;
use super::table::{Cell, Row, Table, action};
use super::{Listing, Outcome, TopicTexts};
use crate::text::shorten;

const URL: Field =
    field("url", "URL").required().input(Input::Line("url")).example("https://chat.example/hook");
const FORMAT: Field = field("format", "Body").argument("--{}").input(Input::Select(&[
    ("", "CloudEvents"),
    ("slack", "Slack, Mattermost, Rocket.Chat"),
    ("eventbridge", "Amazon EventBridge"),
]));
const WHOLE: Field = field("whole", "One event for a push, without its platforms and signatures")
    .input(Input::Checkbox)
    .argument("--whole-images");
const KINDS: Field = field("kinds", "Events")
    .input(Input::Words)
    .argument("--kind {}")
    .example("image.pushed tag.moved")
    .hint("Empty: all kinds.");
const REPOSITORIES: Field = field("repositories", "Repositories")
    .input(Input::Words)
    .argument("--repository {}")
    .example("team/*")
    .hint("Empty: all, or those of the team.");
const AUTHORIZATION: Field = field("authorization", "Authorization header")
    .input(Input::Line("password"))
    .argument("--authorization FILE");
const OF_TEAM: Field = hidden("team").argument("--team {}");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "webhooks",
    title: "Webhooks",
    introduction: "A webhook sends pushes, deletions and scan results to a URL.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "set",
            title: "Add webhook",
            text: "A webhook with the same name and team is replaced.",
            command: "shoal webhook set",
            fields: &[
                field("name", "Name").required().example("chat"),
                URL,
                FORMAT,
                WHOLE,
                KINDS,
                REPOSITORIES,
                TEAM.hint("Its leads manage the webhook. Empty: your team, if you are a lead."),
                AUTHORIZATION.hint("Such as Bearer TOKEN. It is stored encrypted."),
            ],
            button: "Save webhook",
            done: "The webhook is saved.",
            ..OFFERED
        },
        Form {
            name: "update",
            title: "Edit the webhook {name}",
            text: "It keeps its secret, its waiting events, and the settings that this form does not have.",
            command: "shoal webhook update",
            fields: &[
                hidden("name"),
                URL,
                OF_TEAM,
                FORMAT.unset("format"),
                WHOLE.unset("whole-images"),
                KINDS.unset("kind"),
                REPOSITORIES.unset("repository"),
                AUTHORIZATION.hint("Empty: the stored header stays."),
                field("no_header", "Send no Authorization header")
                    .input(Input::Checkbox)
                    .argument("--unset authorization"),
            ],
            button: "Save webhook",
            done: "The webhook is saved.",
            ..OF_ROW
        },
        Form {
            name: "test",
            title: "Test the webhook {name}",
            text: "This sends one test event.",
            command: "shoal webhook test",
            fields: &[hidden("name"), OF_TEAM],
            button: "Send test",
            ..OF_ROW
        },
        Form {
            title: "Delete the webhook {name}?",
            text: "Events that it has not sent yet are dropped.",
            command: "shoal webhook remove",
            fields: &[hidden("name"), OF_TEAM],
            done: "The webhook is deleted.",
            ..DELETION
        },
    ],
};

pub fn listing(webhooks: &[Integration<Webhook>]) -> Listing {
    let row = |webhook: &Integration<Webhook>| {
        let of_team = webhook.team.as_ref().map_or("", |team| team.as_str());
        let (name, settings) = ([("name", webhook.name.as_str()), ("team", of_team)], &webhook.settings);
        let team = webhook.team.as_ref().map(|team| format!("team {team}")).unwrap_or_default();
        let marks = [
            (!team.is_empty(), "accent", team.as_str()),
            (settings.format == EventFormat::Slack, "", "Slack"),
            (settings.format == EventFormat::EventBridge, "", "EventBridge"),
            (settings.whole_images, "", "whole images"),
        ];
        let kinds: Vec<&str> = settings.kinds.iter().map(String::as_str).collect();
        let kinds = if kinds.is_empty() { "all".to_owned() } else { kinds.join(", ") };
        Row {
            cells: vec![
                Cell::marked(&webhook.name, &marks),
                Cell::code(&settings.url),
                Cell::lines(
                    [kinds]
                        .into_iter()
                        .chain(settings.selection.repositories.iter().map(|name| format!("in {name}"))),
                ),
                state(webhook),
            ],
            actions: vec![
                action("Edit", "update", &name),
                action("Test", "test", &name),
                action("Delete", "delete", &name),
            ],
        }
    };
    let (columns, rows) = (&["Webhook", "URL", "Events", "State"], webhooks.iter().map(row).collect());
    Listing::new(
        "shoal webhook list",
        vec![Table {
            title: "",
            columns,
            rows,
            empty: "There are no webhooks yet. Add one to tell a chat or a deployment about each push.",
        }],
    )
}

/// Says whether a webhook or an export has sent everything.
pub(super) fn state<T>(integration: &Integration<T>) -> Cell {
    match (&integration.failure, integration.waits_since_ms) {
        (Some(failure), _) => Cell::reason(failure, "bad", "failing"),
        _ if integration.refused > 0 => Cell::badge("warning", format!("{} refused", integration.refused)),
        (None, Some(_)) => Cell::badge("warning", "sending"),
        (None, None) => Cell::badge("good", "up to date"),
    }
}

/// The only page that shows the key with which a webhook signs.
pub fn created(name: &str, secret: String) -> Outcome {
    Outcome {
        title: format!("Webhook {}", shorten(name)),
        text: "The receiver can check signatures with this secret. It is not shown again.".to_owned(),
        is_good: true,
        notes: Vec::new(),
        values: vec![("Secret", secret)],
    }
}
