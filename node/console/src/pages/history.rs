//! The history of a repository: moves of tags, which can be put back, and deleted images, which can be restored.

use askama::Template;
use proto::admin::event::EventInfo;
use proto::admin::images::{AboutImage, ImageChange, ImageHistory};

use super::about::About;
use super::image::{ChangeKind, TextLink};
use super::paging::Paging;
use super::repository::{RepositoryPermissions, tabs};
use crate::frame::{Frame, Tab};
use crate::text::{DisplayTime, author, short_digest, shorten};

#[derive(Template)]
#[template(path = "history.html")]
pub struct HistoryPage {
    frame: Frame,
    name: String,
    repositories: String,
    about: About,
    tabs: Vec<Tab>,
    path: String,
    tag: String,
    /// Address of this page without the tag filter.
    everything: String,
    rows: Vec<HistoryRow>,
    paging: Paging,
}

struct HistoryRow {
    time: DisplayTime,
    tag: Option<TextLink>,
    text: String,
    previous: Option<TextLink>,
    image: Option<TextLink>,
    author: String,
    /// Link to the page on which the user confirms that the change is undone.
    undo: Option<TextLink>,
    /// End of the time in which the image can be restored.
    restorable_until: Option<DisplayTime>,
}

impl HistoryPage {
    /// Shows the changes before the event number `before`, or the newest if `before` is empty. If `tag` is not empty,
    /// shows only the changes of that tag.
    pub fn new(
        frame: Frame,
        repository: &str,
        history: &ImageHistory,
        (tag, before): (&str, &str),
        permissions: RepositoryPermissions,
        now_ms: u64,
    ) -> Self {
        let path = format!("/repositories/{repository}");
        let link = |tag: &str, before: &str| {
            frame.link(&path, &[("view", "history"), ("tag", tag), ("before", before)])
        };
        let paging = Paging {
            first: link(tag, ""),
            next: history.next.map(|next| link(tag, &next.to_string())),
            is_later: !before.is_empty(),
        };
        let rows =
            history.changes.iter().map(|change| row(&frame, &path, change, permissions.may_push, now_ms));
        Self {
            name: shorten(repository),
            repositories: frame.link("/repositories", &[]),
            about: About::default(),
            tabs: tabs(&frame, repository, permissions, "History"),
            tag: tag.to_owned(),
            everything: link("", ""),
            rows: rows.collect(),
            paging,
            path,
            frame,
        }
    }

    pub fn described_by(self, about: &AboutImage) -> Self {
        Self { about: About::new(about), ..self }
    }
}

fn row(frame: &Frame, path: &str, change: &ImageChange, may_change: bool, now_ms: u64) -> HistoryRow {
    let EventInfo { time_ms, kind, digest, tag, previous, actor, replicated_from, .. } = &change.event;
    let image = |digest: &String| TextLink {
        text: short_digest(digest),
        address: frame.link(&format!("{path}@{digest}"), &[]),
    };
    let text = match kind.as_str() {
        "repository.created" => "repository created",
        "repository.deleted" => "repository deleted",
        "tag.moved" | "image.pushed" if change.event.from_trash => "restored",
        "tag.moved" if previous.is_none() => "new tag of",
        "tag.moved" => "moved",
        "tag.deleted" => "tag deleted, was",
        "image.pushed" => "pushed",
        "image.deleted" => "deleted",
        "image.archived" => "archived",
        "image.restored" => "restored",
        "image.recalled" => "recalled",
        "recall.removed" => "no longer recalled",
        other => other,
    };
    let by = match replicated_from {
        Some(registry) => format!("replication from {}", shorten(registry)),
        None => author(actor),
    };
    HistoryRow {
        time: DisplayTime::new(*time_ms, now_ms),
        tag: tag.as_ref().map(|tag| TextLink {
            text: shorten(tag),
            address: frame.link(path, &[("view", "history"), ("tag", tag)]),
        }),
        text: shorten(text),
        previous: previous.as_ref().map(image),
        image: digest.as_ref().map(image),
        author: by,
        undo: undo(frame, path, change).filter(|_| may_change),
        restorable_until: change.restorable_until_ms.map(|until_ms| DisplayTime::new(until_ms, now_ms)),
    }
}

/// Returns the link to the page that undoes a change, if that is possible.
fn undo(frame: &Frame, path: &str, change: &ImageChange) -> Option<TextLink> {
    let EventInfo { digest, tag, previous, .. } = &change.event;
    if let (Some(tag), Some(previous)) = (tag, previous) {
        let parameters = [("do", ChangeKind::PutBack.name()), ("to", previous.as_str())];
        return Some(TextLink {
            text: "Put back…".to_owned(),
            address: frame.link(&format!("{path}:{tag}"), &parameters),
        });
    }
    let digest = digest.as_ref().filter(|_| change.restorable_until_ms.is_some())?;
    Some(TextLink {
        text: "Restore…".to_owned(),
        address: frame.link(&format!("{path}@{digest}"), &[("do", ChangeKind::Restore.name())]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(kind: &str, tag: Option<&str>, previous: Option<&str>, until_ms: Option<u64>) -> ImageChange {
        let text = |text: &str| text.to_owned();
        let event = EventInfo {
            kind: text(kind),
            repository: text("team/app"),
            digest: Some(format!("sha256:{}", "b".repeat(64))),
            tag: tag.map(text),
            previous: previous.map(text),
            actor: text("arn:aws:iam::000000000000:user/<b>\u{202e}"),
            ..EventInfo::default()
        };
        ImageChange { event, restorable_until_ms: until_ms }
    }

    fn page(changes: Vec<ImageChange>, may_change: bool) -> String {
        let history = ImageHistory { changes, next: Some(7) };
        HistoryPage::new(
            Frame::default(),
            "team/app",
            &history,
            ("latest", ""),
            RepositoryPermissions { may_push: may_change, ..Default::default() },
            0,
        )
        .render()
        .expect("a page")
    }

    #[test]
    fn each_earlier_image_can_be_put_back() {
        let previous = format!("sha256:{}", "a".repeat(64));
        let changes = vec![
            change("tag.moved", Some("latest"), Some(&previous), None),
            change("tag.moved", Some("latest"), None, None),
            change("image.deleted", None, None, Some(3_600_000)),
            change("image.deleted", None, None, None),
        ];
        let html = page(changes.clone(), true);
        assert_eq!((html.matches("Put back").count(), html.matches("Restore").count()), (1, 1), "{html}");
        for text in
            ["/repositories/team/app:latest?do=put-back", ">sha256:aaaaaaaaaaaa</a>", "in 1 h", "before=7"]
        {
            assert!(html.contains(text), "{text}: {html}");
        }
        let html = page(changes, false);
        assert!(!html.contains("Put back") && !html.contains("Restore"), "{html}");
    }

    #[test]
    fn a_history_says_who_moved_the_tag() {
        let mut moved = change("tag.moved", Some("latest"), None, None);
        moved.event.actor = "arn:aws:iam::000000000000:user/alice".to_owned();
        let html = page(vec![moved], false);
        assert!(html.contains("<td>alice</td>"), "{html}");
    }

    #[test]
    fn names_of_users_are_plain_text() {
        let html = page(vec![change("<i>", Some("<script>"), None, None)], true);
        assert!(!html.contains("<b>") && !html.contains("<i>") && !html.contains("<script>"), "{html}");
        assert!(html.contains("[U+202E]"), "{html}");
    }
}
