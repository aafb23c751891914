//! Webhooks.

use proto::admin::integration::Integration;
use proto::integration::{EventFormat, Webhook};

use super::form::{DELETION, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::robots::TEAM;
use super::table::{Cell, Row, Table, action};
use super::{Listing, Outcome, TopicTexts};
use crate::text::shorten;

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "webhooks",
    title: "Webhooks",
    introduction: "A webhook sends pushes, deletions and scan results to a URL.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "set",
            title: "Add webhook",
            text: "A webhook with the same name is replaced.",
            command: "shoal webhook set",
            fields: &[
                field("name", "Name").required().example("chat"),
                field("url", "URL").required().input(Input::Line("url")).example("https://chat.example/hook"),
                field("format", "Body").argument("--{}").input(Input::Select(&[
                    ("", "CloudEvents"),
                    ("slack", "Slack, Mattermost, Rocket.Chat"),
                    ("eventbridge", "Amazon EventBridge"),
                ])),
                field("whole", "One event for a push, without its platforms and signatures")
                    .input(Input::Checkbox)
                    .argument("--whole-images"),
                field("kinds", "Events")
                    .input(Input::Words)
                    .argument("--kind {}")
                    .example("image.pushed tag.moved")
                    .hint("Empty: all kinds."),
                field("repositories", "Repositories")
                    .input(Input::Words)
                    .argument("--repository {}")
                    .example("team/*")
                    .hint("Empty: all, or those of the team."),
                TEAM.hint("Its leads manage the webhook. Empty: your team, if you are a lead."),
                field("authorization", "Authorization header")
                    .input(Input::Line("password"))
                    .argument("--authorization FILE")
                    .hint("Such as Bearer TOKEN. It is stored encrypted."),
            ],
            button: "Save webhook",
            done: "The webhook is saved.",
            ..OFFERED
        },
        Form {
            name: "test",
            title: "Test the webhook {name}",
            text: "This sends one test event.",
            command: "shoal webhook test",
            fields: &[hidden("name")],
            button: "Send test",
            ..OF_ROW
        },
        Form {
            title: "Delete the webhook {name}?",
            text: "Events that it has not sent yet are dropped.",
            command: "shoal webhook remove",
            fields: &[hidden("name")],
            done: "The webhook is deleted.",
            ..DELETION
        },
    ],
};

pub fn listing(webhooks: &[Integration<Webhook>]) -> Listing {
    let row = |webhook: &Integration<Webhook>| {
        let (name, settings) = ([("name", webhook.name.as_str())], &webhook.settings);
        let team = webhook.team.as_ref().map(|team| format!("team {team}")).unwrap_or_default();
        let marks = [
            (!team.is_empty(), "accent", team.as_str()),
            (settings.format == EventFormat::Slack, "", "Slack"),
            (settings.format == EventFormat::EventBridge, "", "EventBridge"),
            (settings.whole_images, "", "whole images"),
        ];
        let kinds: Vec<&str> = settings.kinds.iter().map(String::as_str).collect();
        let kinds = if kinds.is_empty() { "all".to_owned() } else { kinds.join(", ") };
        let state = match (&webhook.failure, webhook.waits_since_ms) {
            (Some(failure), _) => Cell::marked(failure, &[(true, "bad", "failing")]),
            _ if webhook.refused > 0 => Cell::badge("warning", format!("{} refused", webhook.refused)),
            (None, Some(_)) => Cell::badge("warning", "sending"),
            (None, None) => Cell::badge("good", "up to date"),
        };
        Row {
            cells: vec![
                Cell::marked(&webhook.name, &marks),
                Cell::code(&settings.url),
                Cell::lines(
                    [kinds]
                        .into_iter()
                        .chain(settings.selection.repositories.iter().map(|name| format!("in {name}"))),
                ),
                state,
            ],
            actions: vec![action("Test", "test", &name), action("Delete", "delete", &name)],
        }
    };
    let (columns, rows) = (&["Webhook", "URL", "Events", "State"], webhooks.iter().map(row).collect());
    Listing::new(
        "shoal webhook list",
        vec![Table { title: "", columns, rows, empty: "There are no webhooks yet." }],
    )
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
