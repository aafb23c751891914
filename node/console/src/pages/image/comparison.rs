//! Two images side by side: their layers, configuration, packages and findings.

use askama::Template;
use proto::admin::images::{ImageDetails, LayerInfo, PlatformImage};
use proto::finding::{Finding, Report};

use super::difference::{self, Change, findings_without, layers_without};
use super::layers::build_step;
use super::packages::ListedPackage;
use super::place::{ImagePlace, PlatformLink};
use super::rights::ImageRights;
use crate::frame::Frame;
use crate::pages::severity;
use crate::text::{count, number, short_digest, shorten, size};

/// Maximum number of rows in each table.
const MAX_ROWS: usize = 300;

pub struct ComparedImage {
    /// Such as `team/app:v1`.
    pub name: String,
    pub details: ImageDetails,
    /// The image for the chosen platform, if `details` is about an index.
    pub platform: Option<ImageDetails>,
    /// `Err`: why they are unknown, like the findings.
    pub packages: Result<Vec<ListedPackage>, String>,
    pub report: Result<Report, String>,
}

impl ComparedImage {
    fn shown(&self) -> &ImageDetails {
        self.platform.as_ref().unwrap_or(&self.details)
    }

    /// Returns the platform of the image that is compared. Only its index knows that of a cached one. Empty: unknown.
    pub fn platform_name(&self) -> &str {
        let shown = &self.shown().image;
        let entry = self.details.images.iter().find(|entry| entry.digest == shown.digest);
        entry.map(|entry| &entry.platform).or(shown.platforms.first()).map_or("", String::as_str)
    }

    /// Returns a part of the image, or a sentence that says why it is unknown.
    fn known<'a, T>(&self, part: &'a Result<T, String>) -> Result<&'a T, String> {
        part.as_ref().map_err(|reason| format!("Not compared. {}: {}.", shorten(&self.name), shorten(reason)))
    }
}

#[derive(Template)]
#[template(path = "comparison.html")]
pub struct ComparisonPage {
    frame: Frame,
    place: ImagePlace,
    /// Text in the field for the other image.
    other: String,
    suggestions: Vec<String>,
    /// Why the other image cannot be shown.
    problem: Option<String>,
    platforms: Vec<PlatformLink>,
    /// Address of the opposite comparison.
    swapped: String,
    notes: Vec<String>,
    sections: Vec<Section>,
}

/// One kind of differences.
#[derive(Default)]
struct Section {
    name: &'static str,
    figure: String,
    note: String,
    columns: [String; 3],
    rows: Vec<Row>,
    /// Says that nothing differs, or why that is unknown, or how many rows are left out.
    remark: String,
}

struct Row {
    /// Class and word of the badge.
    kind: (&'static str, &'static str),
    cells: [String; 3],
    /// Class of a badge around the second cell.
    badge: Option<&'static str>,
}

const ADDED: (&str, &str) = ("accent", "added");
const REMOVED: (&str, &str) = ("", "removed");
const CHANGED: (&str, &str) = ("warning", "changed");

impl ComparisonPage {
    /// Returns the page that asks for the other image. `suggestions` are tags of the same repository.
    pub fn new(frame: Frame, name: &str, rights: ImageRights, other: &str, suggestions: Vec<String>) -> Self {
        Self {
            place: ImagePlace::new(&frame, name, rights, "Compare"),
            other: other.to_owned(),
            suggestions,
            problem: None,
            platforms: Vec::new(),
            swapped: String::new(),
            notes: Vec::new(),
            sections: Vec::new(),
            frame,
        }
    }

    pub fn with_problem(self, problem: &str) -> Self {
        Self { problem: Some(shorten(problem)), ..self }
    }

    /// Shows what changes from `old` to `new`, which is the image of the page.
    pub fn with_images(self, old: &ComparedImage, new: &ComparedImage) -> Self {
        let parameters = [("view", "compare"), ("with", self.other.as_str())];
        let platforms =
            self.place.platforms(&self.frame, &parameters, &new.details.images, &new.shown().image.digest);
        let swapped =
            self.frame.link(&format!("/repositories/{}", old.name), &[parameters[0], ("with", &new.name)]);
        let mut sections = vec![layers(old, new), configuration(old, new)];
        // Charts and other artifacts have no packages.
        if [old, new].iter().any(|image| image.shown().image.artifact_type.is_none()) {
            sections.splice(1..1, [findings(old, new), packages(old, new)]);
        }
        Self {
            platforms,
            swapped,
            notes: notes(old, new),
            sections: sections.into_iter().map(cut).collect(),
            ..self
        }
    }
}

fn notes(old: &ComparedImage, new: &ComparedImage) -> Vec<String> {
    let platforms = [old, new].map(|image| shorten(image.platform_name()));
    let mut notes = Vec::new();
    if old.details.image.digest == new.details.image.digest {
        notes.push("Both names are of the same image.".to_owned());
    }
    if platforms[0] != platforms[1] && platforms.iter().all(|platform| !platform.is_empty()) {
        notes.push(format!("This compares two platforms: {} with {}.", platforms[0], platforms[1]));
    }
    let is_other = |entry: &&PlatformImage| {
        entry.digest != new.shown().image.digest
            && old.details.images.iter().all(|own| own.digest != entry.digest)
    };
    let others: Vec<_> =
        new.details.images.iter().filter(is_other).map(|entry| entry.platform.as_str()).collect();
    if !others.is_empty() && !old.details.images.is_empty() {
        notes.push(format!(
            "This shows only {}. Other platforms differ: {}.",
            platforms[1],
            shorten(&others.join(", "))
        ));
    }
    let partly =
        [old, new].into_iter().filter(|image| image.shown().image.partly_scanned && image.report.is_ok());
    notes.extend(partly.map(|image| {
        format!("{} is partly scanned, so packages and findings may be missing.", shorten(&image.name))
    }));
    notes
}

fn cut(mut section: Section) -> Section {
    if section.rows.len() > MAX_ROWS {
        section.remark = format!("{} more are not shown.", number((section.rows.len() - MAX_ROWS) as u64));
        section.rows.truncate(MAX_ROWS);
    } else if section.rows.is_empty() && section.remark.is_empty() {
        section.remark = "No difference.".to_owned();
    }
    section
}

fn unknown(name: &'static str, remark: String) -> Section {
    Section { name, figure: "unknown".to_owned(), remark, ..Section::default() }
}

fn layers(old: &ComparedImage, new: &ComparedImage) -> Section {
    let (old, new) = (old.shown(), new.shown());
    let (added, removed) =
        (layers_without(&new.layers, &old.layers), layers_without(&old.layers, &new.layers));
    let bytes = added.iter().fold(0_u64, |sum, layer| sum.saturating_add(layer.size_bytes));
    let row = |kind, layer: &LayerInfo| {
        let step = layer.created_by.as_deref().map_or_else(|| shorten(&layer.media_type), build_step);
        Row { kind, cells: [step, size(layer.size_bytes), short_digest(&layer.digest)], badge: None }
    };
    Section {
        name: "Layers",
        figure: format!("{} new", size(bytes)),
        note: format!(
            "in {} of {}. Image: {}, was {}",
            added.len(),
            count(new.layers.len() as u64, "layer"),
            size(new.image.size_bytes),
            size(old.image.size_bytes)
        ),
        columns: ["Build step", "Size", "Digest"].map(str::to_owned),
        rows: added
            .iter()
            .map(|layer| row(ADDED, layer))
            .chain(removed.iter().map(|layer| row(REMOVED, layer)))
            .collect(),
        remark: String::new(),
    }
}

fn findings(old: &ComparedImage, new: &ComparedImage) -> Section {
    let (old, new) = match (old.known(&old.report), new.known(&new.report)) {
        (Ok(old), Ok(new)) => (&old.findings, &new.findings),
        (Err(reason), _) | (_, Err(reason)) => return unknown("Findings", reason),
    };
    let (added, gone) = (findings_without(new, old), findings_without(old, new));
    let row = |kind, finding: &Finding| Row {
        kind,
        cells: [
            shorten(&finding.name),
            finding.severity.word(),
            shorten(&format!("{} {}", finding.package, finding.version)),
        ],
        badge: Some(severity::class(finding.severity)),
    };
    let rows = added.iter().map(|finding| row(("bad", "new"), finding));
    Section {
        name: "Findings",
        figure: format!("{} new", number(added.len() as u64)),
        note: format!("{} gone, {} unchanged", gone.len(), findings_without(new, &[]).len() - added.len()),
        columns: ["Vulnerability", "Severity", "Package"].map(str::to_owned),
        rows: rows.chain(gone.iter().map(|finding| row(("good", "gone"), finding))).collect(),
        remark: String::new(),
    }
}

fn packages(old: &ComparedImage, new: &ComparedImage) -> Section {
    match (old.known(&old.packages), new.known(&new.packages)) {
        (Ok(before), Ok(after)) => {
            let changes = difference::changes(&difference::versions(before), &difference::versions(after));
            of_changes(("Packages", "Package"), changes)
        }
        (Err(reason), _) | (_, Err(reason)) => unknown("Packages", reason),
    }
}

fn configuration(old: &ComparedImage, new: &ComparedImage) -> Section {
    let is_unread = |image: &&ComparedImage| {
        image.shown().configuration.is_none() && image.shown().image.artifact_type.is_none()
    };
    if let Some(image) = [old, new].into_iter().find(is_unread) {
        let remark =
            format!("Not compared. The configuration of {} cannot be read now.", shorten(&image.name));
        return unknown("Configuration", remark);
    }
    let [before, after] =
        [old, new].map(|image| difference::settings(image.shown(), &image.details.image.platforms));
    of_changes(("Configuration", "Setting"), difference::changes(&before, &after))
}

fn of_changes((name, column): (&'static str, &str), changes: Vec<Change>) -> Section {
    let row = |Change { name, old, new }: Change| Row {
        kind: if old.is_none() {
            ADDED
        } else if new.is_none() {
            REMOVED
        } else {
            CHANGED
        },
        cells: [name, old.unwrap_or_default(), new.unwrap_or_default()].map(|text| shorten(&text)),
        badge: None,
    };
    let rows: Vec<Row> = changes.into_iter().map(row).collect();
    let counts =
        [ADDED, REMOVED, CHANGED].map(|kind| (rows.iter().filter(|row| row.kind == kind).count(), kind.1));
    let counts =
        counts.iter().filter(|(number, _)| *number > 0).map(|(number, word)| format!("{number} {word}"));
    Section {
        name,
        figure: count(rows.len() as u64, "change"),
        note: counts.collect::<Vec<_>>().join(", "),
        columns: [column, "Before", "After"].map(str::to_owned),
        rows,
        remark: String::new(),
    }
}
