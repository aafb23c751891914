//! An image in a list, for `image_name.html` and `image_findings.html`.

use std::collections::BTreeMap;

use proto::admin::images::ImageInfo;
use proto::finding::Severity;

use super::severity::{SeverityBadge, badges};
use crate::frame::Frame;
use crate::text::{DisplayTime, author, short_digest, shorten, size};

/// Maximum number of tags in one row, besides the first. The page of the image shows more.
const MAX_TAGS: usize = 8;

pub(super) struct ImageRow {
    /// Empty if the page is about one repository.
    pub(super) repository: String,
    /// The first tag.
    pub(super) name: String,
    pub(super) address: String,
    pub(super) more_tags: Vec<String>,
    pub(super) has_hidden_tags: bool,
    pub(super) platforms: String,
    pub(super) size: String,
    pub(super) pushed: DisplayTime,
    pub(super) author: String,
    pub(super) last_pull: Option<DisplayTime>,
    pub(super) digest: String,
    pub(super) short_digest: String,
    pub(super) findings: Vec<SeverityBadge>,
    pub(super) scan_state: &'static str,
    /// Classes and words of badges, such as `signed`.
    pub(super) marks: Vec<(&'static str, &'static str)>,
}

/// Returns the tag that says most to people.
pub fn main_tag(image: &ImageInfo) -> Option<&String> {
    image.tags.iter().min_by_key(|tag| has_hash(tag))
}

/// Whether a tag is mostly a hash, such as `3f1c9ab` or `sha-3f1c9ab`.
fn has_hash(tag: &str) -> bool {
    tag.split(|c: char| !c.is_ascii_hexdigit()).any(|run| run.len() >= 7 && 2 * run.len() > tag.len())
}

impl ImageRow {
    /// Tags that begin with `searched` come first, and hashes last.
    pub(super) fn new(
        frame: &Frame,
        repository: &str,
        image: &ImageInfo,
        searched: &str,
        now_ms: u64,
    ) -> Self {
        let mut tags: Vec<&String> = image.tags.iter().collect();
        tags.sort_by_key(|tag| (!tag.starts_with(searched), has_hash(tag)));
        let reference = match tags.first() {
            Some(tag) => format!("{repository}:{tag}"),
            None => format!("{repository}@{}", image.digest),
        };
        // Most platforms have this prefix.
        let platforms = image.platforms.iter().map(|name| name.strip_prefix("linux/").unwrap_or(name));
        let findings = image.findings.as_ref().map(badges).unwrap_or_default();
        let marks = [
            (image.has_signature, ("good", "signed")),
            (image.has_sbom, ("accent", "SBOM")),
            (image.recalled.is_some(), ("bad", "recalled")),
            (image.refused_by_gate == Some(true), ("bad", "refused by gate")),
            (image.archived, ("", "archived")),
        ];
        Self {
            repository: String::new(),
            name: tags.first().map_or_else(|| "untagged".to_owned(), |tag| shorten(tag)),
            address: frame.page(&format!("/repositories/{reference}")),
            more_tags: tags.iter().skip(1).take(MAX_TAGS).map(|tag| shorten(tag)).collect(),
            has_hidden_tags: image.tags.len() > 1 + MAX_TAGS,
            platforms: shorten(&platforms.collect::<Vec<_>>().join(" ")),
            size: size(image.size_bytes),
            pushed: DisplayTime::new(image.pushed_ms, now_ms),
            author: image.pushed_by.as_deref().map(author).unwrap_or_default(),
            last_pull: image.last_pulled_ms.map(|pulled_ms| DisplayTime::new(pulled_ms, now_ms)),
            digest: image.digest.clone(),
            short_digest: short_digest(&image.digest),
            scan_state: scan_state(image),
            findings,
            marks: marks.into_iter().filter_map(|(is_shown, mark)| is_shown.then_some(mark)).collect(),
        }
    }
}

/// Says that there are no findings, or why there may be more. Empty: the counts say all.
pub(super) fn scan_state(image: &ImageInfo) -> &'static str {
    match &image.findings {
        None => "not scanned",
        Some(_) if image.partly_scanned => "partly scanned",
        Some(counts) if counts.values().all(|count| *count == 0) => "none known",
        Some(_) => "",
    }
}

pub(super) fn finding_counts(image: &ImageInfo) -> String {
    match &image.findings {
        None => "not scanned".to_owned(),
        Some(counts) if image.partly_scanned => format!("{}, partly scanned", worst_findings(counts)),
        Some(counts) => worst_findings(counts),
    }
}

/// Returns the counts of the two highest severities that have findings, and of unrated findings, such as
/// `1 critical, 3 high`.
pub(super) fn worst_findings(counts: &BTreeMap<Severity, u32>) -> String {
    let counts = counts.iter().rev().filter(|(_, count)| **count > 0).enumerate();
    let counts = counts.filter(|(rank, (severity, _))| *rank < 2 || **severity == Severity::Undefined);
    let texts: Vec<String> =
        counts.map(|(_, (severity, count))| format!("{count} {}", severity.word())).collect();
    if texts.is_empty() { "none known".to_owned() } else { texts.join(", ") }
}
