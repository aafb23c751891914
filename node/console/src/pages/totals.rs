//! The figures at the top of the overview: storage, pulls and findings.

use std::collections::BTreeMap;

use proto::admin::finding_totals::FindingTotals;
use proto::admin::repositories::RepositoryList;
use proto::admin::usage::{Usage, UsageRow};
use proto::finding::Severity;

use super::severity::{SeverityBadge, badges};
use crate::chart::Bar;
use crate::columns::Columns;
use crate::frame::Frame;
use crate::text::{count, number, shorten, size};

/// Number of the largest repositories that a bar tells apart.
const LARGEST: usize = 3;

/// One figure, for `overview.html`.
#[derive(Default)]
pub(super) struct Tile {
    pub(super) name: &'static str,
    pub(super) address: String,
    pub(super) figure: String,
    pub(super) note: String,
    pub(super) drawing: Option<Columns>,
    pub(super) bar: Option<Bar>,
    /// Texts for the parts of the bar.
    pub(super) legend: Vec<String>,
    pub(super) badges: Vec<SeverityBadge>,
}

/// Returns a tile with one column for each day.
pub(super) fn of_days(
    name: &'static str,
    days: &[UsageRow],
    value: fn(&UsageRow) -> u64,
    write: fn(u64) -> String,
) -> Tile {
    let columns = days.iter().map(|day| (format!("{}: {}", day.name, write(value(day))), value(day)));
    let drawing = Some(Columns::new(format!("{name} by day. The usage page has the figures."), columns));
    Tile { name, drawing, ..Tile::default() }
}

pub(super) fn of_pulls(frame: &Frame, days: &[UsageRow]) -> Tile {
    Tile {
        address: frame.link("/usage", &[]),
        figure: number(days.iter().map(|day| day.pulls).sum()),
        note: format!("in {}", count(days.len() as u64, "day")),
        ..of_days("Pulls", days, |day| day.pulls, number)
    }
}

pub(super) fn of_usage(frame: &Frame, usage: &Usage) -> [Tile; 2] {
    let storage = Tile {
        address: frame.link("/usage", &[]),
        figure: size(usage.registries.iter().map(|registry| registry.unique_bytes).sum()),
        note: "shared layers count once".to_owned(),
        ..of_days("Storage", &usage.days, |day| day.byte_days, size)
    };
    [storage, of_pulls(frame, &usage.days)]
}

/// Returns the storage for a user who sees only some repositories.
pub(super) fn of_repositories(frame: &Frame, list: &RepositoryList) -> Tile {
    let mut all: Vec<_> = list.repositories.iter().collect();
    all.sort_by_key(|info| std::cmp::Reverse(info.size_bytes));
    let total: u64 = all.iter().map(|info| info.size_bytes).sum();
    let parts = all
        .iter()
        .take(LARGEST)
        .map(|info| (format!("{}: {}", shorten(&info.name), size(info.size_bytes)), info.size_bytes));
    let which = match (list.next.is_some(), all.len()) {
        (true, count) => format!("the first {} of your repositories", number(count as u64)),
        (false, 1) => "your repository".to_owned(),
        (false, count) => format!("your {} repositories", number(count as u64)),
    };
    Tile {
        name: "Storage",
        address: frame.link("/repositories", &[]),
        figure: size(total),
        note: format!("in {which}"),
        bar: Some(Bar::new("The largest repositories".to_owned(), total, parts.clone())),
        legend: parts.map(|(text, _)| text).collect(),
        ..Tile::default()
    }
}

pub(super) fn of_findings(frame: &Frame, totals: &FindingTotals) -> Tile {
    let tile = of_worst_findings(frame, &totals.by_worst(), totals.images(), totals.is_partial);
    if totals.images() == 0 {
        Tile { note: "Switch them on with: shoal scan enable".to_owned(), ..tile }
    } else {
        tile
    }
}

/// `by_worst` counts those of the scanned `images` that have findings.
pub(super) fn of_worst_findings(
    frame: &Frame,
    by_worst: &BTreeMap<Severity, u32>,
    images: u64,
    is_partial: bool,
) -> Tile {
    let (name, address) = ("Findings", frame.link("/findings", &[]));
    if images == 0 {
        return Tile { name, address, figure: "No scans yet".to_owned(), ..Tile::default() };
    }
    let severe: u32 = by_worst.range(Severity::High..).map(|(_, images)| images).sum();
    let scanned = count(images, "scanned image");
    let parts = by_worst
        .iter()
        .rev()
        .map(|(severity, images)| (format!("{images} {}", severity.word()), u64::from(*images)));
    let mut bar = Bar::new("Images by their most severe finding".to_owned(), images, parts);
    for (part, severity) in bar.parts.iter_mut().zip(by_worst.keys().rev()) {
        part.color = super::severity::color(*severity);
    }
    Tile {
        name,
        address,
        figure: number(severe.into()),
        note: format!(
            "of {}{scanned} with high or critical findings",
            if is_partial { "the first " } else { "" }
        ),
        bar: Some(bar),
        badges: badges(by_worst),
        ..Tile::default()
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::scan::ScanInfo;

    use super::*;

    #[test]
    fn an_image_counts_once_with_its_worst_finding() {
        let mut totals = FindingTotals::default();
        for (digest, part_of, status, counts) in [
            ("amd64", Some("index"), "COMPLETE", vec![(Severity::Low, 3)]),
            ("arm64", Some("index"), "COMPLETE", vec![(Severity::Critical, 2), (Severity::High, 9)]),
            ("a", None, "COMPLETE", vec![(Severity::Critical, 0), (Severity::Low, 1)]),
            ("b", None, "COMPLETE", vec![]),
            ("c", None, "FAILED", vec![]),
        ] {
            let (registry, repository, tags, index_tags, description) = Default::default();
            let (status, counts) = (status.to_owned(), counts.into_iter().collect());
            totals.add(&ScanInfo {
                registry,
                repository,
                digest: digest.to_owned(),
                tags,
                index_tags,
                part_of: part_of.map(str::to_owned),
                status,
                description,
                ended_ms: None,
                counts,
            });
        }
        let tile = of_findings(&Frame::default(), &totals);
        assert_eq!(
            format!("{} {}", tile.figure, tile.note),
            "1 of 3 scanned images with high or critical findings"
        );
        assert_eq!(
            tile.badges.iter().map(|badge| badge.text.as_str()).collect::<Vec<_>>(),
            ["1 critical", "1 low"]
        );
    }
}
