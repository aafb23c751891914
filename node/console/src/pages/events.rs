//! Page with the changes in a registry or in one repository and their authors, the newest first.

use askama::Template;
use proto::admin::event::EventInfo;

use super::overview::{ChangeRow, change_row};
use super::paging::Paging;
use crate::frame::Frame;

const PATH: &str = "/events";

#[derive(Template)]
#[template(path = "events.html")]
pub struct EventsPage {
    frame: Frame,
    repository: String,
    /// Address of this page without the repository filter.
    everything: String,
    changes: Vec<ChangeRow>,
    paging: Paging,
}

/// Parameters in the address of the page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter {
    /// Only changes of this repository. Empty: all.
    pub repository: String,
    /// Only events before this number.
    pub before: Option<u64>,
}

impl EventsPage {
    /// `next` is the value of `before` for the next page.
    pub fn new(
        frame: Frame,
        filter: EventFilter,
        events: &[EventInfo],
        next: Option<u64>,
        now_ms: u64,
    ) -> Self {
        let EventFilter { repository, before } = filter;
        let address =
            |before: &str| frame.link(PATH, &[("repository", repository.as_str()), ("before", before)]);
        let paging = Paging {
            first: address(""),
            next: next.map(|next| address(&next.to_string())),
            is_later: before.is_some(),
        };
        Self {
            everything: frame.link(PATH, &[]),
            changes: events.iter().map(|event| change_row(&frame, event, now_ms)).collect(),
            paging,
            repository,
            frame,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(events: &[EventInfo], repository: &str, next: Option<u64>) -> String {
        let filter = EventFilter { repository: repository.to_owned(), before: None };
        EventsPage::new(Frame::default(), filter, events, next, 60_000).render().expect("a page")
    }

    #[test]
    fn a_change_names_its_author_and_the_next_page_keeps_the_filter() {
        let event = EventInfo {
            kind: "image.deleted".to_owned(),
            repository: "team/app".to_owned(),
            digest: Some(format!("sha256:{}", "a".repeat(64))),
            actor: "arn:aws:iam::000000000000:user/<img src=x>\u{202e}".to_owned(),
            ..EventInfo::default()
        };
        let html = page(&[event], "team/app", Some(7));
        for text in
            ["sha256:aaaaaaaaaaaa deleted", "[U+202E]", "1 min ago", "repository=team/app", "before=7"]
        {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!html.contains("<img src=x"), "{html}");
    }

    #[test]
    fn an_empty_list_says_why() {
        assert!(page(&[], "", None).contains("Nothing has been pushed yet."));
        assert!(page(&[], "a", None).contains("Show all"));
        assert!(page(&[], "a", Some(1)).contains("None of the changes on this page"));
        assert!(!page(&[], "\"><script>1", None).contains("<script>1"));
    }
}
