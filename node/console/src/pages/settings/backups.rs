//! The state of scheduled backups.

use proto::admin::backup::BackupStatus;

use super::table::{Cell, Row, Table};
use super::{Listing, TopicTexts};
use crate::text::{duration, number, size};

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "backups",
    title: "Backups",
    introduction: "A backup has all metadata and all images, as of one moment.",
    is_of_registry: false,
    forms: &[],
};

pub fn listing(status: &BackupStatus, now_ms: u64) -> Listing {
    let row = |cells| Row { cells, actions: Vec::new() };
    let state = match (&status.failure, &status.last) {
        (Some(failure), _) => Cell::reason(failure, "bad", "failing"),
        _ if status.is_running => Cell::badge("accent", "running"),
        (None, Some(last)) if last.missing_blobs > 0 => Cell::badge("bad", "incomplete"),
        (None, Some(_)) => Cell::badge("good", "working"),
        (None, None) => Cell::badge("warning", "no backup yet"),
    };
    let schedule = status.schedule.as_ref().map(|schedule| {
        row(vec![
            Cell::code(&schedule.target),
            Cell::text(duration(schedule.interval_seconds.saturating_mul(1000))),
            status.next_ms.map_or_else(|| Cell::text(""), |next_ms| Cell::time(next_ms.max(now_ms), now_ms)),
            state,
        ])
    });
    let last = status.last.iter().map(|last| {
        row(vec![
            Cell::code(&last.name),
            Cell::time(last.time_ms, now_ms),
            Cell::text(number(last.blobs)),
            Cell::text(size(last.blob_bytes)),
            Cell::text(size(last.copied_bytes)),
        ])
    });
    let tables = vec![
        Table {
            title: "Schedule",
            columns: &["Target", "Every", "Next", "State"],
            rows: Vec::from_iter(schedule),
            empty: "No backups are scheduled. `shoal backup schedule /mnt/backup --every 6h` starts them.",
        },
        Table {
            title: "Last backup",
            columns: &["Name", "Time", "Blobs", "Size", "New"],
            rows: last.collect(),
            empty: "",
        },
    ];
    let flawed = status.last.iter().filter(|last| last.missing_blobs > 0 || last.prune_failure.is_some());
    Listing {
        notes: flawed.map(|last| last.describe()).collect(),
        ..Listing::new("shoal backup status", tables)
    }
}
