//! Describes an event in one sentence, for the incoming webhooks of Slack and of programs with the same format.

use proto::admin::event::EventInfo;
use serde_json::{Value, json};

pub(super) fn message(event: &EventInfo) -> Value {
    // Only these characters can make a link or a mention (Slack API, "Escaping text").
    json!({ "text": sentence(event).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;") })
}

fn sentence(event: &EventInfo) -> String {
    let short =
        |digest: &Option<String>| digest.as_deref().unwrap_or_default().chars().take(19).collect::<String>();
    let image = match event.tag.iter().chain(&event.tags).next() {
        Some(tag) => format!("`{}:{tag}`", event.repository),
        None if event.digest.is_some() => format!("`{}@{}`", event.repository, short(&event.digest)),
        None => format!("`{}`", event.repository),
    };
    let what = match (event.kind.as_str(), &event.findings) {
        ("webhook.tested", _) => return "This is a test of a webhook of Shoal.".to_owned(),
        ("tag.moved", _) if event.previous.is_some() => format!("was moved to `{}`", short(&event.digest)),
        ("tag.moved", _) => "was pushed".to_owned(),
        ("tag.held", _) => {
            let day = proto::day::Day::of_ms(event.release_ms.unwrap_or_default());
            return format!(
                "{image} has a new image upstream, `{}`, which waits until {day}",
                short(&event.digest)
            );
        }
        ("image.recalled", _) => {
            format!("was recalled (`{}`)", event.reason.as_deref().unwrap_or_default().replace('`', "'"))
        }
        ("recall.removed", _) => "was released from its recall".to_owned(),
        (_, Some(findings)) => {
            let found = findings.iter().rev().filter(|(_, count)| **count > 0);
            let counts: Vec<String> =
                found.map(|(severity, count)| format!("{count} {}", severity.word())).collect();
            format!(
                "was scanned: {}",
                if counts.is_empty() { "no findings".to_owned() } else { counts.join(", ") }
            )
        }
        (kind, None) => format!("was {}", kind.rsplit('.').next().unwrap_or(kind)),
    };
    match event.actor.rsplit(':').next().filter(|name| !name.is_empty()) {
        Some(name) => format!("{image} {what} by `{}`", name.replace('`', "'")),
        None => format!("{image} {what}"),
    }
}

#[cfg(test)]
mod tests {
    use proto::finding::Severity;

    use super::*;

    #[test]
    fn each_event_is_one_sentence_that_mentions_nobody() {
        let event = |kind: &str| EventInfo {
            kind: kind.to_owned(),
            repository: "team/app".to_owned(),
            digest: Some(format!("sha256:{}", "a".repeat(64))),
            ..EventInfo::default()
        };
        let text = |event| message(&event)["text"].as_str().unwrap().to_owned();
        let pushed = EventInfo {
            tag: Some("v1".to_owned()),
            actor: "arn:aws:iam::1:user/<!here>".to_owned(),
            ..event("tag.moved")
        };
        assert_eq!(text(pushed), "`team/app:v1` was pushed by `user/&lt;!here&gt;`");
        assert_eq!(text(event("image.deleted")), "`team/app@sha256:aaaaaaaaaaaa` was deleted");
        let findings = Some([(Severity::High, 2), (Severity::Critical, 1), (Severity::Low, 0)].into());
        let scanned = EventInfo { findings, tags: vec!["v1".to_owned()], ..event("image.scanned") };
        assert_eq!(text(scanned), "`team/app:v1` was scanned: 1 critical, 2 high");
    }
}
