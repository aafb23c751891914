//! The state of imports from other registries.

use proto::admin::imports::{ImportInfo, RefusedImages};

use super::table::{Cell, Row, Table, view};
use super::{Listing, TopicTexts};
use crate::commands::quote;
use crate::text::{count, duration, number, size, visible};

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "imports",
    title: "Imports",
    introduction: "An import moves another registry into this one, or mirrors a part of it.",
    is_of_registry: true,
    forms: &[],
};

fn state(ImportInfo { job, pass, last_pass, .. }: &ImportInfo) -> Cell {
    let refused = last_pass.as_ref().map_or(0, |pass| pass.counts.refused);
    match (&job.run, pass, job.ended.last()) {
        (Some(_), Some(pass), _) => {
            let progress =
                format!("{} of {} repositories", number(pass.repositories_done), number(pass.repositories));
            Cell::reason(&progress, "accent", "copying")
        }
        (Some(_), None, _) => Cell::badge("accent", "listing"),
        _ if job.paused => Cell::badge("warning", "paused"),
        (None, _, Some(ended)) if job.failures > 0 => Cell::reason(&ended.summary, "bad", "failing"),
        _ if refused > 0 => Cell::badge("warning", format!("{} refused", number(refused))),
        _ if last_pass.is_none() => Cell::badge("warning", "waiting"),
        _ => Cell::badge("good", "copied"),
    }
}

pub fn listing(imports: &[ImportInfo], now_ms: u64) -> Listing {
    let row = |import: &ImportInfo| {
        let (settings, last) = (&import.settings, import.last_pass.as_ref());
        let every =
            settings.every_seconds.map(|seconds| format!("every {}", duration(seconds.saturating_mul(1000))));
        let copied = last.map(|last| {
            [count(last.counts.images, "image"), format!("{} downloaded", size(last.counts.bytes))]
        });
        Row {
            cells: vec![
                Cell::marked(&import.name, &[(true, "", every.as_deref().unwrap_or("move"))]),
                Cell::code(&settings.url),
                last.and_then(|last| last.ended_ms)
                    .map_or_else(|| Cell::text("none"), |ms| Cell::time(ms, now_ms)),
                Cell::lines(copied.into_iter().flatten()),
                state(import),
            ],
            actions: vec![view("Refused images", &[("name", &import.name)])],
        }
    };
    let table = Table {
        title: "",
        columns: &["Import", "Source", "Last pass", "Result", "State"],
        rows: imports.iter().map(row).collect(),
        empty: "There are no imports. `shoal import set NAME REGISTRY` starts one.",
    };
    Listing::new("shoal import list", vec![table])
}

/// Adds the images that one import could not copy.
pub fn with_refused(mut listing: Listing, name: &str, refused: &RefusedImages) -> Listing {
    let rows = refused.refused.iter().map(|remark| Row {
        cells: vec![Cell::code(&remark.item), Cell::Text(vec![visible(&remark.reason)])],
        actions: Vec::new(),
    });
    let (columns, empty) = (&["Image", "Reason"], "No image was refused.");
    listing.tables.push(Table { title: "Refused images", columns, rows: rows.collect(), empty });
    listing.notes.extend((refused.more > 0).then(|| format!("{} more are not shown.", number(refused.more))));
    Listing { command: format!("shoal import dead {}", quote(name)), ..listing }
}
