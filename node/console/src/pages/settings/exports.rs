//! The state of exports to other registries.

use proto::admin::integration::{DeadLetter, Integration};
use proto::integration::Export;

use super::table::{Cell, Row, Table, view};
use super::webhooks::state;
use super::{Listing, TopicTexts};
use crate::commands::quote;
use crate::text::{short_digest, visible};

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "exports",
    title: "Exports",
    introduction: "An export copies images to another registry as they are pushed.",
    is_of_registry: true,
    forms: &[],
};

pub fn listing(exports: &[Integration<Export>], now_ms: u64) -> Listing {
    let row = |export: &Integration<Export>| {
        let (settings, repositories) = (&export.settings, &export.settings.selection.repositories);
        Row {
            cells: vec![
                Cell::marked(&export.name, &[(settings.deletes, "", "also deletes")]),
                Cell::code(format!("{}/{}", settings.url, settings.prefix).trim_end_matches('/')),
                if repositories.is_empty() { Cell::text("all") } else { Cell::lines(repositories) },
                export
                    .waits_since_ms
                    .map_or_else(|| Cell::text("none"), |since_ms| Cell::time(since_ms, now_ms)),
                state(export),
            ],
            actions: vec![view("Refused images", &[("name", &export.name)])],
        }
    };
    let table = Table {
        title: "",
        columns: &["Export", "Target", "Repositories", "Oldest waiting", "State"],
        rows: exports.iter().map(row).collect(),
        empty: "There are no exports. `shoal export set NAME URL` starts one.",
    };
    Listing::new("shoal export list", vec![table])
}

/// Adds the images that one export has set aside.
pub fn with_refused(mut listing: Listing, name: &str, letters: &[DeadLetter], now_ms: u64) -> Listing {
    let row = |DeadLetter { event, reason, at_ms, .. }: &DeadLetter| {
        let reference = event.tag.clone().or_else(|| event.digest.as_deref().map(short_digest));
        let image = Cell::code(format!("{} {}", event.repository, reference.unwrap_or_default()));
        Row {
            cells: vec![image, Cell::time(*at_ms, now_ms), Cell::Text(vec![visible(reason)])],
            actions: Vec::new(),
        }
    };
    let (columns, empty) = (&["Image", "Last attempt", "Reason"], "No image was refused.");
    listing.tables.push(Table {
        title: "Refused images",
        columns,
        rows: letters.iter().map(row).collect(),
        empty,
    });
    Listing { command: format!("shoal export dead {}", quote(name)), ..listing }
}
